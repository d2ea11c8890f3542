// What pages are made of. Text becomes text nodes and nothing else, whoever has written it.
import { claim, setStale } from "./stale.js";

const ZONE_FORMAT = new Intl.DateTimeFormat("en", { timeZoneName: "shortOffset" });

/**
 * An element. Attributes that are functions listen to the event of their name; `false` and `null` are left out.
 * @template {keyof HTMLElementTagNameMap} Tag
 * @param {Tag} tag
 * @param {Record<string, string | number | boolean | null | undefined | ((event: Event) => void)>} attributes
 * @param {...Content} children
 */
export function h(tag, attributes = {}, ...children) {
  const element = document.createElement(tag);
  for (const [name, value] of Object.entries(attributes)) {
    if (typeof value === "function") element.addEventListener(name, value);
    else if (value !== false && value != null) element.setAttribute(name, value === true ? "" : String(value));
  }
  fill(element, children);
  return element;
}

/** @param {Element} element @param {...Content} children */
export function fill(element, ...children) {
  element.replaceChildren(...flatten(children));
}

/** @param {Content} content @returns {(Node | string)[]} */
function flatten(content) {
  if (Array.isArray(content)) return content.flatMap(flatten);
  return content === false || content == null ? [] : [content instanceof Node ? content : String(content)];
}

/** The same for what is redrawn periodically. While the user has selected text in it, it stays and counts as stale. */
export function refresh(/** @type {Element} */ element, /** @type {Content[]} */ ...children) {
  const selection = getSelection();
  const isSelected = selection && !selection.isCollapsed && element.contains(selection.anchorNode);
  if (!isSelected) keepingFocus(element, () => fill(element, children));
  setStale(element, isSelected ? "" : undefined);
}

/** Restores the focus and the scroll positions after `redraw`. @param {Element} element @param {() => void} redraw */
export function keepingFocus(element, redraw) {
  const focusable = () => [...element.querySelectorAll("a, button, [tabindex]")];
  const at = focusable().findIndex((it) => it === document.activeElement);
  const scrolled = [...element.querySelectorAll(".scroll")].map((it) => it.scrollLeft);
  redraw();
  element.querySelectorAll(".scroll").forEach((it, index) => it.scrollTo(scrolled[index] ?? 0, 0));
  const again = focusable()[at];
  if (again instanceof HTMLElement) again.focus({ preventScroll: true });
}

/** @param {string} page @param {Record<string, string>} parameters */
export const address = (page, parameters = {}) => `#/${page}?${new URLSearchParams(parameters)}`;

/** @param {"topic" | "group" | "broker" | "subject"} page @param {string} name */
export const link = (page, name) => h("a", { href: address(page, { name }) }, name || "(no name)");

/**
 * A page's tabs, and the content of the selected one or else the first.
 * @param {string} page @param {Record<string, string>} parameters @param {string | null} selected @param {Record<string, () => Content>} contents
 */
export function tabs(page, parameters, selected, contents) {
  const names = Object.keys(contents);
  const shown = names.find((it) => it === selected) ?? names[0];
  const links = names.map((tab) => h("a", { href: address(page, { ...parameters, tab }), "aria-current": tab === shown && "page" }, tab));
  return [h("nav", { class: "tabs", "aria-label": "Tabs" }, links), contents[shown]()];
}

/** @param {string} name @param {number} share */
export const meter = (name, share) => [h("meter", { value: share, low: 0.8, high: 0.9, optimum: 0, "aria-label": name }), `${number(share * 100)} %`];

/** @param {string} name @param {HTMLElement} control */
export const field = (name, control) => h("label", {}, name, control);

/** @param {Record<string, string>} options Texts by value. */
export const select = (options, attributes = {}) => h("select", attributes, Object.entries(options).map(([value, text]) => h("option", { value }, text)));

/**
 * A form that says what has come of it: what `submit` returns, or its error.
 * @param {string} button
 * @param {Content} fields
 * @param {() => Promise<Content | void>} submit
 * @param {Content} beside Goes next to the button.
 */
export function form(button, fields, submit, kind = "", beside = null) {
  const said = h("p", { role: "status" });
  let isBusy = false;
  async function run(/** @type {Event} */ event) {
    event.preventDefault();
    if (isBusy) return;
    isBusy = true;
    fill(said);
    try {
      fill(said, h("span", { class: "good" }, (await submit()) ?? null));
    } catch (error) {
      fill(said, problem(error));
    }
    isBusy = false;
  }
  return h("form", { class: kind, submit: run }, fields, h("div", { class: "bar" }, h("button", { type: "submit" }, button), beside), said);
}

/**
 * Asks in a dialog. True once `submit` has succeeded, false if the person has closed it.
 * @param {string} title @param {string} button @param {Content} fields @param {() => Promise<unknown>} submit
 * @returns {Promise<boolean>}
 */
export function ask(title, button, fields, submit) {
  return new Promise((resolve) => {
    const done = async () => { await submit(); dialog.close("done"); };
    const cancel = h("button", { type: "button", click: () => dialog.close() }, "Cancel");
    const close = () => { dialog.remove(); resolve(dialog.returnValue === "done"); };
    /** @type {HTMLDialogElement} */
    const dialog = h("dialog", { "aria-label": title, close }, h("h2", {}, title), form(button, fields, done, "tall", cancel));
    document.body.append(dialog);
    dialog.showModal();
  });
}

/**
 * Like `ask`, for a change that is confirmed by typing a name.
 * @param {string} title @param {string} button @param {string} name @param {string} warning @param {() => Promise<unknown>} submit
 */
export function askForName(title, button, name, warning, submit) {
  const typed = h("input", { required: true });
  return ask(title, button, [h("p", {}, warning), field("Type its name", typed)], async () => {
    if (typed.value !== name) throw new Error("The name does not match.");
    await submit();
  });
}

export const problem = (/** @type {unknown} */ error) => h("span", { class: "bad" }, error instanceof Error ? error.message : String(error));

export const severity = (/** @type {string} */ word) => (["OK", "up"].includes(word) ? "good" : ["WARN", "under-replicated"].includes(word) ? "warn" : word === "inactive" ? "faint" : "bad");

/** A group's status, or that of a part of it, as the console shows it. @param {string | null | undefined} word @param {{ inactive: boolean } | null} group */
export const groupStatus = (word, group) => (group?.inactive && word && word !== "OK" ? "inactive" : word);

/** As `1 record` or `2 records`. */
export const counted = (/** @type {number} */ count, /** @type {string} */ noun) => `${number(count)} ${noun}${count === 1 ? "" : "s"}`;

/** A status in its colour. */
export function badge(/** @type {string | null | undefined} */ word) {
  if (!word) return "–";
  return h("span", { class: `badge ${severity(word)}` }, severity(word) === "good" ? claim(word, "unknown") : word);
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

/** The browser's zone at that time, as `GMT+2`. */
export function zone(/** @type {number} */ ms) {
  const parts = Number.isNaN(new Date(ms).getTime()) ? [] : ZONE_FORMAT.formatToParts(ms);
  return parts.find((it) => it.type === "timeZoneName")?.value ?? "";
}

/** The label of a field that takes a time. */
export const TIME_LABEL = `Time (${ZONE_FORMAT.resolvedOptions().timeZone})`;

/** A button that puts what `run` returns, or its error, into `said`. @param {string} label @param {Element} said @param {() => Promise<Content | void>} run */
export function action(label, said, run) {
  let isBusy = false;
  async function click() {
    if (isBusy) return;
    isBusy = true;
    fill(said);
    fill(said, await run().then((result) => h("span", { class: "good" }, result ?? null), problem));
    isBusy = false;
  }
  return h("button", { type: "button", click }, label);
}

export async function copy(/** @type {string} */ text) {
  if (!isSecureContext) throw new Error("Browsers allow copying only over HTTPS or from localhost.");
  await navigator.clipboard.writeText(text);
  return "Copied.";
}

/** Its type keeps a browser from ever rendering it. @param {string} name @param {BlobPart[]} parts */
export function download(name, parts) {
  const href = URL.createObjectURL(new Blob(parts, { type: "application/octet-stream" }));
  h("a", { href, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(href), 60_000);
}
