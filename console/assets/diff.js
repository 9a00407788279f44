// Finds the difference between two texts.

/** Beyond so many pairs of lines or words, the changed part counts as replaced in whole. */
const COMPARISONS_MAX = 4_000_000;

/** @typedef {["same" | "del" | "ins", string]} Piece */

/**
 * Compares the lines first, and then the words of the lines that were replaced.
 * @param {string} before
 * @param {string} after
 * @returns {Piece[]}
 */
export function diff(before, after) {
  const lines = compare(before.split(/(?<=\n)/), after.split(/(?<=\n)/));
  const pieces = lines.flatMap((piece, at) => {
    const [previous, next] = [lines[at - 1], lines[at + 1]];
    if (piece[0] === "del" && next?.[0] === "ins") return compare(split(piece[1]), split(next[1]));
    return piece[0] === "ins" && previous?.[0] === "del" ? [] : [piece];
  });
  return joined(pieces);
}

/**
 * @param {string[]} a
 * @param {string[]} b
 * @returns {Piece[]}
 */
function compare(a, b) {
  let [start, end] = [0, 0];
  const shorter = Math.min(a.length, b.length);
  while (start < shorter && a[start] === b[start]) start++;
  while (start + end < shorter && a[a.length - 1 - end] === b[b.length - 1 - end]) end++;
  return joined([
    ["same", a.slice(0, start).join("")],
    ...align(a.slice(start, a.length - end), b.slice(start, b.length - end)),
    ["same", a.slice(a.length - end).join("")],
  ]);
}

/**
 * @param {Piece[]} all
 * @returns {Piece[]} without empty pieces, and without neighbours of the same kind
 */
function joined(all) {
  /** @type {Piece[]} */
  const pieces = [];
  for (const [kind, text] of all) {
    const last = pieces.at(-1);
    if (last?.[0] === kind) last[1] += text;
    else if (text !== "") pieces.push([kind, text]);
  }
  return pieces;
}

/**
 * @param {string} text
 * @returns {string[]} escapes, words, and single other characters
 */
function split(text) {
  return text.match(/\\x[0-9a-f]{2}|[\p{L}\p{N}]{1,64}|./gsu) ?? [];
}

/**
 * Keeps the longest sequence of lines or words that both have.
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
