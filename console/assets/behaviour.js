// The page Behaviour: requests and scores over time, verdicts with their evidence and their consequences, and round trips.

import { chart } from "./chart.js";
import { h, note, problem, section, shown, table } from "./dom.js";
import { clock, count, counted, day, duration, MISSING, rounded, signed, words } from "./format.js";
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

/** @type {Record<string, (details: Evidence["details"], isLeader: boolean) => string>} */
const EXPLANATIONS = {
  slow_disk: (it) => `Its disk took ${duration(it.sync_p95_us)} to sync, far longer than the other disks.`,
  slow_acknowledgements: (it) =>
    `It took ${duration(it.append_p95_us)} to acknowledge entries, far longer than the other followers. The cause can be its disk, its network or its CPU.`,
  slow_links: (it, isLeader) =>
    isLeader
      ? `As the leader, it reached a majority far later than another voter, which needed ${duration(it.fast_us)}. Long round trips point to its network, and late heartbeats to its CPU. This costs no points, but it hands over.`
      : `${it.slow} of its ${it.links} links were far slower than a fast one, with ${duration(it.fast_us)}. This costs no points, but it should not lead.`,
  heartbeats_missed: (it) => `It missed ${counted(it.missed ?? 0, "heartbeat")}, and answered ${it.acknowledged}.`,
  unreachable: (it) =>
    it.last_heard_ms
      ? `The leader had not heard it for ${duration(1000 * it.last_heard_ms)}.`
      : "This leader had never heard it.",
  far_behind: (it) =>
    `An entry had waited ${duration(1000 * (it.lag_ms ?? 0))} for its acknowledgement; the limit is ${duration(1000 * (it.limit_ms ?? 0))}.`,
  judged_by_followers: (it) =>
    `While it led in term ${it.led_in_term}, its followers found it slow in ${it.slow} of ${counted(it.windows ?? 0, "window")}.`,
  caught_up: () => "Its log was far behind, and has caught up.",
  campaigned: () => "It asked for votes although there was a leader.",
  restarted: () => "Its process started again.",
  snapshot_needed: () => "It lacked entries that the leader no longer had, and needed a snapshot.",
  repaired: () => "Its disk had lost a part of the log, which the leader replaced.",
  disk_full: () => "Its disk became full.",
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
      : note(lines.length > 0 ? "No penalty and no change of leader in this time." : "Nothing is known of this time."),
    omittedEvents > 0 &&
      note(`${counted(omittedEvents, "older event")} are left out. Choose a shorter time to see them.`),
  ];
  return [
    section(
      "Requests and scores",
      controls(reading.answer),
      h("div", { id: "canvas" }, shown({ ...reading, answer: behaviour }, scores)),
    ),
    h(
      "div",
      { class: "pair uneven" },
      section("Verdicts and consequences", behaviour && events(behaviour)),
      section("Round trips", matrix(overview.members)),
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
    h("div", { class: "buttons", role: "group", "aria-label": "Length of time" }, spans),
    h("div", { class: "buttons", role: "group", "aria-label": "Position in time" }, moves),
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
        : " The members keep twelve hours. For older ones, start the console with --mongodb-uri-file.";
    return [problem(behaviour.problem), note(`No verdicts for ${range}.${advice}`)];
  }
  const width = document.getElementById("canvas")?.clientWidth ?? 600;
  const describe = (/** @type {LedgerEvent} */ event) => ({
    title: `${clock(event.atMs)} ${event.name} ${sentence(event)}`,
    isChosen: isChosen(event),
    choose: () => {
      choose(event);
      queueMicrotask(() => document.querySelector(".evidence")?.parentElement?.scrollIntoView({ block: "center" }));
    },
  });
  const keys = [
    ["led", "leads"],
    ["penalised", "penalty"],
    ["noted", "slow, no points"],
    ["rewarded", "reward"],
    ["shed", "sheds clients"],
    ["change", "joins or leaves"],
    ["handover", "new leader"],
  ];
  return [
    problem(behaviour.problem && `${behaviour.problem}, so the newest verdicts are missing`),
    chart(behaviour, width, describe),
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
  if (event.previous === event.name) return `is elected again, in term ${event.term}${gap}`;
  const cause = event.isHandedOver && event.cause ? `, after its ${words(event.cause)}` : "";
  return `${event.isHandedOver ? "takes over from" : "is elected in place of"} ${event.previous}, in term ${event.term}${cause}${gap}`;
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
      `The leader judges all members once in each window. This is the worst one, at ${clock(atMs)}, with ${signed(points)} points.`,
    ),
  ];
}

/**
 * @param {MemberRow[]} members
 * @returns {Content}
 */
function matrix(members) {
  if (members.length < 2) return note("This needs at least two members.");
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
    table("Round trips", headings, rows),
    note("Milliseconds, the median of the last two seconds. A dash means no answer."),
  ];
}
