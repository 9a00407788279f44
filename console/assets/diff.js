// Finds the difference between two texts.

/** The work for one diff. It suffices for about 4,000 inserted and deleted lines, however long the texts are. */
const STEPS_MAX = 10_000_000;

/** @typedef {["same" | "del" | "ins", string]} Piece */
/** @typedef {[number, number, number]} Run Its start in each of two lists, and its length. */

/**
 * Compares the lines first, and then the words of the lines that were replaced.
 * @param {string} before
 * @param {string} after
 * @returns {{pieces: Piece[], isExact: boolean}} once the steps are used up, a changed part counts as replaced in whole
 */
export function diff(before, after) {
  const budget = { steps: STEPS_MAX };
  const lines = compare(before.split(/(?<=\n)/), after.split(/(?<=\n)/), budget);
  const pieces = lines.flatMap((piece, at) => {
    const [previous, next] = [lines[at - 1], lines[at + 1]];
    if (piece[0] === "del" && next?.[0] === "ins") return compare(split(piece[1]), split(next[1]), budget);
    return piece[0] === "ins" && previous?.[0] === "del" ? [] : [piece];
  });
  return { pieces: joined(pieces), isExact: budget.steps > 0 };
}

/**
 * @param {string[]} a
 * @param {string[]} b
 * @param {{steps: number}} budget
 * @returns {Piece[]}
 */
function compare(a, b, budget) {
  let [start, end] = [0, 0];
  const shorter = Math.min(a.length, b.length);
  while (start < shorter && a[start] === b[start]) start++;
  while (start + end < shorter && a[a.length - 1 - end] === b[b.length - 1 - end]) end++;
  const [left, right] = [a.slice(start, a.length - end), b.slice(start, b.length - end)];
  /** @type {Piece[]} */
  const pieces = [["same", a.slice(0, start).join("")]];
  let [i, j] = [0, 0];
  /** @type {Run} */
  const last = [left.length, right.length, 0];
  for (const [x, y, length] of [...commonRuns(left, right, budget), last]) {
    pieces.push(["del", left.slice(i, x).join("")], ["ins", right.slice(j, y).join("")]);
    pieces.push(["same", left.slice(x, x + length).join("")]);
    [i, j] = [x + length, y + length];
  }
  return joined([...pieces, ["same", a.slice(a.length - end).join("")]]);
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
 * Finds a longest common subsequence with the algorithm of Myers, whose work grows with the number of edits.
 * @param {string[]} a
 * @param {string[]} b
 * @param {{steps: number}} budget
 * @returns {Run[]} none if the steps are used up
 */
function commonRuns(a, b, budget) {
  /** @type {Int32Array[]} `reach[edits][inserts]` is the furthest position in `a` after so many edits and inserts. */
  const reach = [];
  /** @type {(edits: number, inserts: number) => [number, number]} The positions after the last edit, before its run. */
  const afterEdit = (edits, inserts) => {
    const byDelete = (reach[edits - 1]?.[inserts] ?? -1) + 1;
    const x = Math.max(byDelete, reach[edits - 1]?.[inserts - 1] ?? 0);
    return [x, x + 2 * inserts - edits];
  };
  for (let edits = 0; budget.steps > 0 && a.length > 0 && b.length > 0; edits++) {
    const row = new Int32Array(edits + 1);
    reach.push(row);
    for (let inserts = 0; inserts <= edits; inserts++) {
      const [x, y] = afterEdit(edits, inserts);
      let length = 0;
      while (x + length < a.length && a[x + length] === b[y + length]) length++;
      row[inserts] = x + length;
      budget.steps -= 1 + length;
      if (x + length < a.length || y + length < b.length) continue;
      /** @type {Run[]} */
      const runs = [];
      for (; edits >= 0; edits--) {
        const [x, y] = afterEdit(edits, inserts);
        runs.push([x, y, (reach[edits]?.[inserts] ?? 0) - x]);
        if (reach[edits - 1]?.[inserts - 1] === x) inserts--;
      }
      return runs.filter((run) => run[2] > 0).reverse();
    }
  }
  return [];
}
