// Which page the address means, and who looks at it.
import { call, get, keepToken, poll, post, session } from "./api.js";
import { broker, brokers } from "./brokers.js";
import { cluster, log, overview, unhealthy } from "./cluster.js";
import { brokerConfigs } from "./configs.js";
import { group, groups } from "./groups.js";
import { field, fill, form, h } from "./parts.js";
import { reassignments } from "./reassignments.js";
import { regions } from "./regions.js";
import { newSubject, newVersion } from "./schema-editor.js";
import { schema, subject } from "./schemas.js";
import { security } from "./security.js";
import { resetStale } from "./stale.js";
import { subjects } from "./subjects.js";
import { resetTables } from "./table.js";
import { map, topic, topics } from "./topics.js";

/** @typedef {(signal: AbortSignal, parameters: URLSearchParams) => Content} Page Its content; it keeps that fresh until the signal. */
/** @type {Map<string, [string, Page]>} */
const PAGES = new Map(Object.entries({
  "": ["Overview", overview], topics: ["Topics", topics], topic: ["Topic", topic], groups: ["Groups", groups], group: ["Group", group],
  map: ["Partitions", map], brokers: ["Brokers", brokers], cluster: ["Cluster", cluster], regions: ["Regions", regions],
  broker: ["Broker", broker], unhealthy: ["Unhealthy partitions", unhealthy], reassignments: ["Reassignments", reassignments],
  subjects: ["Schemas", subjects], subject: ["Subject", subject], schema: ["Schema", schema],
  "new-subject": ["New subject", newSubject], "new-version": ["New version of", newVersion],
  security: ["Security", security], configs: ["Configuration", brokerConfigs], log: ["Log", log],
}));

const main = /** @type {HTMLElement} */ (document.querySelector("main"));
const byId = (/** @type {string} */ id) => /** @type {HTMLElement} */ (document.getElementById(id));
let leave = new AbortController();

function login() {
  const user = h("input", { required: true, autocomplete: "username" });
  const password = h("input", { type: "password", required: true, autocomplete: "current-password" });
  const token = h("input", { type: "password", required: true, autocomplete: "off" });
  const submit = async (/** @type {Writes["login"][0]} */ proof) => {
    keepToken((await post("login", proof)).token);
    show(true);
  };
  const offers = (/** @type {string} */ method) => session.logins.includes(method);
  return [
    h("p", {}, "Use your credentials for this cluster. Its ACLs apply."),
    offers("password") && form("Log in", [field("User", user), field("Password", password)], () => submit({ user: user.value, password: password.value }), "tall"),
    offers("certificate") && form("Use my certificate", [], () => submit({ certificate: true }), "tall"),
    offers("token") && form("Use this token", field("OAuth token", token), () => submit({ token: token.value }), "tall"),
  ];
}

function tokenLogin() {
  const token = h("input", { type: "password", required: true, autocomplete: "current-password" });
  const submit = async () => {
    keepToken(token.value);
    if (!(await get("session")).may_change) throw new Error("Invalid token.");
    show(true);
  };
  return [h("p", {}, "Enter the value of this broker's ", h("code", {}, "admin.token"), "."), form("Log in", field("Token", token), submit, "tall")];
}

async function logOut() {
  await call("logout", {}, { method: "POST" }).catch(() => {});
  keepToken("");
  show(true);
}

function draw(/** @type {AbortSignal} */ signal) {
  const [name, ...query] = location.hash.replace(/^#\/?/, "").split("?");
  const parameters = new URLSearchParams(query.join("?"));
  const lost = () => [h("p", {}, h("a", { href: "#/" }, "Go to the overview"))];
  const gate = session.has_logins ? login : session.needs_token && tokenLogin;
  const [kind, page] = gate && !session.may_change ? ["Log in", gate] : (PAGES.get(name) ?? ["Page not found", lost]);
  const title = [topic, group, broker, subject, schema, newVersion].some((it) => it === page) ? `${kind} ${parameters.get(page === schema ? "id" : "name") ?? ""}` : kind;
  document.title = `${title} · Ringlog`;
  for (const entry of document.querySelectorAll("header nav a")) {
    if ([`#/${name}`, `#/${[schema, newSubject, newVersion].some((it) => it === page) ? "subject" : name}s`].includes(entry.getAttribute("href") ?? "")) entry.setAttribute("aria-current", "page");
    else entry.removeAttribute("aria-current");
  }
  const exit = gate && session.may_change && h("button", { type: "button", click: logOut }, `Log out ${session.user ?? ""}`);
  fill(byId("who"), h("span", {}, `node ${session.node} · ${session.version} (${session.commit})`), exit);
  fill(main, h("h1", {}, title), page(signal, parameters));
}

function show(/** @type {boolean} */ takesFocus) {
  if (location.hash.startsWith("#token=")) {
    keepToken(location.hash.slice("#token=".length));
    history.replaceState(null, "", "#/");
  }
  leave.abort();
  leave = new AbortController();
  resetStale();
  resetTables();
  const [{ signal }, known] = [leave, new AbortController()];
  document.querySelectorAll("dialog").forEach((it) => it.close());
  const region = h("div");
  fill(main, region);
  poll(AbortSignal.any([signal, known.signal]), region, 5, async () => {
    Object.assign(session, await get("session", {}, signal));
    known.abort();
    draw(signal);
    if (takesFocus) main.focus({ preventScroll: true });
  });
}

const root = document.documentElement;
root.dataset.theme = localStorage.getItem("theme") ?? "";
byId("theme").addEventListener("click", () => {
  const isDark = root.dataset.theme ? root.dataset.theme === "dark" : matchMedia("(prefers-color-scheme: dark)").matches;
  root.dataset.theme = isDark ? "light" : "dark";
  localStorage.setItem("theme", root.dataset.theme);
});
byId("skip").addEventListener("click", () => main.focus());
addEventListener("keydown", (event) => {
  const box = main.querySelector("input[type=search]");
  if (event.key === "/" && box instanceof HTMLElement && !document.activeElement?.matches("input, textarea, select")) {
    event.preventDefault();
    box.focus();
  }
});
addEventListener("hashchange", () => show(true));
show(false);
