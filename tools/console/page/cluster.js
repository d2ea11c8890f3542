// The pages about the whole: overview, brokers, cluster and log.
import { get, poll, session } from "./api.js";
import { chart } from "./chart.js";
import { address, badge, bytes, duration, field, h, link, number, refresh, searchable, select, table } from "./parts.js";

/** @param {{harm: boolean, text: string}[]} problems @param {string} well */
function verdict(problems, well) {
  const [kind, words] = problems.some((it) => it.harm) ? ["bad", "Clients are affected"] : problems.length ? ["warn", "Needs attention"] : ["good", "Healthy"];
  const reasons = problems.length ? h("ul", {}, problems.map((it) => h("li", {}, it.text))) : h("p", {}, well);
  return h("section", { class: `card verdict ${kind}`, "aria-label": "Verdict" }, h("h2", {}, words), reasons);
}

export function overview(/** @type {AbortSignal} */ signal) {
  const [state, charts] = [h("div"), h("div", { class: "grid" })];
  const span = select({ 900: "15 minutes", 3600: "1 hour", 21600: "6 hours", 86400: "1 day" }, { change: () => load().catch(() => {}) });
  async function load() {
    const all = await get("overview", { seconds: span.value }, signal);
    const counts = [["brokers", "brokers"], ["topics", "topics"], ["partitions", "map"], ["groups", "groups"]];
    const cards = counts.map(([name, page]) => h("a", { class: "card", href: `#/${page}` }, h("b", {}, number(all[name])), all[name] === 1 ? name.slice(0, -1) : name));
    refresh(state, verdict(all.problems, "Every partition has a leader and its replicas in sync, and the disks have free space."), h("div", { class: "grid counts" }, cards));
    const rate = (/** @type {number} */ value) => `${bytes(value)}/s`;
    refresh(charts,
      chart("Produced", all.history.produced_bytes, rate),
      chart("Consumed", all.history.fetched_bytes, rate),
      chart("Records", all.history.produced_records, (value) => `${number(value)}/s`),
      chart("Produce latency, p99", all.history.produce_p99_us, (us) => (us ? duration(us / 1000) : "–")),
      chart("CPU", all.history.cpu, (cores) => `${number(cores * 100)} % of a core`),
      chart("Connections", all.history.connections, number));
  }
  poll(signal, state, 2, load);
  return [state, h("h2", {}, `Node ${session.node}`), h("div", { class: "bar" }, field("Time range", span)), charts];
}

/** @param {string} name @param {number} share @param {string} text */
const meter = (name, share, text) => [h("meter", { value: share, "aria-label": name }), text];

export function brokers(/** @type {AbortSignal} */ signal) {
  const [all, own] = [h("div"), h("div")];
  poll(signal, all, 10, async () => {
    const { nodes } = await get("cluster", {}, signal);
    refresh(all, table("Brokers", [
      ["#Id", (it) => it.id], ["Address", (it) => it.address], ["Rack", (it) => it.rack ?? "–"], ["State", (it) => badge(it.state)],
      ["#Leads", (it) => number(it.leads)], ["#Replicas", (it) => number(it.replicas)],
      ["Settings", (it) => h("a", { href: address("configs", { name: it.id }) }, `Settings of ${it.id}`)],
    ], /** @type {any[]} */ (nodes).filter((it) => it.roles.includes("broker"))));
  });
  poll(signal, own, 2, async () => {
    /** @type {{shards: any[], folders: any[]}} */
    const { shards, folders } = await get("overview", { seconds: 0 }, signal);
    refresh(own, h("h2", {}, `Shards of node ${session.node}`), table("Shards", [
      ["#Shard", (it) => shards.indexOf(it)], ["Busy", (it) => (it.busy == null ? "–" : meter("Busy", it.busy, `${number(it.busy * 100)} %`))],
      ["#Connections", (it) => number(it.connections)], ["#Requests", (it) => number(it.requests)], ["#Buffers", (it) => bytes(it.memory_bytes)],
    ], shards), h("h2", {}, "Log directories"), table("Log directories", [
      ["Directory", (it) => it.path], ["State", (it) => badge(it.online ? "up" : "out of service")],
      ["Disk", (it) => meter("Used", 1 - it.free / (it.total || 1), `${bytes(it.free)} of ${bytes(it.total)} free`)],
    ], folders));
  });
  return [all, own];
}

export function cluster(/** @type {AbortSignal} */ signal) {
  const region = h("div");
  poll(signal, region, 10, async () => {
    /** @type {{cluster_id: string, quorum: any, nodes: any[], problems: string[], unhealthy_partitions: any[]}} */
    const { cluster_id, quorum, nodes, problems, unhealthy_partitions: ill } = await get("cluster", {}, signal);
    const reasons = problems.map((text) => ({ harm: !quorum, text }));
    if (ill.length) reasons.push({ harm: ill.some((it) => it.state !== "under-replicated"), text: `unhealthy partitions: ${number(ill.length)}` });
    const leader = quorum ? `Node ${quorum.leader} is the controller, in epoch ${quorum.epoch}; ${number(quorum.high_watermark)} records are committed.` : "No controller is responding.";
    refresh(region, verdict(reasons, "All nodes are responding."), h("h2", {}, "Quorum"), h("p", {}, "Cluster ", h("code", {}, cluster_id), ". ", leader), table("Nodes", [
      ["#Node", (it) => it.id], ["Roles", (it) => it.roles.join(", ")], ["State", (it) => badge(it.state)], ["Quorum role", (it) => it.quorum ?? "–"],
      ["#Metadata lag", (it) => number(it.lag)], ["#Last fetch", (it) => duration(it.fetched_ms_ago)],
    ], nodes), h("h2", {}, `Unhealthy partitions${ill.length > 200 ? ": the worst 200" : ""}`), table("Unhealthy partitions", [
      ["Topic", (it) => link("topic", it.topic)], ["#Partition", (it) => it.partition], ["State", (it) => badge(it.state)], ["Why", (it) => it.why],
    ], ill.slice(0, 200)));
  });
  return [region];
}

export function log(/** @type {AbortSignal} */ signal) {
  const colour = (/** @type {string} */ line) => (/^\S+\s+ERROR/.test(line) ? "bad" : /^\S+\s+WARN/.test(line) && "warn");
  const lines = searchable("lines", (/** @type {string} */ line) => line, (rows) => h("div", { class: "card" }, rows.map((line) => h("pre", { class: colour(line) }, line))));
  const bar = h("div", { class: "bar" }, lines.box);
  poll(signal, bar, 2, async () => lines.set((await get("log", {}, signal)).text.split("\n").filter(Boolean).reverse()));
  return [h("p", { class: "faint" }, `Recent log lines of node ${session.node}, newest first.`), bar, lines.body];
}
