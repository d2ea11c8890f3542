// One record in the list, and what can be done with records: copy, download, produce again and redrive.
import { call, lines, post } from "./api.js";
import { content, EXPORTERS } from "./export.js";
import { action, ask, bytes, copy, counted, download, field, fill, h } from "./parts.js";
import { block, expanded, FORMAT_NAMES, preview, raw } from "./payload.js";
import { schemaLink } from "./schemas.js";

/** The topic of a search, and how it decodes. @typedef {{topic: string, "decode-key": string, "decode-value": string}} Source */

export const KEY_LENGTH = 40;
const VALUE_LENGTH = 200;

const place = (/** @type {Message} */ it) => `${it.partition}:${it.offset}`;

/** The topic that a share group's dead letter came from. */
export const originOf = (/** @type {Message} */ it) => it.headers.findLast(([name]) => name === "__dlq.errors.topic")?.[1]?.text;

/** The records without truncation, in their order. Those that were deleted meanwhile are missing. @param {Source} source @param {Message[]} records @param {AbortSignal | null} signal */
export async function readWhole(source, records, signal = null) {
  /** @type {Map<string, Message>} */
  const read = new Map();
  for await (const events of lines(await call("records", { ...source, records: records.map(place).join(",") }, { signal }))) {
    for (const { record, error, end } of events) {
      if (record) read.set(place(record), record);
      if (error) throw new Error(error);
      if (end) return records.flatMap((it) => read.get(place(it)) ?? []);
    }
  }
  throw new Error("The broker has stopped responding.");
}

/** The value's first line, which opens to the record and its actions. @param {Source} source @param {Message} it @param {string} format */
export function opened(source, it, format) {
  const [body, said] = [h("div", { class: "record" }), h("span", { role: "status" })];

  async function whole() {
    const [record] = await readWhole(source, [it]);
    if (!record) throw new Error("The record has been deleted.");
    return record;
  }

  async function save() {
    const { value } = await whole();
    if (value) download(`${source.topic}-${it.partition}-${it.offset}.bin`, [raw(value)]);
  }

  function draw(/** @type {Message} */ record) {
    const { key, value, headers } = record;
    const isCut = [key, value, ...headers.map(([, own]) => own)].some((own) => own?.cut || own?.decoded?.cut);
    fill(body, part("Value", value, format, `${source.topic}-value`), key && part("Key", key, format, `${source.topic}-key`),
      headers.length > 0 && [h("p", { class: "faint" }, "Headers"), block(headers.map(([name, own]) => `${name}: ${preview(own, format, Infinity)}${own?.cut ? " …" : ""}`).join("\n"))],
      h("div", { class: "bar" },
        isCut && action("Show all", said, async () => draw(await whole())),
        value && action("Copy the value", said, async () => copy(content((isCut ? await whole() : record).value)[0] ?? "")),
        action("Copy the record", said, async () => copy(EXPORTERS["JSON lines"].line(source.topic, await whole()))),
        value && action("Download the value", said, save),
        action("Produce again", said, () => produceAgain(source.topic, it)),
        originOf(it) && action("Redrive", said, () => redrive(source.topic, [it])),
        said));
  }

  return h("details", { toggle: () => draw(it) }, h("summary", {}, h("code", {}, preview(it.value, format, VALUE_LENGTH))), body);
}

/** A key or value, with how it was decoded, or why not. @param {string} title @param {Payload} it @param {string} format @param {string} subject */
function part(title, it, format, subject) {
  const decoding = it?.decoded && [", ", FORMAT_NAMES[it.decoded.format], it.decoded.schema && [", ", schemaLink(it.decoded.schema, subject)]];
  return [
    h("p", { class: "faint" }, title, it && `: ${bytes(it.bytes)}`, decoding),
    it?.undecoded && h("p", { class: "warn" }, `Not decoded: ${it.undecoded.replace(/\.?$/, ".")}`),
    expanded(it, format),
  ];
}

/** @param {string} topic @param {Message} it */
async function produceAgain(topic, it) {
  const to = h("input", { required: true, value: topic });
  let said = "";
  await ask("Produce this record again", "Produce", [h("p", {}, "Its key, value and headers are copied byte for byte. It gets a new timestamp."), field("To topic", to)], async () => {
    const written = await post("produce-again", { topic, records: place(it), to: to.value });
    said = `Written to ${to.value}, partition ${written.partition}, at offset ${written.offset}.`;
  });
  return said;
}

/** Any producer can write a dead letter's headers, so the user confirms the topics that they name. @param {string} topic @param {Message[]} letters */
export async function redrive(topic, letters) {
  const targets = [...new Set(letters.map(originOf))].join(", ");
  const warning = `This appends the original records to ${targets}, where every group reads them again. The dead letters remain.`;
  let said = "";
  await ask(`Redrive ${counted(letters.length, "dead letter")}`, "Redrive", h("p", {}, warning), async () => {
    const { redriven, copies } = await post("redrive", { topic, records: letters.map(place).join(",") });
    said = `Redrove ${counted(redriven, "record")}${copies ? `; ${copies} without headers, because the original is gone` : ""}.`;
  });
  return said;
}
