// One line over time, with its numbers in words beside it.
import { h, moment, zone } from "./parts.js";

/** @param {string} tag @param {Record<string, string>} attributes */
function shape(tag, attributes) {
  const element = document.createElementNS("http://www.w3.org/2000/svg", tag);
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, value);
  return element;
}

/** @param {string} title @param {[number, number][]} points Seconds since 1970, and values. @param {(value: number) => string} text */
export function chart(title, points, text) {
  const [first, last] = [points[0], points.at(-1)];
  const now = h("b", {}, last ? text(last[1]) : "–");
  const caption = h("figcaption", {}, title, now);
  if (!last || points.length < 2) return h("figure", {}, caption, h("p", { class: "faint" }, "Collecting data."));
  const [top, span] = [Math.max(...points.map(([, value]) => value)), last[0] - first[0] || 1];
  const line = points.map(([at, value]) => `${((at - first[0]) / span) * 100},${99 - (value / (top || 1)) * 95}`).join(" ");
  const label = `${title}: now ${text(last[1])}, max ${text(top)}`;
  const picture = shape("svg", { viewBox: "0 0 100 100", preserveAspectRatio: "none", role: "img", "aria-label": label });
  picture.append(shape("polygon", { points: `0,100 ${line} 100,100` }), shape("polyline", { points: line }));
  const time = (/** @type {number} */ seconds) => moment(seconds * 1000).slice(11, 19);
  picture.addEventListener("pointermove", (event) => {
    const box = picture.getBoundingClientRect();
    const [at, value] = points.find(([it]) => it >= first[0] + ((event.clientX - box.left) / box.width) * span) ?? last;
    now.textContent = `${time(at)}: ${text(value)}`;
  });
  picture.addEventListener("pointerleave", () => { now.textContent = text(last[1]); });
  return h("figure", {}, caption, picture, h("small", {}, [time(first[0]), `max ${text(top)}`, `${time(last[0])} ${zone(last[0] * 1000)}`].map((it) => h("span", {}, it))));
}
