// ACLs and SCRAM users.
import { get, poll, post } from "./api.js";
import { address, ask, field, fill, h, select, tabs } from "./parts.js";
import { numeric, searchable, table, textual } from "./table.js";

/** The operations that Kafka checks on each resource type. @type {Record<string, string[]>} */
const OPERATIONS = {
  TOPIC: ["READ", "WRITE", "CREATE", "DELETE", "ALTER", "DESCRIBE", "DESCRIBE_CONFIGS", "ALTER_CONFIGS"],
  GROUP: ["READ", "DESCRIBE", "DELETE", "DESCRIBE_CONFIGS", "ALTER_CONFIGS"],
  CLUSTER: ["DESCRIBE", "CREATE", "ALTER", "CLUSTER_ACTION", "DESCRIBE_CONFIGS", "ALTER_CONFIGS", "IDEMPOTENT_WRITE"],
  TRANSACTIONAL_ID: ["WRITE", "DESCRIBE", "TWO_PHASE_COMMIT"],
  DELEGATION_TOKEN: ["DESCRIBE"],
  USER: ["CREATE_TOKENS", "DESCRIBE_TOKENS"],
};

/** @param {AbortSignal} signal @param {URLSearchParams} parameters */
export const security = (signal, parameters) => tabs("security", {}, parameters.get("tab"), { ACLs: () => acls(signal), Users: () => users(signal) });

const choice = (/** @type {string[]} */ words) => select(Object.fromEntries(words.map((it) => [it, it])));
const describe = (/** @type {Acl} */ it) => `${it.permission} ${it.principal} ${it.operation} on ${it.pattern} ${it.resource} ${it.name} from ${it.host}`;

/** @param {string} what @param {string} consequence @param {() => Promise<unknown>} remove @param {() => void} reload */
function deleteButton(what, consequence, remove, reload) {
  const click = () => ask(`Delete ${what}`, "Delete", [h("p", {}, consequence)], remove).then(reload);
  return h("button", { type: "button", "aria-label": `Delete ${what}`, click }, "Delete");
}

function acls(/** @type {AbortSignal} */ signal) {
  const list = searchable("ACLs", describe, (rows) => table("ACLs", rows, [
    textual("Principal", (it) => it.principal),
    textual("Permission", (it) => it.permission),
    textual("Operation", (it) => it.operation),
    textual("Resource", (it) => it.resource),
    textual("Name", (it) => it.name),
    textual("Pattern", (it) => it.pattern),
    textual("Host", (it) => it.host),
    { title: "Change", cell: (it) => deleteButton(describe(it), "This applies to open connections too.", () => post("delete-acl", it), reload) },
  ]));
  const create = h("button", { type: "button", click: () => createAcl().then(reload) }, "Create an ACL");
  const enabled = h("div", { hidden: true }, h("div", { class: "bar" }, list.box, create), list.body);
  const disabled = h("p", { class: "card", hidden: true }, "No authorizer is configured, so every client has full access. Set ", h("code", {}, "authorizer.class.name"), " to use ACLs.");

  /** @type {() => void} */
  const reload = poll(signal, disabled, 5, async () => {
    const response = await get("acls", {}, signal);
    [enabled.hidden, disabled.hidden] = [!response.has_authorizer, response.has_authorizer];
    list.set(response.acls);
  });
  return [disabled, enabled];
}

function createAcl() {
  const [principal, name, host] = ["User:alice", "a name, a prefix or *", "an IP address or *"].map((placeholder) => h("input", { required: true, placeholder }));
  const [permission, resource, pattern, operation] = [["ALLOW", "DENY"], Object.keys(OPERATIONS), ["LITERAL", "PREFIXED"], []].map(choice);
  function followResource() {
    fill(operation, [...OPERATIONS[resource.value], "ALL"].map((it) => h("option", {}, it)));
    if (name.disabled) name.value = "";
    name.disabled = pattern.disabled = resource.value === "CLUSTER";
    if (name.disabled) [name.value, pattern.value] = ["kafka-cluster", "LITERAL"];
  }
  resource.addEventListener("change", followResource);
  followResource();
  host.value = "*";

  const fields = { Principal: principal, Permission: permission, Resource: resource, Name: name, Pattern: pattern, Operation: operation, Host: host };
  return ask("Create an ACL", "Create", Object.entries(fields).map(([label, control]) => field(label, control)), () => post("create-acl", {
    principal: `${principal.value.includes(":") ? "" : "User:"}${principal.value.trim()}`, host: host.value.trim(),
    permission: permission.value, operation: operation.value, resource: resource.value, pattern: pattern.value, name: name.value.trim(),
  }));
}

function users(/** @type {AbortSignal} */ signal) {
  const list = searchable("credentials", (/** @type {ScramCredential} */ it) => it.name, (rows) => table("Users", rows, [
    textual("User", (it) => it.name),
    textual("Mechanism", (it) => it.mechanism),
    numeric("Iterations", (it) => it.iterations),
    { title: "ACLs", cell: (it) => h("a", { href: address("security", { search: `User:${it.name}` }) }, `ACLs of ${it.name}`) },
    { title: "Change", cell: (it) => deleteButton(`${it.name} (${it.mechanism})`, "The user's ACLs and open connections stay.", () => post("delete-user", it), reload) },
  ]));
  const bar = h("div", { class: "bar" }, list.box, h("button", { type: "button", click: () => setUser().then(reload) }, "Create or update a user"));

  /** @type {() => void} */
  const reload = poll(signal, bar, 5, async () => list.set((await get("users", {}, signal)).users));
  return [h("p", { class: "faint" }, "SCRAM users. PLAIN, OAuth and mTLS users are not stored in the cluster."), bar, list.body];
}

function setUser() {
  const [name, mechanism] = [h("input", { required: true, autocomplete: "off" }), choice(["SCRAM-SHA-512", "SCRAM-SHA-256"])];
  const password = h("input", { type: "password", required: true, autocomplete: "new-password" });
  const submit = () => post("set-user", { name: name.value.trim(), mechanism: mechanism.value, password: password.value });
  return ask("Create or update a user", "Save", [field("Name", name), field("Mechanism", mechanism), field("Password", password)], submit);
}
