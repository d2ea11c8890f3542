// The list of subjects, which the broker searches and pages, and the subjects of one topic.
import { get, poll } from "./api.js";
import { address, counted, field, h, link, number, refresh } from "./parts.js";
import { FORMAT_NAMES } from "./payload.js";
import { setCompatibility, setMode } from "./subject-actions.js";
import { keepInAddress, linked, table } from "./table.js";

const NO_REGISTRY = "No schema registry is configured. Set schema.registry.listener for the built-in one, or admin.schema.registry.url for another.";
const NO_SUBJECTS = "There is no subject yet. Serializers register their schemas at schema.registry.listener. To show another registry, set admin.schema.registry.url.";
const TYPING_PAUSE_MS = 200;

/** They cannot be sorted, since the table has only one page. @type {import("./table.js").Column<ListedSubject>[]} */
const COLUMNS = [
  { title: "Subject", cell: (it) => [link("subject", it.name), it.deleted && [" ", h("span", { class: "badge warn" }, "deleted")]] },
  { title: "Type", cell: (it) => (it.type ? FORMAT_NAMES[it.type] ?? it.type : "–") },
  { title: "Latest version", isNumeric: true, cell: (it) => it.version ?? "–" },
  { title: "Compatibility", cell: (it) => it.compatibility ?? "–" },
  { title: "Mode", cell: (it) => it.mode ?? "–" },
  { title: "Topic", cell: (it) => (it.topic ? link("topic", it.topic) : "–") },
];

/** @param {AbortSignal} signal @param {URLSearchParams} parameters */
export function subjects(signal, parameters) {
  let [offset, typing] = [0, 0];
  const search = h("input", { type: "search", value: parameters.get("search"), input: () => {
    clearTimeout(typing);
    typing = setTimeout(() => signal.aborted || turnTo(0), TYPING_PAUSE_MS);
  } });
  const deleted = h("input", { type: "checkbox", checked: parameters.has("deleted"), change: () => turnTo(0) });
  const create = h("a", { class: "button", href: "#/new-subject", hidden: true }, "Create a subject");
  const [globals, count, list] = [h("div"), h("p", { class: "faint", role: "status" }), h("div")];
  const bar = h("div", { class: "bar" }, field("Search subjects", search), field("Show deleted subjects", deleted), create);

  function turnTo(/** @type {number} */ first) {
    offset = first;
    keepInAddress({ search: search.value, deleted: deleted.checked ? "true" : "" });
    reload();
  }

  function pager(/** @type {Reads["subject-list"]} */ it) {
    const button = (/** @type {string} */ label, /** @type {number} */ first) => h("button", { type: "button", disabled: first < 0 || first >= it.selected, click: () => turnTo(first) }, label);
    const range = h("span", { class: "faint" }, `${number(it.offset + 1)} to ${number(it.offset + it.subjects.length)}`);
    return it.selected > it.page_size && h("div", { class: "bar centred" }, button("Previous", it.offset - it.page_size), range, button("Next", it.offset + it.page_size));
  }

  const reload = poll(signal, bar, 15, async () => {
    const it = await get("subject-list", { search: search.value, deleted: String(deleted.checked), offset }, signal);
    create.hidden = it.read_only != null;
    refresh(globals, globalSettings(it, () => reload()));

    const total = it.live + (deleted.checked ? it.deleted : 0);
    const summary = `${it.selected === total ? "" : `${number(it.selected)} of `}${counted(total, "subject")}${it.deleted && !deleted.checked ? `, and ${number(it.deleted)} deleted` : ""}`;
    if (count.textContent !== summary) count.textContent = summary;
    refresh(list, table("Subjects", it.subjects, COLUMNS, { empty: it.live + it.deleted ? "" : NO_SUBJECTS }), pager(it));
  });
  return [globals, bar, count, list];
}

/** @param {Reads["subject-list"]} it @param {() => void} reload */
function globalSettings(it, reload) {
  const button = (/** @type {string} */ label, /** @type {() => Promise<boolean>} */ change) => h("button", { type: "button", click: () => change().then(reload) }, label);
  return [
    h("div", { class: "bar centred" },
      h("span", {}, `By default: compatibility ${it.compatibility ?? "unknown"}; mode ${it.mode ?? "unknown"}.`),
      it.read_only == null && [button("Set compatibility", () => setCompatibility(null, it.compatibility)), button("Set mode", () => setMode(null, it.mode))]),
    it.read_only != null && h("p", { class: "faint" }, it.read_only),
  ];
}

/** A topic's tab. @param {AbortSignal} signal @param {string} topic */
export function topicSubjects(signal, topic) {
  const region = h("div");
  poll(signal, region, 10, async () => {
    const response = await get("subjects", {}, signal);
    const usual = [`${topic}-value`, `${topic}-key`];
    // The second form is that of TopicRecordNameStrategy, whose names have a namespace.
    const isOwn = (/** @type {string} */ it) => usual.includes(it) || (it.startsWith(`${topic}-`) && /^\w+(\.\w+)+$/.test(it.slice(topic.length + 1)));
    const empty = response.has_registry ? `There is no subject ${topic}-key or ${topic}-value. An opened record links to its own schema.` : NO_REGISTRY;
    const missing = response.has_registry && response.read_only == null ? usual.filter((it) => !response.subjects.includes(it)) : [];
    refresh(region,
      table("Subjects", response.subjects.filter(isOwn), [linked("Subject", "subject", (it) => it)], { empty }),
      h("div", { class: "bar" }, missing.map((name) => h("a", { class: "button", href: address("new-subject", { name }) }, `Create ${name}`))));
  });
  return region;
}
