// Draws plots over one axis of time, and below them the leadership and the verdicts of each member.

import { h } from "./dom.js";
import { clock } from "./format.js";

const COLOURS = 9;
const LANE_HEIGHT = 26;
const STRIPE = 8;
const [PLOT_HEIGHT, TITLE_HEIGHT] = [72, 38];
/** @typedef {import("./plots.js").Plot} Plot */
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
 * @param {Plot[]} plots
 * @param {number} width in pixels
 * @param {(event: LedgerEvent) => {title: string, isChosen: boolean, choose: () => void}} [describe] without it, the
 *   chart has only the plots
 * @returns {Tag}
 */
export function chart({ fromMs, toMs, lines, events }, plots, width, describe) {
  const longest = Math.max(4, ...lines.map((line) => line.name.length));
  const nameLength = Math.min(longest, width < 500 ? 9 : 18);
  const [left, right] = [Math.max(68, 24 + 7.3 * nameLength), width - 8];
  /** @param {number} ms */
  const x = (ms) => left + ((right - left) * Math.max(0, ms - fromMs)) / (toMs - fromMs);
  /** @param {number} row */
  const topOf = (row) => 26 + row * (PLOT_HEIGHT + TITLE_HEIGHT);
  const lanesTop = topOf(plots.length);
  const lanesBottom = lanesTop + (describe ? LANE_HEIGHT * lines.length : 6 - TITLE_HEIGHT);

  /**
   * @param {Plot} it
   * @param {number} row
   */
  const plot = ({ kind, title, series, ticks, label, scale = Number }, row) => {
    const [top, low, high] = [topOf(row), scale(ticks[0] ?? 0), scale(ticks.at(-1) ?? 1)];
    /** @param {number} value */
    const y = (value) => top + PLOT_HEIGHT * Math.min(1, Math.max(0, (high - scale(value)) / (high - low)));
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
   * @param {NonNullable<typeof describe>} describe
   */
  const lane = (line, at, describe) => {
    const top = lanesTop + LANE_HEIGHT * at;
    const name = line.name.length > nameLength ? `…${line.name.slice(1 - nameLength)}` : line.name;
    const marks = events
      .filter((event) => event.member === line.member && event.kind !== "leader" && event.kind !== "outage")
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

  /** @param {LedgerEvent} event */
  const shade = (event) => {
    if (event.kind !== "outage") return null;
    const width = Math.max(2, x(Math.min(event.untilMs, toMs)) - x(event.atMs));
    return h("rect", { class: "outage", x: x(event.atMs), y: topOf(0), width, height: lanesBottom - topOf(0) });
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
      "aria-label": `${plots.map((it) => it.title).join("; ")}. The list below has each event.`,
    },
    h("g", {}, events.map(shade)),
    plots.map(plot),
    describe && h("text", { class: "title", x: left, y: lanesTop - 8 }, "Leadership and verdicts"),
    h(
      "g",
      {},
      changes.map(({ atMs }) =>
        h("path", {
          class: "handover",
          d: `M${x(atMs)} ${topOf(0)}${`v${PLOT_HEIGHT}m0 ${TITLE_HEIGHT}`.repeat(plots.length)}${describe ? `V${lanesBottom}` : ""}`,
        }),
      ),
    ),
    describe && lines.map((line, at) => lane(line, at, describe)),
    times
      .filter((ms) => x(ms) < right - 24)
      .map((ms) => [
        h("line", { class: "tick", x1: x(ms), x2: x(ms), y1: lanesBottom - 2, y2: lanesBottom + 3 }),
        h("text", { class: "middle", x: x(ms), y: lanesBottom + 17 }, clock(ms, stepMs < 60_000)),
      ]),
  );
}
