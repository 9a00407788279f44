// The page Changes: the writes under a prefix as a chart and as a list, and the command that brings deleted keys back.
// A member replays its history for each answer, so the page asks again only when the user acts.

import { choices, h, note, problem, records, section, shown } from "./dom.js";
import { clock, count, counted, MISSING, toHex } from "./format.js";
import { read, redraw } from "./source.js";

const SPANS = [1_000, 10_000, 100_000];
const [LEFT, TOP, HEIGHT] = [56, 22, 110];
const LABEL_PIXELS = 130;

let prefix = "";
let span = 10_000;
/** @type {string[]} The revisions with which the earlier pages end, up to the current page. */
let ends = [];
/** It rises with each refresh, which makes the question a new one. */
let round = 0;
/** The first revision of the period whose command the user has asked for. */
let chosen = "";
let copied = "";

addEventListener("hashchange", refreshChanges);

/** Shows the newest changes. */
export function refreshChanges() {
  [ends, chosen, copied] = [[], "", ""];
  round += 1;
  redraw();
}

/** @returns {Content} */
export function changesPage() {
  const reading = read("changes", { hex: toHex(prefix), span, until: ends.at(-1), round }, Infinity);
  const changes = reading.answer;
  const periods = changes?.periods ?? [];
  const period = periods.find((it) => it.firstRevision === chosen) ?? periods.find((it) => it.isMassDelete);
  return [
    section("Changes", controls(changes), h("div", { id: "canvas" }, shown(reading, summary))),
    changes && period && rewind(period, changes),
    periods.length > 0 && section("Periods", list(periods, period)),
  ];
}

/**
 * @param {Changes | undefined} changes
 * @returns {Content}
 */
function controls(changes) {
  const onsubmit = (/** @type {Event} */ event) => {
    event.preventDefault();
    prefix = String(new FormData(/** @type {HTMLFormElement} */ (event.target)).get("prefix"));
    refreshChanges();
  };
  const choose = (/** @type {string} */ name) => {
    span = SPANS.find((it) => counted(it, "revision") === name) ?? span;
    redraw();
  };
  /** @type {(text: string, target: string[] | false) => Tag} */
  const pager = (text, target) => {
    const onclick = () => {
      if (target) ends = target;
      redraw();
    };
    return h("button", { key: text, type: "button", "aria-disabled": !target && "true", onclick }, text);
  };
  const field = { type: "search", name: "prefix", value: prefix, spellcheck: "false", autocomplete: "off" };
  const spans = SPANS.map((it) => counted(it, "revision"));
  return h(
    "form",
    { class: "controls", onsubmit },
    h("input", { ...field, "aria-label": "Prefix", placeholder: "Prefix" }),
    h("button", { type: "submit" }, "Show latest"),
    choices("Range", spans, counted(span, "revision"), choose),
    pager("Earlier", !!changes?.hasEarlier && [...ends, changes.after]),
    pager("Later", ends.length > 0 && ends.slice(0, -1)),
  );
}

/**
 * @param {Changes} changes
 * @returns {Content}
 */
function summary({ after, until, hasEarlier, isComplete, bars, periods }) {
  const key = (/** @type {string} */ kind) => h("span", {}, h("i", { class: kind.toLowerCase() }), kind);
  return [
    !isComplete &&
      problem("Reading took too long, so the newest changes are missing. Choose fewer revisions or a longer prefix"),
    periods.length > 0
      ? [chart(bars), h("p", { class: "legend" }, key("Puts"), key("Deletes"), h("span", {}, "▼ Mass delete"))]
      : isComplete && h("p", {}, "No key with this prefix has changed in this range."),
    note([
      `The page covers the changes after revision ${after}, up to revision ${until}. Times are approximate. `,
      !hasEarlier &&
        after !== "1" && [
          "Earlier revisions are compacted. ",
          h("code", {}, "raftery history"),
          " reads them from a backup.",
        ],
    ]),
  ];
}

/**
 * @param {ChangeBar[]} bars
 * @returns {Tag}
 */
function chart(bars) {
  const width = Math.max(2 * LEFT, document.getElementById("canvas")?.clientWidth ?? 600);
  const step = (width - LEFT) / bars.length;
  const most = Math.max(1, ...bars.map((it) => it.puts + it.deletes));
  const bottom = TOP + HEIGHT;
  /** @param {number} changes */
  const pixels = (changes) => changes && Math.max(2, (HEIGHT * changes) / most);
  const columns = bars.map(({ firstRevision, atMs, puts, deletes, beginsMassDelete }, at) => {
    const shape = { x: LEFT + at * step, width: Math.min(40, 0.8 * step) };
    const top = bottom - pixels(puts) - pixels(deletes);
    const hasLabel = at % Math.ceil(LABEL_PIXELS / step) === 0 && shape.x < width - 0.8 * LABEL_PIXELS;
    return h(
      "g",
      {},
      h("title", {}, `From revision ${firstRevision}: ${counted(puts, "put")}, ${counted(deletes, "delete")}`),
      h("rect", { class: "puts", ...shape, y: bottom - pixels(puts), height: pixels(puts) }),
      h("rect", { class: "deletes", ...shape, y: top, height: pixels(deletes) }),
      beginsMassDelete && h("text", { class: "middle mass", x: shape.x + shape.width / 2, y: top - 5 }, "▼"),
      hasLabel && [
        h("line", { class: "tick", x1: shape.x, x2: shape.x, y1: bottom, y2: bottom + 5 }),
        h("text", { x: shape.x, y: bottom + 18 }, `rev. ${firstRevision}`),
        atMs !== null && h("text", { x: shape.x, y: bottom + 33 }, clock(atMs)),
      ],
    );
  });
  const grid = [0, most].map((changes) => {
    const y = bottom - pixels(changes);
    return [
      h("line", { class: "grid", x1: LEFT, x2: width, y1: y, y2: y }),
      h("text", { class: "end", x: LEFT - 8, y: y + 4 }, changes.toLocaleString("en", { notation: "compact" })),
    ];
  });
  const label = "Puts and deletes by revision. The list below has the figures.";
  return h("svg", { class: "chart", width, height: bottom + 38, role: "img", "aria-label": label }, grid, columns);
}

/**
 * @param {ChangePeriod} period
 * @param {Changes} changes
 * @returns {Content}
 */
function rewind(period, { after, periods }) {
  const { command, firstRevision } = period;
  if (!command) return null;
  const onclick = async () => {
    // The selection lets the user copy the command if the browser denies access to the clipboard.
    getSelection()?.selectAllChildren(/** @type {Element} */ (document.getElementById("command")));
    copied = await navigator.clipboard.writeText(command).then(
      () => command,
      () => "",
    );
    redraw();
  };
  const mayBeCut = after !== "1" && period === periods.at(-1);
  return section(
    "Bring back deleted keys",
    h(
      "div",
      { class: "command" },
      h("pre", { id: "command", tabindex: -1 }, command),
      h("button", { type: "button", onclick }, copied === command ? "Copied" : "Copy"),
    ),
    note([
      `The command brings back the keys that existed just before revision ${firstRevision}, were deleted in this period, and are still missing, except those with a lease. It shows them and asks before it writes. `,
      period.hasLostPuts && "A key that was written and then deleted within this period does not get that value back. ",
      mayBeCut && "The deletes may have begun before this range of revisions. ",
      period.prefix.includes("/registry/") && "For Kubernetes objects, follow docs/guides/undo.md first.",
    ]),
  );
}

/**
 * @param {ChangePeriod[]} periods
 * @param {ChangePeriod | undefined} open
 * @returns {Tag}
 */
function list(periods, open) {
  /** @type {(it: ChangePeriod) => [string, Content[]]} */
  const row = (it) => {
    const onclick = () => {
      chosen = it.firstRevision;
      redraw();
      queueMicrotask(() => document.getElementById("command")?.focus());
    };
    const cells = [
      [
        it.prefix ? h("span", { class: "key" }, it.prefix) : h("em", {}, "various keys"),
        it.isMassDelete && h("span", { class: "penalty" }, " ▼\u00a0Mass\u00a0delete"),
      ],
      it.atMs === null ? MISSING : clock(it.atMs),
      it.firstRevision === it.lastRevision ? it.firstRevision : `${it.firstRevision}–${it.lastRevision}`,
      ...[it.created, it.updated, it.deleted].map(count),
      it.command
        ? h("button", { class: "small", type: "button", "aria-pressed": String(it === open), onclick }, "Show command")
        : MISSING,
    ];
    return [it.firstRevision, cells];
  };
  return records(
    "Periods",
    ["Prefix", "From", "Revisions", ">Created", ">Updated", ">Deleted", "Rewind"],
    periods.map(row),
  );
}
