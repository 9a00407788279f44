// The page Behaviour: requests, resources and scores over time, verdicts with their evidence and their consequences, and round trips.

import { chart, colour } from "./chart.js";
import { action, choices, focusSoon, h, note, problem, section, shown, table } from "./dom.js";
import { age, clock, count, counted, day, duration, MISSING, rounded, signed, words } from "./format.js";
import { hasLeader, isResponding } from "./overview.js";
import { requestPlots, resourcePlots, scorePlots } from "./plots.js";
import { read } from "./source.js";
import { complete, link, navigate, setting } from "./view.js";

/** @type {[string, number][]} */
const SPANS = [
  ["5 min", 300_000],
  ["1 h", 3_600_000],
  ["12 h", 43_200_000],
];
/** A round trip stands out if it takes so many times as long as the lower quartile, and at least so long. */
const [SLOW_RATIO, SLOW_MICROS] = [3, 5_000];
/** From this width on, the two charts stand side by side. */
const TWO_CHARTS_PIXELS = 900;
const BADGES = { leader: "New leader", outage: "Outage", shed: "Clients", joined: "Members", left: "Members" };

/** @typedef {{spanMs: number, endMs: number | null}} Period An end of `null` follows the present. */

/**
 * @param {Overview} overview
 * @returns {Content}
 */
export function behaviourPage(overview) {
  const spanMs = SPANS.find(([, ms]) => ms === Number(setting("span")))?.[1] ?? 300_000;
  const period = { spanMs, endMs: /^\d{1,15}$/.test(setting("until")) ? Number(setting("until")) : null };
  const reading = read("behaviour", period, period.endMs === null ? Math.max(400, spanMs / 7_200) : Infinity);
  const behaviour = reading.answer && withPresent(reading.answer, overview);
  const events = (/** @type {Behaviour} */ { events, omittedEvents, lines }) => [
    findChosen(events, period),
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
      controls(reading.answer, period),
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
 * A link from Overview names no time, and means the newest such verdict. An older link may name one outside the range.
 * @param {LedgerEvent[]} events
 * @param {Period} period
 * @returns {Content}
 */
function findChosen(events, { spanMs, endMs }) {
  const [chosen, atMs] = [events.find(isChosen), Number(setting("at"))];
  if (chosen?.kind === "verdict" && !atMs) {
    focusSoon(".evidence:not(:has(.loading))");
    complete({ at: chosen.untilMs });
  }
  if (chosen || !atMs || (endMs !== null && atMs > endMs - spanMs && atMs <= endMs)) return null;
  const href = link({ until: Math.min(atMs + spanMs / 2, Date.now()) });
  return note([`The selected verdict is from ${day(atMs)}, ${clock(atMs)}. `, h("a", { href }, "Show that time")]);
}

/**
 * Adds what the ledger lacks: shedding, which each member reports itself, and an outage that has not ended.
 * @param {Behaviour} behaviour
 * @param {Overview} overview
 * @returns {Behaviour}
 */
function withPresent(behaviour, overview) {
  const events = [...behaviour.events];
  const { silentSinceMs: atMs, toMs: untilMs } = behaviour;
  // If no member responds, the cluster may well have a leader.
  if (atMs !== null && !hasLeader(overview) && isResponding(overview.members))
    events.push({ kind: "outage", member: "", name: "The cluster", index: 0, atMs, untilMs, isOngoing: true });
  for (const { member, name } of behaviour.lines) {
    for (const [atMs, untilMs, evidence] of behaviour.served.find((it) => it.member === member)?.shed ?? [])
      events.push({ kind: "shed", member, name, index: atMs, atMs, untilMs, evidence });
  }
  return { ...behaviour, events: events.sort((a, b) => b.atMs - a.atMs) };
}

/**
 * @param {Behaviour | undefined} behaviour
 * @param {Period} period
 * @returns {Tag}
 */
function controls(behaviour, { spanMs, endMs }) {
  const move = (/** @type {number} */ steps) => () => {
    const end = (endMs ?? behaviour?.toMs ?? Date.now()) + steps * spanMs;
    navigate({ until: end < Date.now() - spanMs / 2 ? end : "" });
  };
  const jump = (/** @type {Event} */ event) => {
    const ms = new Date(/** @type {HTMLInputElement} */ (event.target).value).getTime();
    navigate({ until: ms > 0 && ms < Date.now() ? ms : "" });
  };
  const names = SPANS.map(([text]) => text);
  const choose = (/** @type {string} */ name) => navigate({ span: SPANS[names.indexOf(name)]?.[1] ?? "" });
  const now = { type: "button", "aria-pressed": String(endMs === null), onclick: () => navigate({ until: "" }) };
  const moves = [
    action("Earlier", behaviour?.hasEarlier !== false && move(-1)),
    action("Later", endMs !== null && move(1)),
    h("button", now, "Now"),
  ];
  return h(
    "div",
    { class: "controls" },
    choices("Length of the time range", names, SPANS.find(([, ms]) => ms === spanMs)?.[0] ?? "", choose),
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
      isFromMongodb || !setting("until")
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
      if (event.kind === "verdict" && !isChosen(event)) focusSoon(".evidence:not(:has(.loading))");
      choose(event);
    },
  });
  const keys = [
    ["led", "leader"],
    ["penalised", "penalty"],
    ["noted", "no points"],
    ["rewarded", "reward"],
    ["shed", "sheds clients"],
    ["change", "joins or leaves"],
    ["handover", "new leader"],
    ["outage", "no leader"],
  ];
  const outage = behaviour.events.find((it) => it.kind === "outage" && it.isOngoing);
  const { silentSinceMs } = behaviour;
  const missing = silentSinceMs ? `the verdicts of the last ${age(toMs - silentSinceMs)}` : "the newest verdicts";
  return [
    problem(behaviour.problem && `${behaviour.problem}, so ${missing} are missing`),
    outage && problem(`${outage.name} ${sentence(outage)}`),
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
  if (event.kind !== "verdict" || event.member !== setting("member") || event.reason !== setting("reason"))
    return false;
  const atMs = Number(setting("at"));
  return !atMs || (event.atMs <= atMs && atMs <= event.untilMs);
}

/** @param {LedgerEvent} event */
function choose(event) {
  if (event.kind !== "verdict" || isChosen(event)) navigate({ member: "", reason: "", at: "" });
  else navigate({ member: event.member, reason: event.reason, at: event.untilMs });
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
  if (event.kind === "outage")
    return `${event.isOngoing ? "has had" : "had"} no leader for about ${age(event.untilMs - event.atMs)}, and accepted no writes`;
  if (event.kind !== "leader") return event.kind === "joined" ? "joins the cluster" : "leaves the cluster";
  if (event.previous === event.name) return `is re-elected, in term ${event.term}`;
  const cause = event.isHandedOver && event.cause ? `, after the verdict "${words(event.cause)}"` : "";
  return `${event.isHandedOver ? "takes over from" : "is elected to replace"} ${event.previous}, in term ${event.term}${cause}`;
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
    const badge = h("span", { class: `badge ${event.kind}` }, BADGES[event.kind]);
    return h("li", { key }, h("div", { class: "event" }, line, badge));
  }
  const points = h("span", { class: event.points < 0 ? "points penalty" : "points" }, signed(event.points));
  const attributes = {
    class: "event",
    type: "button",
    "aria-expanded": String(isChosen(event)),
    onclick: () => choose(event),
  };
  const question = { index: event.evidenceIndex, member: event.member, reason: event.reason };
  const details = isChosen(event) && shown(read("evidence", question, Infinity), (it) => evidence(event.name, it));
  return h(
    "li",
    { key },
    h("button", attributes, line, points),
    details && h("div", { class: "evidence", tabindex: -1 }, details),
  );
}

/**
 * @param {string} name
 * @param {Evidence} evidence
 * @returns {Content}
 */
function evidence(name, { atMs, points, text, measures }) {
  const rows = measures.map(({ name, isTime, isCause, own, othersMedian }) => {
    const show = isTime ? duration : count;
    const ratio = isCause && own && othersMedian ? ` (${rounded(own / othersMedian)}×)` : "";
    const values = [show(own) + ratio, show(othersMedian)].map((text) => h("td", { class: "number" }, text));
    return h("tr", { class: isCause && "cause" }, h("th", { scope: "row" }, name), values);
  });
  return [
    h("p", {}, text, points === 0 && " This verdict costs no points."),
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
