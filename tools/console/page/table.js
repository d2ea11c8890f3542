// Tables with sorting and paging, and the search box above them.
import { badge, field, fill, h, keepingFocus, link, number, refresh, severity } from "./parts.js";

/** @typedef {string | number | bigint | null | undefined} Key */
/**
 * A column without a key cannot be sorted.
 * @template Row
 * @typedef {{title: string, cell: (row: Row) => Content, key?: (row: Row) => Key, isNumeric?: boolean}} Column
 */

/** By table name, so that they survive a redraw. @type {Map<string, {sortedBy: string, direction: number, limit: number}>} */
const views = new Map();
const collator = new Intl.Collator("en", { numeric: true });

export const resetTables = () => views.clear();

/** @template Row @param {string} title @param {(row: Row) => string | null | undefined} key @returns {Column<Row>} */
export const textual = (title, key) => ({ title, key, cell: (row) => key(row) ?? "–" });

/** @template Row @param {string} title @param {(row: Row) => Int64 | null | undefined} value @param {(value: number) => Content} format @returns {Column<Row>} */
export function numeric(title, value, format = number) {
  const key = (/** @type {Row} */ row) => {
    const it = value(row);
    return typeof it === "string" ? BigInt(it) : it;
  };
  const cell = (/** @type {Row} */ row) => {
    const it = value(row);
    return typeof it === "number" ? format(it) : (it ?? "–");
  };
  return { title, key, cell, isNumeric: true };
}

/** Sorts the worst first. @template Row @param {string} title @param {(row: Row) => string | null | undefined} word @returns {Column<Row>} */
export const status = (title, word) => ({ title, cell: (row) => badge(word(row)), key: (row) => word(row) && ["bad", "warn", "faint", "good"].indexOf(severity(word(row) ?? "")) });

/** @template Row @param {string} title @param {"topic" | "group" | "broker" | "subject"} page @param {(row: Row) => string | number | null} key @returns {Column<Row>} */
export const linked = (title, page, key) => ({ title, key, cell: (row) => (key(row) == null ? "–" : link(page, String(key(row)))) });

/** @template Row @param {string} name @param {Row[]} rows @param {Column<Row>[]} columns @param {{empty?: string, limit?: number}} options */
export function table(name, rows, columns, { empty = "There are none.", limit = 200 } = {}) {
  if (!rows.length) return h("p", { class: "faint" }, empty);
  const view = views.get(name) ?? { sortedBy: "", direction: 1, limit };
  views.set(name, view);
  const element = h("div");
  const update = (/** @type {Partial<typeof view>} */ change) => {
    Object.assign(view, change);
    keepingFocus(element, draw);
  };

  function header(/** @type {Column<Row>} */ { title, key, isNumeric }, /** @type {number} */ index) {
    const isSorted = view.sortedBy === title;
    const click = () => update({ sortedBy: title, direction: isSorted ? -view.direction : isNumeric ? -1 : 1 });
    const attributes = { scope: "col", class: isNumeric && "number", "aria-sort": isSorted && (view.direction > 0 ? "ascending" : "descending") };
    return h("th", attributes, key ? h("button", { type: "button", tabindex: index > 0 && -1, click }, title) : title);
  }

  function draw() {
    const key = columns.find((it) => it.title === view.sortedBy)?.key;
    const shown = (key ? sorted(rows, key, view.direction) : rows).slice(0, view.limit);
    const head = h("thead", {}, h("tr", { keydown: moveFocus }, columns.map(header)));
    const body = h("tbody", {}, shown.map((row) => h("tr", {}, columns.map((it) => h("td", { class: it.isNumeric && "number" }, it.cell(row))))));
    const more = rows.length > view.limit && h("p", {}, h("button", { type: "button", click: () => update({ limit: view.limit * 3 }) }, "Show more"));
    fill(element, h("div", { class: "scroll" }, h("table", { "aria-label": name }, head, body)), more);
  }

  draw();
  return element;
}

/** Missing values come last in both directions. @template Row @param {Row[]} rows @param {(row: Row) => Key} key @param {number} direction */
function sorted(rows, key, direction) {
  const keyed = rows.map((row) => ({ row, key: key(row) }));
  keyed.sort(({ key: a }, { key: b }) => {
    if (a == null || b == null) return Number(a == null) - Number(b == null);
    return direction * (typeof a === "string" || typeof b === "string" ? collator.compare(String(a), String(b)) : Number(a > b) - Number(a < b));
  });
  return keyed.map((it) => it.row);
}

/** A header row is one tab stop, within which the arrow keys move. */
function moveFocus(/** @type {Event} */ event) {
  if (!(event instanceof KeyboardEvent && event.currentTarget instanceof Element)) return;
  const buttons = [...event.currentTarget.querySelectorAll("button")];
  const step = { ArrowLeft: -1, ArrowRight: 1 }[event.key];
  if (step) buttons[buttons.findIndex((it) => it === event.target) + step]?.focus();
}

/** Sets parameters of the address without showing the page again. An empty value removes one. @param {Record<string, string>} values */
export function keepInAddress(values) {
  const [page, query] = location.hash.split("?");
  const parameters = new URLSearchParams(query);
  for (const [name, value] of Object.entries(values)) {
    if (value) parameters.set(name, value);
    else parameters.delete(name);
  }
  history.replaceState(null, "", `${page}?${parameters}`);
}

/**
 * A list with a search box, whose text is kept in the address.
 * @template Row @param {string} what @param {(row: Row) => string} text @param {(rows: Row[]) => Content} draw
 */
export function searchable(what, text, draw) {
  /** @type {Row[]} */
  let all = [];
  const box = h("input", { type: "search", value: new URLSearchParams(location.hash.split("?")[1]).get("search"), input: () => { keepInAddress({ search: box.value }); show(); } });
  const [count, list] = [h("p", { class: "faint", role: "status" }), h("div")];

  function show() {
    const words = box.value.toLowerCase().split(/\s+/);
    const found = all.filter((row) => words.every((word) => text(row).toLowerCase().includes(word)));
    const summary = `${found.length === all.length ? "" : `${number(found.length)} of `}${number(all.length)} ${all.length === 1 ? what.slice(0, -1) : what}`;
    if (count.textContent !== summary) fill(count, summary);
    refresh(list, all.length && !found.length ? null : draw(found));
  }

  return { box: field(`Search ${what}`, box), body: [count, list], set(/** @type {Row[]} */ rows) { all = rows; show(); } };
}
