// The keys below a prefix in the order of their names, one page at a time.

import { action, h, note, shown, table } from "./dom.js";
import { bytes, count } from "./format.js";
import { keyLink } from "./key.js";
import { read } from "./source.js";
import { navigate, setting } from "./view.js";

/**
 * Each argument is in hexadecimal digits.
 * @param {string} prefix
 * @param {string} contains
 * @param {string} openKey
 * @returns {Content}
 */
export function keyList(prefix, contains, openKey) {
  // The keys after which the second page and the later ones begin, up to the current page.
  const starts = setting("after").split(".").filter(Boolean);
  const reading = read("keys", { prefix, contains, after: starts.at(-1) ?? "" }, 5_000);
  const next = reading.answer?.next;
  const turn = (/** @type {string[]} */ target) => () => navigate({ after: target.join(".") });
  return [
    h(
      "div",
      { class: "controls pager" },
      action("Previous", starts.length > 0 && turn(starts.slice(0, -1))),
      action("Next", !!next && turn([...starts, next[0]])),
      h("span", { class: "note" }, `Page ${count(starts.length + 1)}`),
    ),
    shown(reading, (page) => rows(page, openKey)),
  ];
}

/**
 * @param {Keys} page
 * @param {string} openKey
 * @returns {Content}
 */
function rows({ keys, next }, openKey) {
  if (keys.length === 0 && next)
    return note(["No match up to the key ", h("span", { class: "key" }, next[1]), ". Select Next to search further."]);
  if (keys.length === 0) return note(`No ${setting("after") ? "further " : ""}key that you may read matches.`);
  const body = keys.map(({ hex, name, liveBytes, versions }) =>
    h(
      "tr",
      { key: hex },
      h("td", {}, h("a", { class: "key", href: keyLink(hex), "aria-current": hex === openKey && "true" }, name)),
      [bytes(liveBytes), count(versions)].map((text) => h("td", { class: "number" }, text)),
    ),
  );
  return [
    h("div", { class: "names" }, table("Keys by name", ["Key", ">Size", ">Versions"], body)),
    note("The list contains only keys that you may read."),
  ];
}
