// Talking to the broker. The token is kept for this tab alone.
import { ask, field, fill, h, problem } from "./parts.js";

/** What the broker knows of this person. */
export const session = { node: 0, version: "", has_logins: false, user: null, may_change: false };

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

/** Whole numbers that a double cannot hold stay text. */
export function parse(/** @type {string} */ text) {
  if (!/\d{16}/.test(text)) return JSON.parse(text);
  /** @type {(key: string, value: any, context?: {source: string}) => any} */
  const exact = (_, value, context) => (Number.isInteger(value) && !Number.isSafeInteger(value) && context ? context.source : value);
  return JSON.parse(text, exact);
}

/** @param {string} route @param {Record<string, any>} parameters @param {RequestInit} options */
export async function call(route, parameters, options) {
  const headers = { authorization: `Bearer ${encodeURIComponent(sessionStorage.getItem("token") ?? "")}` };
  const answer = await fetch(`api/${route}?${new URLSearchParams(parameters)}`, { ...options, headers }).catch((error) => {
    throw options.signal?.aborted ? error : new Refusal(503, { error: "The broker is not responding." });
  });
  if (answer.status === 401 && session.has_logins) dispatchEvent(new Event("hashchange"));
  if (!answer.ok) throw new Refusal(answer.status, await answer.json().catch(() => ({ error: `The broker returned HTTP ${answer.status}.` })));
  return answer;
}

/** @param {string} route @param {Record<string, any>} parameters @param {AbortSignal | null} signal */
export async function get(route, parameters = {}, signal = null) {
  return parse(await (await call(route, parameters, { signal })).text());
}

/** A change. Where there are no logins, the token is asked for when it is first needed. */
export async function post(/** @type {string} */ route, /** @type {object} */ body) {
  const send = async () => parse(await (await call(route, {}, { method: "POST", body: JSON.stringify(body) })).text());
  try {
    return await send();
  } catch (error) {
    if (!(error instanceof Refusal) || error.status !== 401 || session.has_logins || !(await unlock())) throw error;
    return send();
  }
}

async function unlock() {
  const file = await get("token-file");
  const token = h("input", { type: "password", required: true, autocomplete: "off" });
  const where = file.error ? `${file.path} cannot be written: ${file.error}` : ["On the broker's machine: ", h("code", {}, `cat ${file.path}`)];
  return ask("Changes need the broker's token", "Unlock", [h("p", {}, where), field("Token", token)], async () => {
    keepToken(token.value);
    if (!(await get("session")).may_change) throw new Error("That is not the token. Each start of the broker makes a new one.");
  });
}

/**
 * Asks every few seconds until the page is left. What keeps the broker from answering is shown above the page, which keeps what it has;
 * a refusal is shown above `region`.
 * @param {AbortSignal} signal @param {Element} region @param {number} seconds @param {() => Promise<void>} work
 */
export async function poll(signal, region, seconds, work) {
  const banner = document.getElementById("banner") ?? region;
  const note = h("p", { role: "alert" });
  for (let isFirst = true; !signal.aborted; isFirst = false) {
    let pause = seconds;
    try {
      if (isFirst || !document.hidden) {
        const slow = setTimeout(() => signal.aborted || banner.textContent || fill(banner, "Waiting for the cluster."), 3000);
        await work().finally(() => clearTimeout(slow));
        fill(banner);
        note.remove();
      }
    } catch (error) {
      if (signal.aborted) return;
      pause = Math.min(seconds, 2);
      const said = `${problem(error).textContent} The data shown may be stale; retrying.`;
      if (!(error instanceof Refusal) || error.status !== 503) {
        fill(note, problem(error));
        region.before(note);
        pause = seconds;
      } else if (banner.textContent !== said) fill(banner, said);
    }
    await new Promise((resolve) => setTimeout(resolve, pause * 1000));
  }
}
