// The form that produces one record, optionally with a subject's schema.
import { get, post } from "./api.js";
import { highlighted } from "./highlight.js";
import { field, fill, form, h, problem, select } from "./parts.js";
import { FORMAT_NAMES } from "./payload.js";
import { readable } from "./schemas.js";

/** @param {AbortSignal} signal @param {string} topic */
export function produce(signal, topic) {
  const [key, partition] = [h("input", { placeholder: "none" }), h("input", { type: "number", min: 0, placeholder: "by key" })];
  const [value, headers] = [h("textarea", { rows: 8 }), h("textarea", { rows: 2, placeholder: "name=value, one per line" })];
  const isNull = h("input", { type: "checkbox", change: () => { value.disabled = isNull.checked; } });
  const [keySchema, valueSchema] = ["key", "value"].map((part) => schemaFields(signal, topic, part));

  // Without a registry, or the permission to read it, the form sends text.
  get("subjects", {}, signal).then(({ subjects }) => [keySchema, valueSchema].forEach((it) => it.offer(subjects)), () => {});

  async function send() {
    if (headers.value.split("\n").some((line) => line && !line.includes("="))) throw new Error("A header must be name=value.");
    const pairs = headers.value.split("\n").filter(Boolean).map((line) => [line.split("=")[0], line.split("=").slice(1).join("=")]);
    const written = await post("produce", {
      topic, key: key.value || null, value: isNull.checked ? null : value.value, headers: pairs, partition: partition.value ? Number(partition.value) : null,
      "key-subject": keySchema.subject.value, "key-message": keySchema.message.value, "value-subject": valueSchema.subject.value, "value-message": valueSchema.message.value,
    });
    return `Written to partition ${written.partition} at offset ${written.offset}.`;
  }

  const fields = [field("Key", key), keySchema.element, field("Value", value), valueSchema.element, field("Tombstone", isNull), field("Headers", headers), field("Partition", partition)];
  return [form("Send", fields, send, "tall")];
}

/** They appear once there are subjects, with the topic's own selected. @param {AbortSignal} signal @param {string} topic @param {string} part */
function schemaFields(signal, topic, part) {
  const subject = select({ "": "None: send the text" }, { change: () => choose() });
  const message = h("input", { placeholder: "the first" });
  const [ofMessage, schema] = [field(`Protobuf message of the ${part}`, message), h("div")];
  const element = h("div", { hidden: true }, h("div", { class: "bar" }, field(`Encode the ${part} from JSON with`, subject), ofMessage), schema);

  /** Shows the schema that the JSON must match. */
  async function choose() {
    const name = subject.value;
    [ofMessage.hidden, message.value] = [true, ""];
    fill(schema);
    if (!name) return;

    const latest = await get("subject", { name }, signal).catch(problem);
    if (name !== subject.value) return;
    if (latest instanceof Element) return fill(schema, latest);
    const { definition, version } = latest;
    ofMessage.hidden = definition.schemaType !== "PROTOBUF";
    fill(schema, h("details", {}, h("summary", {}, `${FORMAT_NAMES[definition.schemaType]}, version ${version}`), highlighted(readable(definition), definition.schemaType)));
  }

  function offer(/** @type {string[]} */ subjects) {
    for (const name of subjects) subject.append(h("option", { value: name, selected: name === `${topic}-${part}` }, name));
    element.hidden = !subjects.length;
    choose();
  }
  return { element, subject, message, offer };
}
