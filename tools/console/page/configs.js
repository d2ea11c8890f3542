// Settings of a topic or a broker, with what they would be by default.
import { get, poll, post, session } from "./api.js";
import { ask, field, fill, h, select } from "./parts.js";
import { searchable, table, textual } from "./table.js";

const DEFAULT = "DEFAULT_CONFIG";
const STRATEGIES = Object.fromEntries(["TopicName", "RecordName", "TopicRecordName"].map((it) => [`io.confluent.kafka.serializers.subject.${it}Strategy`, `${it}Strategy`]));

/** The topic settings that brokers list only once they are set, with their choices by value. The first is the default. @type {Map<string, Record<string, string>>} */
const VALIDATION = new Map(["key", "value"].flatMap((part) => [
  [`confluent.${part}.schema.validation`, { false: "false", true: "true" }],
  [`confluent.${part}.subject.name.strategy`, STRATEGIES],
]));

/** Lets a name or a list wrap between its parts. */
const wrapping = (/** @type {string} */ text) => text.split(/(?<=,|[a-z]\.)/).map((part, index) => [index > 0 && h("wbr"), part]);

/** @param {Setting[]} listed @returns {Setting[]} */
function withValidation(listed) {
  const validation = [...VALIDATION].map(([name, choices]) => {
    const byDefault = { name, source: DEFAULT, value: Object.keys(choices)[0] };
    return { ...byDefault, sensitive: false, read_only: false, ...listed.find((it) => it.name === name), synonyms: [byDefault] };
  });
  return [...listed.filter((it) => !VALIDATION.has(it.name)), ...validation].sort((a, b) => (a.name < b.name ? -1 : 1));
}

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
    const choices = VALIDATION.get(it.name);
    const value = choices ? select(choices, { required: true }) : h("input", { type: it.sensitive && "password" });
    value.value = it.value ?? "";
    const back = h("input", { type: "checkbox", change: () => { value.disabled = back.checked; } });
    const save = () => post("configure", { kind, name, setting: it.name, value: back.checked ? null : value.value });
    fill(confirmation);
    if (await ask(it.name, "Save", [field("Value", value), field("Reset to default", back)], save)) await confirm(it.name);
  }
  async function add() {
    const [setting, value] = [h("input", { required: true, list: "setting-names", autocomplete: "off" }), h("input")];
    const names = h("datalist", { id: "setting-names" }, all.filter((it) => !it.read_only).map((it) => h("option", { value: it.name })));
    const save = () => post("configure", { kind, name, setting: setting.value.trim(), value: value.value });
    fill(confirmation);
    if (await ask("Add a setting", "Save", [field("Name", setting), names, field("Value", value)], save)) await confirm(setting.value.trim());
  }
  async function confirm(/** @type {string} */ setting) {
    await load();
    const saved = all.find((it) => it.name === setting);
    fill(confirmation, saved ? `Saved: ${setting} is ${text(saved, saved)}.` : `Saved: ${setting}.`);
  }
  const editButton = (/** @type {Setting} */ it) => h("button", { type: "button", "aria-label": `Edit ${it.name}`, click: () => edit(it) }, "Edit");
  const list = searchable("settings", (/** @type {Setting} */ it) => it.name, (rows) => table("Settings", rows, [
    { title: "Name", key: (it) => it.name, cell: (it) => h(differs(it) ? "b" : "span", {}, wrapping(it.name)) },
    { title: "Value", cell: (it) => h("code", {}, wrapping(text(it, it))) },
    { title: "Default", cell: (it) => differs(it) && h("code", {}, wrapping(text(it, it.synonyms.find((other) => other.source === DEFAULT)))) },
    textual("Source", (it) => it.source.replace("_CONFIG", "").replaceAll("_", " ").toLowerCase()),
    { title: "Change", cell: (it) => (it.read_only ? h("span", { class: "faint" }, "needs restart") : editButton(it)) },
  ]));
  function show() {
    const shown = all.filter((it) => !differing.checked || differs(it));
    list.set([...shown.filter((it) => first?.has(it.name)), ...shown.filter((it) => !first?.has(it.name))]);
  }
  async function load() {
    const listed = (await get("configs", { kind, name }, signal)).configs;
    all = kind === "topic" ? withValidation(listed) : listed;
    first ??= new Set(all.filter(differs).map((it) => it.name));
    show();
  }
  const bar = h("div", { class: "bar" }, list.box, field("Only non-default values", differing), kind === "topic" && h("button", { type: "button", click: add }, "Add a setting"));
  poll(signal, bar, 30, load);
  return [bar, list.body, confirmation];
}

/** @param {AbortSignal} signal @param {URLSearchParams} parameters */
export function brokerConfigs(signal, parameters) {
  const id = parameters.get("name") ?? String(session.node);
  return [h("p", { class: "faint" }, `Settings of broker ${id}. A topic's settings are on its own page.`), configs(signal, "broker", id)];
}
