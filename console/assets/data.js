// The page Data: prefixes as a tree with their sizes, or keys by name. The address names the open key in hexadecimal digits.

import { bar, choices, h, note, section, shown, table } from "./dom.js";
import { bytes, count, toHex } from "./format.js";
import { keyPanel } from "./key.js";
import { keyList, showFirstPage } from "./keys.js";
import { read, redraw } from "./source.js";

const CHILDREN_SHOWN = 15;
const INDENT_MAX = 8;
const FIELDS = /** @type {const} */ (["keys", "versions", "liveBytes", "totalBytes"]);

/** @type {Map<string, boolean>} Whether the user has opened or closed a prefix. */
const toggled = new Map();
/** @type {Set<string>} The prefixes that list all children that are known. */
const unfolded = new Set();
let root = { hex: "", text: "" };
let filter = "";
let order = "By size";
let shownKey = "";

/**
 * @param {Overview} _overview
 * @param {string} hex
 * @returns {Content}
 */
export function dataPage(_overview, hex) {
  if (hex !== shownKey) {
    const next = hex ? "#key" : `table a[href="#data/${CSS.escape(shownKey)}"]`;
    shownKey = hex;
    queueMicrotask(() => /** @type {HTMLElement | null} */ (document.querySelector(next))?.focus());
  }
  /** @type {(name: string, label: string, value: string) => Tag} */
  const input = (name, label, value) =>
    h("input", {
      key: name,
      type: "search",
      name,
      value,
      "aria-label": label,
      placeholder: label,
      spellcheck: "false",
      autocomplete: "off",
    });
  const form = h(
    "form",
    { class: "controls", onsubmit: go },
    input("text", "Key or prefix", root.text),
    input("filter", "Name contains", filter),
    h("button", { type: "submit", value: "prefix" }, "List keys"),
    h("button", { type: "submit", value: "key" }, "Open key"),
  );
  const choose = (/** @type {string} */ chosen) => {
    order = chosen;
    redraw();
  };
  const keys = order === "By size" ? shown(listing(root.hex, 0), tree) : keyList(root.hex, toHex(filter), hex);
  return h(
    "div",
    { key: "data", class: hex && "pair with-key" },
    section("Keys", form, choices("Order", ["By size", "By name"], order, choose), keys),
    hex && keyPanel(hex),
  );
}

/**
 * Each prefix is read at another moment. An open one counts with its own listing, so that the rows add up.
 * @param {string} hex
 * @param {number} depth
 * @returns {Reading<Listing>}
 */
function listing(hex, depth) {
  const reading = read("usage", { hex }, 3_000);
  const own = reading.answer;
  if (!own) return reading;
  const total = { ...own.total };
  const children = own.children.map((child) => {
    const size = (opens(child, own, depth) && listing(child.hex, depth + 1).answer?.total) || child;
    for (const field of FIELDS) total[field] += size[field] - child[field];
    return { ...child, ...size };
  });
  return { ...reading, answer: { ...own, children, total } };
}

/**
 * A prefix without siblings opens by itself.
 * @param {Child} child
 * @param {Listing} parent
 * @param {number} depth
 * @returns {boolean}
 */
function opens(child, parent, depth) {
  return child.isPrefix && (toggled.get(child.hex) ?? (parent.count === 1 && depth < INDENT_MAX));
}

/** @param {Event} event */
function go(event) {
  event.preventDefault();
  const form = new FormData(/** @type {HTMLFormElement} */ (event.target));
  const text = String(form.get("text"));
  if (/** @type {SubmitEvent} */ (event).submitter?.getAttribute("value") === "key") {
    location.hash = `data/${toHex(text)}`;
  } else {
    root = { hex: toHex(text), text };
    filter = String(form.get("filter"));
    if (filter) order = "By name";
    showFirstPage();
  }
  redraw();
}

/**
 * @param {Listing} top
 * @returns {Content}
 */
function tree(top) {
  if (top.count === 0)
    return note(
      root.text ? "No key that you may read has this prefix." : "There are no keys, or none that you may read.",
    );
  const all = h(
    "tr",
    { key: "all", class: "total" },
    h("th", { scope: "row" }, root.text ? h("span", { class: "key" }, root.text) : "All keys"),
    sizes(top.total, top.total),
  );
  return [
    h(
      "div",
      { class: "tree" },
      table(
        "Keys by prefix",
        ["Prefix or key", ">Keys", ">Size", ">Versions", ">With history", "Share"],
        [all, rows(root.hex, top, top.total, 0)],
      ),
    ),
    note(
      `Size counts the current keys and values. The quota also counts their history, which is the pale part of each bar. The list contains only keys that you may read.${filter && " The filter applies only to the list by name."}`,
    ),
  ];
}

/**
 * @param {string} hex
 * @param {Listing} own
 * @param {Size} total
 * @param {number} depth
 * @returns {Content}
 */
function rows(hex, own, total, depth) {
  const indent = `depth-${Math.min(depth, INDENT_MAX)}`;
  const listed = unfolded.has(hex) ? own.children : own.children.slice(0, CHILDREN_SHOWN);
  /** @param {Child} child */
  const row = (child) => {
    const isOpen = opens(child, own, depth);
    const toggle = () => {
      toggled.set(child.hex, !isOpen);
      redraw();
    };
    const name = child.isPrefix
      ? h(
          "button",
          { class: "key prefix", type: "button", "aria-expanded": String(isOpen), onclick: toggle },
          child.name,
        )
      : h(
          "a",
          { class: "key leaf", href: `#data/${child.hex}`, "aria-current": child.hex === shownKey && "true" },
          child.name || h("em", {}, "the prefix itself"),
        );
    const line = h(
      "tr",
      { key: `${child.isPrefix} ${child.hex}` },
      h("td", { class: indent }, name, child.keys === 0 && h("em", {}, " deleted")),
      sizes(child, total),
    );
    if (!isOpen) return line;
    const below = listing(child.hex, depth + 1);
    const message =
      (below.problem || !below.answer) &&
      h(
        "tr",
        { key: `wait ${child.hex}` },
        h(
          "td",
          { colspan: 6, class: indent },
          shown(below, () => null),
        ),
      );
    return [line, message, below.answer && rows(child.hex, below.answer, total, depth + 1)];
  };
  if (listed.length === own.count) return listed.map(row);
  const rest = { ...own.total };
  for (const field of FIELDS) {
    for (const child of listed) rest[field] -= child[field];
  }
  const unfold = () => {
    unfolded.add(hex);
    redraw();
  };
  const text = `${count(own.count - listed.length)} more`;
  const more =
    listed.length < own.children.length
      ? h("button", { class: "more leaf", type: "button", onclick: unfold }, text)
      : h("em", { class: "leaf" }, `${text}; see the list by name`);
  return [listed.map(row), h("tr", { key: `rest ${hex}` }, h("td", { class: indent }, more), sizes(rest, total))];
}

/**
 * @param {Size} size
 * @param {Size} total
 * @returns {Content}
 */
function sizes({ keys, liveBytes, versions, totalBytes }, total) {
  const numbers = [count(keys), bytes(liveBytes), count(versions), bytes(totalBytes)];
  return [
    numbers.map((text) => h("td", { class: "number" }, text)),
    h("td", {}, bar(["history", totalBytes / total.totalBytes], ["live", liveBytes / total.totalBytes])),
  ];
}
