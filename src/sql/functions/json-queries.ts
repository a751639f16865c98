/**
 * Evaluates JSON_EXISTS, JSON_QUERY and JSON_VALUE, and finds the rows of JSON_TABLE.
 * Source  PostgreSQL 17, sections 9.16.3 and 9.16.4 of its documentation.
 */
import { isInputError, SqlError } from "../sql-error.ts";
import { isList, isObject, jsonbText } from "../values/jsonb-text.ts";
import type { JsonPath } from "../values/jsonpath-tree.ts";
import { numericOf } from "../values/numeric-arithmetic.ts";
import { type CompositeField, isComposite } from "../values/record-type.ts";
import type { SqlEnvironment } from "../values/sql-environment.ts";
import { builtinNameOf, type SqlType } from "../values/sql-type.ts";
import { Jsonb, type JsonNode, type SqlValue } from "../values/sql-value.ts";
import { valueOfJson } from "./json-records.ts";
import { type Failure, type Item, PathEvaluation } from "./jsonpath-evaluation.ts";
import { PathTime, pathTimeOf, sqlTextOf } from "./jsonpath-times.ts";
import { toJsonNode } from "./to-json.ts";

/** The names and types in PASSING. */
export type Passed = readonly Pick<CompositeField, "name" | "type">[];

export interface JsonQuery {
  readonly name: "JSON_EXISTS" | "JSON_QUERY" | "JSON_VALUE";
  /** For a column of JSON_TABLE. */
  readonly column: string | undefined;
  /** It is no domain. */
  readonly type: SqlType;
  readonly typmod: number;
  readonly wrapper: "none" | "conditional" | "unconditional";
  readonly omitsQuotes: boolean;
}

/** What ON EMPTY and ON ERROR handle. */
export type QueryOutcome =
  | { readonly type: "value"; readonly value: SqlValue }
  | { readonly type: "empty" | "error"; readonly failure: Failure };

export const errorOf = (failure: Failure): SqlError =>
  failure instanceof SqlError ? failure : new SqlError(failure.sqlState, failure.message, { hint: failure.hint });

/** The first of several values with one name counts. */
export const variablesOf = (
  passed: Passed,
  values: readonly SqlValue[],
  environment: SqlEnvironment,
): ReadonlyMap<string, Item> =>
  new Map(
    passed
      .map(({ name, type }, i) => {
        const value = values[i] ?? null;
        return [name, pathTimeOf(value, type) ?? toJsonNode(value, type, environment)] as const;
      })
      .toReversed(),
  );

const nodeOf = (item: Item): JsonNode => (item instanceof PathTime ? item.text : item);
const isJson = (type: SqlType): boolean => /^jsonb?$/.test(builtinNameOf(type) ?? "");

/** Converts a result of JSON_QUERY. */
export function convertJson(
  node: JsonNode,
  { type, typmod, omitsQuotes }: Pick<JsonQuery, "type" | "typmod" | "omitsQuotes">,
  environment: SqlEnvironment,
): SqlValue {
  if (omitsQuotes) return type.parse(typeof node === "string" ? node : jsonbText(node), typmod, environment);
  if (builtinNameOf(type) === "jsonb") return new Jsonb(node);
  if (type.element === undefined && !isComposite(type)) return type.parse(jsonbText(node), typmod, environment);
  if (type.element !== undefined && !isList(node)) throw new SqlError("22P02", "expected JSON array");
  if (!isList(node) && !isObject(node)) throw new SqlError("22023", "cannot call populate_composite on a scalar");
  return valueOfJson(jsonbText(node), { name: "", type, typmod }, environment, null, undefined);
}

function convertScalar(item: Item, query: JsonQuery, environment: SqlEnvironment): SqlValue {
  const { type, typmod } = query;
  if (item === null) return null;
  if (isJson(type)) return convertJson(nodeOf(item), query, environment);
  if (item instanceof PathTime) return type.parse(sqlTextOf(item, environment), typmod, environment);
  const text = typeof item === "boolean" ? String(item).charAt(0) : typeof item === "string" ? item : jsonbText(item);
  return type.parse(text, typmod, environment);
}

/** Converts a result of EXISTS. */
export const convertTruth = (truth: boolean, query: JsonQuery, environment: SqlEnvironment): SqlValue =>
  convertJson(builtinNameOf(query.type) === "int4" ? numericOf(Number(truth)) : truth, query, environment);

function converted(convert: () => SqlValue): QueryOutcome {
  try {
    return { type: "value", value: convert() };
  } catch (error) {
    if (isInputError(error)) return { type: "error", failure: error };
    throw error;
  }
}

export function runQuery(
  query: JsonQuery,
  { root }: Jsonb,
  path: JsonPath,
  variables: ReadonlyMap<string, Item>,
  environment: SqlEnvironment,
): QueryOutcome {
  const { name, column, wrapper } = query;
  const evaluation = new PathEvaluation(path, root, { variables, usesTimeZone: true }, environment);
  if (name === "JSON_EXISTS") {
    const truth = evaluation.exists();
    if (typeof truth !== "boolean") return { type: "error", failure: truth };
    return converted(() => convertTruth(truth, query, environment));
  }
  const items: Item[] = [];
  const failure = evaluation.collect(items);
  if (failure !== undefined) return { type: "error", failure };
  const [first] = items;
  if (first === undefined) {
    const message = `no SQL/JSON item found for specified path${column === undefined ? "" : ` of column "${column}"`}`;
    return { type: "empty", failure: { sqlState: "22035", message } };
  }
  const mustReturn = (sqlState: string, what: string, hint?: string): QueryOutcome => {
    const place = column === undefined ? `in ${name}` : `for column "${column}"`;
    return { type: "error", failure: { sqlState, message: `JSON path expression ${place} must return ${what}`, hint } };
  };
  if (name === "JSON_VALUE") {
    if (items.length > 1) return mustReturn("22034", "single scalar item");
    if (isList(nodeOf(first)) || isObject(nodeOf(first))) return mustReturn("2203F", "single scalar item");
    return converted(() => convertScalar(first, query, environment));
  }
  if (items.length > 1 && wrapper === "none") {
    const hint = "Use the WITH WRAPPER clause to wrap SQL/JSON items into an array.";
    return mustReturn("22034", "single item when no wrapper is requested", hint);
  }
  const node = items.length > 1 || wrapper === "unconditional" ? items.map(nodeOf) : nodeOf(first);
  return converted(() => convertJson(node, query, environment));
}

/** The row path of JSON_TABLE, or a NESTED PATH. A row has its item at `at`, and its ordinality after that. */
export interface RowPath {
  readonly path: JsonPath;
  readonly at: number;
  readonly nested: readonly RowPath[];
}

export interface TableScan {
  readonly variables: ReadonlyMap<string, Item>;
  readonly environment: SqlEnvironment;
  /** ERROR ON ERROR */
  readonly raises: boolean;
}

/** Extends `outer`. Nested paths are joined as by LEFT JOIN, and siblings as by UNION ALL. */
export function* tableRows(
  { path, at, nested }: RowPath,
  root: JsonNode,
  outer: readonly SqlValue[],
  scan: TableScan,
): Iterable<readonly SqlValue[]> {
  const { variables, environment, raises } = scan;
  const items: Item[] = [];
  const failure = new PathEvaluation(path, root, { variables, usesTimeZone: true }, environment).collect(items);
  if (failure !== undefined && raises) throw errorOf(failure);
  for (const [i, item] of failure === undefined ? items.entries() : []) {
    const row = outer.toSpliced(at, 2, new Jsonb(nodeOf(item)), i + 1);
    let isMatched = false;
    for (const inner of nested) {
      for (const joined of tableRows(inner, nodeOf(item), row, scan)) {
        isMatched = true;
        yield joined;
      }
    }
    if (!isMatched) yield row;
  }
}
