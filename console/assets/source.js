// Asks the console's server. A page calls `read` for all that it shows, each time that it is drawn. An answer is
// renewed only while a page shows it, and the tab is visible.

const TIMEOUT_MS = 120_000;
/** Work for the members takes at most this share of the time, however large a prefix is. */
const BUSY_SHARE_MAX = 0.05;
const UNUSED_MS = 60_000;
/** An answer is old if its successor is so late. */
const LATE_MS = 3_000;

/** @type {Map<string, {reading: Reading<any>, dueAt: number, usedAt: number, answeredAt: number}>} */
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

/** @returns {boolean} false if the server has stopped */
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
  const entry = known.get(question) ?? { reading: {}, dueAt: 0, usedAt: 0, answeredAt: 0 };
  const began = performance.now();
  known.set(question, entry);
  entry.usedAt = began;
  if (began >= entry.dueAt) {
    entry.dueAt = Infinity;
    send(question).then((reading) => {
      const rest = ask === "usage" || ask === "keys" ? (performance.now() - began) / BUSY_SHARE_MAX : 0;
      entry.dueAt = performance.now() + (reading.problem ? 2_000 : Math.max(periodMs, rest));
      entry.reading = { answer: entry.reading.answer, ...reading };
      // Unlike `performance.now()`, the time of day also passes while the computer sleeps.
      if (!reading.problem) entry.answeredAt = Date.now();
      redraw();
    });
  }
  const ageMs = entry.answeredAt && Math.max(0, Date.now() - entry.answeredAt);
  return { ...entry.reading, ageMs, isOld: ageMs > periodMs + LATE_MS };
}

/**
 * Stores an answer that never changes under another question, which then needs no request.
 * @template {keyof Answers} K
 * @param {K} ask
 * @param {Record<string, unknown>} parameters
 * @param {Answers[K]} answer
 */
export function remember(ask, parameters, answer) {
  const entry = { reading: { answer }, dueAt: Infinity, usedAt: performance.now(), answeredAt: Date.now() };
  known.set(JSON.stringify({ ask, ...parameters }), entry);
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
  } catch (error) {
    const isLate = error instanceof DOMException && error.name === "TimeoutError";
    isConnected = isLate;
    return { problem: isLate ? "The console has not responded in time" : "The console is unreachable" };
  }
}
