// The form that checks and registers a schema, as a new subject or as a subject's next version.
import { get, post } from "./api.js";
import { action, address, field, fill, form, h, select } from "./parts.js";
import { FORMAT_NAMES } from "./payload.js";
import { changes, loaded, readable } from "./schemas.js";

/** @type {Record<string, string>} */
const EXAMPLES = {
  AVRO: '{"type": "record", "name": "Order", "fields": [{"name": "item", "type": "string"}]}',
  PROTOBUF: 'syntax = "proto3";\n\nmessage Order {\n  string item = 1;\n}',
  JSON: '{"type": "object", "properties": {"item": {"type": "string"}}, "additionalProperties": false}',
};
/** @type {Record<string, string | undefined>} */
const FORMATS_BY_EXTENSION = { avsc: "AVRO", proto: "PROTOBUF" };
const FILE_BYTES_MAX = 1_000_000;

/** @param {AbortSignal} _ @param {URLSearchParams} parameters */
export const newSubject = (_, parameters) => editor(parameters.get("name") ?? "", null);

/** @param {AbortSignal} signal @param {URLSearchParams} parameters */
export function newVersion(signal, parameters) {
  return loaded(signal, async () => {
    const latest = await get("subject", { name: parameters.get("name") ?? "" }, signal);
    // The broker has added the subject's context to each reference. With it, an unchanged schema would count as a new one.
    const context = /^:\.[^:]*:/.exec(latest.name)?.[0] ?? "";
    for (const it of latest.definition.references) if (it.subject.startsWith(context)) it.subject = it.subject.slice(context.length);

    const kept = latest.metadata != null || latest.rules != null ? " It keeps that version's metadata and rules." : "";
    return [h("p", {}, `It starts from version ${latest.version}; compatibility ${latest.compatibility ?? "unknown"}.${kept}`), editor(latest.name, latest)];
  });
}

/** @param {string} subject @param {Reads["subject"] | null} latest Null for a new subject. */
function editor(subject, latest) {
  const name = h("input", { required: true, value: subject, placeholder: "TOPIC-value", size: 32, spellcheck: "false" });
  const format = select(Object.fromEntries(Object.keys(EXAMPLES).map((it) => [it, FORMAT_NAMES[it]])), { change: () => showExample() });
  const text = h("textarea", { class: "source", required: true, rows: 18, spellcheck: "false", autocapitalize: "off" }, latest && readable(latest.definition));
  const file = h("input", { type: "file", change: () => openFile() });
  const references = referenceFields(latest?.definition.references ?? []);
  const [verdict, preview] = [h("div", { role: "status" }), h("div")];
  const showExample = () => { text.placeholder = EXAMPLES[format.value]; };
  format.value = latest?.definition.schemaType ?? "AVRO";
  showExample();

  async function openFile() {
    const chosen = file.files?.[0];
    if (!chosen) return;
    if (chosen.size > FILE_BYTES_MAX) return fill(verdict, h("span", { class: "bad" }, `${chosen.name} is larger than 1 MB, the limit of a schema.`));
    text.value = await chosen.text();
    format.value = FORMATS_BY_EXTENSION[chosen.name.split(".").at(-1) ?? ""] ?? format.value;
  }

  const submission = () => ({ name: name.value.trim(), schemaType: format.value, schema: text.value, references: references.values() });

  async function check() {
    fill(preview);
    if (!element.reportValidity()) return null;
    const sent = submission();
    const { compatible, messages } = await post("check-schema", sent);
    if (JSON.stringify(sent) !== JSON.stringify(submission())) throw new Error("The schema was edited during the check. Check it again.");

    if (latest) fill(preview, changes(latest, { ...latest, definition: sent }, `Against version ${latest.version}`));
    verdict.scrollIntoView({ block: "center" });
    if (compatible) return latest ? "The schema is compatible." : "The schema is valid.";
    return h("div", { class: "card verdict bad" }, h("h2", {}, "The schema is incompatible"), h("ul", {}, messages.map((it) => h("li", {}, it))));
  }

  async function register() {
    fill(verdict);
    const sent = submission();
    const result = await post(latest ? "register-schema" : "create-subject", sent);
    if (!result.new) return `Nothing was added: version ${result.version} already has this schema.`;
    location.hash = address("subject", { name: sent.name, ...(latest && { version: String(result.version), compare: String(latest.version) }) });
    return null;
  }

  const fields = [h("div", { class: "bar" }, !latest && field("Subject", name), field("Type", format), field("Read a file", file)), field("Schema", text), references.element];
  const cancel = h("a", { href: latest ? address("subject", { name: subject }) : "#/subjects" }, "Cancel");
  /** @type {HTMLFormElement} */
  const element = form("Register", fields, register, "tall editor", [action("Check", verdict, check), cancel]);
  // A verdict holds only for what was checked.
  element.addEventListener("input", () => [verdict, preview].forEach((it) => fill(it)));
  return [element, verdict, preview];
}

/** A row of fields for each reference. @param {Definition["references"]} initial */
function referenceFields(initial) {
  const list = h("div", { class: "references" });

  /** @param {{name: string, subject: string, version: number}} it */
  function add(it) {
    const remove = () => { row.remove(); list.dispatchEvent(new Event("input", { bubbles: true })); };
    /** @type {HTMLElement} */
    const row = h("div", { class: "bar" },
      field("Reference name", h("input", { required: true, value: it.name, placeholder: "type, import path or URL" })),
      field("Referenced subject", h("input", { required: true, value: it.subject })),
      field("Referenced version", h("input", { required: true, type: "number", min: 1, value: it.version })),
      h("button", { type: "button", click: remove }, "Remove"));
    list.append(row);
    return row;
  }

  initial.forEach(add);

  const values = () => [...list.children].map((row) => {
    const [name, subject, version] = [...row.querySelectorAll("input")].map((it) => it.value.trim());
    return { name, subject, version: Number(version) };
  });
  const button = h("button", { type: "button", click: () => add({ name: "", subject: "", version: 1 }).querySelector("input")?.focus() }, "Add a reference");
  return { element: [list, h("div", {}, button)], values };
}
