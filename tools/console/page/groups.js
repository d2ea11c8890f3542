// Consumer, share and streams groups: lag, members and offset resets.
import { get, poll, post } from "./api.js";
import { chart } from "./chart.js";
import { ask, badge, counted, duration, field, fill, form, groupStatus, h, moment, number, refresh, select, TIME_LABEL } from "./parts.js";
import { linked, numeric, searchable, status, table, textual } from "./table.js";

export function groups(/** @type {AbortSignal} */ signal) {
  const word = (/** @type {ListedGroup} */ it) => groupStatus(it.verdict?.status, it.verdict);
  // The overview links to `is:lagging`.
  const text = (/** @type {ListedGroup} */ it) => `${it.group} ${word(it) ?? ""} ${["WARN", "ERR"].includes(word(it) ?? "") ? "is:lagging" : ""}`;
  const list = searchable("groups", text, (rows) => table("Groups", rows, [
    linked("Group", "group", (it) => it.group),
    status("Status", word),
    textual("Type", (it) => it.type),
    textual("State", (it) => it.state),
    numeric("Members", (it) => it.verdict?.members),
    numeric("Lag", (it) => it.verdict?.lag),
    numeric("Time lag", (it) => it.verdict?.lag_ms, duration),
    textual("Reason", (it) => it.verdict && summary(it.verdict)),
  ], { empty: "There is no group yet. One appears when a consumer joins or commits." }));
  const bar = h("div", { class: "bar" }, list.box);
  poll(signal, bar, 3, async () => list.set((await get("groups", {}, signal)).groups));
  return [bar, list.body];
}

/** @param {AbortSignal} signal @param {URLSearchParams} parameters */
export function group(signal, parameters) {
  const [name, region, topic] = [parameters.get("name") ?? "", h("div"), select({ "": "All with committed offsets" })];
  // Of a group that is not there, or not for this person, there is nothing to change.
  const changes = h("div", { hidden: true });
  poll(signal, region, 2, async () => {
    const it = await get("group", { name }, signal);
    changes.hidden = false;
    const place = (/** @type {TopicPartition} */ row) => `${row.partition} ${row.topic}`;
    const judged = new Map((it.verdict?.partitions ?? []).map((row) => [place(row), row]));
    // A verdict is some seconds old. After a reset it is about other offsets.
    if (!it.members.length && it.offsets.some((row) => (judged.get(place(row))?.offset ?? row.offset) !== row.offset)) {
      it.verdict = null;
      judged.clear();
    }
    const offered = new Set([...topic.options].map((option) => option.value));
    topic.append(...[...new Set(it.offsets.map((row) => row.topic))].filter((own) => !offered.has(own)).map((value) => h("option", { value }, value)));
    const owners = new Map(it.members.map((member) => [member.member, `${member.instance ?? member.client} at ${member.host.replace(/^\//, "")}`]));
    // A share group's partition has any number of readers, and no owner.
    const isShare = it.type === "Share";
    const assigned = isShare ? it.members.map((member) => new Set(member.assigned.map(place))) : [];
    refresh(region,
      h("p", {}, it.verdict && [badge(groupStatus(it.verdict.status, it.verdict)), ` ${summary(it.verdict)}. `], `${it.state}; ${it.type.toLowerCase()} protocol; coordinator ${it.coordinator}.`),
      chart("Lag in records", it.lags, number), h("h2", {}, "Offsets"), table("Offsets", it.offsets, [
        linked("Topic", "topic", (row) => row.topic),
        numeric("Partition", (row) => row.partition, String),
        numeric(isShare ? "Start offset" : "Committed offset", (row) => row.offset),
        numeric("End offset", (row) => row.end),
        numeric("Lag", (row) => row.lag),
        status("Status", (row) => groupStatus(judged.get(place(row))?.status, it.verdict)),
        textual("Reason", (row) => reasonOf(judged.get(place(row)))),
        isShare
          ? numeric("Members", (row) => assigned.filter((own) => own.has(place(row))).length)
          : { title: "Owner", key: (row) => row.member, cell: (row) => h("span", { title: row.member }, owners.get(row.member ?? "") ?? "–") },
      ]), h("h2", {}, "Members"), table("Members", it.members, [
        textual("Client", (row) => row.client),
        textual("Host", (row) => row.host),
        numeric("Partitions", (row) => row.assigned.length),
        textual("Member id", (row) => row.member),
        textual("Assignment", assignment),
      ]));
  });
  const remove = async () => {
    if (await ask(`Delete ${name}`, "Delete", [h("p", {}, "This deletes its committed offsets. The group must have no members.")], () => post("delete-group", { name }))) location.hash = "#/groups";
  };
  fill(changes, reset(name, topic), h("h2", {}, "Delete"), h("p", {}, h("button", { type: "button", click: remove }, "Delete the group")));
  return [region, changes];
}

/** As `orders: 0, 1; payments: 2`. */
function assignment(/** @type {Member} */ { assigned }) {
  const topics = [...new Set(assigned.map((it) => it.topic))];
  return topics.map((topic) => `${topic}: ${assigned.filter((it) => it.topic === topic).map((it) => it.partition).join(", ")}`).join("; ");
}

/** @param {string} name @param {HTMLSelectElement} topic */
function reset(name, topic) {
  const where = select({ earliest: "Earliest", latest: "Latest", time: "A time", offset: "An offset", shift: "Shift by" }, { change: () => choose() });
  const partitions = h("input", { placeholder: "all, or such as 0,3", size: 16 });
  const amount = h("input", { type: "number", value: 0 });
  const time = h("input", { type: "datetime-local", step: 1, value: moment(Date.now() - 3_600_000).slice(0, 19).replace(" ", "T") });
  const [ofAmount, ofTime, plan] = [field("Number", amount), field(TIME_LABEL, time), h("div")];
  const choose = () => { [ofAmount.hidden, ofTime.hidden] = [!["offset", "shift"].includes(where.value), where.value !== "time"]; };
  function target() {
    if (where.value === "time") return `@${new Date(time.value).toISOString()}`;
    if (where.value === "offset" && Number(amount.value) < 0) throw new Error("An offset must be 0 or more.");
    return where.value === "offset" ? amount.value : where.value === "shift" ? `${Number(amount.value) < 0 ? "" : "+"}${amount.value}` : where.value;
  }
  function selection() {
    const numbers = partitions.value.split(/[\s,]+/).filter(Boolean);
    if (!numbers.length) return topic.value;
    // A group of one topic needs no selection.
    const only = topic.value || (topic.options.length === 2 && topic.options[1].value);
    if (!only) throw new Error("Select the topic of these partitions.");
    return `${only}:${numbers.join(",")}`;
  }
  const effect = (/** @type {number} */ step) => (step < 0 ? `rereads ${counted(-step, "record")}` : step > 0 ? `skips ${counted(step, "record")}` : "none");
  const shown = (/** @type {string} */ title, /** @type {PlannedOffset[]} */ rows) => table(title, rows, [
    textual("Topic", (it) => it.topic),
    numeric("Partition", (it) => it.partition, String),
    numeric("Before", (it) => it.before),
    numeric("After", (it) => it.offset),
    textual("Effect", (it) => (it.before == null ? "first commit" : effect(Number(BigInt(it.offset) - BigInt(it.before))))),
  ]);
  async function preview() {
    fill(plan);
    const wish = { name, to: target(), topic: selection() };
    const rows = (await post("plan-reset", wish)).offsets;
    const apply = async () => {
      await post("reset", { ...wish, offsets: rows.map((it) => `${it.topic} ${it.partition} ${it.offset}`).join("\n") });
      fill(plan, h("p", { class: "good", role: "status" }, "The offsets are set."), shown("Applied offsets", rows));
    };
    fill(plan, shown("Planned offsets", rows), form("Set these offsets", [], apply));
  }
  choose();
  const steps = form("Preview the reset", [field("Topic", topic), field("Partitions", partitions), field("Reset to", where), ofAmount, ofTime], preview);
  // A plan is that of the form as it was.
  steps.addEventListener("input", () => fill(plan));
  return [h("h2", {}, "Reset offsets"), h("p", { class: "faint" }, "Stop the group's consumers first. Nothing changes until you confirm what is shown."), steps, plan];
}

/** The API keeps its released wording for scripts. @param {{ reason: string } | null} [verdict] */
function reasonOf(verdict) {
  return verdict?.reason.replace(/(, longer than .* spans)?, while/, ";").replace(/(\S+) records? waits?$/, "the lag is $1").replace("too young to judge", "too recent to evaluate");
}

/** A group's reason, and what its status does not cover. */
function summary(/** @type {LagStatus} */ verdict) {
  const unknown = `${counted(verdict.uncommitted, "assigned partition")} without a committed offset, and so of unknown lag`;
  return [reasonOf(verdict), verdict.uncommitted && unknown].filter(Boolean).join("; ");
}
