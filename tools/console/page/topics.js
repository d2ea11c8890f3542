// The list of topics, one topic with its tabs, and the map of all partitions.
import { get, poll, post } from "./api.js";
import { configs } from "./configs.js";
import { messages } from "./messages.js";
import { action, address, ask, askForName, bytes, counted, duration, field, groupStatus, h, refresh, select, tabs } from "./parts.js";
import { produce } from "./produce.js";
import { isStale } from "./stale.js";
import { topicSubjects } from "./subjects.js";
import { linked, numeric, searchable, status, table, textual } from "./table.js";
import { byteRate, throughput, watchTraffic } from "./traffic.js";

const DAY_MS = 86_400_000;

const state = (/** @type {Placement} */ [leader, replicas, isr]) => (leader == null ? "offline" : isr.length < replicas.length ? "under-replicated" : "OK");

/** @param {AbortSignal} signal @param {(rows: Topic[]) => Content} draw */
function listed(signal, draw) {
  const list = searchable("topics", (/** @type {Topic} */ it) => it.name, draw);
  /** @type {Topic[] | undefined} */
  let all;
  const internal = h("input", { type: "checkbox", change: () => show() });
  const show = () => all && list.set(all.filter((it) => internal.checked || !it.internal));
  const bar = h("div", { class: "bar" }, list.box, field("Show internal topics", internal));
  poll(signal, bar, 5, async () => {
    all = (await get("topics", {}, signal)).topics;
    show();
  });
  return { bar, body: list.body, show };
}

export function topics(/** @type {AbortSignal} */ signal) {
  const worst = (/** @type {Topic} */ it) => ["offline", "under-replicated", "OK"].find((word) => it.partitions.some((row) => state(row) === word));
  /** @type {Map<string, TopicSize>} */
  let sizes = new Map();
  /** @type {Map<string, Retention>} */
  let retentions = new Map();
  /** @type {Map<string, number[]> | null} */
  let rates = null;
  const rate = (/** @type {number} */ index) => (/** @type {Topic} */ it) => rates && (rates.get(it.name)?.[index] ?? 0);
  // A sum with a partition missing would understate the size.
  const size = (/** @type {Topic} */ it) => sizes.get(it.name)?.partitions.reduce((sum, own) => (sum == null || own == null ? null : sum + own), 0);
  const { bar, body, show } = listed(signal, (rows) => table("Topics", rows, [
    linked("Topic", "topic", (it) => it.name),
    status("State", worst),
    numeric("Partitions", (it) => it.partitions.length),
    numeric("Replication factor", (it) => it.partitions[0]?.[1].length),
    numeric("Messages", (it) => it.records),
    numeric("Size", size, bytes),
    numeric("Size with replicas", (it) => sizes.get(it.name)?.disk_bytes, bytes),
    numeric("Bytes in", rate(0), byteRate),
    numeric("Bytes out", rate(1), byteRate),
    textual("Cleanup", (it) => retentions.get(it.name)?.policy),
    { title: "Retention", isNumeric: true, key: (it) => retainedMs(retentions.get(it.name)), cell: (it) => retentionText(retentions.get(it.name)) },
  ], { empty: "There is no topic yet. Create one here, or let a producer do it." }));

  // Polled separately, since it waits for every broker.
  poll(signal, bar, 10, async () => {
    sizes = new Map((await get("sizes", {}, signal)).topics.map((it) => [it.name, it]));
    show();
  });
  poll(signal, bar, 30, async () => {
    retentions = new Map((await get("retention", {}, signal)).topics.map((it) => [it.name, it]));
    show();
  });
  const notes = h("div");
  watchTraffic(signal, bar, "", (all, note) => {
    rates = all;
    refresh(notes, note);
    show();
  });
  bar.append(h("button", { type: "button", click: create }, "Create a topic"));
  return [bar, body, notes];
}

/** Retention does not apply to a topic that is only compacted. @param {Retention} [it] */
const retainedMs = (it) => it && (it.policy?.includes("delete") && Number(it.ms) >= 0 ? Number(it.ms) : Infinity);

/** As `7 days`, or `7 days, 1 GB per partition`. @param {Retention} [it] */
function retentionText(it) {
  const ms = retainedMs(it);
  if (!it || ms === undefined) return "–";
  const time = ms < Infinity && (ms >= DAY_MS ? counted(ms / DAY_MS, "day") : duration(ms));
  const size = it.policy?.includes("delete") && Number(it.bytes ?? -1) >= 0 && `${bytes(Number(it.bytes))} per partition`;
  return [time, size].filter(Boolean).join(", ") || "forever";
}

async function create() {
  const name = h("input", { required: true });
  const [partitions, replicas] = [0, 1].map(() => h("input", { type: "number", min: 1, placeholder: "default" }));
  const settings = h("textarea", { rows: 3, placeholder: "retention.ms=7d\ncleanup.policy=compact" });
  const submit = () => post("create-topic", { name: name.value, partitions: partitions.value, "replication-factor": replicas.value, settings: settings.value });
  if (await ask("Create a topic", "Create", [field("Name", name), field("Partitions", partitions), field("Replication factor", replicas), field("Settings, one per line", settings)], submit)) {
    location.hash = address("topic", { name: name.value });
  }
}

/** Deletes records, once the user has typed the topic's name. @param {"Delete" | "Purge"} verb @param {string} name @param {string} warning */
function destroy(verb, name, warning) {
  return askForName(`${verb} ${name}`, verb, name, warning, () => post(verb === "Delete" ? "delete-topic" : "purge-topic", { name }));
}

async function remove(/** @type {string} */ name) {
  if (await destroy("Delete", name, "This permanently deletes all its records.")) location.hash = "#/topics";
}

async function purge(/** @type {string} */ name) {
  return (await destroy("Purge", name, "This permanently deletes all its records. The topic and its settings remain, and offsets continue.")) && "The records are deleted.";
}

async function addPartitions(/** @type {string} */ name) {
  const count = (await get("topic", { name })).partitions.length;
  const total = h("input", { type: "number", required: true, min: count + 1, value: count + 1 });
  const warning = `It has ${counted(count, "partition")}. Partitions cannot be removed later. New records of a key may go to another partition, which breaks their order.`;
  const submit = () => post("add-partitions", { name, partitions: total.value });
  return (await ask(`Add partitions to ${name}`, "Add", [h("p", {}, warning), field("New total", total)], submit)) && "The partitions are added.";
}

/** @param {(Tiers | null)[]} tiers */
function tierColumns(tiers) {
  const of = (/** @type {keyof Tiers} */ key) => (/** @type {Partition} */ it) => tiers[it.partition]?.[key];
  return [
    numeric("Local start offset", of("local_start")),
    numeric("Tiered end", of("tiered_end")),
    numeric("Local size", of("local_bytes"), bytes),
    numeric("Remote size", of("remote_bytes"), bytes),
    ...(tiers.some((it) => it?.set_aside_bytes) ? [numeric("Set aside", of("set_aside_bytes"), bytes)] : []),
  ];
}

/** @param {AbortSignal} signal @param {string} name */
function partitions(signal, name) {
  const region = h("div");
  const reload = poll(signal, region, 5, async () => {
    const [described, sizes] = await Promise.all([get("topic", { name }, signal), get("sizes", { name }, signal)]);
    const tiers = sizes.topics[0]?.tiers;
    refresh(region, table("Partitions", described.partitions, [
      numeric("Partition", (it) => it.partition, String),
      status("State", (it) => state([it.leader, it.replicas, it.isr])),
      linked("Leader", "broker", (it) => it.leader),
      textual("Replicas", (it) => it.replicas.join(", ")),
      textual("ISR", (it) => it.isr.join(", ")),
      numeric("Start offset", (it) => it.start),
      numeric("End offset", (it) => it.end),
      ...(tiers ? tierColumns(tiers) : [numeric("Size", (/** @type {Partition} */ it) => sizes.topics[0]?.partitions[it.partition], bytes)]),
    ]));
  });
  const said = h("span", { role: "status" });
  return [region, h("div", { class: "bar" },
    action("Add partitions", said, () => addPartitions(name).finally(reload)),
    action("Purge the topic", said, () => purge(name).finally(reload)),
    action("Delete the topic", said, () => remove(name)),
    said)];
}

/** @param {AbortSignal} signal @param {string} name */
function consumers(signal, name) {
  const region = h("div");
  poll(signal, region, 3, async () => refresh(region, table("Consumers", (await get("consumers", { name }, signal)).groups, [
    linked("Group", "group", (it) => it.group),
    status("Status", (it) => groupStatus(it.status, it)),
    numeric("Assigned partitions", (it) => it.assigned),
    numeric("Lag", (it) => it.lag),
    numeric("Time lag", (it) => it.lag_ms, duration),
  ], { empty: "No group consumes this topic." })));
  return region;
}

/** @param {AbortSignal} signal @param {URLSearchParams} parameters */
export function topic(signal, parameters) {
  const name = parameters.get("name") ?? "";
  return tabs("topic", { name }, parameters.get("tab"), {
    Messages: () => messages(signal, name, parameters),
    Produce: () => produce(signal, name),
    Partitions: () => partitions(signal, name),
    Consumers: () => consumers(signal, name),
    Throughput: () => throughput(signal, name),
    Subjects: () => topicSubjects(signal, name),
    Settings: () => configs(signal, "topic", name),
  });
}

/** Partitions of one topic that are drawn. */
const CELLS_MAX = 500;

export function map(/** @type {AbortSignal} */ signal) {
  const by = select({ 0: "Leader", 1: "Preferred leader" }, { change: () => show() });
  /** @param {Placement} row @param {number} at */
  function cell(row, at) {
    const [word, broker] = [state(row), by.value === "0" ? row[0] : row[1][0]];
    const title = `partition ${at}: ${word === "OK" && isStale() ? "unknown" : word}, leader ${row[0] ?? "none"}, replicas ${row[1].join(" ")}, ISR ${row[2].join(" ")}`;
    const element = h("span", { class: `cell ${{ OK: "", offline: "bad", "under-replicated": "warn" }[word]}`, title, role: "img", "aria-label": title }, broker ?? "×");
    element.style.setProperty("--hue", String(70 + (((broker ?? 0) * 137) % 220)));
    return element;
  }
  const cells = (/** @type {Topic} */ it) => h("div", { class: "cells" }, it.partitions.slice(0, CELLS_MAX).map(cell), it.partitions.length > CELLS_MAX && `and ${it.partitions.length - CELLS_MAX} more`);
  const { bar, body, show } = listed(signal, (rows) => table("Map of partitions", rows, [linked("Topic", "topic", (it) => it.name), { title: "Partitions", cell: cells }]));
  bar.append(field("Number and colour", by));
  return [h("p", { class: "faint" }, "A square for each partition, with its broker's id. Dashed: under-replicated. Red: offline."), bar, body];
}
