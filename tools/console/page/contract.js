// A version's metadata and rules. The registry stores them unchecked, so nothing here assumes their shape.
import { h } from "./parts.js";
import { table, textual } from "./table.js";

const PHASES = { domainRules: "domain", migrationRules: "migration", encodingRules: "encoding" };
const RULE_COLUMNS = ["name", "kind", "type", "mode", "expr"];

/** @param {unknown} it @returns {Record<string, unknown>} */
const members = (it) => (typeof it === "object" && it ? { ...it } : {});

/** @param {unknown} it @returns {unknown[]} */
const items = (it) => (Array.isArray(it) ? it : []);

/** @param {unknown} it @returns {string} */
const text = (it) => (it == null ? "–" : typeof it === "string" ? it : Array.isArray(it) ? it.map(text).join(", ") : JSON.stringify(it));

/** Kind, name and value. The values of sensitive properties are withheld. @param {unknown} metadata */
function metadataRows(metadata) {
  const { properties, tags, sensitive } = members(metadata);
  return [
    ...Object.entries(members(properties)).map(([name, value]) => ["property", name, items(sensitive).includes(name) ? "(sensitive)" : text(value)]),
    ...Object.entries(members(tags)).map(([path, value]) => ["tags", path, text(value)]),
  ];
}

/** @param {unknown} rules */
const ruleRows = (rules) => Object.entries(PHASES).flatMap(([key, phase]) => items(members(rules)[key]).map((rule) => ({ phase, rule: members(rule) })));

/** @param {Record<string, unknown>} rule */
const otherFields = (rule) => Object.entries(rule).filter(([name, value]) => !RULE_COLUMNS.includes(name) && value != null && value !== false).map(([name, value]) => `${name}: ${text(value)}`);

/** @param {{metadata: unknown, rules: unknown}} version */
export function contract(version) {
  const [metadata, rules] = [metadataRows(version.metadata), ruleRows(version.rules)];
  return [
    metadata.length > 0 && [h("h2", {}, "Metadata"), table("Metadata", metadata, [textual("Kind", (it) => it[0]), textual("Name", (it) => it[1]), textual("Value", (it) => it[2])])],
    rules.length > 0 && [h("h2", {}, "Rules"), table("Rules", rules, [
      textual("Name", (it) => text(it.rule.name)),
      textual("Phase", (it) => it.phase),
      textual("Kind", (it) => text(it.rule.kind)),
      textual("Type", (it) => text(it.rule.type)),
      textual("Mode", (it) => text(it.rule.mode)),
      { title: "Expression", cell: (it) => h("code", {}, text(it.rule.expr)) },
      { title: "Other", cell: (it) => otherFields(it.rule).map((line) => h("div", {}, line)) },
    ])],
  ];
}

/** The same as lines of a diff. @param {{metadata: unknown, rules: unknown}} version */
export const contractLines = (version) => [
  ...metadataRows(version.metadata).map(([kind, name, value]) => `${kind} ${name}: ${value}`),
  ...ruleRows(version.rules).map(({ phase, rule }) => `${phase} rule: ${JSON.stringify(rule)}`),
];
