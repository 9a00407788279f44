// The buttons of a playground. Each sends a command of its terminal.

import { choices, h, note } from "./dom.js";
import { read, redraw, send } from "./source.js";

const FAULTS = ["Slow disk", "Slow network", "Slow CPU", "Freeze", "Kill"];
/** An answer is shown only for so long, since a command in the terminal may make it untrue. */
const SAID_MS = 15_000;

let target = "Leader";
let said = { text: "", untilMs: 0 };

/**
 * @param {Overview} overview
 * @returns {Tag}
 */
export function playPanel({ members }) {
  const faults = read("play", { command: "" }, 400).answer?.faults ?? [];
  const targets = ["Leader", ...members.map((member) => member.name)];
  const choose = (/** @type {string} */ name) => {
    target = name;
    redraw();
  };
  const harms = FAULTS.map((text) => button(text, `${text} ${target}`));
  return h(
    "section",
    { class: "play" },
    h(
      "div",
      { class: "controls" },
      h("h2", {}, "Playground"),
      choices("Target of the fault", targets, target, choose),
      h("div", { class: "buttons", role: "group", "aria-label": "Fault" }, harms),
      button("Heal all", "heal"),
    ),
    h(
      "div",
      { role: "status" },
      note([h("strong", {}, `${faults.join("; ") || "No faults"}. `), Date.now() < said.untilMs && said.text]),
    ),
  );
}

/**
 * @param {() => void} done is called after each command
 * @returns {Tag}
 */
export function undoPanel(done) {
  const buttons = [button("Delete /shop/products/", "delete", done), button("Undo", "undo", done)];
  return h(
    "section",
    { class: "play" },
    h("div", { class: "controls" }, h("h2", {}, "Playground"), buttons),
    h("div", { role: "status" }, note(Date.now() < said.untilMs ? said.text : "Delete a prefix, and get it back.")),
  );
}

/**
 * @param {string} text
 * @param {string} command
 * @param {() => void} done
 * @returns {Tag}
 */
function button(text, command, done = redraw) {
  const onclick = async () => {
    const { answer, problem } = /** @type {Reading<Played>} */ (await send(JSON.stringify({ ask: "play", command })));
    said = { text: answer?.text ?? problem ?? "", untilMs: Date.now() + SAID_MS };
    done();
  };
  return h("button", { key: text, type: "button", onclick }, text);
}
