// Turns numbers into text for people, and typed keys into digits.

export const MISSING = "–";

/**
 * @param {number | null} value
 * @returns {string}
 */
export function count(value) {
  return value === null ? MISSING : value.toLocaleString("en").replace("-", "−");
}

/**
 * @param {number} value
 * @returns {string} with two or three significant digits
 */
export function rounded(value) {
  return value.toLocaleString("en", { maximumFractionDigits: value >= 10 ? 0 : value >= 1 ? 1 : 2 });
}

/**
 * @param {number} value
 * @param {string} noun
 * @returns {string}
 */
export function counted(value, noun) {
  return `${count(value)} ${noun}${value === 1 ? "" : "s"}`;
}

/**
 * @param {number} value
 * @returns {string}
 */
export function signed(value) {
  return `${value > 0 ? "+" : value === 0 ? "±" : ""}${count(value)}`;
}

/**
 * @param {number} value
 * @returns {string}
 */
export function bytes(value) {
  const power = Math.max(0, Math.min(5, Math.floor(Math.log2(value) / 10)));
  return `${rounded(value / 1024 ** power)}\u00a0${["B", "KiB", "MiB", "GiB", "TiB", "PiB"][power]}`;
}

/**
 * @param {number | null | undefined} micros
 * @returns {string}
 */
export function duration(micros) {
  if (micros === null || micros === undefined) return MISSING;
  if (micros < 1e6) return `${rounded(micros / 1e3)}\u00a0ms`;
  if (micros < 120e6) return `${rounded(micros / 1e6)}\u00a0s`;
  if (micros >= 172800e6) return `${rounded(micros / 86400e6)}\u00a0days`;
  return micros < 7200e6 ? `${rounded(micros / 60e6)}\u00a0min` : `${rounded(micros / 3600e6)}\u00a0h`;
}

/**
 * @param {number} ms
 * @returns {string} in whole seconds or more
 */
export function age(ms = 0) {
  return duration(1e6 * Math.max(1, Math.round(ms / 1e3)));
}

/**
 * @param {number} unixMs
 * @param {boolean} hasSeconds
 * @returns {string} in the browser's time zone
 */
export function clock(unixMs, hasSeconds = true) {
  return new Date(unixMs).toLocaleTimeString("en-GB", { timeStyle: hasSeconds ? "medium" : "short" });
}

/**
 * @param {number} unixMs
 * @returns {string}
 */
export function day(unixMs) {
  return new Date(unixMs).toLocaleDateString("en-GB", { day: "numeric", month: "short", year: "numeric" });
}

/**
 * @param {string} text with times in RFC 3339 and UTC
 * @returns {string} with these in the browser's time zone
 */
export function withLocalTimes(text) {
  return text.replaceAll(
    /\d{4}-\d\d-\d\dT\d\d:\d\d:[\d.]+Z/g,
    (time) => `${day(Date.parse(time))} ${clock(Date.parse(time))}`,
  );
}

/**
 * @param {string} reason
 * @returns {string}
 */
export function words(reason) {
  return reason.replaceAll("_", " ");
}

/**
 * @param {Lease} lease
 * @returns {string}
 */
export function expiry(lease) {
  return `${duration(lease.remainingSeconds * 1e6)} of ${duration(lease.ttlSeconds * 1e6)} remaining`;
}

/**
 * @param {string} text as the page shows keys: with `\xNN` for any byte, and a double backslash for one
 * @returns {string}
 */
export function toHex(text) {
  /** @param {string} plain */
  const encode = (plain) =>
    Array.from(new TextEncoder().encode(plain), (byte) => byte.toString(16).padStart(2, "0")).join("");
  const parts = text.split(/\\(x[0-9a-fA-F]{2}|\\)/);
  return parts.map((part, at) => (at % 2 === 1 && part !== "\\" ? part.slice(1).toLowerCase() : encode(part))).join("");
}
