// The page Changes: the writes under a prefix as a chart and as a list, and the command that brings deleted keys back.
// The URL names the last revision, so that a command never changes while the user reads it, or on its way to a colleague.

import {
  action,
  choices,
  field,
  focusSoon,
  h,
  note,
  outdated,
  problem,
  records,
  section,
  shown,
  typed,
} from "./dom.js";
import { age, clock, count, counted, MISSING, toHex } from "./format.js";
import { read, redraw, remember } from "./source.js";
import { complete, navigate, setting } from "./view.js";

const SPANS = [1_000, 10_000, 100_000];
const [LEFT, TOP, HEIGHT] = [56, 22, 110];
const LABEL_PIXELS = 130;

/** It rises with each answer about the newest changes, which makes the next such question a new one. */
let round = 0;
let copied = "";

addEventListener("hashchange", () => {
  if (!location.hash.startsWith("#changes")) round += 1;
});

/** Shows the newest changes. */
export function refreshChanges() {
  if (location.hash.startsWith("#changes")) navigate({ prefix: typed("prefix"), until: "", period: "" });
}

/**
 * @param {Overview} overview
 * @returns {Content}
 */
export function changesPage({ storage }) {
  const span = SPANS.find((it) => it === Number(setting("span"))) ?? 10_000;
  const [question, until, chosen] = [{ hex: toHex(setting("prefix")), span }, setting("until"), setting("period")];
  const reading = read("changes", until ? { ...question, until } : { ...question, round }, Infinity);
  const changes = reading.answer;
  if (changes && !until) {
    round += 1;
    remember("changes", { ...question, until: changes.until }, changes);
    complete({ until: changes.until });
  }
  const periods = changes?.periods ?? [];
  const period = periods.find((it) => (chosen ? it.firstRevision === chosen : it.isMassDelete));
  const newer = changes && storage ? storage.revision - Number(changes.until) : 0;
  const freshness = `This page was read ${age(reading.ageMs)} ago`;
  return [
    section(
      "Changes",
      controls(changes, span, newer),
      newer > 0
        ? outdated(`${freshness}, and lacks the cluster's ${counted(newer, "newest revision")}. Select Show latest.`)
        : changes && note(`${freshness}.`),
      h("div", { id: "canvas" }, shown(reading, summary)),
      changes && chosen && !period && problem(`This range has no period that begins at revision ${chosen}`),
    ),
    changes && period && rewind(period, changes),
    periods.length > 0 && section("Periods", list(periods, period)),
  ];
}

/**
 * Each button applies the prefix that is in the field.
 * @param {Changes | undefined} changes
 * @param {number} span
 * @param {number} newer the number of revisions after these changes
 * @returns {Content}
 */
function controls(changes, span, newer) {
  const onsubmit = (/** @type {Event} */ event) => {
    event.preventDefault();
    refreshChanges();
  };
  const show = (/** @type {import("./view.js").Settings} */ view) =>
    navigate({ prefix: typed("prefix"), period: "", ...view });
  const spans = SPANS.map((it) => counted(it, "revision"));
  const later = changes && newer > span ? String(BigInt(changes.until) + BigInt(span)) : "";
  return h(
    "form",
    { class: "controls", onsubmit },
    field("prefix", "Prefix", setting("prefix")),
    h("button", { type: "submit" }, "Show latest"),
    choices("Range", spans, counted(span, "revision"), (name) => show({ span: SPANS[spans.indexOf(name)] ?? span })),
    action("Earlier", !!changes?.hasEarlier && (() => show({ until: changes.after }))),
    action("Later", newer > 0 && (() => show({ until: later }))),
  );
}

/**
 * @param {Changes} changes
 * @returns {Content}
 */
function summary({ after, until, hasEarlier, isComplete, mayLackMarks, bars, periods }) {
  const key = (/** @type {string} */ kind) => h("span", {}, h("i", { class: kind.toLowerCase() }), kind);
  return [
    !isComplete &&
      problem("Reading took too long, so the newest changes are missing. Choose fewer revisions or a longer prefix"),
    mayLackMarks && problem("Smaller mass deletes may be unmarked. Choose fewer revisions or a longer prefix"),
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
      period.prefix.includes("/registry/") && [
        "For Kubernetes objects, first follow ",
        h("a", { href: "#manual/guides/undo/" }, "the guide"),
        ".",
      ],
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
      focusSoon("#command");
      navigate({ period: it.firstRevision });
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
