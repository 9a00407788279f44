// The page Overview: whether clients can write, the members, the size, the backup, and what to do next.

import { bar, h, note, records, section } from "./dom.js";
import { bytes, count, counted, day, duration, MISSING, rounded, signed, withLocalTimes, words } from "./format.js";
import { runbookLink } from "./manual.js";
import { REQUEST_MICROS_MAX, SYNC_MICROS_MAX } from "./plots.js";
import { quotaSection } from "./quotas.js";

/** Each level has a sign of its own, so that colour isn't the only difference. */
const SIGNS = { good: "✓", plain: "•", warning: "!", bad: "✕" };
/** A percentile with this value lies above the last bucket of its histogram. */
const ABOVE_BUCKETS = 2 ** 32 - 1;
/** @type {[string, string][]} The words with which findings refer to other pages than Behaviour. */
const LISTS = [
  [" lists the slowest requests", "Requests"],
  [" lists the clients", "Clients"],
];

/**
 * @param {Overview} overview
 * @returns {Content}
 */
export function overviewPage({ writes, findings, members, storage, quotas, backup }) {
  const headings = [
    "Member",
    "Role",
    "State",
    ">fsync p99",
    ">Request p99",
    ">Error rate",
    ">Score",
    ">Slowness",
    "Last verdict",
    ">Lag",
  ];
  const unknown = {
    level: /** @type {Level} */ ("plain"),
    title: "Unknown",
    text: "To show the status of a backup here, start the console with the option `--backup-status`, followed by the backup's `--listen` address.",
  };
  return [
    h(
      "section",
      { key: "writes", class: `headline ${writes.level}` },
      h("h2", {}, status(writes)),
      h("p", {}, withCommands(writes.text), runbookLink(writes)),
    ),
    findings.length > 0
      ? section(
          "Findings",
          h(
            "ul",
            { class: "findings" },
            findings.map((it) => h("li", {}, finding(it))),
          ),
        )
      : writes.level === "good" && section("Findings", note("No problems were found.")),
    section(
      "Members",
      members.length > 0
        ? records(
            "Members",
            headings,
            members.map((member) => [member.id, memberCells(member)]),
          )
        : note("No member has responded yet."),
      note(
        "Latencies and the error rate cover the last 30 seconds. Score sums up a member's recent rewards and penalties, from −1,000 to 1,000. Slowness ranges from 1 to 100, and a member with 80 or more should not be the leader.",
      ),
    ),
    members.length > 0 &&
      section(
        "Processes",
        records(
          "Processes",
          ["Member", "Address", "Version", ">Uptime", ">Memory", ">Disk free", "Certificate expires"],
          members.map((member) => [member.id, processCells(member)]),
        ),
      ),
    h(
      "div",
      { class: "pair" },
      section("Database size", storage && isResponding(members) ? size(storage) : note("Unknown.")),
      section("Backup", finding(backup ?? unknown)),
    ),
    quotaSection(quotas),
  ];
}

/**
 * @param {Overview} overview
 * @returns {boolean} true if a majority has just confirmed a leader
 */
export function hasLeader({ members }) {
  return members.some((member) => member.role === "Leader");
}

/**
 * @param {MemberRow[]} members
 * @returns {boolean} true if any of them responds
 */
export function isResponding(members) {
  return members.some((member) => member.version !== null);
}

/**
 * @param {Finding} it
 * @returns {Tag}
 */
export function status({ level, title }) {
  return h("span", { key: "status", class: `status ${level}` }, h("i", { "aria-hidden": "true" }, SIGNS[level]), title);
}

/**
 * @param {Finding} it
 * @returns {Content}
 */
function finding(it) {
  return [h("strong", {}, status(it)), (it.text || it.runbook) && h("p", {}, withCommands(it.text), runbookLink(it))];
}

/**
 * @param {string} text with commands in backticks
 * @returns {Content}
 */
function withCommands(text) {
  return text.split("`").map((part, at, parts) => {
    if (at % 2 === 0) return withLocalTimes(part);
    return /^(kubectl )?raftery console\b/.test(part) ? pageLink(parts[at + 1] ?? "") : h("code", {}, part);
  });
}

/**
 * Replaces the command that opens the console, which the reader has already run.
 * @param {string} rest the rest of the sentence, which says what the console shows
 * @returns {Content}
 */
function pageLink(rest) {
  const page = LISTS.find(([text]) => rest.startsWith(text))?.[1] ?? "Behaviour";
  return h("a", { href: `#${page.toLowerCase()}` }, "This console");
}

/**
 * @param {MemberRow} member
 * @returns {Content[]}
 */
function memberCells(member) {
  const { verdict, lagEntries, vitals } = member;
  return [
    h("strong", { title: `member ${member.id}` }, member.name),
    member.role === "Leader" ? h("span", { class: "badge" }, member.role) : member.role,
    status(member.state),
    percentile(vitals?.syncP99Micros, SYNC_MICROS_MAX),
    percentile(vitals?.requestP99Micros, REQUEST_MICROS_MAX),
    vitals ? errorRate(vitals) : MISSING,
    count(member.score),
    count(member.fastScore),
    verdict
      ? h(
          "a",
          { href: `#behaviour?member=${member.id}&reason=${verdict[1]}`, class: verdict[0] < 0 ? "penalty" : "quiet" },
          `${signed(verdict[0])} ${words(verdict[1])}`,
        )
      : MISSING,
    lagEntries === null ? MISSING : `${count(lagEntries)} ${lagEntries === 1 ? "entry" : "entries"}`,
  ];
}

/**
 * @param {number | null | undefined} micros
 * @param {number} lastBucket
 * @returns {string}
 */
function percentile(micros, lastBucket) {
  if (micros === null || micros === undefined) return MISSING;
  return micros === ABOVE_BUCKETS ? `>\u00a0${duration(lastBucket)}` : `<\u00a0${duration(micros)}`;
}

/**
 * @param {Vitals} vitals
 * @returns {Content}
 */
function errorRate({ requests, failedRequests }) {
  if (requests === 0 && failedRequests === 0) return MISSING;
  const percent = (100 * failedRequests) / Math.max(requests, failedRequests);
  const title = `${count(failedRequests)} of ${counted(requests, "request")} failed`;
  const text = percent > 0 && percent < 0.01 ? "<\u00a00.01" : rounded(percent);
  return h("span", { class: failedRequests > 0 && "penalty", title }, `${text}\u00a0%`);
}

/**
 * @param {MemberRow} member
 * @returns {Content[]}
 */
function processCells({ name, address, version, uptimeSeconds, residentBytes, disk, certificateExpiryMs: expiry }) {
  return [
    h("strong", {}, name),
    h("span", { class: "client" }, address ?? MISSING),
    version ?? MISSING,
    duration(uptimeSeconds && 1e6 * uptimeSeconds),
    residentBytes === null ? MISSING : bytes(residentBytes),
    disk ? `${bytes(disk[0])} of ${bytes(disk[1])}` : MISSING,
    expiry === null ? MISSING : h("span", { class: expiry < Date.now() && "penalty" }, day(expiry)),
  ];
}

/**
 * @param {StorageSizes} storage
 * @returns {Content}
 */
function size({ totalBytes, liveBytes, quotaBytes, keys, revision }) {
  return [
    h(
      "p",
      {},
      h("strong", {}, bytes(totalBytes)),
      ` of ${bytes(quotaBytes)}, ${rounded((100 * totalBytes) / quotaBytes)} % of the quota`,
    ),
    bar(["history", totalBytes / quotaBytes], ["live", liveBytes / quotaBytes]),
    note([
      `${counted(keys, "key")} with ${bytes(liveBytes)}, and ${bytes(totalBytes - liveBytes)} of history, at revision ${count(revision)}. `,
      h("a", { href: "#data" }, "Show the size by prefix"),
    ]),
  ];
}
