// Reading a topic's records, and writing one.
import { call, parse, post } from "./api.js";
import { bytes, field, fill, form, h, moment, number, problem, select, TIME_LABEL, zone } from "./parts.js";
import { expanded, FORMATS, preview } from "./payload.js";
import { numeric, table } from "./table.js";

const KEY_LENGTH = 40;
const VALUE_LENGTH = 200;

/** The value's first line, which opens to the whole record. @param {Message} it @param {string} format */
function opened(it, format) {
  const whole = h("div");
  const toggle = () => fill(whole, expanded(it.value, format),
    preview(it.key, format, KEY_LENGTH).endsWith("…") && [h("pre", { class: "faint" }, "key: "), expanded(it.key, format)],
    it.headers.map(([name, value]) => h("pre", { class: "faint" }, `${name}: ${preview(value, format, Infinity)}${value?.cut ? " …" : ""}`)));
  return h("details", { toggle }, h("summary", {}, h("code", {}, preview(it.value, format, VALUE_LENGTH))), whole);
}

/** The lines of an answer, as many at a time as have come. */
async function* lines(/** @type {Response} */ answer) {
  const reader = answer.body?.pipeThrough(new TextDecoderStream()).getReader();
  for (let rest = "", piece; (piece = await reader?.read()) && !piece.done; ) {
    const all = (rest + piece.value).split("\n");
    rest = all.pop() ?? "";
    yield /** @type {SearchEvent[]} */ (all.map(parse));
  }
}

/** @param {AbortSignal} signal @param {string} topic */
export function messages(signal, topic) {
  const from = select({ newest: "Newest", oldest: "Oldest", offset: "An offset", time: "A time", live: "Live" }, { change: () => choose() });
  const [offset, partition] = ["0", "all"].map((placeholder) => h("input", { type: "number", min: 0, placeholder }));
  const time = h("input", { type: "datetime-local", step: 1, value: moment(Date.now() - 3_600_000).slice(0, 19).replace(" ", "T") });
  const [ofOffset, ofTime] = [field("Offset", offset), field(TIME_LABEL, time)];
  const limit = select({ 50: "50", 200: "200", 500: "500" });
  const [key, value, header, path] = ["", "", "name=value", "$.user.id=7"].map((placeholder) => h("input", { placeholder }));
  const [said, list, bar, scanned] = [h("span", { role: "status" }), h("div"), h("progress", { "aria-label": "Scanned" }), h("span", { class: "faint" })];
  const notes = h("div", { role: "status" });
  let running = new AbortController();
  const stop = h("button", { type: "button", click: () => running.abort() }, "Stop");
  const choose = () => { [ofOffset.hidden, ofTime.hidden] = [from.value !== "offset", from.value !== "time"]; };

  /** Each keeps its element, so that an opened record stays open. @type {(Message & {shown: HTMLElement})[]} */
  let found = [];
  const format = select(FORMATS, { change: reformat });
  const draw = (/** @type {string} */ empty) => fill(list, table("Messages", found, [
    numeric("Time", (it) => Number(it.timestamp), (ms) => [moment(ms), ms >= 0 && h("span", { class: "faint" }, ` ${zone(ms)}`)]),
    numeric("Partition", (it) => it.partition, String),
    numeric("Offset", (it) => it.offset, String),
    { title: "Key", cell: (it) => h("code", {}, preview(it.key, format.value, KEY_LENGTH)), key: (it) => preview(it.key, format.value, KEY_LENGTH) },
    { title: "Value", cell: (it) => it.shown },
  ], { empty, limit: Infinity }));

  function reformat() {
    for (const it of found) it.shown = Object.assign(opened(it, format.value), { open: it.shown.hasAttribute("open") });
    if (found.length) draw("");
  }

  async function search() {
    running.abort();
    const own = (running = new AbortController());
    const [isLive, sign, most] = [from.value === "live", ["newest", "live"].includes(from.value) ? -1 : 1, Number(limit.value)];
    const at = from.value === "time" ? new Date(time.value).getTime() : offset.value || 0;
    const parameters = { topic, from: from.value, at, limit: most, partition: partition.value, key: key.value, value: value.value, header: header.value, path: path.value };
    found = [];
    [stop.hidden, bar.hidden] = [false, isLive];
    fill(said, isLive ? "Waiting for new records. " : "Searching. ");
    fill(scanned);
    fill(notes);
    draw("");
    /** @type {Content} */
    let end = problem("The broker has stopped responding. ");
    try {
      for await (const news of lines(await call("messages", parameters, { signal: AbortSignal.any([signal, own.signal]) }))) {
        own.signal.throwIfAborted();
        const records = news.flatMap(({ record }) => (record ? [{ ...record, shown: opened(record, format.value) }] : []));
        const order = (/** @type {Message} */ a, /** @type {Message} */ b) =>
          sign * (Number(a.timestamp) - Number(b.timestamp)) || a.partition - b.partition || sign * Number(BigInt(a.offset) - BigInt(b.offset));
        found = (isLive ? [...records.reverse(), ...found] : [...found, ...records].sort(order)).slice(0, most);
        if (records.length) draw("");
        for (const { progress, note, error, end: isOver } of news) {
          if (note) notes.append(h("p", { class: "warn" }, note));
          if (progress) [bar.max, bar.value] = [progress.total || 1, progress.scanned];
          if (progress) fill(scanned, `${number(progress.scanned)}${isLive ? "" : ` of ${number(progress.total)}`} scanned, ${bytes(progress.bytes)}`);
          if (error || isOver) end = error ? problem(`${error} `) : `${found.length} shown. `;
        }
      }
    } catch (error) {
      end = own.signal.aborted ? `Stopped; ${found.length} shown. ` : problem(error);
    }
    if (own !== running) return;
    stop.hidden = bar.hidden = true;
    fill(said, end);
    if (!found.length) draw(typeof end === "string" ? "No record was found." : "");
  }

  choose();
  search();
  const fields = [field("From", from), ofOffset, ofTime, field("Partition", partition), field("Limit", limit), field("Key contains", key), field("Value contains", value), field("Header", header), field("JSON path", path), field("Show as", format)];
  return [form("Search", fields, async () => void search()), h("p", {}, bar, said, scanned, " ", stop), notes, list];
}

export function produce(/** @type {string} */ topic) {
  const [key, partition] = [h("input", { placeholder: "none" }), h("input", { type: "number", min: 0, placeholder: "chosen by key" })];
  const [value, headers] = [h("textarea", { rows: 8 }), h("textarea", { rows: 2, placeholder: "name=value, one per line" })];
  const isNull = h("input", { type: "checkbox", change: () => { value.disabled = isNull.checked; } });
  async function send() {
    if (headers.value.split("\n").some((line) => line && !line.includes("="))) throw new Error("A header must be name=value.");
    const pairs = headers.value.split("\n").filter(Boolean).map((line) => [line.split("=")[0], line.split("=").slice(1).join("=")]);
    const record = { topic, key: key.value || null, value: isNull.checked ? null : value.value, headers: pairs, partition: partition.value ? Number(partition.value) : null };
    const written = await post("produce", record);
    return `Written to partition ${written.partition} at offset ${written.offset}.`;
  }
  return [form("Send", [field("Key", key), field("Value", value), field("Tombstone", isNull), field("Headers", headers), field("Partition", partition)], send, "tall")];
}
