// One key on the page Data: its versions and its lease. A value is fetched only after a click.

import { diff } from "./diff.js";
import { h, note, section, shown, table } from "./dom.js";
import { bytes, count, counted, expiry } from "./format.js";
import { read, redraw } from "./source.js";

/** Browsers take seconds to lay out megabytes of text, so more appears only on request. */
const CHARACTERS_SHOWN = 20_000;
/** Of a long unchanged part, so much is shown beside a change. */
const CONTEXT_CHARACTERS = 300;
const VERSIONS_SHOWN = 10;

/** @type {{hex: string, version: Version, before?: Version, isWhole: boolean} | null} */
let opened = null;
/** @type {{of: [Value | undefined, Value], content: Content} | null} The last comparison, which may have taken long. */
let compared = null;
let listsAllOf = "";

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
  if (all === 0) return [title, note("No such key exists, and none is left in the history.")];
  const listed = listsAllOf === hex ? versions : versions.slice(0, VERSIONS_SHOWN);
  const rows = listed.map((version, at) => {
    const before = versions[at + 1];
    /** @type {(text: string, before?: Version) => Tag} */
    const button = (text, before) => {
      const isOpen = opened?.version.revision === version.revision && opened.before?.revision === before?.revision;
      const onclick = () => {
        opened = isOpen ? null : { hex, version, before, isWhole: false };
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
      before && before.valueBytes !== null && button("Difference", before),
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
    opened && h("div", { class: "opened" }, value(opened)),
    table("Versions", ["Revision", ">Size", ">Show"], rows),
    all > listed.length && note(`The newest ${count(listed.length)} of ${counted(all, "version")}.`),
    versions.length > listed.length && h("button", { type: "button", onclick: listAll }, "More versions"),
  ];
}

/**
 * @param {NonNullable<typeof opened>} request
 * @returns {Content}
 */
function value(request) {
  const { hex, version, before } = request;
  const [newer, older] = [version, before].map((it) => it && read("value", { hex, revision: it.readAt }, Infinity));
  const title = h(
    "h3",
    {},
    before
      ? `Changes from revision ${before.revision} to ${version.revision}`
      : `Value at revision ${version.revision}`,
  );
  const escapes =
    [newer, older].some((it) => it?.answer?.isEscaped) &&
    note("Bytes that are no printable text appear as \\xNN, and a backslash as \\\\.");
  /** @param {Value} now */
  const show = (now) => (older ? shown(older, (earlier) => changes(earlier, now)) : plain(request, now.text));
  return [title, newer && shown(newer, show), escapes];
}

/**
 * @param {NonNullable<typeof opened>} request
 * @param {string} text
 * @returns {Content}
 */
function plain(request, text) {
  if (text === "") return note("The value is empty.");
  const isCut = !request.isWhole && text.length > CHARACTERS_SHOWN;
  const onclick = () => {
    request.isWhole = true;
    redraw();
  };
  return [
    h("pre", { tabindex: 0 }, isCut ? `${text.slice(0, CHARACTERS_SHOWN)}…` : text),
    isCut && h("button", { type: "button", onclick }, `Show all ${count(text.length)} characters`),
  ];
}

/**
 * @param {Value} earlier
 * @param {Value} now
 * @returns {Content}
 */
function changes(earlier, now) {
  if (earlier.text === now.text && earlier.isEscaped === now.isEscaped)
    return note("Both versions have the same value.");
  if (compared?.of[0] !== earlier || compared.of[1] !== now) {
    const isEscaped = earlier.isEscaped || now.isEscaped;
    /** @param {Value} it */
    const text = (it) => (isEscaped && !it.isEscaped ? it.text.replaceAll("\\", "\\\\") : it.text);
    const pieces = diff(text(earlier), text(now)).map(([kind, text]) => {
      const content = shortened(text, kind === "same" ? CONTEXT_CHARACTERS : CHARACTERS_SHOWN / 2);
      return kind === "same" ? content : h(kind, {}, content);
    });
    compared = { of: [earlier, now], content: h("pre", { tabindex: 0 }, pieces) };
  }
  return compared.content;
}

/**
 * @param {string} text
 * @param {number} kept so many characters stay at each end
 * @returns {Content}
 */
function shortened(text, kept) {
  if (text.length < 3 * kept) return text;
  return [text.slice(0, kept), h("em", {}, ` … ${count(text.length - 2 * kept)} characters … `), text.slice(-kept)];
}
