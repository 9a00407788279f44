// Finds the difference between two texts.

/** Beyond so many pairs of words, the changed part counts as replaced in whole. */
const COMPARISONS_MAX = 4_000_000;

/** @typedef {["same" | "del" | "ins", string]} Piece */

/**
 * @param {string} before
 * @param {string} after
 * @returns {Piece[]}
 */
export function diff(before, after) {
  const [a, b] = [split(before), split(after)];
  let [start, end] = [0, 0];
  const shorter = Math.min(a.length, b.length);
  while (start < shorter && a[start] === b[start]) start++;
  while (start + end < shorter && a[a.length - 1 - end] === b[b.length - 1 - end]) end++;
  /** @type {Piece[]} */
  const pieces = [["same", a.slice(0, start).join("")]];
  /** @type {Piece[]} */
  const rest = [
    ...align(a.slice(start, a.length - end), b.slice(start, b.length - end)),
    ["same", a.slice(a.length - end).join("")],
  ];
  for (const [kind, text] of rest) {
    const last = pieces.at(-1);
    if (last?.[0] === kind) last[1] += text;
    else pieces.push([kind, text]);
  }
  return pieces.filter(([, text]) => text !== "");
}

/**
 * @param {string} text
 * @returns {string[]} escapes, words, and single other characters
 */
function split(text) {
  return text.match(/\\x[0-9a-f]{2}|[\p{L}\p{N}]{1,64}|./gsu) ?? [];
}

/**
 * Keeps the longest sequence of words that both have.
 * @param {string[]} a
 * @param {string[]} b
 * @returns {Piece[]}
 */
function align(a, b) {
  const columns = b.length + 1;
  if ((a.length + 1) * columns > COMPARISONS_MAX || a.length === 0 || b.length === 0) {
    return [
      ["del", a.join("")],
      ["ins", b.join("")],
    ];
  }
  const lengths = new Uint16Array((a.length + 1) * columns);
  /** @type {(i: number, j: number) => number} */
  const common = (i, j) => lengths[i * columns + j] ?? 0;
  for (let i = a.length - 1; i >= 0; i--) {
    for (let j = b.length - 1; j >= 0; j--) {
      lengths[i * columns + j] =
        a[i] === b[j] ? common(i + 1, j + 1) + 1 : Math.max(common(i + 1, j), common(i, j + 1));
    }
  }
  /** @type {Piece[]} */
  const pieces = [];
  for (let [i, j] = [0, 0]; i < a.length || j < b.length; ) {
    if (a[i] === b[j]) {
      pieces.push(["same", a[i++] ?? ""]);
      j++;
    } else if (j === b.length || (i < a.length && common(i + 1, j) >= common(i, j + 1))) {
      pieces.push(["del", a[i++] ?? ""]);
    } else {
      pieces.push(["ins", b[j++] ?? ""]);
    }
  }
  return pieces;
}
