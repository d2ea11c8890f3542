// Syntax highlighting of JSON and Protobuf. Tokens become text nodes, as all text does.
import { h } from "./parts.js";

/** A longer text stays plain, because each token is an element. */
const LENGTH_MAX = 200_000;

/** A group's name is the class of its tokens. An unterminated token ends with its line or the text, so that no match backtracks. */
const JSON_TOKENS = /(?<string>"(?:[^"\\\n]|\\.)*"?)(?<key>\s*:)?|(?<literal>-?\b\d[\d.eE+-]*|\b(?:true|false|null)\b)/g;
const KEYWORDS = "syntax edition package import public weak option message enum oneof map service rpc returns stream extend extensions reserved repeated optional required";
const SCALARS = "double float [su]?int(?:32|64) s?fixed(?:32|64) bool string bytes";
const PROTOBUF_TOKENS = new RegExp([
  String.raw`(?<comment>//.*|/\*[^]*?(?:\*/|$))`,
  String.raw`(?<string>"(?:[^"\\\n]|\\.)*"?|'(?:[^'\\\n]|\\.)*'?)`,
  String.raw`(?<literal>-?\b\d[\w.]*|\b(?:true|false)\b)`,
  // A field can be named like a keyword.
  String.raw`(?<![\w.])(?<keyword>syntax|edition|(?:${`${KEYWORDS} ${SCALARS}`.replaceAll(" ", "|")})(?! *=))(?![\w.])`,
].join("|"), "g");

/** The content of each line, without its line break. @param {string} text @param {string} format @returns {Content[]} */
export function highlightLines(text, format) {
  if (text.length > LENGTH_MAX) return text.split("\n");

  /** @type {Content[][]} */
  const lines = [[]];
  const add = (/** @type {string} */ token, /** @type {string | undefined} */ kind) => token.split("\n").forEach((part, index) => {
    if (index > 0) lines.push([]);
    if (part) lines[lines.length - 1].push(kind ? h("span", { class: `token-${kind}` }, part) : part);
  });

  let end = 0;
  for (const match of text.matchAll(format === "PROTOBUF" ? PROTOBUF_TOKENS : JSON_TOKENS)) {
    add(text.slice(end, match.index), undefined);
    add(match[0], Object.entries(match.groups ?? {}).findLast(([, token]) => token !== undefined)?.[0]);
    end = match.index + match[0].length;
  }
  add(text.slice(end), undefined);
  return lines;
}

/** @param {string} text @param {string} format */
export function highlighted(text, format) {
  const element = h("pre", { class: "card" });
  // Line by line, since a call cannot take the tokens of a large schema as its arguments.
  highlightLines(text, format).forEach((line, index) => element.append(h("span", {}, index > 0 && "\n", line)));
  return element;
}
