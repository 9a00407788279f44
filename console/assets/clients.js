// The page Clients: the busiest ones, watchers that lag, and locks.

import { h, note, problem, records, section, shown } from "./dom.js";
import { bytes, count, duration, expiry, MISSING, rounded } from "./format.js";
import { read } from "./source.js";

const DENIED = "Only a user with the role root can see other clients.";

/** @returns {Content} */
export function clientsPage() {
  return shown(read("clients", {}, 1_500), (page) => [
    page.problems.map(problem),
    section("Busiest clients", page.isDenied ? note(DENIED) : busiest(page)),
    section("Lagging watchers", page.isDenied ? note(DENIED) : lagging(page)),
    section("Locks and elections", locks(page)),
  ]);
}

/**
 * @param {ClientName} client
 * @returns {Content}
 */
export function clientName({ user, address }) {
  return h("span", { class: "client" }, user && [h("strong", {}, user), " at "], address);
}

/**
 * @param {Clients} page
 * @returns {Content}
 */
function busiest({ busiest, problems }) {
  if (busiest.length === 0)
    return note(problems.length > 0 ? "Unknown." : "No client has sent a request since the members started.");
  /** @type {[string, Content[]][]} */
  const rows = busiest.map((it) => [
    JSON.stringify(it.client),
    [
      clientName(it.client),
      rounded(it.requestsPerSecond),
      `${bytes(it.receivedBytesPerSecond)}/s`,
      `${bytes(it.sentBytesPerSecond)}/s`,
      it.requestsPerSecond > 0 ? duration((1e6 * it.requestSecondsPerSecond) / it.requestsPerSecond) : MISSING,
      count(it.requests),
    ],
  ]);
  return [
    records(
      "Busiest clients",
      ["Client", ">Requests per second", ">Bytes in", ">Bytes out", ">Mean latency", ">Total requests"],
      rows,
    ),
    note(
      "A client is identified by its user and IP address. The figures are totals across all members. A stream counts as one request, with all its bytes.",
    ),
  ];
}

/**
 * @param {Clients} page
 * @returns {Content}
 */
function lagging({ lagging, problems }) {
  if (lagging.length === 0)
    return note(problems.length > 0 ? "No watcher is lagging on the reachable members." : "No watcher is lagging.");
  /** @type {[string, Content[]][]} */
  const rows = lagging.map((it) => [
    JSON.stringify([it.client, it.member, it.keys]),
    [
      clientName(it.client),
      h("span", { class: "key" }, it.keys),
      count(it.revisionsBehind),
      count(it.watchers),
      it.member,
    ],
  ]);
  return [
    records("Lagging watchers", ["Client", "Key range", ">Revisions behind", ">Watchers", "Member"], rows),
    note(
      "These watchers started at an old revision, or receive events more slowly than they are written. If a compaction removes the revision that a watcher needs, its client must list the keys again.",
    ),
  ];
}

/**
 * @param {Clients} page
 * @returns {Content}
 */
function locks({ locks, hasMoreLocks, problems }) {
  if (locks.length === 0 && !hasMoreLocks)
    return note(problems.length > 0 ? "No lock is known." : "No lock is held among the keys that you may read.");
  /** @type {[string, Content[]][]} */
  const rows = locks.map((it) => [
    it.name,
    [
      h(
        "a",
        { class: "key", href: `#data/${it.keyHex}`, title: "The key of the holder" },
        it.name || h("em", {}, "unnamed"),
      ),
      it.holder ? clientName(it.holder) : h("em", {}, "unknown"),
      h("span", { class: "key" }, it.lease.id),
      expiry(it.lease),
      count(it.waiting),
    ],
  ]);
  return [
    records("Locks and elections", ["Name", "Held by", "Lease", ">TTL", ">Waiters"], rows),
    note(
      `The holder is the client that renews the lease of the oldest key under the lock's name.${hasMoreLocks ? " The list may be incomplete." : ""}`,
    ),
  ];
}
