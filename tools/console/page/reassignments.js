// The running partition reassignments, with their progress.
import { get, poll } from "./api.js";
import { bytes, duration, h, number, refresh } from "./parts.js";
import { linked, numeric, searchable, table, textual } from "./table.js";

/** The copy rate is averaged over this many polls, because throttled replication comes in bursts. */
const SAMPLES = 20;

export function reassignments(/** @type {AbortSignal} */ signal) {
  const list = searchable("reassignments", (/** @type {Reassignment} */ it) => `${it.topic}-${it.partition}`, draw);
  const summary = h("p");
  /** @type {{ms: number, left: number, keys: Set<string>}[]} */
  let samples = [];

  poll(signal, summary, 3, async () => {
    const rows = (await get("reassignments", {}, signal)).reassignments;
    const keys = rows.map((it) => `${it.topic} ${it.partition} ${it.adding}`);
    const left = rows.reduce((sum, it) => sum + Math.max(0, (it.total_bytes ?? 0) - it.copied_bytes), 0);
    const [ms, isKnown] = [performance.now(), rows.every((it) => it.total_bytes != null)];

    // A new reassignment adds bytes, so older samples no longer compare.
    samples = [...samples.filter((it) => isKnown && keys.every((key) => it.keys.has(key))), { ms, left, keys: new Set(keys) }].slice(-SAMPLES);
    const bytesPerMs = (samples[0].left - left) / (ms - samples[0].ms);
    const estimate = bytesPerMs > 0 ? `, about ${duration(left / bytesPerMs)} at ${bytes(bytesPerMs * 1000)}/s` : "";

    refresh(summary, rows.length > 0 && `${isKnown ? "" : "At least "}${bytes(left)} left to copy${estimate}.`);
    list.set(rows);
  });
  return [summary, h("div", { class: "bar" }, list.box), list.body];
}

function draw(/** @type {Reassignment[]} */ rows) {
  const progress = (/** @type {number} */ value) => [h("progress", { value, "aria-label": "Copied" }), `${number(value * 100)} %`];
  return table("Reassignments", rows, [
    linked("Topic", "topic", (it) => it.topic),
    numeric("Partition", (it) => it.partition, String),
    textual("From", (it) => it.replicas.filter((id) => !it.adding.includes(id)).join(", ")),
    textual("To", (it) => it.replicas.filter((id) => !it.removing.includes(id)).join(", ")),
    numeric("Copied", (it) => it.copied_bytes, bytes),
    numeric("Total", (it) => it.total_bytes, bytes),
    numeric("Progress", (it) => (it.total_bytes ? it.copied_bytes / it.total_bytes : null), progress),
  ], { empty: "No partition is being reassigned." });
}
