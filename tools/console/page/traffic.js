// Throughput over all brokers: the node's history, and then rates from the brokers' counters while a page is open.
import { get, poll } from "./api.js";
import { chart } from "./chart.js";
import { bytes, h, number, refresh } from "./parts.js";
import { setStale } from "./stale.js";

/** Bytes in, bytes out and records in, per second. @typedef {number[]} Rates */

const INTERVAL_S = 3;
const HISTORY_S = 3600;

export const byteRate = (/** @type {number} */ value) => `${bytes(value)}/s`;
export const recordRate = (/** @type {number} */ value) => `${number(value)}/s`;

/**
 * Each topic's rates between two responses. A broker counts only if it is in both, and a counter that has restarted counts as 0.
 * @param {Reads["traffic"]} before @param {Reads["traffic"]} now
 */
function rates(before, now) {
  /** @type {Map<string, Rates>} */
  const sums = new Map();
  for (const { broker, at_ms, topics } of now.brokers) {
    const earlier = before.brokers.find((it) => it.broker === broker && it.at_ms < at_ms);
    if (!earlier) continue;

    const seconds = (at_ms - earlier.at_ms) / 1000;
    const old = new Map(earlier.topics.map(([name, ...counters]) => [name, counters]));
    for (const [name, ...counters] of topics) {
      const rate = (/** @type {number} */ index) => Math.max(0, Number(counters[index]) - Number(old.get(name)?.[index] ?? 0)) / seconds;
      sums.set(name, (sums.get(name) ?? [0, 0, 0]).map((sum, index) => sum + rate(index)));
    }
  }
  return sums;
}

/**
 * Calls `take` after every poll, with the rates if they are known, what they lack, and the node's time in seconds. An empty `name` means all topics.
 * @param {AbortSignal} signal @param {Element} region @param {string} name @param {(rates: Map<string, Rates> | null, note: Content, at: number) => void} take
 */
export function watchTraffic(signal, region, name, take) {
  /** @type {Reads["traffic"] | undefined} */
  let before;
  poll(signal, region, INTERVAL_S, async () => {
    const now = await get("traffic", { name }, signal);
    const note = now.unavailable.map((it) => h("p", { class: "warn" }, `Throughput lacks broker ${it.broker}: ${it.why}`));
    if (!now.brokers.length && !note.length) note.push(h("p", { class: "faint" }, "Throughput needs DESCRIBE on the cluster."));
    take(before?.brokers.length && now.brokers.length ? rates(before, now) : null, note, Math.max(...now.brokers.map((it) => it.at_ms)) / 1000);
    before = now;
  });
}

/** Charts for one topic, or for the cluster. @param {AbortSignal} signal @param {string} name */
export function throughput(signal, name) {
  const region = h("div");
  /** @type {[number, Rates][]} */
  let points = [];
  /** @type {Content} */
  let notes;
  function draw() {
    const series = (/** @type {number} */ index) => points.map(([at, values]) => /** @type {Point} */ ([at, values[index]]));
    refresh(region, notes, h("div", { class: "grid" }, chart("Bytes in", series(0), byteRate), chart("Bytes out", series(1), byteRate), chart("Records in", series(2), recordRate)));
  }

  // The poll below reports any failure, and its charts work without the history.
  get("traffic-history", { name }, signal).then((history) => {
    // It is read only once, and the poll tells whether the page is current.
    setStale("traffic-history");
    points = [...history.points.filter(([at]) => at < (points[0]?.[0] ?? Infinity)), ...points];
    draw();
  }, () => {});
  watchTraffic(signal, region, name, (all, note, at) => {
    const total = [0, 1, 2].map((index) => [...(all?.values() ?? [])].reduce((sum, it) => sum + it[index], 0));
    if (all) points = [...points.filter(([own]) => own > at - HISTORY_S && own < at), [at, total]];
    notes = note;
    draw();
  });
  return [h("p", { class: "faint" }, "Summed over all brokers for up to an hour, without replication."), region];
}
