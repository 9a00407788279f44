// Draws scores, leadership and verdicts over one axis of time.

import { h } from "./dom.js";
import { clock, count } from "./format.js";

const COLOURS = 9;
const LANE_HEIGHT = 26;
const STRIPE = 8;
const TICK_SECONDS = [10, 15, 30, 60, 120, 300, 600, 900, 1800, 3600, 7200, 10800, 21600];

/**
 * @param {number} position of a member among all
 * @returns {string} the class that gives its colour
 */
export function colour(position) {
  return `member-${position % COLOURS}`;
}

/**
 * @param {Behaviour} behaviour
 * @param {number} width in pixels
 * @param {(event: LedgerEvent) => {title: string, isChosen: boolean, choose: () => void}} describe
 * @returns {Tag}
 */
export function chart({ fromMs, toMs, lines, events }, width, describe) {
  const longest = Math.max(4, ...lines.map((line) => line.name.length));
  const nameLength = Math.min(longest, width < 600 ? 9 : 18);
  const [left, right] = [Math.max(46, 24 + 7.3 * nameLength), width - 8];
  /** @param {number} ms */
  const x = (ms) => left + ((right - left) * Math.max(0, ms - fromMs)) / (toMs - fromMs);
  const scores = lines.flatMap((line) => line.slow).filter((score) => score !== null);
  const [lanesTop, lanesBottom] = [312, 312 + LANE_HEIGHT * lines.length];

  /**
   * @param {string} title
   * @param {"slow" | "fast"} kind
   * @param {number} top
   * @param {number} height
   * @param {number[]} ticks the first and the last are the ends of the axis
   */
  const plot = (title, kind, top, height, ticks) => {
    const [low, high] = [ticks[0] ?? 0, ticks.at(-1) ?? 1];
    /** @param {number} value */
    const y = (value) => top + height - (height * (value - low)) / (high - low);
    /** @param {(number | null)[]} values */
    const path = (values) =>
      values.map((value, at) => {
        const point = `${(left + ((right - left) * (at + 0.5)) / values.length).toFixed(1)} ${y(value ?? 0).toFixed(1)}`;
        return value === null ? "" : (values[at - 1] ?? null) === null ? `M${point}h0` : `L${point}`;
      });
    return h(
      "g",
      { key: kind },
      h("text", { class: "title", x: left, y: top - 12 }, title),
      ticks.map((tick) => [
        h("line", { class: "grid", x1: left, x2: right, y1: y(tick), y2: y(tick) }),
        (kind === "slow" || tick !== high) && h("text", { class: "end", x: left - 8, y: y(tick) + 4 }, count(tick)),
      ]),
      lines.map((line, at) => h("path", { class: `line ${colour(at)}`, d: path(line[kind]).join("") })),
      // Healthy members have equal scores. Where lines lie on each other, these stripes show all their colours.
      lines.map((line, at) =>
        h("path", {
          class: `line stripes ${colour(at)}`,
          d: path(line[kind]).join(""),
          "stroke-dasharray": `${STRIPE} ${STRIPE * (lines.length - 1)}`,
          "stroke-dashoffset": -STRIPE * at,
        }),
      ),
    );
  };

  /**
   * @param {ScoreLine} line
   * @param {number} at
   */
  const lane = (line, at) => {
    const top = lanesTop + LANE_HEIGHT * at;
    const name = line.name.length > nameLength ? `…${line.name.slice(1 - nameLength)}` : line.name;
    const marks = events
      .filter((event) => event.member === line.member && event.kind !== "leader")
      // The marks are drawn from the last to the first, and no verdict may cover a change of the members.
      .sort((a, b) => Number(a.kind === "verdict") - Number(b.kind === "verdict"))
      .map((event) => {
        const { title, isChosen, choose } = describe(event);
        const isVerdict = event.kind === "verdict";
        const kind = isVerdict ? (event.points < 0 ? "penalised" : event.points > 0 ? "rewarded" : "noted") : "change";
        const start = Math.min(x(event.atMs), right - 6);
        const length = Math.max(6, x(isVerdict ? event.untilMs : event.atMs) - start);
        const shape = { x: start, y: top + 2, width: length, height: 13, rx: 2 };
        return h(
          "rect",
          { key: title, class: `mark ${kind} ${isChosen ? "chosen" : ""}`, ...shape, onclick: choose },
          h("title", {}, title),
        );
      });
    return h(
      "g",
      { key: line.member, class: colour(at) },
      h("line", { class: "grid", x1: left, x2: right, y1: top + LANE_HEIGHT - 2, y2: top + LANE_HEIGHT - 2 }),
      h("circle", { class: "dot", cx: 5, cy: top + 12, r: 5 }),
      h("text", { class: "name", x: 15, y: top + 16 }, name, h("title", {}, line.name)),
      line.led.map(([from, to]) =>
        h("rect", { class: "led", x: x(from), y: top + 17, width: Math.max(2, x(to) - x(from)), height: 6 }),
      ),
      marks.reverse(),
    );
  };

  const seconds = (toMs - fromMs) / 1000;
  const stepMs = 1000 * (TICK_SECONDS.find((step) => seconds / step <= (right - left) / 90) ?? 21600);
  const zoneMs = new Date(fromMs).getTimezoneOffset() * 60_000;
  const first = Math.ceil((fromMs - zoneMs) / stepMs) * stepMs + zoneMs;
  const times = Array.from({ length: Math.ceil((toMs - first) / stepMs) }, (_, at) => first + at * stepMs);
  const changes = events.filter((event) => event.kind === "leader");
  return h(
    "svg",
    {
      class: "chart",
      width,
      height: lanesBottom + 24,
      role: "img",
      "aria-label": "Scores, leadership and verdicts over time. The list below has each event.",
    },
    plot("Score", "slow", 26, 140, scoreTicks(Math.min(0, ...scores), Math.max(10, ...scores))),
    plot("Fast score (slow from 80 on)", "fast", 208, 64, [1, 80, 100]),
    h("text", { class: "title", x: left, y: lanesTop - 8 }, "Leadership and verdicts"),
    h(
      "g",
      {},
      changes.map(({ atMs }) =>
        h("path", { class: "handover", d: `M${x(atMs)} 26v140m0 42v64M${x(atMs)} ${lanesTop}V${lanesBottom}` }),
      ),
    ),
    lines.map(lane),
    times
      .filter((ms) => x(ms) < right - 24)
      .map((ms) => [
        h("line", { class: "tick", x1: x(ms), x2: x(ms), y1: lanesBottom - 2, y2: lanesBottom + 3 }),
        h("text", { class: "middle", x: x(ms), y: lanesBottom + 17 }, clock(ms, stepMs < 60_000)),
      ]),
  );
}

/**
 * @param {number} low
 * @param {number} high
 * @returns {number[]} round numbers that include both
 */
function scoreTicks(low, high) {
  const step = [5, 10, 25, 50, 100, 250].find((step) => (high - low) / step <= 4) ?? 500;
  const first = Math.floor(low / step);
  return Array.from({ length: Math.ceil(high / step) - first + 1 }, (_, at) => (first + at) * step);
}
