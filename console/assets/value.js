// The value of one version of a key, or the diff of two versions. The server formats values, and withholds Secrets.

import { diff } from "./diff.js";
import { choices, h, note, shown } from "./dom.js";
import { count } from "./format.js";
import { read, redraw } from "./source.js";

/** Browsers take seconds to lay out megabytes of text, so more appears only on request. */
const CHARACTERS_SHOWN = 20_000;
/** Of a long unchanged part, so much is shown beside a change. */
const CONTEXT_CHARACTERS = 160;

/** @typedef {{hex: string, version: Version, before?: Version, isWhole?: boolean, revealsSecret?: boolean}} Opened */

let view = "Formatted";
/** @type {{of: [Value | undefined, Value], content: Content} | null} The last comparison, which may have taken long. */
let compared = null;

/**
 * @param {Opened} opened
 * @returns {Content}
 */
export function valuePanel(opened) {
  const { hex, version, before, revealsSecret } = opened;
  const [newer, older] = [version, before].map(
    (it) => it && read("value", { hex, revision: it.readAt, view: view.toLowerCase(), revealsSecret }, Infinity),
  );
  const values = [newer?.answer, older?.answer];
  const title = before
    ? `Changes from revision ${before.revision} to ${version.revision}`
    : `Value at revision ${version.revision}`;
  const choose = (/** @type {string} */ chosen) => {
    view = chosen;
    redraw();
  };
  const reveal = () => {
    opened.revealsSecret = true;
    redraw();
  };
  const heading = h(
    "div",
    { class: "controls" },
    h("h3", {}, title),
    choices("View", ["Formatted", "Raw", "Hex"], view, choose),
  );
  if (values.some((it) => it?.format === "hidden")) {
    const text = "This value is hidden because it may contain a Kubernetes Secret.";
    return [heading, h("p", { class: "secret" }, text, h("button", { type: "button", onclick: reveal }, "Reveal"))];
  }
  /** @param {Value} now */
  const show = (now) => (older ? shown(older, (earlier) => changes(earlier, now)) : plain(opened, now));
  return [
    heading,
    newer && shown(newer, show),
    values.some((it) => it?.format === "kubernetes") &&
      note("Decoded from Kubernetes protobuf, without managedFields. Unknown fields appear under their numbers."),
    values.some((it) => it?.isEscaped) && note("Non-printable bytes appear as \\xNN, and a backslash as \\\\."),
  ];
}

/**
 * @param {Opened} opened
 * @param {Value} value
 * @returns {Content}
 */
function plain(opened, { text, format }) {
  if (text === "") return note("The value is empty.");
  const isCut = !opened.isWhole && text.length > CHARACTERS_SHOWN;
  const onclick = () => {
    opened.isWhole = true;
    redraw();
  };
  return [
    h("pre", { class: format, tabindex: 0 }, isCut ? `${text.slice(0, CHARACTERS_SHOWN)}…` : text),
    isCut && h("button", { type: "button", onclick }, `Show all ${count(text.length)} characters`),
  ];
}

/**
 * @param {Value} earlier
 * @param {Value} now
 * @returns {Content}
 */
function changes(earlier, now) {
  if (earlier.text === now.text && earlier.isEscaped === now.isEscaped) {
    return note(
      earlier.format === "raw" && now.format === "raw"
        ? "Both versions have the same value."
        : "This view shows no difference. The raw view compares every byte.",
    );
  }
  if (compared?.of[0] !== earlier || compared.of[1] !== now) {
    const isEscaped = earlier.isEscaped || now.isEscaped;
    /** @param {Value} it */
    const text = (it) =>
      isEscaped && it.format === "raw" && !it.isEscaped ? it.text.replaceAll("\\", "\\\\") : it.text;
    const pieces = diff(text(earlier), text(now)).map(([kind, text]) => {
      const content = shortened(text, kind === "same" ? CONTEXT_CHARACTERS : CHARACTERS_SHOWN / 2);
      return kind === "same" ? content : h(kind, {}, content);
    });
    compared = { of: [earlier, now], content: h("pre", { class: now.format, tabindex: 0 }, pieces) };
  }
  return compared.content;
}

/**
 * @param {string} text
 * @param {number} kept at most so many characters stay at each end, in whole lines if possible
 * @returns {Content}
 */
function shortened(text, kept) {
  if (text.length < 3 * kept) return text;
  const [head, tail] = [text.slice(0, kept), text.slice(-kept)];
  const start = head.slice(0, head.lastIndexOf("\n") + 1 || kept);
  const end = tail.slice(Math.max(0, tail.indexOf("\n")));
  return [start, h("em", {}, ` … ${count(text.length - start.length - end.length)} characters … `), end];
}
