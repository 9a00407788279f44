// A page of the manual, or a section of one. The server has converted it into elements.

import { h, note, shown } from "./dom.js";
import { read } from "./source.js";

let hasScrolled = false;
addEventListener("hashchange", () => {
  hasScrolled = false;
});

/**
 * @param {string} prefix together with the detail, it gives the name of a page, a slash and an anchor
 * @returns {(overview: Overview, detail: string) => Content}
 */
export function manualPage(prefix) {
  return (_overview, detail) => {
    const path = prefix + detail || "README/";
    const slash = path.lastIndexOf("/");
    const [page, anchor] = [path.slice(0, slash), path.slice(slash + 1)];
    const reading = read("manual", { page, anchor }, Infinity);
    if (reading.answer && !hasScrolled) {
      hasScrolled = true;
      queueMicrotask(() => scrollToAnchor(anchor));
    }
    return h(
      "section",
      { key: path, class: "manual" },
      shown(reading, (content) => content),
      note([
        "The commands assume a RaftCluster named demo, or the systemd unit raftery-node. ",
        anchor && [h("a", { href: `#manual/${page}/` }, "Whole page"), " · "],
        h("a", { href: "#runbooks" }, "All runbooks"),
        " · ",
        h("a", { href: "#troubleshoot" }, "Troubleshooting"),
        " · ",
        h("a", { href: "#manual/README/" }, "Contents"),
      ]),
    );
  };
}

/** @param {string} anchor */
function scrollToAnchor(anchor) {
  const target = document.querySelector(`[data-anchor="${CSS.escape(anchor)}"]`);
  if (target) target.scrollIntoView();
  else scrollTo(0, 0);
}

/**
 * @param {Finding} finding
 * @returns {Content}
 */
export function runbookLink({ runbook }) {
  if (!runbook) return null;
  const anchor = runbook.replace(/[^\w -]/g, "").replaceAll(" ", "-");
  return [" ", h("a", { class: "runbook", href: `#runbooks/${anchor.toLowerCase()}` }, `Runbook: ${runbook}`)];
}
