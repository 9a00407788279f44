// The page Behaviour: requests, resources and scores over time, verdicts with their evidence and their consequences, and round trips.

import { chart, colour } from "./chart.js";
import { h, note, problem, section, shown, table } from "./dom.js";
import { clock, count, counted, day, duration, MISSING, rounded, signed, words } from "./format.js";
import { requestPlots, resourcePlots, scorePlots } from "./plots.js";
import { read, redraw } from "./source.js";

/** @type {[string, number][]} */
const SPANS = [
  ["5 min", 300_000],
  ["1 h", 3_600_000],
  ["12 h", 43_200_000],
];
/** A round trip stands out if it takes so many times as long as the lower quartile, and at least so long. */
const [SLOW_RATIO, SLOW_MICROS] = [3, 5_000];
/** An ordinary election leaves a shorter gap between two windows. */
const OUTAGE_MS = 5_000;
/** From this width on, the two charts stand side by side. */
const TWO_CHARTS_PIXELS = 900;

/** @type {Record<string, (details: Evidence["details"], isLeader: boolean) => string>} */
const EXPLANATIONS = {
  slow_disk: (it) => `An fsync took ${duration(it.sync_p95_us)} on this member, much longer than on the others.`,
  slow_acknowledgements: (it) =>
    `The member took ${duration(it.append_p95_us)} to acknowledge log entries, much longer than the other followers. Check its disk, its network and its CPU.`,
  slow_links: (it, isLeader) =>
    isLeader
      ? `The leader reached a majority much more slowly than another voter, which needed ${duration(it.fast_us)}. High round-trip times point to its network, and delayed heartbeats to its CPU. This verdict costs no points, but causes a leader transfer.`
      : `${it.slow} of the member's ${it.links} peer connections had a high latency; a fast one took ${duration(it.fast_us)}. This verdict costs no points, but the member should not be the leader.`,
  heartbeats_missed: (it) =>
    `The member missed ${counted(it.missed ?? 0, "heartbeat")}, and acknowledged ${it.acknowledged}.`,
  unreachable: (it) =>
    it.last_heard_ms
      ? `The leader had received no message from the member for ${duration(1000 * it.last_heard_ms)}.`
      : "The leader had never received a message from the member.",
  far_behind: (it) =>
    `The member's replication lag was ${duration(1000 * (it.lag_ms ?? 0))}; the limit is ${duration(1000 * (it.limit_ms ?? 0))}.`,
  judged_by_followers: (it) =>
    `While the member was the leader in term ${it.led_in_term}, its followers measured it as slow in ${it.slow} of ${counted(it.windows ?? 0, "window")}.`,
  caught_up: () => "The member lagged far behind the leader, and has caught up.",
  campaigned: () => "The member started an election although the cluster had a leader.",
  restarted: () => "The member's process restarted.",
  snapshot_needed: () =>
    "The member needed a snapshot, because the leader no longer had the log entries that it lacked.",
  repaired: () => "The member's disk lost a part of the log, and the leader sent that part again.",
  values_repaired: (it) => `The member fetched ${counted(it.values ?? 0, "damaged value")} from its peers.`,
  disk_full: () => "The member's disk became full.",
};

let spanMs = 300_000;
/** @type {number | null} `null` follows the present. */
let endMs = null;
/** @type {{member: string, reason: string, atMs: number} | null} */
let chosen = null;

/**
 * @param {Overview} overview
 * @returns {Content}
 */
export function behaviourPage(overview) {
  const reading = read("behaviour", { spanMs, endMs }, endMs === null ? Math.max(400, spanMs / 7_200) : Infinity);
  const behaviour = reading.answer && withShedding(reading.answer);
  const events = (/** @type {Behaviour} */ { events, omittedEvents, lines }) => [
    events.length > 0
      ? h("ol", { class: "events" }, events.map(eventItem))
      : note(
          lines.length > 0
            ? "There was no penalty and no leader change in this time range."
            : "There is no data for this time range.",
        ),
    omittedEvents > 0 &&
      note(`The list omits ${counted(omittedEvents, "older event")}. Choose a shorter time range to see more.`),
  ];
  return [
    section(
      "Requests, resources and scores",
      controls(reading.answer),
      h("div", { id: "canvas" }, shown({ ...reading, answer: behaviour }, scores)),
    ),
    h(
      "div",
      { class: "pair uneven" },
      section("Verdicts and events", behaviour && events(behaviour)),
      section("Round-trip times", matrix(overview.members)),
    ),
  ];
}

/**
 * The ledger has no record of shedding. Each member reports its own.
 * @param {Behaviour} behaviour
 * @returns {Behaviour}
 */
function withShedding(behaviour) {
  const events = [...behaviour.events];
  for (const { member, name } of behaviour.lines) {
    for (const [atMs, untilMs, evidence] of behaviour.served.find((it) => it.member === member)?.shed ?? [])
      events.push({ kind: "shed", member, name, index: atMs, atMs, untilMs, evidence });
  }
  return { ...behaviour, events: events.sort((a, b) => b.atMs - a.atMs) };
}

/**
 * @param {Behaviour | undefined} behaviour
 * @returns {Tag}
 */
function controls(behaviour) {
  /**
   * @param {string} text
   * @param {Attributes} attributes
   * @param {() => void} change
   */
  const button = (text, attributes, change) => {
    const onclick = () => {
      if (!attributes["aria-disabled"]) change();
      redraw();
    };
    return h("button", { key: text, type: "button", ...attributes, onclick }, text);
  };
  const move = (/** @type {number} */ steps) => () => {
    const end = (endMs ?? behaviour?.toMs ?? Date.now()) + steps * spanMs;
    endMs = end < Date.now() - spanMs / 2 ? end : null;
  };
  const jump = (/** @type {Event} */ event) => {
    const ms = new Date(/** @type {HTMLInputElement} */ (event.target).value).getTime();
    endMs = ms > 0 && ms < Date.now() ? ms : null;
    redraw();
  };
  const spans = SPANS.map(([text, ms]) => button(text, { "aria-pressed": String(ms === spanMs) }, () => (spanMs = ms)));
  const moves = [
    button("Earlier", { "aria-disabled": behaviour?.hasEarlier === false && "true" }, move(-1)),
    button("Later", { "aria-disabled": endMs === null && "true" }, move(1)),
    button("Now", { "aria-pressed": String(endMs === null) }, () => (endMs = null)),
  ];
  return h(
    "div",
    { class: "controls" },
    h("div", { class: "buttons", role: "group", "aria-label": "Length of the time range" }, spans),
    h("div", { class: "buttons", role: "group", "aria-label": "Position of the time range" }, moves),
    h("label", {}, "Until ", h("input", { type: "datetime-local", onchange: jump })),
  );
}

/**
 * @param {Behaviour} behaviour
 * @returns {Content}
 */
function scores(behaviour) {
  const { fromMs, toMs, isFromMongodb } = behaviour;
  const range = `${day(fromMs)}, ${clock(fromMs)} to ${day(fromMs) === day(toMs) ? "" : `${day(toMs)}, `}${clock(toMs)}${isFromMongodb ? ", from MongoDB" : ""}`;
  if (behaviour.lines.length === 0) {
    const advice =
      isFromMongodb || endMs === null
        ? ""
        : " The members retain twelve hours of verdicts. To see older ones, pass a file with MongoDB's connection string as --mongodb-uri-file.";
    return [problem(behaviour.problem), note(`No verdicts for ${range}.${advice}`)];
  }
  const resources = resourcePlots(behaviour);
  const whole = document.getElementById("canvas")?.clientWidth ?? 600;
  const width = resources.length > 0 && whole >= TWO_CHARTS_PIXELS ? Math.floor(whole / 2) - 10 : whole;
  const describe = (/** @type {LedgerEvent} */ event) => ({
    title: `${clock(event.atMs)} ${event.name} ${sentence(event)}`,
    isChosen: isChosen(event),
    choose: () => {
      choose(event);
      queueMicrotask(() => document.querySelector(".evidence")?.parentElement?.scrollIntoView({ block: "center" }));
    },
  });
  const keys = [
    ["led", "leader"],
    ["penalised", "penalty"],
    ["noted", "slow, no penalty"],
    ["rewarded", "reward"],
    ["shed", "sheds clients"],
    ["change", "joins or leaves"],
    ["handover", "new leader"],
  ];
  return [
    problem(behaviour.problem && `${behaviour.problem}, so the newest verdicts are missing`),
    h(
      "p",
      { class: "legend members" },
      behaviour.lines.map((line, at) => h("span", { key: line.member }, h("i", { class: colour(at) }), line.name)),
    ),
    h(
      "div",
      { class: "charts" },
      chart(behaviour, [...requestPlots(behaviour), ...scorePlots(behaviour)], width, describe),
      resources.length > 0 && chart(behaviour, resources, width),
    ),
    h(
      "p",
      { class: "legend" },
      keys.map(([kind, text]) => h("span", {}, h("i", { class: kind }), text)),
      h("span", { class: "range" }, range),
    ),
  ];
}

/**
 * A streak keeps its identity while its beginning leaves the range.
 * @param {LedgerEvent} event
 * @returns {boolean}
 */
function isChosen(event) {
  if (!chosen || event.kind !== "verdict") return false;
  return (
    event.member === chosen.member &&
    event.reason === chosen.reason &&
    event.atMs <= chosen.atMs &&
    chosen.atMs <= event.untilMs
  );
}

/** @param {LedgerEvent} event */
function choose(event) {
  chosen =
    event.kind === "verdict" && !isChosen(event)
      ? { member: event.member, reason: event.reason, atMs: event.untilMs }
      : null;
  redraw();
}

/**
 * @param {LedgerEvent} event
 * @returns {string} what follows the member's name
 */
function sentence(event) {
  if (event.kind === "verdict")
    return `${words(event.reason)}${event.windows > 1 ? `, ${counted(event.windows, "window")}` : ""}`;
  if (event.kind === "shed")
    return `sheds clients${event.untilMs > event.atMs ? ` for ${duration(1000 * (event.untilMs - event.atMs))}` : ""}. ${event.evidence}`;
  if (event.kind !== "leader") return event.kind === "joined" ? "joins the cluster" : "leaves the cluster";
  const gap = event.gapMs >= OUTAGE_MS ? `, after about ${duration(1000 * event.gapMs)} without a leader` : "";
  if (event.previous === event.name) return `is re-elected, in term ${event.term}${gap}`;
  const cause = event.isHandedOver && event.cause ? `, after the verdict "${words(event.cause)}"` : "";
  return `${event.isHandedOver ? "takes over from" : "is elected to replace"} ${event.previous}, in term ${event.term}${cause}${gap}`;
}

/**
 * @param {LedgerEvent} event
 * @returns {Tag}
 */
function eventItem(event) {
  const line = [
    h("time", {}, clock(event.atMs)),
    h("span", { class: "what" }, h("strong", {}, event.name), " ", sentence(event)),
  ];
  const key = `${event.index} ${event.member} ${event.kind === "verdict" ? event.reason : event.kind}`;
  if (event.kind !== "verdict") {
    return h(
      "li",
      { key },
      h(
        "div",
        { class: "event" },
        line,
        h(
          "span",
          { class: "badge" },
          event.kind === "leader" ? "New leader" : event.kind === "shed" ? "Clients" : "Members",
        ),
      ),
    );
  }
  const points = h("span", { class: event.points < 0 ? "points penalty" : "points" }, signed(event.points));
  const attributes = {
    class: "event",
    type: "button",
    "aria-expanded": String(isChosen(event)),
    onclick: () => choose(event),
  };
  const question = { index: event.evidenceIndex, member: event.member, reason: event.reason };
  const details =
    isChosen(event) && shown(read("evidence", question, Infinity), (it) => evidence(event.name, event.reason, it));
  return h("li", { key }, h("button", attributes, line, points), details && h("div", { class: "evidence" }, details));
}

/**
 * @param {string} name
 * @param {string} reason
 * @param {Evidence} evidence
 * @returns {Content}
 */
function evidence(name, reason, { atMs, points, isLeader, details, measures }) {
  const rows = measures.map(({ name, isTime, isCause, own, othersMedian }) => {
    const show = isTime ? duration : count;
    const ratio = isCause && own && othersMedian ? ` (${rounded(own / othersMedian)}×)` : "";
    const values = [show(own) + ratio, show(othersMedian)].map((text) => h("td", { class: "number" }, text));
    return h("tr", { class: isCause && "cause" }, h("th", { scope: "row" }, name), values);
  });
  return [
    h("p", {}, EXPLANATIONS[reason]?.(details, isLeader) ?? JSON.stringify(details)),
    rows.length > 0 && table("Evidence", ["Measurement", `>${name}`, ">Median of the others"], rows),
    note(
      `The leader scores all members once per window. The table shows the worst window, at ${clock(atMs)}, with ${signed(points)} points.`,
    ),
  ];
}

/**
 * @param {MemberRow[]} members
 * @returns {Content}
 */
function matrix(members) {
  if (members.length < 2) return note("The cluster has no peer connections.");
  const times = members
    .flatMap((member) => member.roundTrips)
    .filter((micros) => micros !== null)
    .sort((a, b) => a - b);
  const slow = Math.max(SLOW_MICROS, SLOW_RATIO * (times[Math.floor(times.length / 4)] ?? 0));
  // Long names would make the table too wide, and the members of a cluster differ in their ends.
  const isWide = members.length * Math.max(...members.map((member) => member.name.length)) > 24;
  const rows = members.map((from, row) => {
    const cells = from.roundTrips.map((micros, column) => {
      const text = row === column ? "" : micros === null ? MISSING : rounded(micros / 1e3);
      return h("td", { class: `number ${(micros ?? 0) > slow ? "penalty" : ""}` }, text);
    });
    return h("tr", { key: from.id }, h("th", { scope: "row" }, isWide ? `${row + 1}: ${from.name}` : from.name), cells);
  });
  const headings = ["From \\ to", ...members.map((member, at) => `>${isWide ? at + 1 : member.name}`)];
  return [
    table("Round-trip times", headings, rows),
    note("Each value is the median of the last two seconds, in milliseconds. A dash means that there was no response."),
  ];
}
