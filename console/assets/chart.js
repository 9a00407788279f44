// Draws requests, scores, leadership and verdicts over one axis of time.

import { h } from "./dom.js";
import { clock, count, duration } from "./format.js";

const COLOURS = 9;
const LANE_HEIGHT = 26;
const STRIPE = 8;
const [PLOT_HEIGHT, TITLE_HEIGHT] = [72, 38];
/** The shortest and the longest time that members tell apart. */
const [FASTEST_MICROS, SLOWEST_MICROS] = [5e3, 10e6];

/**
 * @typedef {object} Plot
 * @property {string} kind
 * @property {string} title
 * @property {(number | null)[][]} series one for each member
 * @property {number[]} ticks the first and the last are the ends of the axis
 * @property {(tick: number) => string} label
 * @property {(value: number) => number} [scale]
 */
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
export function chart({ fromMs, toMs, lines, served, events }, width, describe) {
  const longest = Math.max(4, ...lines.map((line) => line.name.length));
  const nameLength = Math.min(longest, width < 600 ? 9 : 18);
  const [left, right] = [Math.max(58, 24 + 7.3 * nameLength), width - 8];
  /** @param {number} ms */
  const x = (ms) => left + ((right - left) * Math.max(0, ms - fromMs)) / (toMs - fromMs);
  const plots = [...requestPlots(lines, served), ...scorePlots(lines)];
  /** @param {number} row */
  const topOf = (row) => 26 + row * (PLOT_HEIGHT + TITLE_HEIGHT);
  const lanesTop = topOf(plots.length);
  const lanesBottom = lanesTop + LANE_HEIGHT * lines.length;

  /**
   * @param {Plot} it
   * @param {number} row
   */
  const plot = ({ kind, title, series, ticks, label, scale = Number }, row) => {
    const [top, low, high] = [topOf(row), scale(ticks[0] ?? 0), scale(ticks.at(-1) ?? 1)];
    /** @param {number} value */
    const y = (value) => top + PLOT_HEIGHT * Math.max(0, (high - scale(value)) / (high - low));
    /** @param {(number | null)[]} values */
    const path = (values) =>
      values.map((value, at) => {
        const point = `${(left + ((right - left) * (at + 0.5)) / values.length).toFixed(1)} ${y(value ?? 0).toFixed(1)}`;
        return value === null ? "" : (values[at - 1] ?? null) === null ? `M${point}h0` : `L${point}`;
      });
    return h(
      "g",
      { class: kind },
      h("text", { class: "title", x: left, y: top - 12 }, title),
      ticks.map((tick) => [
        h("line", { class: "grid", x1: left, x2: right, y1: y(tick), y2: y(tick) }),
        h("text", { class: "end", x: left - 8, y: y(tick) + 4 }, label(tick)),
      ]),
      series.map((values, at) => h("path", { class: `line ${colour(at)}`, d: path(values).join("") })),
      // Healthy members have equal scores. Where lines lie on each other, these stripes show all their colours.
      series.map((values, at) =>
        h("path", {
          class: `line stripes ${colour(at)}`,
          d: path(values).join(""),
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
        const kind = isVerdict
          ? event.points < 0
            ? "penalised"
            : event.points > 0
              ? "rewarded"
              : "noted"
          : event.kind === "shed"
            ? "shed"
            : "change";
        const start = Math.min(x(event.atMs), right - 6);
        const length = Math.max(6, x("untilMs" in event ? Math.min(event.untilMs, toMs) : event.atMs) - start);
        const shape = {
          x: start,
          width: length,
          rx: 2,
          ...(kind === "shed" ? { y: top + 16, height: 8 } : { y: top + 2, height: 13 }),
        };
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
      "aria-label": "Requests, scores, leadership and verdicts over time. The list below has each event.",
    },
    plots.map(plot),
    h("text", { class: "title", x: left, y: lanesTop - 8 }, "Leadership and verdicts"),
    h(
      "g",
      {},
      changes.map(({ atMs }) =>
        h("path", {
          class: "handover",
          d: `M${x(atMs)} ${topOf(0)}${`v${PLOT_HEIGHT}m0 ${TITLE_HEIGHT}`.repeat(plots.length)}V${lanesBottom}`,
        }),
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
 * @param {ScoreLine[]} lines
 * @param {ServedLine[]} served
 * @returns {Plot[]} none if no member remembers this time
 */
function requestPlots(lines, served) {
  if (served.length === 0) return [];
  const own = lines.map((line) => served.find((it) => it.member === line.member));
  const [rates, times] = [own.map((it) => it?.rate ?? []), own.map((it) => it?.p99Micros ?? [])];
  const slowest = Math.max(...times.flat().map(Number));
  return [
    {
      kind: "rate",
      title: "Requests a second",
      series: rates,
      ticks: roundTicks(0, Math.max(2, ...rates.flat().map(Number))),
      label: count,
    },
    {
      kind: "p99",
      title: "p99 of requests (rounded up)",
      series: times,
      ticks: [FASTEST_MICROS, 50e3, 500e3, ...(slowest > 500e3 ? [SLOWEST_MICROS] : [])],
      label: (tick) => (tick === SLOWEST_MICROS ? "≥ " : "") + duration(tick),
      scale: Math.log,
    },
  ];
}

/**
 * @param {ScoreLine[]} lines
 * @returns {Plot[]}
 */
function scorePlots(lines) {
  const series = lines.map((line) => line.slow);
  const all = series.flat().map(Number);
  return [
    {
      kind: "slowness",
      title: "Slowness (slow from 80 on)",
      series: lines.map((line) => line.fast),
      ticks: [1, 80, 100],
      label: (tick) => (tick < 100 ? count(tick) : ""),
    },
    {
      kind: "score",
      title: "Score",
      series,
      ticks: roundTicks(Math.min(0, ...all), Math.max(10, ...all)),
      label: count,
    },
  ];
}

/**
 * @param {number} low
 * @param {number} high
 * @returns {number[]} round numbers that include both
 */
function roundTicks(low, high) {
  const unit = 10 ** Math.floor(Math.log10((high - low) / 3));
  const step = unit * ([1, 2, 5].find((factor) => high - low <= 3 * factor * unit) ?? 10);
  const first = Math.floor(low / step);
  return Array.from({ length: Math.ceil(high / step) - first + 1 }, (_, at) => (first + at) * step);
}
