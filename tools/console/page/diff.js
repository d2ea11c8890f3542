// The differences between two texts, line by line.
import { counted, h } from "./parts.js";

/** @typedef {[" " | "-" | "+", string]} Line */

/** The size of the table of common subsequences. Beyond it, everything between the first and the last change is shown as replaced. */
const CELLS_MAX = 4_000_000;
/** The unchanged lines that stay visible on each side of a change. */
const CONTEXT = 3;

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

/**
 * Draws a diff, with each long run of unchanged lines behind a button.
 * @param {Line[]} lines @param {Content[]} before The content of each old line. @param {Content[]} after That of each new one.
 */
export function folded(lines, before, after) {
  let [old, now] = [0, 0];
  const rows = lines.map(([mark]) => {
    const content = mark === "-" ? before[old] : after[now];
    old += Number(mark !== "+");
    now += Number(mark !== "-");
    return h(mark === "+" ? "ins" : mark === "-" ? "del" : "span", {}, `${mark} `, content, "\n");
  });

  const element = h("pre", { class: "card diff" });
  const isNearChange = (/** @type {number} */ at) => lines.slice(Math.max(0, at - CONTEXT), at + CONTEXT + 1).some(([mark]) => mark !== " ");
  for (let start = 0; start < rows.length; ) {
    let end = start;
    while (end < rows.length && !isNearChange(end)) end++;
    // A button for a single line would save nothing.
    element.append(end - start > 1 ? fold(rows.slice(start, end)) : rows[start]);
    start = Math.max(end, start + 1);
  }
  return element;
}

function fold(/** @type {HTMLElement[]} */ rows) {
  function unfold() {
    rows.forEach((row) => button.before(row));
    button.remove();
    rows[0].tabIndex = -1;
    rows[0].focus({ preventScroll: true });
  }
  const button = h("button", { type: "button", click: unfold }, `Show ${counted(rows.length, "unchanged line")}`);
  return button;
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
