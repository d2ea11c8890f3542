// A subject's versions with their differences, and a schema by id.
import { get, poll } from "./api.js";
import { contract, contractLines } from "./contract.js";
import { diff, folded } from "./diff.js";
import { highlighted, highlightLines } from "./highlight.js";
import { action, address, copy, counted, field, fill, h, link, select } from "./parts.js";
import { FORMAT_NAMES, indented } from "./payload.js";
import { deleteSchemas, setCompatibility, setMode, setPolicy } from "./subject-actions.js";
import { table, textual } from "./table.js";

export const readable = (/** @type {Definition} */ it) => (it.schemaType === "PROTOBUF" ? it.schema.trimEnd() : indented(it.schema));

/** @param {{subject: string, version: number}} it */
const versionLink = (it) => h("a", { href: address("subject", { name: it.subject, version: String(it.version) }) }, `${it.subject}, version ${it.version}`);

/** @param {string | number} id @param {string} subject It selects the context. */
export const schemaLink = (id, subject) => h("a", { href: address("schema", { id: String(id), name: subject }) }, `schema ${id}`);

/** @param {AbortSignal} signal @param {URLSearchParams} parameters */
export function subject(signal, parameters) {
  const [name, version, base] = ["name", "version", "compare"].map((it) => parameters.get(it) ?? "");
  return loaded(signal, async () => {
    const [it, other] = await Promise.all([get("subject", { name, version }, signal), base ? get("subject", { name, version: base }, signal) : null]);
    const numbers = [...it.versions, ...it.deleted_versions, it.version];
    const options = Object.fromEntries(numbers.map((own) => [own, it.deleted_versions.includes(own) ? `${own} (deleted)` : String(own)]));
    const [shown, compared] = [select(options), select({ "": "None", ...options })];
    [shown.value, compared.value] = [String(it.version), base];
    const submit = (/** @type {Event} */ event) => {
      event.preventDefault();
      location.hash = address("subject", { name, version: shown.value, compare: compared.value });
    };

    const [old, now] = other && other.version > it.version ? [it, other] : [other, it];
    const policy = it.definition.schemaType === "JSON" && it.policy && `; policy ${it.policy}`;
    return [
      it.name !== name && h("p", {}, "This name stands for ", link("subject", it.name), ". Open that subject to change or delete it."),
      h("p", {}, `${FORMAT_NAMES[it.definition.schemaType]}; version ${it.version}; `, schemaLink(it.id, it.name),
        `; compatibility ${it.compatibility ?? "unknown"}`, policy, `; mode ${it.mode ?? "unknown"}`, it.topic && ["; topic ", link("topic", it.topic)], "."),
      it.deleted_versions.includes(it.version) && h("p", { class: "warn" }, `This ${it.versions.length ? "version" : "subject"} is soft-deleted. Its records can still be decoded.`),
      it.read_only == null ? it.name === name && actions(it) : h("p", { class: "faint" }, it.read_only),
      h("form", { submit }, field("Version", shown), field("Compare with", compared), h("button", { type: "submit" }, "Show")),
      old ? changes(old, now, `From version ${old.version} to ${now.version}`) : definition(it.definition),
      contract(it),
      it.referenced_by.length > 0 && [h("h2", {}, "Referenced by"), h("ul", {}, it.referenced_by.map((id) => h("li", {}, schemaLink(id, it.name))))],
    ];
  });
}

function actions(/** @type {Reads["subject"]} */ it) {
  const { name, version } = it;
  /** @param {string} label @param {() => Promise<boolean>} change @param {string} next The address to show afterwards. */
  const button = (label, change, next = location.hash) => h("button", { type: "button", click: async () => {
    if (!(await change())) return;
    history.replaceState(null, "", next);
    dispatchEvent(new Event("hashchange"));
  } }, label);

  const [isVersionDeleted, isSubjectDeleted] = [it.deleted_versions.includes(version), it.versions.length === 0];
  const isOnlyVersion = it.versions.length + it.deleted_versions.length === 1;
  return h("div", { class: "bar" },
    h("a", { class: "button", href: address("new-version", { name }) }, "New version"),
    button("Set compatibility", () => setCompatibility(name, it.compatibility)),
    it.definition.schemaType === "JSON" && button("Set policy", () => setPolicy(name, it.policy)),
    button("Set mode", () => setMode(name, it.mode)),
    !isOnlyVersion && button(`Delete version ${version}${isVersionDeleted ? " permanently" : ""}`, () => deleteSchemas(name, version, { permanent: isVersionDeleted }), address("subject", { name })),
    button(`Delete the subject${isSubjectDeleted ? " permanently" : ""}`, () => deleteSchemas(name, null, { permanent: isSubjectDeleted }), "#/subjects"));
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
export function loaded(signal, load) {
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
    highlighted(readable(it), it.schemaType),
    h("div", { class: "bar centred" }, action("Copy the schema", said, () => copy(readable(it))), said),
    it.references.length > 0 && [h("h2", {}, "References"), table("References", it.references, [textual("Name", (row) => row.name), { title: "Version", cell: versionLink }])],
  ];
}

/** The differences in text, references, metadata and rules. @param {Reads["subject"]} old @param {Reads["subject"]} now @param {string} caption */
export function changes(old, now, caption) {
  const [before, after] = [old, now].map((it) => {
    const text = readable(it.definition);
    const references = it.definition.references.map((own) => `reference ${own.name}: ${own.subject}, version ${own.version}`);
    const extra = [...references, ...contractLines(it)].flatMap((line) => line.split("\n"));
    return { text: [text, ...extra].join("\n"), lines: [...highlightLines(text, it.definition.schemaType), ...extra] };
  });
  const lines = diff(before.text, after.text);

  const count = (/** @type {string} */ mark) => counted(lines.filter(([own]) => own === mark).length, "line");
  return [h("p", {}, `${caption}: ${count("+")} added, ${count("-")} removed.`), folded(lines, before.lines, after.lines)];
}
