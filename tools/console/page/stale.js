// Whether the page's data is current. While it is not, a banner says why, nothing is green, and every claim of health reads "unknown".

/** By source: a route, a poll, or an element that was not redrawn. An empty reason has no banner. @type {Map<unknown, string>} */
const reasons = new Map();

export const isStale = () => reasons.size > 0;

/** Records why a source is out of date or, without a reason, that it is current. @param {unknown} source @param {string} [reason] */
export function setStale(source, reason) {
  if (reason === undefined) reasons.delete(source);
  else reasons.set(source, reason);
  showStale();
}

export function resetStale() {
  reasons.clear();
  showStale();
}

/** Text that holds only on current data. @param {string} current @param {string} stale */
export function claim(current, stale) {
  const element = document.createElement("span");
  Object.assign(element.dataset, { current, stale });
  element.textContent = isStale() ? stale : current;
  return element;
}

function showStale() {
  const why = [...reasons.values()].find(Boolean);
  setText(document.getElementById("banner"), why ? `${why} The data shown may be stale.` : "");

  document.body.classList.toggle("stale", isStale());
  for (const element of document.querySelectorAll("[data-current]")) setText(element, element.getAttribute(isStale() ? "data-stale" : "data-current"));
}

/** Rewriting the same text would end a selection, and make screen readers repeat it. @param {Element | null} element @param {string | null} text */
function setText(element, text) {
  if (element && element.textContent !== text) element.textContent = text;
}
