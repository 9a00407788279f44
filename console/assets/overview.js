// The page Overview: whether clients can write, the members, the size, the backup, and what to do next.

import { bar, h, note, records, section } from "./dom.js";
import { bytes, count, counted, day, duration, MISSING, rounded, signed, withLocalTimes, words } from "./format.js";

/** Each level has a sign of its own, so that colour isn't the only difference. */
const SIGNS = { good: "✓", plain: "•", warning: "!", bad: "✕" };

/**
 * @param {Overview} overview
 * @returns {Content}
 */
export function overviewPage({ writes, findings, members, storage, backup }) {
  const headings = ["Member", "Role", "State", ">Score", ">Slowness", "Last verdict", ">Lag"];
  const unknown = {
    level: /** @type {Level} */ ("plain"),
    title: "Unknown",
    text: "To see a backup here, start the console with `--backup-status`.",
  };
  return [
    h(
      "section",
      { key: "writes", class: `headline ${writes.level}` },
      h("h2", {}, status(writes)),
      h("p", {}, withCommands(writes.text)),
    ),
    section(
      "What to do next",
      findings.length > 0
        ? h(
            "ul",
            { class: "findings" },
            findings.map((it) => h("li", {}, finding(it))),
          )
        : note("Nothing."),
    ),
    section(
      "Members",
      members.length > 0
        ? records(
            "Members",
            headings,
            members.map((member) => [member.id, memberCells(member)]),
          )
        : note("No member has answered yet."),
      note(
        "The score sums up rewards and penalties, from −1,000 to 1,000. Slowness says how slow a member is now, from 1 to 100; from 80 on it should not lead.",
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
      section("Size", storage ? size(storage) : note("Unknown.")),
      section("Backup", finding(backup ?? unknown)),
    ),
  ];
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
  return [h("strong", {}, status(it)), it.text && h("p", {}, withCommands(it.text))];
}

/**
 * @param {string} text with commands in backticks
 * @returns {Content}
 */
function withCommands(text) {
  return text.split("`").map((part, at) => (at % 2 === 1 ? h("code", {}, part) : withLocalTimes(part)));
}

/**
 * @param {MemberRow} member
 * @returns {Content[]}
 */
function memberCells(member) {
  const { verdict, lagEntries } = member;
  return [
    h("strong", { title: `member ${member.id}` }, member.name),
    member.role === "Leader" ? h("span", { class: "badge" }, member.role) : member.role,
    status(member.state),
    count(member.score),
    count(member.fastScore),
    verdict
      ? h(
          "a",
          { href: "#behaviour", class: verdict[0] < 0 ? "penalty" : "quiet" },
          `${signed(verdict[0])} ${words(verdict[1])}`,
        )
      : MISSING,
    lagEntries === null ? MISSING : `${count(lagEntries)} ${lagEntries === 1 ? "entry" : "entries"}`,
  ];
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
      h("a", { href: "#data" }, "See what fills it"),
    ]),
  ];
}
