// What pages are made of. Text becomes text nodes and nothing else, whoever has written it.

/**
 * An element. Attributes that are functions listen to the event of their name; `false` and `null` are left out.
 * @template {keyof HTMLElementTagNameMap} Tag
 * @param {Tag} tag
 * @param {Record<string, any>} attributes
 * @param {...any} children
 */
export function h(tag, attributes = {}, ...children) {
  const element = document.createElement(tag);
  for (const [name, value] of Object.entries(attributes)) {
    if (typeof value === "function") element.addEventListener(name, value);
    else if (value !== false && value != null) element.setAttribute(name, value === true ? "" : value);
  }
  fill(element, children);
  return element;
}

/** @param {Element} element @param {...any} children */
export function fill(element, ...children) {
  element.replaceChildren(...children.flat(Infinity).filter((child) => child !== false && child != null));
}

/** The same for what is drawn again and again: not while the person is in it, or has selected something there. */
export function refresh(/** @type {Element} */ element, /** @type {any[]} */ ...children) {
  const selection = getSelection();
  if (selection && !selection.isCollapsed && element.contains(selection.anchorNode)) return;
  const focusable = () => [...element.querySelectorAll("a, button, [tabindex]")];
  const at = focusable().findIndex((it) => it === document.activeElement);
  const scrolled = [...element.querySelectorAll(".scroll")].map((it) => it.scrollLeft);
  fill(element, children);
  element.querySelectorAll(".scroll").forEach((it, index) => it.scrollTo(scrolled[index] ?? 0, 0));
  const again = focusable()[at];
  if (again instanceof HTMLElement) again.focus({ preventScroll: true });
}

/** @param {string} page @param {Record<string, string>} parameters */
export const address = (page, parameters = {}) => `#/${page}?${new URLSearchParams(parameters)}`;

/** @param {"topic" | "group"} page @param {string} name */
export const link = (page, name) => h("a", { href: address(page, { name }) }, name || "(no name)");

/**
 * @template Row
 * @param {string} name
 * @param {[string, (row: Row) => any][]} columns A title that begins with # is that of numbers.
 * @param {Row[]} rows
 */
export function table(name, columns, rows, empty = "There are none.") {
  if (!rows.length) return h("p", { class: "faint" }, empty);
  const kind = (/** @type {string} */ title) => ({ class: title.startsWith("#") && "number" });
  const head = h("tr", {}, columns.map(([title]) => h("th", { scope: "col", ...kind(title) }, title.replace("#", ""))));
  const body = rows.map((row) => h("tr", {}, columns.map(([title, cell]) => h("td", kind(title), cell(row)))));
  return h("div", { class: "scroll", tabindex: 0, role: "group", "aria-label": name }, h("table", { "aria-label": name }, h("thead", {}, head), h("tbody", {}, body)));
}

/**
 * A list of any length with a search box: a few hundred rows are drawn, and more on demand.
 * @template Row
 * @param {string} what
 * @param {(row: Row) => string} text
 * @param {(rows: Row[]) => any} draw
 */
export function searchable(what, text, draw) {
  /** @type {Row[]} */
  let all = [];
  let most = 200;
  const box = h("input", { type: "search", input: () => show() });
  const [count, list] = [h("p", { class: "faint", role: "status" }), h("div")];
  function show() {
    const words = box.value.toLowerCase().split(/\s+/);
    const found = all.filter((row) => words.every((word) => text(row).toLowerCase().includes(word)));
    const said = `${found.length === all.length ? "" : `${number(found.length)} of `}${number(all.length)} ${what}`;
    if (count.textContent !== said) fill(count, said);
    const more = found.length > most && h("p", {}, h("button", { type: "button", click: () => { most *= 3; show(); } }, "Show more"));
    refresh(list, all.length && !found.length ? null : draw(found.slice(0, most)), more);
  }
  return { box: field(`Search ${what}`, box), body: [count, list], set(/** @type {Row[]} */ rows) { all = rows; show(); } };
}

/** @param {string} name @param {HTMLElement} control */
export const field = (name, control) => h("label", {}, name, control);

/** @param {Record<string, string>} options Texts by value. */
export const select = (options, attributes = {}) => h("select", attributes, Object.entries(options).map(([value, text]) => h("option", { value }, text)));

/**
 * A form that says what has come of it: what `submit` returns, or its error.
 * @param {string} button
 * @param {any[]} fields
 * @param {() => Promise<any>} submit
 */
export function form(button, fields, submit, kind = "") {
  const said = h("p", { role: "status" });
  let isBusy = false;
  async function run(/** @type {Event} */ event) {
    event.preventDefault();
    if (isBusy) return;
    isBusy = true;
    fill(said);
    try {
      fill(said, h("span", { class: "good" }, await submit()));
    } catch (error) {
      fill(said, problem(error));
    }
    isBusy = false;
  }
  return h("form", { class: kind, submit: run }, fields, h("button", { type: "submit" }, button), said);
}

/**
 * Asks in a dialog. True once `submit` has succeeded, false if the person has closed it.
 * @param {string} title @param {string} button @param {any[]} fields @param {() => Promise<any>} submit
 * @returns {Promise<boolean>}
 */
export function ask(title, button, fields, submit) {
  return new Promise((resolve) => {
    const done = async () => { await submit(); dialog.close("done"); };
    const cancel = h("button", { type: "button", click: () => dialog.close() }, "Cancel");
    const close = () => { dialog.remove(); resolve(dialog.returnValue === "done"); };
    /** @type {HTMLDialogElement} */
    const dialog = h("dialog", { "aria-label": title, close }, h("h2", {}, title), form(button, fields, done, "tall"), cancel);
    document.body.append(dialog);
    dialog.showModal();
  });
}

export const problem = (/** @type {unknown} */ error) => h("span", { class: "bad" }, error instanceof Error ? error.message : String(error));

/** A word of a verdict or a state, in its colour. */
export function badge(/** @type {string | undefined} */ word) {
  if (!word) return "–";
  return h("span", { class: `badge ${["OK", "up"].includes(word) ? "good" : ["WARN", "under-replicated"].includes(word) ? "warn" : "bad"}` }, word);
}

/** Offsets beyond 2^53 come as text. */
export const number = (/** @type {number | string | null | undefined} */ value) => value?.toLocaleString("en", { maximumFractionDigits: 1 }) ?? "–";

export function bytes(/** @type {number} */ value) {
  const power = Math.min(5, Math.max(0, Math.floor(Math.log10(value || 1) / 3)));
  return `${number(value / 1000 ** power)} ${["B", "kB", "MB", "GB", "TB", "PB"][power]}`;
}

export function duration(/** @type {number | null | undefined} */ ms) {
  if (ms == null) return "–";
  /** @type {[number, string][]} */
  const units = [[86_400_000, "d"], [3_600_000, "h"], [60_000, "min"], [1000, "s"]];
  const [size, unit] = units.find(([it]) => ms >= it) ?? [1, "ms"];
  return `${(ms / size).toLocaleString("en", { maximumSignificantDigits: 3 })} ${unit}`;
}

/** In the browser's zone. A producer may have written any number. */
export function moment(/** @type {number} */ ms) {
  const date = new Date(ms - new Date(ms).getTimezoneOffset() * 60_000);
  return ms < 0 || Number.isNaN(date.getTime()) ? "–" : date.toISOString().replace("T", " ").replace("Z", "");
}
