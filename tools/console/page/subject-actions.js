// The dialogs that change a subject's settings or the global ones, and that delete. Each resolves to whether it has made its change.
import { post } from "./api.js";
import { ask, askForName, field, h, select } from "./parts.js";

const LEVELS = {
  BACKWARD: "A new version can read the records of the previous one.",
  BACKWARD_TRANSITIVE: "A new version can read the records of all earlier ones.",
  FORWARD: "The previous version can read the records of a new one.",
  FORWARD_TRANSITIVE: "All earlier versions can read the records of a new one.",
  FULL: "A new version and the previous one can read each other's records.",
  FULL_TRANSITIVE: "A new version and all earlier ones can read each other's records.",
  NONE: "Nothing is checked.",
};
const MODES = {
  READWRITE: "Schemas can be registered and deleted.",
  READONLY: "Nothing can be registered, deleted or configured.",
  IMPORT: "Schemas are registered with their own ids, unchecked. Serializers cannot register new ones.",
};
const GLOBAL_MODES = { ...MODES, READONLY_OVERRIDE: "Read-only, even for subjects with their own mode." };
const POLICIES = { STRICT: "Adding a property to an open object is incompatible.", LENIENT: "An optional property can be added to an open object." };

/** A `name` of null means the global setting. @param {string | null} name @param {string | null} current */
export function setCompatibility(name, current) {
  return configure(name, "compatibility", "Compatibility", current, name == null ? LEVELS : { ...LEVELS, "": "The global level applies." });
}

/** @param {string | null} name @param {string | null} current */
export const setMode = (name, current) => configure(name, "mode", "Mode", current, name == null ? GLOBAL_MODES : { ...MODES, "": "The global mode applies." });

/** Only JSON Schema has one. @param {string} name @param {string | null} current */
export const setPolicy = (name, current) => configure(name, "compatibilityPolicy", "Policy", current, POLICIES);

/** @param {string | null} name @param {string} setting @param {string} label @param {string | null} current @param {Record<string, string>} meanings By value. */
function configure(name, setting, label, current, meanings) {
  const meaning = h("p", { class: "faint", "aria-live": "polite" });
  const explain = () => { meaning.textContent = meanings[value.value]; };
  /** @type {HTMLSelectElement} */
  const value = select(Object.fromEntries(Object.keys(meanings).map((it) => [it, it || "Inherit"])), { change: explain });
  if (current && current in meanings) value.value = current;
  explain();

  const save = () => (name == null ? post("configure-registry", { setting, to: value.value }) : post("configure-subject", { name, setting, to: value.value }));
  return ask(name == null ? `Default ${label.toLowerCase()}` : `${label} of ${name}`, "Save", [field(label, value), meaning], save);
}

/** Deletes one version, or the subject if `version` is null. @param {string} name @param {number | null} version @param {{permanent: boolean}} options */
export function deleteSchemas(name, version, { permanent }) {
  const title = `Delete ${version == null ? "" : `version ${version} of `}${name}`;
  const submit = () => (version == null ? post("delete-subject", { name, permanent }) : post("delete-version", { name, version, permanent }));
  if (permanent) return askForName(`${title} permanently`, "Delete permanently", name, "This cannot be undone. Records can no longer be decoded, unless another subject has their schema.", submit);

  const warning = "This is a soft deletion: existing records stay readable, but serializers no longer find what is deleted.";
  return version == null ? askForName(title, "Delete", name, warning, submit) : ask(title, "Delete", h("p", {}, warning), submit);
}
