// The frame around the pages. The part of the address after `#` names the page.

import { behaviourPage } from "./behaviour.js";
import { changesPage, refreshChanges } from "./changes.js";
import { clientsPage } from "./clients.js";
import { dataPage } from "./data.js";
import { h, patch, shown } from "./dom.js";
import { manualPage } from "./manual.js";
import { overviewPage, status } from "./overview.js";
import { playPanel, undoPanel } from "./play.js";
import { requestsPage } from "./requests.js";
import { isServed, read, redraw, start } from "./source.js";

/** @type {[string, (overview: Overview, detail: string) => Content][]} */
const PAGES = [
  ["Overview", overviewPage],
  ["Behaviour", behaviourPage],
  ["Requests", requestsPage],
  ["Data", dataPage],
  ["Changes", changesPage],
  ["Clients", clientsPage],
];
/** @type {typeof PAGES} Findings link to these pages, and the navigation omits them. */
const MANUAL = [
  ["Runbooks", manualPage("guides/runbooks/")],
  ["Troubleshoot", manualPage("guides/troubleshoot/")],
  ["Manual", manualPage("")],
];
const GONE = {
  level: /** @type {Level} */ ("bad"),
  title: "The console has stopped",
  text: "Start it again, and open the new URL that it prints. This page shows the last known state.",
};

function draw() {
  const [name, ...detail] = location.hash.slice(1).split("/");
  const [title, page] = [...PAGES, ...MANUAL].find(([title]) => title.toLowerCase() === name) ?? [
    "Overview",
    overviewPage,
  ];
  const reading = read("overview", {}, 400);
  const state = isServed() ? reading.answer?.writes : GONE;
  const links = PAGES.map(([text]) =>
    h("a", { href: `#${text.toLowerCase()}`, "aria-current": text === title && "page" }, text),
  );
  document.title = [title, reading.answer?.title, "Raftery"].filter(Boolean).join(" · ");
  patch(/** @type {Element} */ (document.getElementById("app")), [
    h(
      "header",
      {},
      h("h1", {}, h("img", { src: "icon.svg", alt: "" }), "Raftery", h("span", {}, reading.answer?.title)),
      h("nav", { "aria-label": "Pages" }, links),
      h("div", { class: "state", role: "status" }, state && status(state)),
    ),
    h(
      "main",
      { key: title, class: !isServed() && "stale" },
      !isServed() && h("p", { class: "problem" }, `${GONE.title}. ${GONE.text}`),
      reading.answer?.isPlayground && (page === overviewPage || page === behaviourPage) && playPanel(reading.answer),
      reading.answer?.isPlayground && page === changesPage && undoPanel(refreshChanges),
      reading.answer ? page(reading.answer, detail.join("/")) : shown(reading, () => null),
    ),
  ]);
}

addEventListener("hashchange", redraw);
addEventListener("resize", redraw);
document.addEventListener("visibilitychange", redraw);
start(draw);
