// The Regions page: this cluster's role in cross-region replication, and each follower's lag.
import { get, poll } from "./api.js";
import { duration, h, refresh } from "./parts.js";
import { linked, numeric, searchable, table, textual } from "./table.js";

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
    table("Replication", followers, [
      textual("Follower", (it) => it.cluster_id),
      numeric("Partitions", (it) => it.partitions),
      numeric("Lag in records", (it) => it.lag_records),
      numeric("Time lag", (it) => it.lag_ms, duration),
      numeric("Age of group offsets", (it) => it.offsets_lag_ms, duration),
      numeric("Measured", (it) => it.age_ms, (ms) => `${duration(ms)} ago`),
    ], { empty: "No follower has reported to the active controller." }),
    notes.length > 0 && [h("h2", {}, "Notes"), table("Notes", notes, [textual("Follower", (it) => it.follower), textual("Note", (it) => it.text)])],
  ];
}

export function regions(/** @type {AbortSignal} */ signal) {
  const list = searchable("partitions", (/** @type {Row} */ it) => `${it.topic}-${it.partition} ${it.follower} ${it.stall ?? ""}`, (rows) => table("Lagging partitions", rows, [
    linked("Topic", "topic", (it) => it.topic),
    numeric("Partition", (it) => it.partition, String),
    numeric("Lag in records", (it) => it.lag_records),
    numeric("Time lag", (it) => it.lag_ms, duration),
    { title: "State", key: (it) => it.stall, cell: (it) => (it.stall ? h("span", { class: "bad" }, `Not replicated: ${it.stall}`) : "Replicating") },
    textual("Follower", (it) => it.follower),
  ], { empty: "No partition lagged at the last measurement." }));
  const [top, order] = [h("div"), h("p", { class: "faint" }, "Worst first. A primary lists up to 100 for each follower; the follower lists all.")];
  const partitions = h("div", { hidden: true }, h("h2", {}, "Lagging partitions"), order, h("div", { class: "bar" }, list.box), list.body);
  poll(signal, top, 2, async () => {
    const status = await get("regions", {}, signal);
    refresh(top, summary(status));
    partitions.hidden = !status.followers.length;
    list.set(status.followers.flatMap((follower) => follower.lagging.map((it) => ({ ...it, follower: follower.cluster_id }))));
  });
  return [top, partitions];
}
