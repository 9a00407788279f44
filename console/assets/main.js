// The frame around the pages.

import { behaviourPage } from "./behaviour.js";
import { changesPage, refreshChanges } from "./changes.js";
import { clientsPage } from "./clients.js";
import { dataPage } from "./data.js";
import { h, outdated, render, shown } from "./dom.js";
import { age } from "./format.js";
import { manualPage } from "./manual.js";
import { hasLeader, overviewPage, status } from "./overview.js";
import { playPanel, undoPanel } from "./play.js";
import { requestsPage } from "./requests.js";
import { isServed, read, redraw, start } from "./source.js";
import { path } from "./view.js";

/** @type {[string, (overview: Overview, detail: string) => Content][]} */
const PAGES = [
  ["Overview", overviewPage],
  ["Behaviour", behaviourPage],
  ["Requests", requestsPage],
  ["Data", dataPage],
  ["Changes", changesPage],
  ["Clients", clientsPage],
  ["Manual", manualPage("")],
];
/** @type {typeof PAGES} Findings link to these pages, and the navigation omits them. */
const MANUAL = [
  ["Runbooks", manualPage("guides/runbooks/")],
  ["Troubleshoot", manualPage("guides/troubleshoot/")],
];
/** These pages show the keys of one member. */
const WITH_KEYS = ["Data", "Changes", "Clients"];

function draw() {
  const [name, ...detail] = path().split("/");
  const [title, page] = [...PAGES, ...MANUAL].find(([title]) => title.toLowerCase() === name) ?? [
    "Overview",
    overviewPage,
  ];
  const reading = read("overview", {}, 400);
  const outage = outageOf(reading);
  const state = outage ?? reading.answer?.writes;
  const isUnconfirmed = WITH_KEYS.includes(title) && reading.answer && !hasLeader(reading.answer);
  const links = PAGES.map(([text]) =>
    h("a", { href: `#${text.toLowerCase()}`, "aria-current": text === title && "page" }, text),
  );
  document.title = [outage && "Out of date", title, reading.answer?.title, "Raftery"].filter(Boolean).join(" · ");
  render(/** @type {Element} */ (document.getElementById("app")), [
    h(
      "header",
      {},
      h("h1", {}, h("img", { src: "icon.svg", alt: "" }), "Raftery", h("span", {}, reading.answer?.title)),
      h("nav", { "aria-label": "Pages" }, links),
      h("div", { class: "state", role: "status" }, state && status(state)),
    ),
    h(
      "main",
      { key: title, class: !!outage && "stale" },
      outage
        ? h("p", { class: "problem banner" }, `${outage.title}. ${outage.text}`)
        : isUnconfirmed && outdated("No member confirms a leader, so this page may lack writes that others have."),
      reading.answer?.isPlayground && (page === overviewPage || page === behaviourPage) && playPanel(reading.answer),
      reading.answer?.isPlayground && page === changesPage && undoPanel(refreshChanges),
      reading.answer ? page(reading.answer, detail.join("/")) : shown(reading, () => null),
    ),
  ]);
}

/**
 * @param {Reading<Overview>} reading
 * @returns {Finding | undefined} why nothing on the page is current
 */
function outageOf({ answer, isOld, ageMs }) {
  if (!answer || (isServed() && !isOld)) return undefined;
  const state = `You see the state of ${age(ageMs)} ago.`;
  const [title, advice] = isServed()
    ? ["This page is out of date", "The console does not respond. Check that its process is not suspended."]
    : ["The console has stopped", "Start it again, and open the new URL that it prints."];
  return { level: "bad", title, text: `${state} ${advice}` };
}

addEventListener("resize", redraw);
document.addEventListener("visibilitychange", redraw);
start(draw);
