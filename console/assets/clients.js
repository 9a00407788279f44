// The page Clients: the busiest ones, watchers that lag, and locks.

import { h, note, problem, records, section, shown } from "./dom.js";
import { age, bytes, count, duration, expiry, MISSING, rounded } from "./format.js";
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
      "A client is identified by its user and IP address. The figures are totals across all members, and the rates cover the last few seconds. A stream counts as one request, with all its bytes.",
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
function locks({ locks, hasMoreLocks, isDenied, problems }) {
  if (locks.length === 0 && !hasMoreLocks)
    return note(problems.length > 0 ? "No lock is known." : "No lock is held among the keys that you may read.");
  const rows = locks.flatMap(({ name, claims, unlisted }) => {
    const title = h("span", { class: "key" }, name || h("em", {}, "unnamed"));
    /** @type {[string, Content[]][]} */
    const rows = claims.map(({ keyHex, lease, renewal }, at) => [
      keyHex,
      [
        h("a", { href: `#data/${keyHex}` }, title),
        renewal ? clientName(renewal.client) : h("em", {}, isDenied ? "only root may see it" : "unknown"),
        at === 0 ? h("span", { class: "badge" }, "Holder") : `Waiter ${at}`,
        h("span", { class: "key" }, lease.id),
        renewal ? [renewal.ageMs !== null && `${age(renewal.ageMs)} ago `, `at ${renewal.member}`] : MISSING,
        expiry(lease),
      ],
    ]);
    if (unlisted > 0) rows.push([name, [title, null, `${count(unlisted)} more waiting`, null, null, null]]);
    return rows;
  });
  return [
    records("Locks and elections", ["Name", "Client", "Position", "Lease", "Last renewal", ">TTL"], rows),
    note([
      "Each row names the client that last requested or renewed the lease, even if it has disconnected. ",
      !isDenied &&
        "A client is unknown if the member that served it is unreachable, has restarted, or has served many thousands of other leases since. ",
      hasMoreLocks && "The list may be incomplete.",
    ]),
  ];
}
