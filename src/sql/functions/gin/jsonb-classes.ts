/**
 * The GIN operator classes of jsonb.
 * Source  PostgreSQL's documentation, "jsonb Indexing", for the operators and the idea of hashed paths.
 *
 * Both classes have one term for each scalar: a hash of the object keys that lead to it, and of the scalar. Arrays add
 * nothing to a path. `jsonb_ops` also has a term for each string that `?` finds, which is at the top level.
 *
 *     {"a": [{"b": 1}, 2]}      hash(a, b, 1)   hash(a, 2)   ?a
 */
import { isList, isNumber, isObject } from "../../values/jsonb-text.ts";
import { withoutTrailingZeros } from "../../values/numeric-arithmetic.ts";
import { numericText } from "../../values/numeric-text.ts";
import type { Jsonb, JsonNode, SqlArray } from "../../values/sql-value.ts";
import { allTerms, anyOf, EVERY_ROW, type GinClass, hashOfTerm, TERMS_MAX, termQuery } from "./gin-class.ts";

function scalarText(node: JsonNode): string {
  if (typeof node === "string") return `"${node}`;
  if (node === null || typeof node === "boolean") return String(node);
  return isNumber(node) ? numericText(withoutTrailingZeros(node)) : "";
}

function pathTerms(root: JsonNode): string[] | undefined {
  const terms: string[] = [];
  const open: (readonly [JsonNode, number | undefined])[] = [[root, undefined]];
  for (let nodes = 1, next = open.pop(); next !== undefined; next = open.pop()) {
    const [node, path] = next;
    if (isList(node)) {
      if ((nodes += node.length) > 2 * TERMS_MAX) return undefined;
      for (const item of node) open.push([item, path]);
    } else if (isObject(node)) {
      if ((nodes += node.size) > 2 * TERMS_MAX) return undefined;
      for (const [key, value] of node) open.push([value, hashOfTerm(key, path)]);
    } else terms.push(hashOfTerm(scalarText(node), path).toString(36));
  }
  return terms;
}

const keyTerm = (key: string): string => `?${key}`;

function keyTerms(root: JsonNode): readonly string[] {
  const keys = isObject(root) ? [...root.keys()] : isList(root) ? root : [root];
  return keys.filter((key) => typeof key === "string").map(keyTerm);
}

const listedKeys = ({ items }: SqlArray): readonly string[] | undefined =>
  items.length > TERMS_MAX ? undefined : items.filter((item) => typeof item === "string").map(keyTerm);

export const jsonbPathClass: GinClass = {
  termsOf: ({ root }: Jsonb) => pathTerms(root),
  searches: { "@> jsonb": ({ root }: Jsonb) => allTerms(pathTerms(root)) },
};

export const jsonbClass: GinClass = {
  termsOf: ({ root }: Jsonb) => pathTerms(root)?.concat(keyTerms(root)),
  searches: {
    "@> jsonb": ({ root }: Jsonb) => {
      const terms = pathTerms(root);
      return allTerms(terms?.length === 0 ? keyTerms(root) : terms);
    },
    "? text": (key: string) => termQuery(keyTerm(key)),
    "?& _text": (keys: SqlArray) => allTerms(listedKeys(keys)),
    "?| _text": (keys: SqlArray) => {
      const terms = listedKeys(keys);
      return terms === undefined ? EVERY_ROW : anyOf(terms.map(termQuery));
    },
  },
};
