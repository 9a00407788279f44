// A section of the runbooks or of the troubleshooting guide. The server has converted it into elements.

import { h, note, shown } from "./dom.js";
import { read } from "./source.js";

/**
 * @param {string} page
 * @returns {(overview: Overview, anchor: string) => Content}
 */
export function manualPage(page) {
  return (_overview, anchor) =>
    h(
      "section",
      { key: anchor, class: "manual" },
      shown(read("manual", { page, anchor }, Infinity), (content) => content),
      note([
        "The commands assume a RaftCluster named demo, or the systemd unit raftery-node. Names in brackets refer to other pages of the manual, which is part of each release. ",
        h("a", { href: "#runbooks" }, "All runbooks"),
        " · ",
        h("a", { href: "#troubleshoot" }, "Troubleshooting"),
      ]),
    );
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
