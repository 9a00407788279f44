// One key on the page Data: its versions and its lease. A value is fetched only after a click.

import { h, note, section, shown, table } from "./dom.js";
import { bytes, count, counted, expiry } from "./format.js";
import { read, redraw } from "./source.js";
import { valuePanel } from "./value.js";

const VERSIONS_SHOWN = 10;

/** @type {import("./value.js").Opened | null} */
let opened = null;
let listsAllOf = "";

// A value that was revealed is hidden again when the user returns to its key.
addEventListener("hashchange", () => {
  opened = null;
});

/**
 * @param {string} hex
 * @returns {Content}
 */
export function keyPanel(hex) {
  if (opened?.hex !== hex) opened = null;
  const close = h("a", { class: "close", href: "#data" }, "Close");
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
  const listed = listsAllOf === hex ? versions : versions.slice(0, VERSIONS_SHOWN);
  const rows = listed.map((version, at) => {
    const before = versions[at + 1];
    /** @type {(text: string, before?: Version) => Tag} */
    const button = (text, before) => {
      const isOpen = opened?.version.revision === version.revision && opened.before?.revision === before?.revision;
      const onclick = () => {
        opened = isOpen ? null : { hex, version, before };
        redraw();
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
  const listAll = () => {
    listsAllOf = hex;
    redraw();
  };
  return [
    title,
    note([
      createRevision === "0" ? "Deleted. " : `Created at revision ${createRevision}. `,
      lease ? `Lease ${lease.id}: ${expiry(lease)}.` : createRevision !== "0" && "No lease.",
    ]),
    opened && h("div", { class: "opened" }, valuePanel(opened)),
    table("Versions", ["Revision", ">Size", ">Show"], rows),
    all > listed.length && note(`Showing the newest ${count(listed.length)} of ${counted(all, "version")}.`),
    versions.length > listed.length && h("button", { type: "button", onclick: listAll }, "More versions"),
  ];
}
