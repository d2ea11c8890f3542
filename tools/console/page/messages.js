// Searching a topic's records, page by page. The address keeps the search.
import { call, lines } from "./api.js";
import { EXPORTERS } from "./export.js";
import { action, address, bytes, counted, download, field, fill, form, h, moment, number, problem, select, TIME_LABEL, zone } from "./parts.js";
import { FORMATS, preview } from "./payload.js";
import { KEY_LENGTH, opened, originOf, readWhole, redrive } from "./record.js";
import { numeric, table } from "./table.js";

/** @typedef {import("./record.js").Source} Source */
/** @typedef {{source: Source, filters: Record<string, string>}} Search */

const DECODINGS = { auto: "Automatic", protobuf: "Raw Protobuf", integer: "Integer", none: "No decoding" };
const PAGE_MAX = 500;
/** An export is built in the browser's memory. It stops after the page that exceeds this many characters. */
const EXPORT_LENGTH_MAX = 200_000_000;

/** @param {Search} search @param {string} page @param {AbortSignal} signal */
const request = async (search, page, signal) => lines(await call("messages", { ...search.filters, ...search.source, page }, { signal }));

/** The broker's order. It sends records that later ones displace, so a page is the first of them. @param {Message[]} records @param {Search} search */
function onPage(records, { filters }) {
  const sign = filters.from === "newest" ? -1 : 1;
  const compare = (/** @type {Int64} */ a, /** @type {Int64} */ b) => Number(BigInt(a) - BigInt(b));
  records.sort((a, b) => compare(a.rank ?? 0, b.rank ?? 0) || a.partition - b.partition || sign * compare(a.offset, b.offset));
  return records.slice(0, Number(filters.limit));
}

/** Every page of a search. @param {Search} original @param {AbortSignal} signal */
async function* allPages(original, signal) {
  const search = { ...original, filters: { ...original.filters, limit: String(PAGE_MAX) } };
  for (let page = "first"; page; ) {
    /** @type {SearchEvent[]} */
    const events = [];
    for await (const more of await request(search, page, signal)) events.push(...more);
    if (!events.at(-1)?.end) throw new Error(events.at(-1)?.error ?? "The broker has stopped responding.");

    page = events.find((it) => it.next)?.next ?? "";
    yield onPage(events.flatMap((it) => it.record ?? []), search);
  }
}

/** The search form's controls, which start with the values in the address. @param {URLSearchParams} parameters */
function searchControls(parameters) {
  const text = (placeholder = "") => h("input", { placeholder });
  const integer = (/** @type {string} */ placeholder) => h("input", { type: "number", min: 0, placeholder });
  const from = select({ newest: "Newest", oldest: "Oldest", offset: "An offset", time: "A time", live: "Live" }, { change: () => choose() });
  const named = {
    from, partition: integer("all"), limit: select({ 50: "50", 200: "200", 500: "500" }), key: text(), value: text(), header: text("name=value"),
    path: text("$.user.id>7"), case: select({ exact: "Match", ignore: "Ignore" }), "decode-key": select(DECODINGS), "decode-value": select(DECODINGS),
  };
  const defaults = Object.fromEntries(Object.entries(named).map(([name, control]) => [name, control.value]));
  for (const [name, control] of Object.entries(named)) {
    control.value = parameters.get(name) ?? defaults[name];
    control.value ||= defaults[name];
  }

  // The address has a time in milliseconds, so that a link means the same in every zone.
  const at = (/** @type {string} */ start) => (from.value === start ? parameters.get("at") : null);
  const offset = Object.assign(integer("0"), { value: at("offset") ?? "" });
  const time = h("input", { type: "datetime-local", step: 1, value: moment(Number(at("time") ?? Date.now() - 3_600_000)).slice(0, 19).replace(" ", "T") });
  const [ofOffset, ofTime] = [field("Offset", offset), field(TIME_LABEL, time)];
  const choose = () => { [ofOffset.hidden, ofTime.hidden] = [from.value !== "offset", from.value !== "time"]; };
  choose();

  /** @returns {Record<string, string>} */
  function values() {
    const start = from.value === "time" ? String(new Date(time.value).getTime()) : from.value === "offset" ? offset.value || "0" : "";
    return { ...Object.fromEntries(Object.entries(named).map(([name, control]) => [name, control.value])), at: start };
  }

  const fields = [
    field("From", from), ofOffset, ofTime, field("Partition", named.partition), field("Limit", named.limit), field("Key contains", named.key),
    field("Value contains", named.value), field("Header", named.header), field("JSON path", named.path), field("Case", named.case),
    field("Decode keys", named["decode-key"]), field("Decode values", named["decode-value"]),
  ];
  return { fields, values, defaults };
}

/** @param {AbortSignal} signal @param {string} topic @param {URLSearchParams} parameters */
export function messages(signal, topic, parameters) {
  const controls = searchControls(parameters);
  const [said, list, bar, scanned] = [h("span", { role: "status" }), h("div"), h("progress", { "aria-label": "Scanned" }), h("span", { class: "faint" })];
  const [notes, outcome, actions, pager] = [h("div", { role: "status" }), h("span", { role: "status" }), h("div", { class: "bar" }), h("div", { class: "bar" })];
  let running = new AbortController();
  const stop = h("button", { type: "button", click: () => running.abort() }, "Stop");

  /** @type {Message[]} */
  let found = [];
  /** Each record keeps its element, so that an opened one stays open. @type {WeakMap<Message, HTMLElement>} */
  const elements = new WeakMap();
  let current = submitted();
  const format = select(FORMATS, { change: reformat });
  const element = (/** @type {Message} */ it) => elements.get(it) ?? elements.set(it, opened(current.source, it, format.value)).get(it);
  const draw = (/** @type {string} */ empty) => fill(list, table("Messages", found, [
    numeric("Time", (it) => Number(it.timestamp), (ms) => [moment(ms), ms >= 0 && h("span", { class: "faint" }, ` ${zone(ms)}`)]),
    numeric("Partition", (it) => it.partition, String),
    numeric("Offset", (it) => it.offset, String),
    { title: "Key", cell: (it) => h("code", {}, preview(it.key, format.value, KEY_LENGTH)), key: (it) => preview(it.key, format.value, KEY_LENGTH) },
    { title: "Value", cell: element },
  ], { empty, limit: Infinity }));

  /** @returns {Search} */
  function submitted() {
    const filters = controls.values();
    return { filters, source: { topic, "decode-key": filters["decode-key"], "decode-value": filters["decode-value"] } };
  }

  function reformat() {
    for (const it of found) elements.set(it, Object.assign(opened(current.source, it, format.value), { open: elements.get(it)?.hasAttribute("open") }));
    if (found.length) draw("");
  }

  /** @param {Search} wanted @param {string[]} pages The cursors of the pages so far. The last one is shown. */
  async function search(wanted, pages) {
    running.abort();
    const own = (running = new AbortController());
    const [isLive, page] = [wanted.filters.from === "live", pages.at(-1) ?? "first"];
    [current, found] = [wanted, []];
    const changed = Object.entries({ ...wanted.filters, page }).filter(([name, value]) => value && value !== (name === "page" ? "first" : controls.defaults[name]));
    history.replaceState(null, "", address("topic", { name: topic, ...Object.fromEntries(changed) }));

    [stop.hidden, bar.hidden] = [false, isLive];
    fill(said, isLive ? "Waiting for new records. " : "Searching. ");
    for (const it of [scanned, notes, outcome, actions, pager]) fill(it);
    draw("");

    /** @type {Content} */
    let end = problem("The broker has stopped responding. ");
    let following = "";
    try {
      for await (const news of await request(wanted, page, AbortSignal.any([signal, own.signal]))) {
        own.signal.throwIfAborted();
        const records = news.flatMap(({ record }) => record ?? []);
        found = isLive ? [...records.reverse(), ...found].slice(0, Number(wanted.filters.limit)) : onPage([...found, ...records], wanted);
        if (records.length) draw("");
        for (const { progress, note, next, error, end: isOver } of news) {
          following = next ?? following;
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
    if (found.length) drawActions(Boolean(following) || pages.length > 1);
    else draw(typeof end === "string" ? "No record was found." : "");
    const turn = (/** @type {string} */ label, /** @type {string[]} */ to) => h("button", { type: "button", click: () => { list.focus(); search(wanted, to); } }, label);
    fill(pager, pages.length > 1 && turn(pages.length === 2 ? "First page" : "Previous page", pages.slice(0, -1)), following && turn("Next page", [...pages, following]));
  }

  function drawActions(/** @type {boolean} */ hasPages) {
    const scope = select({ page: "This page", all: "All pages" });
    const letters = found.filter(originOf);
    fill(actions,
      hasPages && field("Export", scope),
      Object.entries(EXPORTERS).map(([name, it]) => action(`Export as ${name}`, outcome, () => save(it, scope.value))),
      letters.length > 0 && action(`Redrive ${counted(letters.length, "dead letter")}`, outcome, () => redrive(topic, letters)),
      outcome);
  }

  /** A new search cancels it. @param {import("./export.js").Exporter} exporter @param {string} scope */
  async function save(exporter, scope) {
    if (running.signal.aborted) running = new AbortController();
    const [wanted, cancel, parts] = [current, AbortSignal.any([signal, running.signal]), [exporter.head]];
    let [length, note] = [0, ""];
    for await (const page of scope === "all" ? allPages(wanted, cancel) : [found]) {
      if (length > EXPORT_LENGTH_MAX) {
        note = " More records match: narrow the search, or use ringlog consume.";
        break;
      }
      for (const record of page.length ? await readWhole(wanted.source, page, cancel) : []) {
        const line = exporter.line(topic, record);
        parts.push(line);
        length += line.length;
      }
      fill(outcome, `Exporting: ${counted(parts.length - 1, "record")} so far.`);
    }
    download(`${topic}.${exporter.extension}`, parts);
    return `Exported ${counted(parts.length - 1, "record")}.${note}`;
  }

  list.tabIndex = -1;
  search(current, ["first", ...parameters.getAll("page")]);
  const fields = [controls.fields, field("Show as", format)];
  return [form("Search", fields, async () => void search(submitted(), ["first"])), h("p", {}, bar, said, scanned, " ", stop), notes, actions, list, pager];
}
