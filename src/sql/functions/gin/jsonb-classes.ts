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
import type { JsonPath, PathNode } from "../../values/jsonpath-tree.ts";
import { withoutTrailingZeros } from "../../values/numeric-arithmetic.ts";
import { numericText } from "../../values/numeric-text.ts";
import type { Jsonb, JsonNode, SqlArray } from "../../values/sql-value.ts";
import {
  allOf,
  allTerms,
  anyOf,
  EVERY_ROW,
  type GinClass,
  hashOfTerm,
  TERMS_MAX,
  type TermQuery,
  termQuery,
} from "./gin-class.ts";

function scalarText(node: JsonNode): string {
  if (typeof node === "string") return `"${node}`;
  if (node === null || typeof node === "boolean") return String(node);
  return isNumber(node) ? numericText(withoutTrailingZeros(node)) : "";
}

const scalarTerm = (node: JsonNode, path: number | undefined): string =>
  hashOfTerm(scalarText(node), path).toString(36);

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
    } else terms.push(scalarTerm(node, path));
  }
  return terms;
}

/** The hash of the keys that lead to the items of a jsonpath. "unknown" after a wildcard or a method. */
type KeyPath = number | undefined | "unknown";

/** The keys of a node's items, and the condition under which it has any. `current`: the keys of `@`. */
function itemsOf(node: PathNode, current: KeyPath): { readonly path: KeyPath; readonly query: TermQuery } {
  if (node.type !== "chain")
    return { path: node.type === "$" ? undefined : node.type === "@" ? current : "unknown", query: EVERY_ROW };
  const base = itemsOf(node.base, current);
  const queries = [base.query];
  let { path } = base;
  for (const step of node.steps) {
    if (step.type === "filter") queries.push(whenTrue(step.predicate, path));
    else if (step.type === "key" && path !== "unknown") path = hashOfTerm(step.key, path);
    else if (step.type !== "[*]" && step.type !== "subscripts") path = "unknown";
  }
  return { path, query: allOf(queries) };
}

/** Only an equality with a literal yields a term. */
function whenTrue(node: PathNode, current: KeyPath): TermQuery {
  if (node.type === "junction")
    return (node.operator === "&&" ? allOf : anyOf)([whenTrue(node.left, current), whenTrue(node.right, current)]);
  if (node.type !== "comparison") return itemsOf(node.type === "exists" ? node.operand : node, current).query;
  const [items, other] = node.left.type === "literal" ? [node.right, node.left] : [node.left, node.right];
  const { path, query } = itemsOf(items, current);
  if (node.operator !== "==" || other.type !== "literal" || path === "unknown") return query;
  return allOf([termQuery(scalarTerm(other.value, path)), query]);
}

const pathSearches: GinClass["searches"] = {
  "@? jsonpath": ({ root }: JsonPath) => itemsOf(root, "unknown").query,
  "@@ jsonpath": ({ root }: JsonPath) => whenTrue(root, "unknown"),
};

const keyTerm = (key: string): string => `?${key}`;

function keyTerms(root: JsonNode): readonly string[] {
  const keys = isObject(root) ? [...root.keys()] : isList(root) ? root : [root];
  return keys.filter((key) => typeof key === "string").map(keyTerm);
}

const listedKeys = ({ items }: SqlArray): readonly string[] | undefined =>
  items.length > TERMS_MAX ? undefined : items.filter((item) => typeof item === "string").map(keyTerm);

export const jsonbPathClass: GinClass = {
  termsOf: ({ root }: Jsonb) => pathTerms(root),
  searches: { ...pathSearches, "@> jsonb": ({ root }: Jsonb) => allTerms(pathTerms(root)) },
};

export const jsonbClass: GinClass = {
  termsOf: ({ root }: Jsonb) => pathTerms(root)?.concat(keyTerms(root)),
  searches: {
    ...pathSearches,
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
