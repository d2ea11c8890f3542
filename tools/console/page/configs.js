// Settings of a topic or a broker, with what they would be by default.
import { get, poll, post, session } from "./api.js";
import { ask, field, fill, h } from "./parts.js";
import { searchable, table, textual } from "./table.js";

const DEFAULT = "DEFAULT_CONFIG";

/** @param {AbortSignal} signal @param {"topic" | "broker"} kind @param {string} name */
export function configs(signal, kind, name) {
  /** @type {Setting[]} */
  let all = [];
  /** The settings that were not at their default when the page opened. They stay first, so that an edited row does not move. @type {Set<string> | undefined} */
  let first;
  const confirmation = h("p", { class: "good confirmation", role: "status" });
  const differing = h("input", { type: "checkbox", change: () => show() });
  const text = (/** @type {Setting} */ it, /** @type {SettingValue | undefined} */ of) => (it.sensitive ? "(secret)" : of?.value ?? "–");
  const differs = (/** @type {Setting} */ it) => it.source !== DEFAULT;
  async function edit(/** @type {Setting} */ it) {
    const value = h("input", { value: it.value ?? "", type: it.sensitive && "password" });
    const back = h("input", { type: "checkbox", change: () => { value.disabled = back.checked; } });
    const save = () => post("configure", { kind, name, setting: it.name, value: back.checked ? null : value.value });
    fill(confirmation);
    if (!(await ask(it.name, "Save", [field("Value", value), field("Reset to default", back)], save))) return;
    await load();
    fill(confirmation, `Saved: ${it.name} is ${text(it, all.find((other) => other.name === it.name))}.`);
  }
  const editButton = (/** @type {Setting} */ it) => h("button", { type: "button", "aria-label": `Edit ${it.name}`, click: () => edit(it) }, "Edit");
  const list = searchable("settings", (/** @type {Setting} */ it) => it.name, (rows) => table("Settings", rows, [
    { title: "Name", key: (it) => it.name, cell: (it) => h(differs(it) ? "b" : "span", {}, it.name) },
    { title: "Value", cell: (it) => h("code", {}, text(it, it)) },
    { title: "Default", cell: (it) => differs(it) && h("code", {}, text(it, it.synonyms.find((other) => other.source === DEFAULT))) },
    textual("Source", (it) => it.source.replace("_CONFIG", "").replaceAll("_", " ").toLowerCase()),
    { title: "Change", cell: (it) => (it.read_only ? h("span", { class: "faint" }, "requires a restart") : editButton(it)) },
  ]));
  function show() {
    const shown = all.filter((it) => !differing.checked || differs(it));
    list.set([...shown.filter((it) => first?.has(it.name)), ...shown.filter((it) => !first?.has(it.name))]);
  }
  async function load() {
    all = (await get("configs", { kind, name }, signal)).configs;
    first ??= new Set(all.filter(differs).map((it) => it.name));
    show();
  }
  const bar = h("div", { class: "bar" }, list.box, field("Only non-default values", differing));
  poll(signal, bar, 30, load);
  return [bar, list.body, confirmation];
}

/** @param {AbortSignal} signal @param {URLSearchParams} parameters */
export function brokerConfigs(signal, parameters) {
  const id = parameters.get("name") ?? String(session.node);
  return [h("p", { class: "faint" }, `Settings of broker ${id}. A topic's settings are on its own page.`), configs(signal, "broker", id)];
}
