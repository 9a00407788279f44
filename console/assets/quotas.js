// The quotas by prefix on the page Overview.

import { bar, h, note, records, section } from "./dom.js";
import { bytes, count } from "./format.js";

/**
 * @param {Quota[]} quotas
 * @returns {Content}
 */
export function quotaSection(quotas) {
  if (quotas.length === 0) return null;
  return section(
    "Quotas by prefix",
    records("Quotas by prefix", ["Quota", "Prefix", ">Size", ">Keys", "Fill"], quotas.flatMap(rows)),
    note(
      "These quotas count current keys and values, without history. The list contains only prefixes that you may read.",
    ),
  );
}

/**
 * @param {Quota} quota
 * @returns {[string, Content[]][]}
 */
function rows({ name, bytesMax, keysMax, isCounting, fullest, count: all }) {
  /** @type {(used: number, max: number | null, show: (value: number) => string) => string} */
  const amount = (used, max, show) => (max === null ? show(used) : `${show(used)} of ${show(max)}`);
  /** @type {Content[][]} */
  const cells = fullest.map((it) => [
    h("span", { class: "key" }, it.prefix),
    amount(it.bytes, bytesMax, bytes),
    amount(it.keys, keysMax, count),
    [
      bytesMax === 0 || keysMax === 0 ? "blocked" : `${count(it.percent)}\u00a0%`,
      isCounting && ", still counting",
      bar([it.percent >= 100 ? "full" : "live", it.percent / 100]),
    ],
  ]);
  const empty = isCounting ? "still counting" : "no keys";
  const rest = all > fullest.length ? `${count(all - fullest.length)} more` : all === 0 && empty;
  if (rest) cells.push([h("em", {}, rest), null, null, null]);
  return cells.map((row, at) => [`${name} ${at}`, [h("strong", {}, name), ...row]]);
}
