// The value of one version of a key, or the diff of two versions. The server formats values, and withholds Secrets.

import { diff } from "./diff.js";
import { action, choices, h, note, problem, shown } from "./dom.js";
import { count } from "./format.js";
import { read, redraw } from "./source.js";
import { navigate, path, setting } from "./view.js";

/** Browsers take seconds to lay out megabytes of text, so more appears only on request. */
const CHARACTERS_SHOWN = 20_000;
/** Of a long unchanged part, so much is shown beside a change. */
const CONTEXT_CHARACTERS = 160;

const VIEWS = ["Formatted", "Raw", "Hex"];

/** What the user has asked to see of one value. No link reveals a Secret, and leaving the value hides it again. */
let wishes = { of: "", isWhole: false, revealsSecret: false };
/** @type {{of: [Value, Value], pieces: import("./diff.js").Piece[], isExact: boolean} | null} It may have taken long. */
let compared = null;

addEventListener("hashchange", forgetOtherValue);

function forgetOtherValue() {
  const of = [path(), setting("value"), setting("before")].join();
  if (wishes.of !== of) wishes = { of, isWhole: false, revealsSecret: false };
}

/**
 * @param {string} text
 * @param {"isWhole" | "revealsSecret"} wish
 * @returns {Tag}
 */
function wishButton(text, wish) {
  return action(text, () => {
    wishes[wish] = true;
    redraw();
  });
}

/**
 * @param {string} hex
 * @param {Version[]} versions
 * @returns {Content}
 */
export function valuePanel(hex, versions) {
  forgetOtherValue();
  const [version, before] = [setting("value"), setting("before")];
  const view = VIEWS.find((it) => it.toLowerCase() === setting("view")) ?? "Formatted";
  const [newer, older] = [version, before].map((wanted) => {
    const revision = versions.find((it) => it.revision === wanted)?.readAt ?? wanted;
    const question = { hex, revision, view: view.toLowerCase(), revealsSecret: wishes.revealsSecret };
    return wanted ? read("value", question, Infinity) : undefined;
  });
  const values = [newer?.answer, older?.answer];
  const title = before ? `Changes from revision ${before} to ${version}` : `Value at revision ${version}`;
  const heading = h(
    "div",
    { class: "controls" },
    h("h3", {}, title),
    choices("View", VIEWS, view, (chosen) => navigate({ view: chosen.toLowerCase() })),
  );
  if (values.some((it) => it?.format === "hidden")) {
    const text = "This value is hidden because it may contain a Kubernetes Secret.";
    return [heading, h("p", { class: "secret" }, text, wishButton("Reveal", "revealsSecret"))];
  }
  /** @param {Value} now */
  const show = (now) => (older ? shown(older, (earlier) => changes(earlier, now)) : plain(now));
  return [
    heading,
    newer && shown(newer, show),
    values.some((it) => it?.format === "kubernetes") &&
      note("Decoded from Kubernetes protobuf, without managedFields. Unknown fields appear under their numbers."),
    values.some((it) => it?.isEscaped) && note("Non-printable bytes appear as \\xNN, and a backslash as \\\\."),
  ];
}

/**
 * @param {Value} value
 * @returns {Content}
 */
function plain({ text, format }) {
  if (text === "") return note("The value is empty.");
  const isCut = !wishes.isWhole && text.length > CHARACTERS_SHOWN;
  return [
    h("pre", { class: format, tabindex: 0 }, isCut ? `${text.slice(0, CHARACTERS_SHOWN)}…` : text),
    isCut && wishButton(`Show all ${count(text.length)} characters`, "isWhole"),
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
    compared = { of: [earlier, now], ...diff(text(earlier), text(now)) };
  }
  const kept = wishes.isWhole ? Infinity : CHARACTERS_SHOWN / 2;
  const pieces = compared.pieces.map(([kind, text]) =>
    kind === "same" ? shortened(text, CONTEXT_CHARACTERS, "unchanged") : h(kind, {}, shortened(text, kept, "changed")),
  );
  const isCut = compared.pieces.some(([kind, text]) => kind !== "same" && text.length >= 3 * kept);
  return [
    !compared.isExact &&
      problem("The versions differ in too many places, so the marked parts also contain unchanged text"),
    isCut && h("p", { class: "secret" }, "Long changes are shortened.", wishButton("Show all changes", "isWhole")),
    h("pre", { class: now.format, tabindex: 0 }, pieces),
  ];
}

/**
 * @param {string} text
 * @param {number} kept at most so many characters stay at each end, in whole lines if possible
 * @param {string} kind
 * @returns {Content}
 */
function shortened(text, kept, kind) {
  if (text.length < 3 * kept) return text;
  const [head, tail] = [text.slice(0, kept), text.slice(-kept)];
  const start = head.slice(0, head.lastIndexOf("\n") + 1 || kept);
  const end = tail.slice(Math.max(0, tail.indexOf("\n")));
  return [start, h("em", {}, ` … ${count(text.length - start.length - end.length)} ${kind} characters … `), end];
}
