// The page Data: prefixes as a tree with their sizes, or keys by name.

import { bar, choices, field, focusSoon, h, note, section, shown, table, typed } from "./dom.js";
import { bytes, count, toHex } from "./format.js";
import { keyLink, keyPanel } from "./key.js";
import { keyList } from "./keys.js";
import { read } from "./source.js";
import { navigate, setting } from "./view.js";

const CHILDREN_SHOWN = 15;
const INDENT_MAX = 8;
const FIELDS = /** @type {const} */ (["keys", "versions", "liveBytes", "totalBytes"]);

let shownKey = "";

/**
 * @param {Overview} _overview
 * @param {string} hex the open key
 * @returns {Content}
 */
export function dataPage(_overview, hex) {
  if (hex !== shownKey) {
    // A click on a key shows its panel. Closing the panel leads back to that key.
    const origin = document.querySelector("table a[aria-current]");
    if (hex) focusSoon("#key");
    else if (origin instanceof HTMLElement) origin.focus();
    shownKey = hex;
  }
  const [prefix, filter] = [setting("prefix"), setting("filter")];
  const order = setting("order") === "name" ? "By name" : "By size";
  const form = h(
    "form",
    { class: "controls", onsubmit: go },
    field("text", "Key or prefix", prefix),
    field("filter", "Name contains", filter),
    h("button", { type: "submit", value: "prefix" }, "List keys"),
    h("button", { type: "submit", value: "key" }, "Open key"),
  );
  const choose = (/** @type {string} */ chosen) => list(chosen === "By name" ? "name" : "");
  const keys =
    order === "By size" ? shown(listing(toHex(prefix), 0), tree) : keyList(toHex(prefix), toHex(filter), hex);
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
    for (const name of FIELDS) total[name] += size[name] - child[name];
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
  const state = setting(`tree-${child.hex}`);
  return child.isPrefix && (state ? state !== "closed" : parent.count === 1 && depth < INDENT_MAX);
}

/** @param {Event} event */
function go(event) {
  event.preventDefault();
  if (/** @type {SubmitEvent} */ (event).submitter?.getAttribute("value") === "key")
    navigate({ value: "", before: "" }, `data/${toHex(typed("text"))}`);
  else list(typed("filter") ? "name" : setting("order"));
}

/**
 * Shows the first page for the texts that are in the fields.
 * @param {string} order
 */
function list(order) {
  navigate({ prefix: typed("text"), filter: typed("filter"), order, after: "" });
}

/**
 * @param {Listing} top
 * @returns {Content}
 */
function tree(top) {
  const prefix = setting("prefix");
  if (top.count === 0)
    return note(prefix ? "No key that you may read has this prefix." : "There are no keys, or none that you may read.");
  const all = h(
    "tr",
    { key: "all", class: "total" },
    h("th", { scope: "row" }, prefix ? h("span", { class: "key" }, prefix) : "All keys"),
    sizes(top.total, top.total),
  );
  return [
    h(
      "div",
      { class: "tree" },
      table(
        "Keys by prefix",
        ["Prefix or key", ">Keys", ">Size", ">Versions", ">With history", "Share"],
        [all, rows(toHex(prefix), top, top.total, 0)],
      ),
    ),
    note(
      `Size counts the current keys and values. The quota also counts their history, which is the pale part of each bar. The list contains only keys that you may read.${setting("filter") && " The filter applies only to the list by name."}`,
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
  const listed = setting(`tree-${hex}`) === "all" ? own.children : own.children.slice(0, CHILDREN_SHOWN);
  /** @param {Child} child */
  const row = (child) => {
    const isOpen = opens(child, own, depth);
    const toggle = () => navigate({ [`tree-${child.hex}`]: isOpen ? "closed" : "open" });
    const name = child.isPrefix
      ? h(
          "button",
          { class: "key prefix", type: "button", "aria-expanded": String(isOpen), onclick: toggle },
          child.name,
        )
      : h(
          "a",
          { class: "key leaf", href: keyLink(child.hex), "aria-current": child.hex === shownKey && "true" },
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
      (below.problem || below.isOld || !below.answer) &&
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
  for (const name of FIELDS) {
    for (const child of listed) rest[name] -= child[name];
  }
  const unfold = () => navigate({ [`tree-${hex}`]: "all" });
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
