// The Regions page: this cluster's role in cross-region replication, and each follower's lag. The types are those of `admin/regions.rs`.
import { get, poll } from "./api.js";
import { duration, h, number, refresh, searchable, table } from "./parts.js";

/** @typedef {{topic: string, partition: number, lag_records: number, lag_ms: number, stall: string | null}} PartitionLag */
/**
 * @typedef {{cluster_id: string, age_ms: number, partitions: number, lag_records: number, lag_ms: number, offsets_lag_ms: number,
 *   lagging: PartitionLag[], notes: string[], extra_topics: string[]}} Follower
 */
/** @typedef {{role: string, peer: string | null, problems: string[], followers: Follower[]}} RegionStatus */
/** @typedef {PartitionLag & {follower: string}} Row */

/** @returns {[string, string]} The role's name, and what it means. */
function describe(/** @type {RegionStatus} */ { role, peer }) {
  switch (role) {
    case "primary": return ["Primary", "This region accepts writes."];
    case "promoted": return ["Primary", `This region was promoted and accepts writes. ${peer} becomes its follower once it is reachable.`];
    case "yielding": return ["Switching over", `This region waits for the promotion of ${peer}.`];
    case "follower": return ["Follower", `This region is read-only and replicates ${peer}.`];
    default: return [`Follower (${role})`, `This region is read-only. Its primary is ${peer}.`];
  }
}

function summary(/** @type {RegionStatus} */ status) {
  const [[name, meaning], { problems, followers }] = [describe(status), status];
  const notes = followers.flatMap((it) => [...it.notes, ...it.extra_topics.map((topic) => `topic ${topic} exists only on the follower, and stays until you delete it there`)]
    .map((text) => ({ follower: it.cluster_id, text })));
  return [
    h("section", { class: `card verdict ${problems.length ? "warn" : "good"}`, "aria-label": "Role" },
      h("h2", {}, name, problems.length > 0 && ": needs attention"), h("p", {}, meaning), problems.length > 0 && h("ul", {}, problems.map((it) => h("li", {}, it)))),
    h("h2", {}, "Replication"),
    table("Replication", [
      ["Follower", (it) => it.cluster_id], ["#Partitions", (it) => number(it.partitions)], ["#Lag in records", (it) => number(it.lag_records)],
      ["#Lag in time", (it) => duration(it.lag_ms)], ["#Age of group offsets", (it) => duration(it.offsets_lag_ms)], ["#Measured", (it) => `${duration(it.age_ms)} ago`],
    ], followers, "No follower has reported to the active controller."),
    notes.length > 0 && [h("h2", {}, "Notes"), table("Notes", [["Follower", (it) => it.follower], ["Note", (it) => it.text]], notes)],
  ];
}

export function regions(/** @type {AbortSignal} */ signal) {
  const list = searchable("partitions", (/** @type {Row} */ it) => `${it.topic}-${it.partition} ${it.follower} ${it.stall ?? ""}`, (rows) => table("Lagging partitions", [
    ["Topic", (it) => it.topic], ["#Partition", (it) => it.partition], ["#Lag in records", (it) => number(it.lag_records)], ["#Lag in time", (it) => duration(it.lag_ms)],
    ["State", (it) => (it.stall ? h("span", { class: "bad" }, `Not replicated: ${it.stall}`) : "Replicating")], ["Follower", (it) => it.follower],
  ], rows, "No partition lagged at the last measurement."));
  const [top, order] = [h("div"), h("p", { class: "faint" }, "Worst first. A primary lists up to 100 for each follower; the follower lists all.")];
  const partitions = h("div", { hidden: true }, h("h2", {}, "Lagging partitions"), order, h("div", { class: "bar" }, list.box), list.body);
  poll(signal, top, 2, async () => {
    /** @type {RegionStatus} */
    const status = await get("regions", {}, signal);
    refresh(top, summary(status));
    partitions.hidden = !status.followers.length;
    list.set(status.followers.flatMap((follower) => follower.lagging.map((it) => ({ ...it, follower: follower.cluster_id }))));
  });
  return [top, partitions];
}
