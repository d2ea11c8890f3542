// Records as JSON lines and as CSV.
import { isBinary, raw } from "./payload.js";

/** @typedef {{extension: string, head: string, line: (topic: string, record: Message) => string}} Exporter */

const COLUMNS = ["topic", "partition", "offset", "timestamp", "key", "key_encoding", "value", "value_encoding", "headers"];

/** The byte order mark makes spreadsheets read UTF-8. @type {Record<string, Exporter>} */
export const EXPORTERS = {
  "JSON lines": { extension: "jsonl", head: "", line: jsonLine },
  CSV: { extension: "csv", head: `\uFEFF${COLUMNS.join(",")}\r\n`, line: csvLine },
};

/** The content, and what it is. @param {Payload} it @returns {[string | null, "null" | "json" | "text" | "base64"]} */
export function content(it) {
  if (!it) return [null, "null"];
  if (it.decoded) return [it.decoded.json, "json"];
  return isBinary(it) ? [it.base64 ?? btoa(Array.from(raw(it), (byte) => String.fromCharCode(byte)).join("")), "base64"] : [it.text ?? "", "text"];
}

/** Members of a JSON object. Decoded JSON is inserted as it is, so no number loses a digit. @param {string} name @param {Payload} it */
function members(name, it) {
  const [text, encoding] = content(it);
  return `"${name}":${encoding === "json" ? text : JSON.stringify(text)},"${name}_encoding":"${encoding}"`;
}

const headers = (/** @type {Message} */ it) => `[${it.headers.map(([name, value]) => `{"name":${JSON.stringify(name)},${members("value", value)}}`).join(",")}]`;

/** @param {string} topic @param {Message} it */
function jsonLine(topic, it) {
  const place = `"topic":${JSON.stringify(topic)},"partition":${it.partition},"offset":${it.offset},"timestamp":${it.timestamp}`;
  return `{${place},${members("key", it.key)},${members("value", it.value)},"headers":${headers(it)}}\n`;
}

/** @param {string} topic @param {Message} it */
function csvLine(topic, it) {
  const date = new Date(Number(it.timestamp));
  const time = Number(it.timestamp) < 0 || Number.isNaN(date.getTime()) ? cell(String(it.timestamp)) : date.toISOString();
  // A spreadsheet keeps 15 digits.
  const offset = String(it.offset).length > 15 ? cell(String(it.offset)) : it.offset;
  return `${[cell(topic), it.partition, offset, time, ...[...content(it.key), ...content(it.value), headers(it)].map(cell)].join(",")}\r\n`;
}

/**
 * Quotes do not stop a spreadsheet from converting a cell to a formula, a number, a date or a boolean; a leading apostrophe does. Only
 * JSON and plain words go without one. To read the file in a program, remove one leading apostrophe from each cell that has it.
 */
function cell(/** @type {string | null} */ text) {
  if (!text) return "";
  const isConverted = /^(true|false|jan|feb|mar|apr|may|jun|jul|aug|sep|oct|nov|dec)[a-z]*[\s\d.,/-]*$/i.test(text);
  const isSafe = /^[\p{L}{[]/u.test(text) && !isConverted;
  return `"${isSafe ? "" : "'"}${text.replaceAll('"', '""')}"`;
}
