// The list of topics, one topic with its tabs, and the map of all partitions.
import { get, poll, post } from "./api.js";
import { configs } from "./configs.js";
import { messages, produce } from "./messages.js";
import { address, ask, badge, field, h, link, number, refresh, searchable, select, table } from "./parts.js";

/** @typedef {[leader: number | null, replicas: number[], isr: number[]]} Placed */
/** @typedef {{name: string, internal: boolean, records: number | null, partitions: Placed[]}} Topic */

const state = (/** @type {Placed} */ [leader, replicas, isr]) => (leader == null ? "offline" : isr.length < replicas.length ? "under-replicated" : "OK");

/** @param {AbortSignal} signal @param {(rows: Topic[]) => any} draw */
function listed(signal, draw) {
  const list = searchable("topics", (/** @type {Topic} */ it) => it.name, draw);
  /** @type {Topic[]} */
  let all = [];
  const internal = h("input", { type: "checkbox", change: () => show() });
  const show = () => list.set(all.filter((it) => internal.checked || !it.internal));
  const bar = h("div", { class: "bar" }, list.box, field("Show internal topics", internal));
  poll(signal, bar, 5, async () => {
    all = (await get("topics", {}, signal)).topics;
    show();
  });
  return { bar, body: list.body, show };
}

export function topics(/** @type {AbortSignal} */ signal) {
  const worst = (/** @type {Topic} */ it) => ["offline", "under-replicated", "OK"].find((word) => it.partitions.some((row) => state(row) === word));
  const { bar, body } = listed(signal, (rows) => table("Topics", [
    ["Topic", (it) => link("topic", it.name)], ["State", (it) => badge(worst(it))], ["#Partitions", (it) => number(it.partitions.length)],
    ["#Replicas", (it) => it.partitions[0]?.[1].length], ["#Records, at most", (it) => number(it.records)],
  ], rows, "There is no topic yet. Create one here, or let a producer do it."));
  bar.append(h("button", { type: "button", click: create }, "Create a topic"));
  return [bar, body];
}

async function create() {
  const name = h("input", { required: true });
  const [partitions, replicas] = [0, 1].map(() => h("input", { type: "number", min: 1, placeholder: "default" }));
  const submit = () => post("create-topic", { name: name.value, partitions: partitions.value, "replication-factor": replicas.value });
  if (await ask("Create a topic", "Create", [field("Name", name), field("Partitions", partitions), field("Replicas", replicas)], submit)) {
    location.hash = address("topic", { name: name.value });
  }
}

async function remove(/** @type {string} */ name) {
  const typed = h("input", { required: true });
  const submit = async () => {
    if (typed.value !== name) throw new Error("The name does not match.");
    await post("delete-topic", { name });
  };
  if (await ask(`Delete ${name}`, "Delete", [h("p", {}, "This permanently deletes all its records."), field("Type its name", typed)], submit)) location.hash = "#/topics";
}

/** @param {AbortSignal} signal @param {string} name */
function partitions(signal, name) {
  const region = h("div");
  poll(signal, region, 3, async () => {
    /** @type {any[]} */
    const rows = (await get("topic", { name }, signal)).partitions;
    refresh(region, table("Partitions", [
      ["#Partition", (it) => it.partition], ["State", (it) => badge(state([it.leader, it.replicas, it.isr]))], ["#Leader", (it) => it.leader ?? "–"],
      ["Replicas", (it) => it.replicas.join(", ")], ["In sync", (it) => it.isr.join(", ")], ["#Start offset", (it) => number(it.start)], ["#End", (it) => number(it.end)],
    ], rows));
  });
  return [region, h("p", {}, h("button", { type: "button", click: () => remove(name) }, "Delete the topic"))];
}

/** @param {AbortSignal} signal @param {URLSearchParams} parameters */
export function topic(signal, parameters) {
  const name = parameters.get("name") ?? "";
  const tabs = new Map(Object.entries({
    Messages: () => messages(signal, name), Produce: () => produce(name), Partitions: () => partitions(signal, name), Settings: () => configs(signal, "topic", name),
  }));
  const shown = [...tabs.keys()].find((it) => it === parameters.get("tab")) ?? "Messages";
  const links = [...tabs.keys()].map((tab) => h("a", { href: address("topic", { name, tab }), "aria-current": tab === shown && "page" }, tab));
  return [h("nav", { class: "tabs", "aria-label": "Of the topic" }, links), tabs.get(shown)?.()];
}

/** Partitions of one topic that are drawn. */
const CELLS_MAX = 500;

export function map(/** @type {AbortSignal} */ signal) {
  const by = select({ 0: "Leader", 1: "Preferred leader" }, { change: () => show() });
  /** @param {Placed} row @param {number} at */
  function cell(row, at) {
    const [word, broker] = [state(row), by.value === "0" ? row[0] : row[1][0]];
    const title = `partition ${at}: ${word}, leader ${row[0] ?? "none"}, replicas ${row[1].join(" ")}, in sync ${row[2].join(" ")}`;
    const element = h("span", { class: `cell ${{ OK: "", offline: "bad", "under-replicated": "warn" }[word]}`, title, role: "img", "aria-label": title }, broker ?? "×");
    element.style.setProperty("--hue", String(70 + (((broker ?? 0) * 137) % 220)));
    return element;
  }
  const cells = (/** @type {Topic} */ it) => h("div", { class: "cells" }, it.partitions.slice(0, CELLS_MAX).map(cell), it.partitions.length > CELLS_MAX && `and ${it.partitions.length - CELLS_MAX} more`);
  const { bar, body, show } = listed(signal, (rows) => table("Map of partitions", [["Topic", (it) => link("topic", it.name)], ["Partitions", cells]], rows));
  bar.append(field("Number and colour", by));
  return [h("p", { class: "faint" }, "A square for each partition, with its broker's id. Dashed: a replica is out of sync. Red: it has no leader."), bar, body];
}
