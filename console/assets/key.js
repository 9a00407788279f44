// One key on the page Data: its versions and its lease. A value is fetched only on request.

import { action, focusSoon, h, note, section, shown, table } from "./dom.js";
import { bytes, count, counted, expiry } from "./format.js";
import { read } from "./source.js";
import { valuePanel } from "./value.js";
import { link, navigate, setting } from "./view.js";

const VERSIONS_SHOWN = 10;

/**
 * @param {string} hex empty for no key
 * @returns {string} a link that opens this key beside the present list
 */
export function keyLink(hex) {
  return link({ value: "", before: "", versions: "" }, hex ? `data/${hex}` : "data");
}

/**
 * @param {string} hex
 * @returns {Content}
 */
export function keyPanel(hex) {
  const close = h("a", { class: "close", href: keyLink("") }, "Close");
  return h(
    "div",
    { id: "key", key: hex, tabindex: -1 },
    section(
      "Key",
      close,
      shown(read("history", { hex }, 2_000), (it) => history(hex, it)),
    ),
  );
}

/**
 * @param {string} hex
 * @param {KeyHistory} history
 * @returns {Content}
 */
function history(hex, { name, versions, count: all, createRevision, lease }) {
  const title = h("p", { class: "key" }, name);
  if (all === 0) return [title, note("This key does not exist, and the history has no version of it.")];
  const listed = setting("versions") === "all" ? versions : versions.slice(0, VERSIONS_SHOWN);
  const rows = listed.map((version, at) => {
    const before = versions[at + 1];
    /** @type {(text: string, before?: Version) => Tag} */
    const button = (text, before) => {
      const view = { value: version.revision, before: before?.revision ?? "" };
      const isOpen = setting("value") === view.value && setting("before") === view.before;
      const onclick = () => {
        if (!isOpen) focusSoon(".opened:not(:has(.loading))");
        navigate(isOpen ? { value: "", before: "" } : view);
      };
      return h(
        "button",
        {
          type: "button",
          "aria-pressed": String(isOpen),
          "aria-label": `${text} at revision ${version.revision}`,
          onclick,
        },
        text,
      );
    };
    const actions = version.valueBytes !== null && [
      button("Value"),
      before && before.valueBytes !== null && button("Diff", before),
    ];
    const size = version.valueBytes === null ? "deleted" : bytes(version.valueBytes);
    return h(
      "tr",
      { key: version.revision },
      h("td", {}, version.revision),
      h("td", { class: "number" }, size),
      h("td", { class: "actions" }, actions),
    );
  });
  return [
    title,
    note([
      createRevision === "0" ? "Deleted. " : `Created at revision ${createRevision}. `,
      lease ? `Lease ${lease.id}: ${expiry(lease)}.` : createRevision !== "0" && "No lease.",
    ]),
    setting("value") && h("div", { class: "opened", tabindex: -1 }, valuePanel(hex, versions)),
    table("Versions", ["Revision", ">Size", ">Show"], rows),
    all > listed.length && note(`Showing the newest ${count(listed.length)} of ${counted(all, "version")}.`),
    versions.length > listed.length && action("More versions", () => navigate({ versions: "all" })),
  ];
}
