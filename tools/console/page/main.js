// Which page the address means, and who looks at it.
import { call, get, keepToken, poll, post, session } from "./api.js";
import { brokers, cluster, log, overview } from "./cluster.js";
import { brokerConfigs } from "./configs.js";
import { group, groups } from "./groups.js";
import { field, fill, form, h } from "./parts.js";
import { regions } from "./regions.js";
import { map, topic, topics } from "./topics.js";

/** @typedef {(signal: AbortSignal, parameters: URLSearchParams) => any[]} Page Its content; it keeps that fresh until the signal. */
/** @type {Map<string, [string, Page]>} */
const PAGES = new Map(Object.entries({
  "": ["Overview", overview], topics: ["Topics", topics], topic: ["Topic", topic], groups: ["Groups", groups], group: ["Group", group],
  map: ["Partitions", map], brokers: ["Brokers", brokers], cluster: ["Cluster", cluster], regions: ["Regions", regions],
  configs: ["Configuration", brokerConfigs], log: ["Log", log],
}));

const main = /** @type {HTMLElement} */ (document.querySelector("main"));
const byId = (/** @type {string} */ id) => /** @type {HTMLElement} */ (document.getElementById(id));
let leave = new AbortController();

function login() {
  const user = h("input", { required: true, autocomplete: "username" });
  const password = h("input", { type: "password", required: true, autocomplete: "current-password" });
  const submit = async () => {
    keepToken((await post("login", { user: user.value, password: password.value })).token);
    show(true);
  };
  return [h("p", {}, "Use your SASL credentials for this cluster. Its ACLs apply."), form("Log in", [field("User", user), field("Password", password)], submit, "tall")];
}

function draw(/** @type {AbortSignal} */ signal) {
  const [name, ...query] = location.hash.replace(/^#\/?/, "").split("?");
  const parameters = new URLSearchParams(query.join("?"));
  const lost = () => [h("p", {}, h("a", { href: "#/" }, "To the overview"))];
  const [kind, page] = session.has_logins && !session.user ? ["Log in", login] : (PAGES.get(name) ?? ["There is no such page", lost]);
  const title = page === topic || page === group ? `${kind} ${parameters.get("name") ?? ""}` : kind;
  document.title = `${title} · Ringlog`;
  for (const entry of document.querySelectorAll("header nav a")) {
    if ([`#/${name}`, `#/${name}s`].includes(entry.getAttribute("href") ?? "")) entry.setAttribute("aria-current", "page");
    else entry.removeAttribute("aria-current");
  }
  const logOut = () => call("logout", {}, { method: "POST" }).finally(() => show(true));
  fill(byId("who"), h("span", {}, `node ${session.node} · ${session.version}`), session.user && h("button", { type: "button", click: logOut }, `Log out ${session.user}`));
  fill(main, h("h1", {}, title), page(signal, parameters));
}

function show(/** @type {boolean} */ takesFocus) {
  if (location.hash.startsWith("#token=")) {
    keepToken(location.hash.slice("#token=".length));
    history.replaceState(null, "", "#/");
  }
  leave.abort();
  leave = new AbortController();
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
