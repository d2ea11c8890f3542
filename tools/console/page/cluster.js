// The pages about the whole: overview, cluster, unhealthy partitions and log.
import { get, poll, session } from "./api.js";
import { chart } from "./chart.js";
import { address, bytes, duration, field, h, number, refresh, select } from "./parts.js";
import { claim } from "./stale.js";
import { linked, numeric, searchable, status, table, textual } from "./table.js";
import { byteRate, recordRate, throughput } from "./traffic.js";

const LOG_LINES_MAX = 1000;

/** @param {{harm: boolean, text: string, href: string}[]} problems @param {string} healthy */
function verdict(problems, healthy) {
  const kind = problems.some((it) => it.harm) ? "bad" : problems.length ? "warn" : "good";
  const title = { bad: "Clients are affected", warn: "Needs attention", good: claim("Healthy", "Health unknown") }[kind];
  const items = problems.map(({ text, href }) => h("li", {}, h("a", { href }, text)));
  const reasons = items.length ? h("ul", {}, items) : h("p", {}, claim(healthy, "There is no current data."));
  return h("section", { class: `card verdict ${kind}`, "aria-label": "Health" }, h("h2", {}, title), reasons);
}

export function overview(/** @type {AbortSignal} */ signal) {
  const [state, charts] = [h("div"), h("div", { class: "grid" })];
  const span = select({ 900: "15 minutes", 3600: "1 hour", 21600: "6 hours", 86400: "1 day" }, { change: () => reload() });
  async function load() {
    const all = await get("overview", { seconds: span.value }, signal);
    const counts = /** @type {const} */ ([["brokers", "brokers"], ["topics", "topics"], ["partitions", "map"], ["groups", "groups"]]);
    // Only the controller knows which brokers are active.
    const brokers = claim(all.brokers < all.registered_brokers ? `${all.brokers} of ${all.registered_brokers}` : number(all.brokers), "?");
    const count = (/** @type {typeof counts[number][0]} */ name) => (name === "brokers" ? brokers : number(all[name]));
    const totals = { ...all, brokers: all.registered_brokers };
    const cards = counts.map(([name, page]) => h("a", { class: "card", href: `#/${page}` }, h("b", {}, count(name)), totals[name] === 1 ? name.slice(0, -1) : name));
    const problems = all.problems.map((it, index) => ({ ...it, href: all.problem_links[index] }));
    refresh(state, verdict(problems, "Every partition has a leader and its replicas in sync, and this node's disks have free space."), h("div", { class: "grid counts" }, cards));

    refresh(charts,
      chart("Produced", all.history.produced_bytes, byteRate),
      chart("Consumed", all.history.fetched_bytes, byteRate),
      chart("Records", all.history.produced_records, recordRate),
      chart("Produce latency, p99", all.history.produce_p99_us, (us) => (us ? duration(us / 1000) : "–")),
      chart("CPU", all.history.cpu, (cores) => `${number(cores * 100)} % of a core`),
      chart("Connections", all.history.connections, number));
  }
  const reload = poll(signal, state, 2, load);
  return [state, h("h2", {}, "Throughput"), throughput(signal, ""), h("h2", {}, `Node ${session.node}`), h("div", { class: "bar" }, field("Time range", span)), charts];
}

/** The node that a problem of the cluster status is about. */
export const nodeOf = (/** @type {string} */ problem) => /^node (\d+) /.exec(problem)?.[1];

/** A node's version and commit, if it reports them. */
export const buildOf = (/** @type {ClusterNode} */ node) => node.version && `${node.version} (${node.commit})`;

/** The worst first. In each state, the many partitions of internal topics come after the user's. */
function worstFirst(/** @type {UnhealthyPartition[]} */ rows) {
  const states = [...new Set(rows.map((it) => it.state))];
  const rank = (/** @type {UnhealthyPartition} */ it) => 2 * states.indexOf(it.state) + Number(it.topic.startsWith("__"));
  return [...rows].sort((a, b) => rank(a) - rank(b));
}

export const unhealthyTable = (/** @type {UnhealthyPartition[]} */ rows) => table("Unhealthy partitions", worstFirst(rows), [
  { title: "Topic", key: (it) => it.topic, cell: (it) => h("a", { href: address("topic", { name: it.topic, tab: "Partitions" }) }, it.topic) },
  numeric("Partition", (it) => it.partition, String),
  status("State", (it) => it.state),
  textual("Reason", (it) => it.why),
]);

const zoneTraffic = (/** @type {ZoneTraffic[]} */ rows) => [
  h("h2", {}, "Traffic between zones"),
  h("p", { class: "faint" }, "Since each node started. Other clients name no zone, or another than their broker's."),
  table("Traffic between zones", rows, [
    linked("Topic", "topic", (it) => it.topic),
    textual("Path", (it) => it.path),
    numeric("Across zones", (it) => it.cross_zone_bytes, bytes),
    numeric("Other clients", (it) => it.other_client_bytes, bytes),
    numeric("Uploaded", (it) => it.uploaded_bytes, bytes),
    numeric("PUTs", (it) => Math.round(it.puts)),
    numeric("GETs", (it) => Math.round(it.gets)),
  ]),
];

export function cluster(/** @type {AbortSignal} */ signal) {
  const region = h("div");
  poll(signal, region, 5, async () => {
    const { cluster_id, quorum, nodes, problems, unhealthy_partitions: partitions, zones } = await get("cluster", {}, signal);
    const reasons = problems.map((text) => ({ harm: !quorum, text, href: nodeOf(text) ? `#/broker?name=${nodeOf(text)}` : "#/brokers" }));
    for (const text of zones?.warnings ?? []) reasons.push({ harm: false, text, href: "#/brokers" });
    const harm = partitions.some((it) => it.state !== "under-replicated");
    if (partitions.length) reasons.push({ harm, text: `unhealthy partitions: ${number(partitions.length)}`, href: "#/unhealthy" });

    const leader = quorum ? `Node ${quorum.leader} is the controller, in epoch ${quorum.epoch}; ${number(quorum.high_watermark)} records are committed.` : "No controller is responding.";
    refresh(region, verdict(reasons, "All nodes are responding."), h("h2", {}, "Quorum"), h("p", {}, "Cluster ", h("code", {}, cluster_id), ". ", leader), table("Nodes", nodes, [
      linked("Node", "broker", (it) => it.id),
      textual("Roles", (it) => it.roles.join(", ")),
      status("State", (it) => it.state),
      textual("Quorum role", (it) => it.quorum),
      numeric("Metadata lag", (it) => it.lag),
      numeric("Last fetch", (it) => it.fetched_ms_ago, duration),
      textual("Version", buildOf),
    ]), h("h2", {}, "Unhealthy partitions"), unhealthyTable(partitions), ...(zones ? zoneTraffic(zones.topics) : []));
  });
  return [region];
}

export function unhealthy(/** @type {AbortSignal} */ signal) {
  const list = searchable("partitions", (/** @type {UnhealthyPartition} */ it) => `${it.topic}-${it.partition} ${it.state} ${it.why}`, unhealthyTable);
  const bar = h("div", { class: "bar" }, list.box);
  poll(signal, bar, 5, async () => list.set((await get("cluster", {}, signal)).unhealthy_partitions));
  return [bar, list.body];
}

export function log(/** @type {AbortSignal} */ signal) {
  const colour = (/** @type {string} */ line) => (/^\S+\s+ERROR/.test(line) ? "bad" : /^\S+\s+WARN/.test(line) && "warn");
  const lines = searchable("lines", (/** @type {string} */ line) => line, (rows) => h("div", { class: "card" }, rows.slice(0, LOG_LINES_MAX).map((line) => h("pre", { class: colour(line) }, line))));
  const bar = h("div", { class: "bar" }, lines.box);
  poll(signal, bar, 2, async () => lines.set((await get("log", {}, signal)).text.split("\n").filter(Boolean).reverse()));
  return [h("p", { class: "faint" }, `Recent log lines of node ${session.node}, newest first.`), bar, lines.body];
}
