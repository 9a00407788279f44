// Describes elements, and brings the document in line with such a description. Strings become only text nodes and
// attributes, so nothing from a cluster can be markup. Elements stay where they can, and with them focus and selection.

import { age } from "./format.js";

const SVG = "http://www.w3.org/2000/svg";

/** @type {WeakMap<Node, Tag>} */
const described = new WeakMap();
/** The selector of the element that gets the focus once it exists. */
let awaited = "";

/**
 * The attribute `key` identifies an element among its siblings. Attributes that begin with `on` take functions.
 * @param {string} name
 * @param {Attributes} attributes
 * @param {Content[]} content
 * @returns {Tag}
 */
export function h(name, attributes, ...content) {
  return { name, attributes, children: flatten(content) };
}

/**
 * @param {Content} content
 * @returns {(Tag | string)[]}
 */
function flatten(content) {
  if (Array.isArray(content)) return content.flatMap(flatten);
  return content ? [content] : [];
}

/**
 * Moves the focus and the visible part of the page to an element, as soon as it is drawn.
 * @param {string} selector
 */
export function focusSoon(selector) {
  awaited = selector;
}

/**
 * An element loses the focus if it changes its place. If it is removed, the part of the page around it takes the focus.
 * @param {Element} root
 * @param {Content} content
 */
export function render(root, content) {
  const heirs = [];
  for (let it = document.activeElement; it; it = it.parentElement?.closest("[tabindex]") ?? null) heirs.push(it);
  patch(root, content);
  const wanted = awaited ? root.querySelector(awaited) : null;
  const target = wanted ?? heirs.find((it) => it.isConnected);
  if (target instanceof HTMLElement && target !== document.activeElement) target.focus({ preventScroll: true });
  wanted?.scrollIntoView({ block: "nearest" });
  if (wanted) awaited = "";
}

/**
 * @param {Element} parent
 * @param {Content} content
 */
function patch(parent, content) {
  /** @param {Tag | string | undefined} tag */
  const identity = (tag) =>
    typeof tag === "object" ? `${tag.name} ${tag.attributes.key ?? tag.attributes.class}` : "";
  /** @type {Map<string, ChildNode[]>} */
  const unused = new Map();
  for (const node of parent.childNodes) {
    const key = identity(described.get(node));
    const same = unused.get(key) ?? [];
    same.push(node);
    unused.set(key, same);
  }
  const nodes = flatten(content).map((child) => update(parent, unused.get(identity(child))?.shift(), child));
  for (const node of [...unused.values()].flat()) node.remove();
  let next = parent.firstChild;
  for (const node of nodes) {
    if (node === next) next = next.nextSibling;
    else parent.insertBefore(node, next);
  }
}

/**
 * @param {Element} parent
 * @param {ChildNode | undefined} known
 * @param {Tag | string} child
 * @returns {ChildNode}
 */
function update(parent, known, child) {
  if (typeof child === "string") {
    if (known && known.nodeValue !== child) known.nodeValue = child;
    return known ?? document.createTextNode(child);
  }
  const namespace = child.name === "svg" ? SVG : parent.namespaceURI;
  const element = known instanceof Element ? known : document.createElementNS(namespace, child.name);
  const before = described.get(element)?.attributes ?? {};
  for (const name of Object.keys({ ...before, ...child.attributes })) {
    const value = child.attributes[name];
    if (name === "key" || value === before[name]) continue;
    if (name.startsWith("on")) Reflect.set(element, name, value || null);
    else if (name === "value" && element instanceof HTMLInputElement) element.value = String(value ?? "");
    else if (value === undefined || value === false) element.removeAttribute(name);
    else element.setAttribute(name, value === true ? "" : String(value));
  }
  described.set(element, child);
  patch(element, child.children);
  return element;
}

/**
 * A table that scrolls by itself if the window is too narrow.
 * @param {string} label
 * @param {string[]} headings those that begin with `>` belong to columns of numbers
 * @param {Content} rows
 * @returns {Tag}
 */
export function table(label, headings, rows) {
  /** @param {string} text */
  const heading = (text) => h("th", { scope: "col", class: text.startsWith(">") && "number" }, text.replace(/^>/, ""));
  const whole = h(
    "table",
    { "aria-label": label },
    h("thead", {}, h("tr", {}, headings.map(heading))),
    h("tbody", {}, rows),
  );
  return h("div", { class: "scrolls" }, whole);
}

/**
 * A table whose rows become cards in a narrow window. The first cell of each row is its title.
 * @param {string} label
 * @param {string[]} headings
 * @param {[string, Content[]][]} rows with their keys
 * @returns {Tag}
 */
export function records(label, headings, rows) {
  // The label is shown beside the value where a narrow window has no room for columns.
  /** @type {(content: Content, at: number) => Tag} */
  const cell = (content, at) => {
    const heading = headings[at] ?? "";
    return h("td", { "data-label": heading.replace(/^>/, ""), class: heading.startsWith(">") && "number" }, content);
  };
  const body = rows.map(([key, cells]) => h("tr", { key }, cells.map(cell)));
  return h("div", { class: "records" }, table(label, headings, body));
}

/**
 * @param {string} title
 * @param {Content[]} content
 * @returns {Tag}
 */
export function section(title, ...content) {
  return h("section", { key: title, tabindex: -1 }, h("h2", {}, title), content);
}

/**
 * @param {string} text
 * @param {(() => void) | false} onclick `false` disables the button, which then keeps the focus
 * @returns {Tag}
 */
export function action(text, onclick) {
  return h("button", { key: text, type: "button", "aria-disabled": !onclick && "true", onclick }, text);
}

/**
 * @param {string} name
 * @param {string} label
 * @param {string} value
 * @returns {Tag} a field for a key or a part of one
 */
export function field(name, label, value) {
  const plain = { type: "search", spellcheck: "false", autocomplete: "off" };
  return h("input", { ...plain, key: name, name, value, "aria-label": label, placeholder: label });
}

/**
 * @param {string} name
 * @returns {string} the text that is in this field now
 */
export function typed(name) {
  return /** @type {HTMLInputElement} */ (document.querySelector(`input[name=${name}]`)).value;
}

/**
 * Buttons of which one is pressed.
 * @param {string} label
 * @param {string[]} names
 * @param {string} chosen
 * @param {(name: string) => void} choose
 * @returns {Tag}
 */
export function choices(label, names, chosen, choose) {
  /** @param {string} name */
  const button = (name) =>
    h(
      "button",
      { key: name, type: "button", "aria-pressed": String(name === chosen), onclick: () => choose(name) },
      name,
    );
  return h("div", { class: "buttons", role: "group", "aria-label": label }, names.map(button));
}

/**
 * @param {Content} text
 * @returns {Tag}
 */
export function note(text) {
  return h("p", { class: "note" }, text);
}

/**
 * @param {string | null | undefined} text
 * @returns {Content}
 */
export function problem(text) {
  return (
    text &&
    h(
      "p",
      { class: "problem", role: "status" },
      text.replace(/^(no|the|this) /, (word) => word.charAt(0).toUpperCase() + word.slice(1)).replace(/\.?$/, "."),
    )
  );
}

/**
 * Shows an answer, and why it is missing or old.
 * @template T
 * @param {Reading<T>} reading
 * @param {(answer: T) => Content} show
 * @returns {Content}
 */
export function shown(reading, show) {
  if (reading.answer === undefined) return problem(reading.problem) || h("p", { class: "note loading" }, "Loading…");
  const old = `The data below is ${age(reading.ageMs)} old`;
  const warning = reading.problem ? problem(`${reading.problem}. ${old}`) : reading.isOld && outdated(`${old}.`);
  return [warning, show(reading.answer)];
}

/**
 * @param {Content} text which says why something may not be current
 * @returns {Tag}
 */
export function outdated(text) {
  return h("p", { class: "outdated" }, text);
}

/**
 * A horizontal bar whose parts lie on top of each other.
 * @param {[string, number][]} parts each with its class and its share from 0 to 1
 * @returns {Tag}
 */
export function bar(...parts) {
  /** @param {[string, number]} part */
  const rectangle = ([kind, share]) =>
    h("rect", { class: kind, width: `${100 * Math.min(1, share || 0)}%`, height: "100%" });
  return h("svg", { class: "bar", "aria-hidden": "true" }, parts.map(rectangle));
}
