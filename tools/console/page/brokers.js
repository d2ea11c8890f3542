// All brokers with their disks, and one broker.
import { get, poll, session } from "./api.js";
import { buildOf, nodeOf, unhealthyTable } from "./cluster.js";
import { address, bytes, h, link, meter, refresh } from "./parts.js";
import { linked, numeric, status, table, textual } from "./table.js";

export function brokers(/** @type {AbortSignal} */ signal) {
  const region = h("div");
  poll(signal, region, 5, async () => {
    const { nodes } = await get("cluster", {}, signal);
    refresh(region, brokerTable(nodes.filter((it) => it.roles.includes("broker"))));
  });
  return [region, disks(signal, () => true), shards(signal)];
}

/** @param {AbortSignal} signal @param {URLSearchParams} parameters */
export function broker(signal, parameters) {
  const [id, top, bottom] = [Number(parameters.get("name")), h("div"), h("div")];
  poll(signal, top, 5, async () => {
    const { nodes, problems, unhealthy_partitions } = await get("cluster", {}, signal);
    const own = problems.filter((text) => nodeOf(text) === String(id));
    refresh(top, own.map((text) => h("p", { class: "bad" }, text)), brokerTable(nodes.filter((it) => it.id === id)));
    refresh(bottom, h("h2", {}, "Unhealthy partitions with a replica here"), unhealthyTable(unhealthy_partitions.filter((it) => it.replicas.includes(id))));
  });
  return [top, disks(signal, (it) => it.broker === id), bottom];
}

const brokerTable = (/** @type {ClusterNode[]} */ nodes) => table("Brokers", nodes, [
  linked("Id", "broker", (it) => it.id),
  textual("Address", (it) => it.address),
  textual("Rack", (it) => it.rack),
  status("State", (it) => it.state),
  numeric("Leaders", (it) => it.leads),
  numeric("Replicas", (it) => it.replicas),
  textual("Version", buildOf),
  { title: "Settings", cell: (it) => h("a", { href: address("configs", { name: String(it.id) }) }, `Settings of ${it.id}`) },
], { empty: "There is no such broker." });

/** @param {AbortSignal} signal @param {(row: {broker: number}) => boolean} isShown */
function disks(signal, isShown) {
  const region = h("div");
  poll(signal, region, 10, async () => {
    const { dirs, unavailable } = await get("disks", {}, signal);
    const missing = unavailable.filter(isShown).map((it) => h("p", { class: "warn" }, "No data from broker ", link("broker", String(it.broker)), `: ${it.why}`));
    refresh(region, missing, table("Log directories", dirs.filter(isShown), [
      linked("Broker", "broker", (it) => it.broker),
      textual("Directory", (it) => it.path),
      status("State", (it) => (it.online ? "up" : "offline")),
      numeric("Replicas", (it) => it.replicas),
      numeric("Log size", (it) => it.bytes, bytes),
      numeric("Disk used", (it) => (it.total && it.free != null ? 1 - it.free / it.total : null), (share) => meter("Disk used", share)),
      numeric("Free", (it) => it.free, bytes),
    ], { empty: "" }));
  });
  return [h("h2", {}, "Log directories"), region];
}

function shards(/** @type {AbortSignal} */ signal) {
  const region = h("div");
  poll(signal, region, 2, async () => {
    const rows = (await get("overview", { seconds: 0 }, signal)).shards;
    refresh(region, table("Shards", rows, [
      numeric("Shard", (it) => rows.indexOf(it)),
      numeric("Busy", (it) => it.busy, (share) => meter("Busy", share)),
      numeric("Connections", (it) => it.connections),
      numeric("Requests", (it) => it.requests),
      numeric("Buffers", (it) => it.memory_bytes, bytes),
    ]));
  });
  return [h("h2", {}, `Shards of node ${session.node}`), region];
}
