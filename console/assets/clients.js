// The page Clients: the busiest ones, watchers that lag, and locks.

import { h, note, problem, records, section, shown } from "./dom.js";
import { bytes, count, duration, expiry, MISSING, rounded } from "./format.js";
import { read } from "./source.js";

const DENIED = "Only a user with the role root sees other clients.";

/** @returns {Content} */
export function clientsPage() {
  return shown(read("clients", {}, 1_500), (page) => [
    page.problems.map(problem),
    section("Busiest clients", page.isDenied ? note(DENIED) : busiest(page)),
    section("Watchers that lag", page.isDenied ? note(DENIED) : lagging(page)),
    section("Locks and elections", locks(page)),
  ]);
}

/**
 * @param {ClientName} client
 * @returns {Content}
 */
function name({ user, address }) {
  return h("span", { class: "client" }, user && [h("strong", {}, user), " at "], address);
}

/**
 * @param {Clients} page
 * @returns {Content}
 */
function busiest({ busiest, problems }) {
  if (busiest.length === 0)
    return note(problems.length > 0 ? "Unknown." : "No client has called since the members started.");
  /** @type {[string, Content[]][]} */
  const rows = busiest.map((it) => [
    JSON.stringify(it.client),
    [
      name(it.client),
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
      ["Client", ">Calls a second", ">It sends", ">It receives", ">Mean time of a call", ">All calls"],
      rows,
    ),
    note("A client is a user at an address, on all members together. A stream counts as one call, with all its bytes."),
  ];
}

/**
 * @param {Clients} page
 * @returns {Content}
 */
function lagging({ lagging, problems }) {
  if (lagging.length === 0) return note(problems.length > 0 ? "None on the members that answer." : "No watcher lags.");
  /** @type {[string, Content[]][]} */
  const rows = lagging.map((it) => [
    JSON.stringify([it.client, it.member, it.keys]),
    [name(it.client), h("span", { class: "key" }, it.keys), count(it.revisionsBehind), count(it.watchers), it.member],
  ]);
  return [
    records("Watchers that lag", ["Client", "Watches", ">Revisions behind", ">Lagging watchers", "On member"], rows),
    note(
      "These clients began in the past, or read more slowly than others write. If a compaction overtakes one, it must list again.",
    ),
  ];
}

/**
 * @param {Clients} page
 * @returns {Content}
 */
function locks({ locks, hasMoreLocks, problems }) {
  if (locks.length === 0 && !hasMoreLocks)
    return note(problems.length > 0 ? "None is known." : "No lock is held among the keys that you may read.");
  /** @type {[string, Content[]][]} */
  const rows = locks.map((it) => [
    it.name,
    [
      h(
        "a",
        { class: "key", href: `#data/${it.keyHex}`, title: "The key of the holder" },
        it.name || h("em", {}, "without a name"),
      ),
      it.holder ? name(it.holder) : h("em", {}, "unknown"),
      h("span", { class: "key" }, it.lease.id),
      expiry(it.lease),
      count(it.waiting),
    ],
  ]);
  return [
    records("Locks and elections", ["Name", "Held by", "Lease", ">Expiry", ">Waiting"], rows),
    note(
      `The holder is the client that renews the lease of the oldest claim.${hasMoreLocks ? " There may be more locks than these." : ""}`,
    ),
  ];
}
