// Keys, values and headers as decoded JSON, text or hex.
import { bytes, h } from "./parts.js";

export const FORMATS = { auto: "Automatic", text: "Text", hex: "Hex" };
/** @type {Record<string, string>} */
export const FORMAT_NAMES = { AVRO: "Avro", PROTOBUF: "Protobuf", JSON: "JSON Schema", RAW_PROTOBUF: "Protobuf without a schema", INTEGER: "Big-endian integer", GROUP: "Group coordinator record" };

/** Serialized numbers and Avro are often valid UTF-8, but have control characters. */
const BINARY = /[^\P{Cc}\t\n\r]/u;
const DUMP_WIDTH = 16;

/** One line of at most `length` characters. @param {Payload} it @param {string} format @param {number} length */
export function preview(it, format, length) {
  const json = format === "auto" && it?.decoded?.json;
  if (!it || !(json || it.bytes)) return it ? "(empty)" : "(null)";
  const line = json || (isHex(it, format) ? `hex ${hex(raw(it).subarray(0, length))}` : text(it));
  return line.length > length ? `${line.slice(0, length - 1)}…` : line;
}

/** All that the broker has sent. @param {Payload} it @param {string} format */
export function expanded(it, format) {
  if (format === "auto" && it?.decoded) return block([indented(it.decoded.json), it.decoded.cut && "\n…"]);
  if (!it?.bytes) return block(preview(it, format, 0));
  const rest = it.cut && `\n… (${bytes(it.bytes)} in all)`;
  return isHex(it, format) ? block([dump(raw(it)), rest], "dump") : block([indented(text(it)), rest]);
}

/** It scrolls if it is long, so it takes the keyboard's focus. @param {Content} content */
export const block = (content, kind = "") => h("pre", { class: kind, tabindex: 0 }, content);

/** @param {NonNullable<Payload>} it @param {string} format */
const isHex = (it, format) => (format === "auto" ? isBinary(it) : format === "hex");

/** @param {NonNullable<Payload>} it */
export const isBinary = (it) => it.text === undefined || BINARY.test(it.text);

/** @param {NonNullable<Payload>} it */
export const raw = (it) => (it.base64 === undefined ? new TextEncoder().encode(it.text) : Uint8Array.from(atob(it.base64), (byte) => byte.charCodeAt(0)));

/** @param {NonNullable<Payload>} it */
const text = (it) => it.text ?? new TextDecoder().decode(raw(it));

const hex = (/** @type {Uint8Array} */ data) => Array.from(data, (byte) => byte.toString(16).padStart(2, "0")).join(" ");

/** Position, bytes and ASCII, like `hexdump -C`. */
function dump(/** @type {Uint8Array} */ data) {
  const lines = [];
  for (let position = 0; position < data.length; position += DUMP_WIDTH) {
    const row = data.subarray(position, position + DUMP_WIDTH);
    const ascii = String.fromCharCode(...row).replace(/[^ -~]/g, ".");
    lines.push(`${position.toString(16).padStart(4, "0")}  ${hex(row).padEnd(DUMP_WIDTH * 3)}|${ascii}|`);
  }
  return lines.join("\n");
}

/** JSON with a line for each field. Its tokens stay as they were written, so no number loses a digit. */
export function indented(/** @type {string} */ text) {
  try {
    JSON.parse(text);
  } catch {
    return text;
  }
  let depth = 0;
  const line = (/** @type {number} */ step) => `\n${"  ".repeat(Math.min(40, (depth += step)))}`;
  return text.replace(/"(?:[^"\\]|\\.)*"|\{\s*\}|\[\s*\]|[{}[\],:]|\s+/g, (token) => {
    if (token === "{" || token === "[") return token + line(1);
    if (token === "}" || token === "]") return line(-1) + token;
    return token === "," ? token + line(0) : token === ":" ? ": " : token.trim();
  });
}
