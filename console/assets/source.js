// Asks the console's server. A page calls `read` for all that it shows, each time that it is drawn. An answer is
// renewed only while a page shows it, and the tab is visible.

const TIMEOUT_MS = 120_000;
/** Work for the members takes at most this share of the time, however large a prefix is. */
const BUSY_SHARE_MAX = 0.05;
const UNUSED_MS = 60_000;

/** @type {Map<string, {reading: Reading<any>, dueAt: number, usedAt: number}>} */
const known = new Map();
let draw = () => {};
let isPending = false;
let isConnected = true;

/** @param {() => void} drawPage */
export function start(drawPage) {
  draw = drawPage;
  setInterval(() => {
    for (const [question, entry] of known) if (performance.now() - entry.usedAt > UNUSED_MS) known.delete(question);
    if (!document.hidden) redraw();
  }, 500);
  redraw();
}

/** Draws the page once the present task has ended. */
export function redraw() {
  if (isPending) return;
  isPending = true;
  queueMicrotask(() => {
    isPending = false;
    draw();
  });
}

/** @returns {boolean} false if the server doesn't answer */
export function isServed() {
  return isConnected;
}

/**
 * @template {keyof Answers} K
 * @param {K} ask
 * @param {Record<string, unknown>} parameters
 * @param {number} periodMs `Infinity` for an answer that never changes
 * @returns {Reading<Answers[K]>}
 */
export function read(ask, parameters, periodMs) {
  const question = JSON.stringify({ ask, ...parameters });
  const entry = known.get(question) ?? { reading: {}, dueAt: 0, usedAt: 0 };
  const began = performance.now();
  known.set(question, entry);
  entry.usedAt = began;
  if (began >= entry.dueAt) {
    entry.dueAt = Infinity;
    send(question).then((reading) => {
      const rest = ask === "usage" || ask === "keys" ? (performance.now() - began) / BUSY_SHARE_MAX : 0;
      entry.dueAt = performance.now() + (reading.problem ? 2_000 : Math.max(periodMs, rest));
      entry.reading = { answer: entry.reading.answer, ...reading };
      redraw();
    });
  }
  return entry.reading;
}

/**
 * @param {string} question
 * @returns {Promise<Reading<unknown>>}
 */
export async function send(question) {
  try {
    const response = await fetch("api", { method: "POST", body: question, signal: AbortSignal.timeout(TIMEOUT_MS) });
    isConnected = response.status !== 403;
    return response.ok ? await response.json() : { problem: (await response.text()).trim() };
  } catch {
    isConnected = false;
    return { problem: "The console is unreachable" };
  }
}
