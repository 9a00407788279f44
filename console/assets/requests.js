// The Requests page: the slowest requests and the administrative actions of all members.

import { clientName } from "./clients.js";
import { h, note, problem, records, section, shown } from "./dom.js";
import { bytes, clock, count, day, duration, MISSING } from "./format.js";
import { read } from "./source.js";

const DENIED = "Only a user with the role root can see the requests of other clients.";

/** @returns {Content} */
export function requestsPage() {
  return shown(read("requests", {}, 2_000), (page) => [
    page.problems.map(problem),
    section("Slowest requests", page.isDenied ? note(DENIED) : slowest(page)),
    section("Administrative actions", page.isDenied ? note(DENIED) : actions(page)),
  ]);
}

/**
 * @param {Requests} page
 * @returns {Content}
 */
function slowest({ slowest, thresholdsMicros }) {
  if (thresholdsMicros.length === 0) return note("Unknown.");
  const scope = [
    `The list has the 50 slowest requests of the last hour that took longer than ${thresholdsMicros.map(duration).join(" or ")} (`,
    h("code", {}, "--warning-unary-request-duration"),
    ").",
  ];
  if (slowest.length === 0) return note(["No slow request is recorded. ", scope]);
  /** @type {[string, Content[]][]} */
  const rows = slowest.map((it) => [
    `${it.member} ${it.atMs}`,
    [
      [h("strong", {}, it.method), it.range && h("div", { class: "key" }, it.range)],
      duration(it.tookMicros),
      time(it.atMs),
      clientName(it.client),
      it.member,
      count(it.keys),
      bytes(it.requestBytes),
      bytes(it.responseBytes),
      result(it.code),
    ],
  ]);
  const headings = [
    "Method and key range",
    ">Latency",
    "Ended",
    "Client",
    "Member",
    ">Keys",
    ">Bytes in",
    ">Bytes out",
    "Result",
  ];
  return [h("div", { class: "slowest" }, records("Slowest requests", headings, rows)), note(scope)];
}

/**
 * @param {Requests} page
 * @returns {Content}
 */
function actions({ actions, thresholdsMicros }) {
  if (thresholdsMicros.length === 0) return note("Unknown.");
  const scope = "Each member records the administrative requests that it has received since it started.";
  if (actions.length === 0) return note(`No action is recorded. ${scope}`);
  /** @type {[string, Content[]][]} */
  const rows = actions.map((it) => [
    `${it.member} ${it.atMs}`,
    [
      h("strong", {}, it.method),
      h("span", { class: "client" }, it.subject || MISSING),
      time(it.atMs),
      clientName(it.client),
      it.member,
      count(it.count),
      result(it.code),
    ],
  ]);
  return [
    records("Administrative actions", ["Method", "Subject", "Time", "Client", "Member", ">Count", "Result"], rows),
    note(`${scope} Repeated requests share one row, with the time and the subject of the last one.`),
  ];
}

/**
 * @param {number} unixMs
 * @returns {Tag}
 */
function time(unixMs) {
  return h("time", {}, day(unixMs) !== day(Date.now()) && `${day(unixMs)} `, clock(unixMs));
}

/**
 * @param {string} code of gRPC
 * @returns {Tag}
 */
function result(code) {
  return h("span", { class: code !== "OK" && "penalty" }, code);
}
