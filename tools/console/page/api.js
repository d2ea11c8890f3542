// Talking to the broker. The token is kept for this tab alone.
import { ask, field, fill, h, problem } from "./parts.js";
import { setStale } from "./stale.js";

/** @typedef {Record<string, string | number>} Query */

/** A page whose refresh takes longer counts as stale. */
const SLOW_MS = 3000;

/** What the broker knows of this person. @type {Reads["session"]} */
export const session = { node: 0, version: "", commit: "", has_logins: false, logins: [], needs_token: false, user: null, may_change: false };

/** The broker has answered, and not with yes. */
export class Refusal extends Error {
  /** @param {number} status @param {{error: string, hints?: string[]}} said */
  constructor(status, said) {
    super([said.error, ...(said.hints ?? [])].join(" — "));
    this.status = status;
  }
}

export function keepToken(/** @type {string} */ token) {
  sessionStorage.setItem("token", token.trim());
}

/** Whole numbers that a double cannot hold stay text. @returns {unknown} */
export function parse(/** @type {string} */ text) {
  if (!/\d{16}/.test(text)) return JSON.parse(text);
  /** @type {(key: string, value: unknown, context?: {source: string}) => unknown} */
  const exact = (_, value, context) => (Number.isInteger(value) && !Number.isSafeInteger(value) && context ? context.source : value);
  return JSON.parse(text, exact);
}

/** @param {string} route @param {Query} parameters @param {RequestInit} options */
export async function call(route, parameters, options) {
  // A mistyped token may have characters that a header cannot carry.
  const headers = { authorization: `Bearer ${(sessionStorage.getItem("token") ?? "").replace(/[^!-~]/g, "?")}` };
  const query = new URLSearchParams(Object.entries(parameters).map(([name, value]) => [name, String(value)]));
  const answer = await fetch(`api/${route}?${query}`, { ...options, headers }).catch((error) => {
    throw options.signal?.aborted ? error : new Refusal(503, { error: "The broker is not responding." });
  });
  if (answer.status === 401 && (session.has_logins || session.needs_token)) dispatchEvent(new Event("hashchange"));
  if (!answer.ok) throw new Refusal(answer.status, await answer.json().catch(() => ({ error: `The broker returned HTTP ${answer.status}.` })));
  return answer;
}

/** The lines of a streamed response, as many at a time as have arrived. */
export async function* lines(/** @type {Response} */ response) {
  const reader = response.body?.pipeThrough(new TextDecoderStream()).getReader();
  for (let rest = "", piece; (piece = await reader?.read()) && !piece.done; ) {
    const all = piece.value.split("\n");
    all[0] = rest + all[0];
    rest = all.pop() ?? "";
    yield /** @type {SearchEvent[]} */ (all.map(parse));
  }
}

/** @template {keyof Reads} Route @param {Route} route @param {Query} parameters @param {AbortSignal | null} signal */
export async function get(route, parameters = {}, signal = null) {
  const response = /** @type {Read<Route>} */ (parse(await (await call(route, parameters, { signal })).text()));
  setStale(route, response.stale);
  return response;
}

/**
 * A change. Where there are no logins, the token is asked for when it is first needed.
 * @template {keyof Writes} Route @param {Route} route @param {Writes[Route][0]} body
 */
export async function post(route, body) {
  const send = async () => /** @type {Writes[Route][1]} */ (parse(await (await call(route, {}, { method: "POST", body: JSON.stringify(body) })).text()));
  try {
    return await send();
  } catch (error) {
    if (!(error instanceof Refusal) || error.status !== 401 || session.has_logins || session.needs_token || !(await unlock())) throw error;
    return send();
  }
}

async function unlock() {
  const file = await get("token-file");
  const token = h("input", { type: "password", required: true, autocomplete: "off" });
  const where = file.error ? `${file.path} cannot be written: ${file.error}` : ["On the broker's machine: ", h("code", {}, `cat ${file.path}`)];
  return ask("Changes need the broker's token", "Unlock", [h("p", {}, where), field("Token", token)], async () => {
    keepToken(token.value);
    if (!(await get("session")).may_change) throw new Error("Invalid token. The broker generates a new one at each start.");
  });
}

/**
 * Runs `work` every few seconds until the page is left, and returns a function that runs it early. After a failure the page keeps its data,
 * marked as stale. An outage is shown in the banner, any other error above `region`.
 * @param {AbortSignal} signal @param {Element} region @param {number} seconds @param {() => Promise<void>} work
 */
export function poll(signal, region, seconds, work) {
  const note = h("p", { role: "alert" });
  let [hasData, isDown, wake] = [false, false, () => {}];

  async function attempt() {
    const slow = setTimeout(() => signal.aborted || isDown || setStale(work, "Waiting for the cluster."), SLOW_MS);
    try {
      await work();
      [hasData, isDown] = [true, false];
      setStale(work);
      note.remove();
    } catch (error) {
      if (signal.aborted) return;
      isDown = error instanceof Refusal && error.status === 503;
      setStale(work, isDown ? problem(error).textContent.replace(/\.?$/, ".") : hasData ? "" : undefined);
      fill(note, problem(error));
      if (!isDown) region.before(note);
    } finally {
      clearTimeout(slow);
    }
  }

  async function run() {
    while (!signal.aborted) {
      const woken = new Promise((resolve) => { wake = () => resolve(null); });
      if (hasData && document.hidden) setStale(work, "");
      else await attempt();

      const timer = setTimeout(wake, (isDown ? Math.min(seconds, 2) : seconds) * 1000);
      await woken;
      clearTimeout(timer);
    }
  }

  document.addEventListener("visibilitychange", () => wake(), { signal });
  run();
  return () => wake();
}
