// The differences between two texts, line by line.

/** @typedef {[" " | "-" | "+", string]} Line */

/** The size of the table of common subsequences. Beyond it, everything between the first and the last change is shown as replaced. */
const CELLS_MAX = 4_000_000;

/** @param {string} before @param {string} after @returns {Line[]} */
export function diff(before, after) {
  const [old, now] = [before.split("\n"), after.split("\n")];
  const shorter = Math.min(old.length, now.length);
  let [head, tail] = [0, 0];
  while (head < shorter && old[head] === now[head]) head++;
  while (head + tail < shorter && old.at(-1 - tail) === now.at(-1 - tail)) tail++;

  const changed = align(old.slice(head, old.length - tail), now.slice(head, now.length - tail));
  return [...marked(" ", old.slice(0, head)), ...changed, ...marked(" ", old.slice(old.length - tail))];
}

/** @param {Line[0]} mark @param {string[]} lines @returns {Line[]} */
const marked = (mark, lines) => lines.map((line) => [mark, line]);

/** Keeps a longest common subsequence. @param {string[]} old @param {string[]} now @returns {Line[]} */
function align(old, now) {
  if (old.length * now.length > CELLS_MAX) return [...marked("-", old), ...marked("+", now)];

  const width = now.length + 1;
  const common = new Uint16Array((old.length + 1) * width);
  for (let i = old.length - 1; i >= 0; i--) {
    for (let j = now.length - 1; j >= 0; j--) {
      const at = i * width + j;
      common[at] = old[i] === now[j] ? common[at + width + 1] + 1 : Math.max(common[at + width], common[at + 1]);
    }
  }

  /** @type {Line[]} */
  const lines = [];
  let [i, j] = [0, 0];
  while (i < old.length && j < now.length) {
    if (old[i] === now[j]) {
      lines.push([" ", old[i++]]);
      j++;
    } else {
      lines.push(common[(i + 1) * width + j] >= common[i * width + j + 1] ? ["-", old[i++]] : ["+", now[j++]]);
    }
  }
  return [...lines, ...marked("-", old.slice(i)), ...marked("+", now.slice(j))];
}
