// The schema registry: its subjects, a subject's versions with their differences, and a schema by id.
import { get, poll } from "./api.js";
import { diff } from "./diff.js";
import { action, address, copy, counted, field, fill, h, link, refresh, select } from "./parts.js";
import { FORMAT_NAMES, indented } from "./payload.js";
import { linked, searchable, table, textual } from "./table.js";

const NO_REGISTRY = "No schema registry is configured. Set schema.registry.listener for the built-in one, or admin.schema.registry.url for another.";
const NO_SUBJECTS = "There is no subject yet. Serializers register their schemas at schema.registry.listener. To show another registry, set admin.schema.registry.url.";

/** Under the default naming strategy. */
const topicOf = (/** @type {string} */ subject) => /^([\w.-]+)-(?:key|value)$/.exec(subject)?.[1] ?? null;

export const readable = (/** @type {Definition} */ it) => (it.schemaType === "PROTOBUF" ? it.schema.trimEnd() : indented(it.schema));

/** @param {{subject: string, version: number}} it */
const versionLink = (it) => h("a", { href: address("subject", { name: it.subject, version: String(it.version) }) }, `${it.subject}, version ${it.version}`);

/** @param {string | number} id @param {string} subject It selects the context. */
export const schemaLink = (id, subject) => h("a", { href: address("schema", { id: String(id), name: subject }) }, `schema ${id}`);

export function subjects(/** @type {AbortSignal} */ signal) {
  let empty = "";
  const list = searchable("subjects", (/** @type {string} */ it) => it, (rows) => table("Subjects", rows, [
    linked("Subject", "subject", (it) => it),
    linked("Topic", "topic", topicOf),
  ], { empty }));
  const bar = h("div", { class: "bar" }, list.box);
  poll(signal, bar, 10, async () => {
    const response = await get("subjects", {}, signal);
    empty = response.has_registry ? NO_SUBJECTS : NO_REGISTRY;
    list.set(response.subjects);
  });
  return [bar, list.body];
}

/** A topic's tab. @param {AbortSignal} signal @param {string} topic */
export function topicSubjects(signal, topic) {
  const region = h("div");
  poll(signal, region, 10, async () => {
    const response = await get("subjects", {}, signal);
    // The second form is that of TopicRecordNameStrategy, whose names have a namespace.
    const isOwn = (/** @type {string} */ it) => topicOf(it) === topic || (it.startsWith(`${topic}-`) && /^\w+(\.\w+)+$/.test(it.slice(topic.length + 1)));
    const empty = response.has_registry ? `There is no subject ${topic}-key or ${topic}-value. An opened record links to its own schema.` : NO_REGISTRY;
    refresh(region, table("Subjects", response.subjects.filter(isOwn), [linked("Subject", "subject", (it) => it)], { empty }));
  });
  return region;
}

/** @param {AbortSignal} signal @param {URLSearchParams} parameters */
export function subject(signal, parameters) {
  const [name, version, base] = ["name", "version", "compare"].map((it) => parameters.get(it) ?? "");
  return loaded(signal, async () => {
    const [it, other] = await Promise.all([get("subject", { name, version }, signal), base ? get("subject", { name, version: base }, signal) : null]);
    // A reference can name a soft-deleted version, which is not listed.
    const options = Object.fromEntries([...it.versions, it.version, other?.version ?? it.version].map((own) => [own, String(own)]));
    const [shown, compared] = [select(options), select({ "": "None", ...options })];
    [shown.value, compared.value] = [String(it.version), base];
    const submit = (/** @type {Event} */ event) => {
      event.preventDefault();
      location.hash = address("subject", { name, version: shown.value, compare: compared.value });
    };

    const topic = topicOf(name);
    return [
      h("p", {}, `${FORMAT_NAMES[it.definition.schemaType]}; version ${it.version}; `, schemaLink(it.id, name), `; compatibility ${it.compatibility ?? "unknown"}`, topic && ["; topic ", link("topic", topic)], "."),
      h("form", { submit }, field("Version", shown), field("Compare with", compared), h("button", { type: "submit" }, "Show")),
      other ? changes(other, it) : definition(it.definition),
      it.referenced_by.length > 0 && [h("h2", {}, "Referenced by"), h("ul", {}, it.referenced_by.map((id) => h("li", {}, schemaLink(id, name))))],
    ];
  });
}

/** @param {AbortSignal} signal @param {URLSearchParams} parameters */
export function schema(signal, parameters) {
  return loaded(signal, async () => {
    const it = await get("schema", { id: parameters.get("id") ?? "", name: parameters.get("name") ?? "" }, signal);
    const uses = it.uses.length > 0 && [h("h2", {}, "Registered as"), h("ul", {}, it.uses.map((use) => h("li", {}, versionLink(use))))];
    return [h("p", {}, `Format: ${FORMAT_NAMES[it.definition.schemaType]}.`), definition(it.definition), uses];
  });
}

/** A version never changes, so it is requested only until that succeeds. @param {AbortSignal} signal @param {() => Promise<Content>} load */
function loaded(signal, load) {
  const [region, done] = [h("div"), new AbortController()];
  poll(AbortSignal.any([signal, done.signal]), region, 5, async () => {
    fill(region, await load());
    done.abort();
  });
  return region;
}

function definition(/** @type {Definition} */ it) {
  const said = h("span", { role: "status" });
  return [
    h("pre", { class: "card" }, readable(it)),
    h("div", { class: "bar" }, action("Copy the schema", said, () => copy(readable(it))), said),
    it.references.length > 0 && [h("h2", {}, "References"), table("References", it.references, [textual("Name", (row) => row.name), { title: "Version", cell: versionLink }])],
  ];
}

/** From the lower version to the higher. @param {...Reads["subject"]} versions */
function changes(...versions) {
  const [old, now] = versions.sort((a, b) => a.version - b.version);
  const text = (/** @type {Definition} */ it) => [readable(it), ...it.references.map((own) => `reference ${own.name}: ${own.subject}, version ${own.version}`)].join("\n");
  const lines = diff(text(old.definition), text(now.definition));

  const count = (/** @type {string} */ mark) => counted(lines.filter(([own]) => own === mark).length, "line");
  return [
    h("p", {}, `From version ${old.version} to ${now.version}: ${count("+")} added, ${count("-")} removed.`),
    h("pre", { class: "card diff" }, lines.map(([mark, line]) => h(mark === "+" ? "ins" : mark === "-" ? "del" : "span", {}, `${mark} ${line}\n`))),
  ];
}
