/** The parts of a JSON document that text search reads. Keys and values of `json` stay in their written order. */
import { SqlError } from "../../sql-error.ts";
import { isList, isObject, jsonbText, jsonString } from "../../values/jsonb-text.ts";
import { Jsonb, type JsonNode } from "../../values/sql-value.ts";
import { stringOfJson } from "../json-slices.ts";

const KINDS = ["string", "numeric", "boolean", "key"] as const;
export type PartKind = (typeof KINDS)[number];

/** The filter of `jsonb_to_tsvector`. */
export function kindsOf({ root }: Jsonb): readonly PartKind[] {
  if (isObject(root)) throw new SqlError("22023", "wrong flag type, only arrays and scalars are allowed");
  const hint = 'Possible values are: "string", "numeric", "boolean", "key", and "all".';
  return (isList(root) ? root : [root]).flatMap((flag) => {
    if (typeof flag !== "string") throw new SqlError("22023", "flag array element is not a string", { hint });
    const found = KINDS.filter((kind) => flag.toLowerCase() === kind || flag.toLowerCase() === "all");
    if (found.length === 0) throw new SqlError("22023", `wrong flag in flag array: "${flag}"`, { hint });
    return found;
  });
}

const NON_STRING = /[^\s"[\]{},:]+|\S/y;

/** The tokens of valid JSON. */
function* partsOf(json: string): Generator<{ readonly kind: PartKind | undefined; readonly text: string }> {
  const after = (from: number): number => {
    let at = from;
    while (at < json.length && json.charCodeAt(at) <= 0x20) at++;
    return at;
  };
  for (let at = after(0); at < json.length;) {
    let end = at + 1;
    if (json[at] === '"') {
      while (end < json.length && json[end] !== '"') end += json[end] === "\\" ? 2 : 1;
      yield { kind: json[after(++end)] === ":" ? "key" : "string", text: json.slice(at, end) };
    } else {
      NON_STRING.lastIndex = at;
      const text = NON_STRING.exec(json)?.[0] ?? " ";
      end = at + text.length;
      yield { kind: /^[tf]/.test(text) ? "boolean" : /^[\d-]/.test(text) ? "numeric" : undefined, text };
    }
    at = after(end);
  }
}

export function* textsOf(document: string | Jsonb, kinds: readonly PartKind[]): Generator<string> {
  for (const { kind, text } of partsOf(typeof document === "string" ? document : jsonbText(document.root))) {
    if (kind !== undefined && kinds.includes(kind)) yield text.startsWith('"') ? stringOfJson(text) : text;
  }
}

function mapNode(node: JsonNode, map: (text: string) => string): JsonNode {
  if (isList(node)) return node.map((item) => mapNode(item, map));
  if (isObject(node)) return new Map(Array.from(node, ([key, value]) => [key, mapNode(value, map)]));
  return typeof node === "string" ? map(node) : node;
}

/** Replaces the string values. `json` loses its white space. */
export function mapStrings(document: string | Jsonb, map: (text: string) => string): string | Jsonb {
  if (typeof document !== "string") return new Jsonb(mapNode(document.root, map));
  return Array.from(partsOf(document), ({ kind, text }) => {
    if (kind !== "string" && kind !== "key") return text;
    return jsonString(kind === "key" ? stringOfJson(text) : map(stringOfJson(text)));
  }).join("");
}
