// Keeps the view in the URL, as `#PAGE/DETAIL?NAME=VALUE`, so that a reload, a shared link and Back all show it again.

import { redraw } from "./source.js";

/** @typedef {Record<string, string | number>} Settings An empty text removes a setting. */

/** The URL can contain a key of a megabyte, so it is parsed only when it changes. */
let view = parse();

addEventListener("hashchange", follow);

function parse() {
  const [path = "", query] = location.hash.slice(1).split("?");
  return { path, settings: new URLSearchParams(query) };
}

function follow() {
  view = parse();
  redraw();
}

/** @returns {string} the page and its detail */
export function path() {
  return view.path;
}

/**
 * @param {string} name
 * @returns {string} empty if the URL lacks it
 */
export function setting(name) {
  return view.settings.get(name) ?? "";
}

/**
 * @param {Settings} changes
 * @param {string} target the page and its detail
 * @returns {string} a link to the present view with these changes
 */
export function link(changes, target = path()) {
  const all = new URLSearchParams(view.settings);
  for (const [name, value] of Object.entries(changes)) {
    if (value === "") all.delete(name);
    else all.set(name, String(value));
  }
  return `#${target}${all.size > 0 ? "?" : ""}${all.toString().replaceAll("%2F", "/")}`;
}

/**
 * @param {Settings} changes
 * @param {string} [target]
 */
export function navigate(changes, target) {
  location.assign(link(changes, target));
  follow();
}

/**
 * Adds what the page has found out, without a step in the browser's history.
 * @param {Settings} changes
 */
export function complete(changes) {
  location.replace(link(changes));
  follow();
}
