/** Functions and operators of json and jsonb. */

import { SqlError } from "../sql-error.ts";
import { jsonObject } from "../values/jsonb-order.ts";
import { isList, isObject, jsonbText, jsonString, prettyJsonb } from "../values/jsonb-text.ts";
import type { SqlEnvironment } from "../values/sql-environment.ts";
import type { SqlType } from "../values/sql-type.ts";
import { Jsonb, type JsonNode, type SqlArray, SqlRecord, type SqlValue } from "../values/sql-value.ts";
import {
  type CallTypes,
  type FunctionDefinition,
  fn,
  generic,
  lax,
  laxStable,
  operator,
  setOf,
  stable,
} from "./define-function.ts";
import { jsonItem, jsonMember, jsonSlices, kindOfJson, stringOfJson, unquoteJson } from "./json-slices.ts";
import {
  changeRoot,
  concatenateNodes,
  containsNode,
  deleteItem,
  deleteKeys,
  hasKey,
  isIndexStep,
  kindOfNode,
  nodeAt,
  withoutNulls,
} from "./jsonb-updates.ts";
import type { Evaluate } from "./resolved-call.ts";
import { toJsonKey, toJsonNode, toJsonText } from "./to-json.ts";

const wrap = (node: JsonNode | undefined): Jsonb | null => (node === undefined ? null : new Jsonb(node));

/** The text that ->> returns. */
const asText = (node: JsonNode | undefined): string | null =>
  node === undefined || node === null ? null : typeof node === "string" ? node : jsonbText(node);

const member = ({ root }: Jsonb, key: string): JsonNode | undefined => (isObject(root) ? root.get(key) : undefined);
/** A scalar is stored as a one-element array, which `->` exposes. */
const item = ({ root }: Jsonb, index: number): JsonNode | undefined =>
  isObject(root) ? undefined : (isList(root) ? root : [root]).at(index);
/** A path is an array of text. */
const stepsOf = ({ items }: SqlArray): readonly (string | null)[] => items as readonly (string | null)[];

function flat(path: SqlArray): readonly (string | null)[] {
  if (path.lengths.length > 1) throw new SqlError("2202E", "wrong number of array subscripts");
  return stepsOf(path);
}

function textAt(text: string, path: readonly (string | null)[]): string | null {
  let found: string | null = text.trim();
  for (const step of path) {
    if (found === null || step === null) return null;
    if (kindOfJson(found) !== "array") found = jsonMember(found, step);
    else found = isIndexStep(step) ? jsonItem(found, Number(step)) : null;
  }
  return found;
}

const paths: readonly FunctionDefinition[] = [
  operator("json -> text json", (_, text: string, key: string) => jsonMember(text, key)),
  operator("json -> int4 json", (_, text: string, index: number) => jsonItem(text, index)),
  operator("json ->> text text", (_, text: string, key: string) => unquoteOrNull(jsonMember(text, key))),
  operator("json ->> int4 text", (_, text: string, index: number) => unquoteOrNull(jsonItem(text, index))),
  operator("json #> text[] json", (_, text: string, path: SqlArray) => textAt(text, stepsOf(path))),
  operator("json #>> text[] text", (_, text: string, path: SqlArray) => unquoteOrNull(textAt(text, stepsOf(path)))),
  operator("jsonb -> text jsonb", (_, json: Jsonb, key: string) => wrap(member(json, key))),
  operator("jsonb -> int4 jsonb", (_, json: Jsonb, index: number) => wrap(item(json, index))),
  operator("jsonb ->> text text", (_, json: Jsonb, key: string) => asText(member(json, key))),
  operator("jsonb ->> int4 text", (_, json: Jsonb, index: number) => asText(item(json, index))),
  operator("jsonb #> text[] jsonb", (_, json: Jsonb, path: SqlArray) => wrap(nodeAt(json.root, stepsOf(path)))),
  operator("jsonb #>> text[] text", (_, json: Jsonb, path: SqlArray) => asText(nodeAt(json.root, stepsOf(path)))),
  fn("json_extract_path(json, variadic text) json", (_, text: string, ...path) =>
    textAt(text, path as (string | null)[]),
  ), // declared as text, here and below
  fn("json_extract_path_text(json, variadic text) text", (_, text: string, ...path) =>
    unquoteOrNull(textAt(text, path as (string | null)[])),
  ),
  fn("jsonb_extract_path(jsonb, variadic text) jsonb", (_, json: Jsonb, ...path) =>
    wrap(nodeAt(json.root, path as (string | null)[])),
  ),
  fn("jsonb_extract_path_text(jsonb, variadic text) text", (_, json: Jsonb, ...path) =>
    asText(nodeAt(json.root, path as (string | null)[])),
  ),
];

const unquoteOrNull = (text: string | null): string | null => (text === null ? null : unquoteJson(text));

const exists = (_: SqlEnvironment, json: Jsonb, key: string): boolean => hasKey(json.root, key);
const existsAny = (_: SqlEnvironment, json: Jsonb, keys: SqlArray): boolean =>
  stepsOf(keys).some((key) => key !== null && hasKey(json.root, key));
const existsAll = (_: SqlEnvironment, json: Jsonb, keys: SqlArray): boolean =>
  stepsOf(keys).every((key) => key === null || hasKey(json.root, key));

const mutators: readonly FunctionDefinition[] = [
  operator("jsonb || jsonb jsonb", (_, a: Jsonb, b: Jsonb) => new Jsonb(concatenateNodes(a.root, b.root))),
  operator("jsonb - text jsonb", (_, json: Jsonb, key: string) => new Jsonb(deleteKeys(json.root, [key]))),
  operator(
    "jsonb - text[] jsonb",
    (_, json: Jsonb, keys: SqlArray) => new Jsonb(deleteKeys(json.root, flat(keys) as string[])),
  ), // declared as text
  operator("jsonb - int4 jsonb", (_, json: Jsonb, index: number) => new Jsonb(deleteItem(json.root, index))),
  operator(
    "jsonb #- text[] jsonb",
    (_, json: Jsonb, path: SqlArray) => new Jsonb(changeRoot(json.root, flat(path), { type: "delete" })),
  ),
  operator("jsonb @> jsonb bool", (_, a: Jsonb, b: Jsonb) => containsNode(a.root, b.root)),
  operator("jsonb <@ jsonb bool", (_, a: Jsonb, b: Jsonb) => containsNode(b.root, a.root)),
  operator("jsonb ? text bool", exists),
  operator("jsonb ?| text[] bool", existsAny),
  operator("jsonb ?& text[] bool", existsAll),
  // For clients such as Knex, where `?` is a parameter placeholder.
  fn("jsonb_exists(jsonb, text) bool", exists),
  fn("jsonb_exists_any(jsonb, text[]) bool", existsAny),
  fn("jsonb_exists_all(jsonb, text[]) bool", existsAll),
  fn(
    "jsonb_set(jsonb_in jsonb, path text[], replacement jsonb, create_if_missing bool=) jsonb",
    (_, json: Jsonb, path: SqlArray, value: Jsonb, isCreated) =>
      new Jsonb(changeRoot(json.root, flat(path), { type: "set", value: value.root, isCreated: isCreated !== false })),
  ),
  fn(
    "jsonb_set_lax(jsonb_in jsonb, path text[], replacement jsonb, create_if_missing bool=, null_value_treatment text=) jsonb",
    (
      _,
      json: Jsonb | null,
      path: SqlArray | null,
      value: Jsonb | null,
      isCreated = true,
      treatment = "use_json_null",
    ) => {
      if (json === null || path === null || isCreated === null) return null;
      const action = value === null || treatment === null ? nullTreatmentOf(treatment) : "use_json_null";
      if (action === "return_target") return json;
      const set = { type: "set", value: value?.root ?? null, isCreated: isCreated === true } as const;
      return new Jsonb(changeRoot(json.root, flat(path), action === "delete_key" ? { type: "delete" } : set));
    },
    lax,
  ),
  fn(
    "jsonb_insert(jsonb_in jsonb, path text[], replacement jsonb, insert_after bool=) jsonb",
    (_, json: Jsonb, path: SqlArray, value: Jsonb, isAfter) =>
      new Jsonb(changeRoot(json.root, flat(path), { type: "insert", value: value.root, isAfter: isAfter === true })),
  ),
  fn("jsonb_strip_nulls(jsonb) jsonb", (_, json: Jsonb) => new Jsonb(withoutNulls(json.root))),
  fn("json_strip_nulls(json) json", (_, text: string) => stripText(text)),
  fn("jsonb_pretty(jsonb) text", (_, json: Jsonb) => prettyJsonb(json.root)),
];

function nullTreatmentOf(name: SqlValue): string {
  if (name === "delete_key" || name === "return_target" || name === "use_json_null") return name;
  if (name === "raise_exception") {
    throw new SqlError("22004", "JSON value must not be null", {
      detail: 'Exception was raised because null_value_treatment is "raise_exception".',
    });
  }
  const names = '"delete_key", "return_target", "use_json_null", or "raise_exception"';
  throw new SqlError("22023", `null_value_treatment must be ${names}`);
}

function stripText(text: string): string {
  const kind = kindOfJson(text);
  if (kind === "string") return jsonString(stringOfJson(text.trim()));
  if (kind !== "object" && kind !== "array") return text.trim();
  const parts = Array.from(jsonSlices(text)).flatMap((slice) => {
    if (slice.key === undefined) return [stripText(slice.text)];
    return kindOfJson(slice.text) === "null" ? [] : [`${jsonString(slice.key)}:${stripText(slice.text)}`];
  });
  return kind === "object" ? `{${parts.join(",")}}` : `[${parts.join(",")}]`;
}

const inspectors: readonly FunctionDefinition[] = [
  fn("json_typeof(json) text", (_, text: string) => kindOfJson(text)),
  fn("jsonb_typeof(jsonb) text", (_, json: Jsonb) => kindOfNode(json.root)),
  fn("json_array_length(json) int4", (_, text: string) => {
    checkArrayLength(kindOfJson(text));
    return Array.from(jsonSlices(text)).length;
  }),
  fn("jsonb_array_length(jsonb) int4", (_, { root }: Jsonb) => {
    checkArrayLength(kindOfNode(root));
    return isList(root) ? root.length : 0;
  }),
];

function checkArrayLength(kind: string): void {
  if (kind === "array") return;
  throw new SqlError("22023", `cannot get array length of a ${kind === "object" ? "non-array" : "scalar"}`);
}

/** PostgreSQL words the error differently for each function. */
function checkKind(name: string, kind: string, expected: "object" | "array"): void {
  if (kind === expected) return;
  const other = kind === "array" ? "an array" : kind === "object" ? "an object" : "a scalar";
  const isBinary = name.startsWith("jsonb");
  let message = `cannot call ${name} on ${other}`;
  if (expected === "array") {
    if (isBinary) message = `cannot extract elements from ${other}`;
    else if (kind === "object") message = `cannot call ${name} on a non-array`;
  } else if (!name.endsWith("keys")) {
    if (isBinary) message = `cannot call ${name} on a non-object`;
    else message = kind === "array" ? "cannot deconstruct an array as an object" : "cannot deconstruct a scalar";
  }
  throw new SqlError("22023", message);
}

const TEXT = 25;
const oids = { json: 114, jsonb: 3802 } as const;
const keyAndValue = (key: string, value: SqlValue, valueOid: number): SqlRecord =>
  new SqlRecord([key, value], [TEXT, valueOid], ["key", "value"]);

const sets: readonly FunctionDefinition[] = (["json", "jsonb"] as const).flatMap((type) => {
  const membersOf = function* (name: string, value: SqlValue): Iterable<readonly [string, SqlValue, string | null]> {
    if (type === "json") {
      checkKind(name, kindOfJson(value as string), "object");
      for (const { key = "", text } of jsonSlices(value as string)) yield [key, text, unquoteJson(text)];
    } else {
      const { root } = value as Jsonb; // guaranteed by the type, here and below
      checkKind(name, kindOfNode(root), "object");
      if (isObject(root)) for (const [key, node] of root) yield [key, new Jsonb(node), asText(node)];
    }
  };
  const itemsOf = function* (name: string, value: SqlValue): Iterable<readonly [SqlValue, string | null]> {
    if (type === "json") {
      checkKind(name, kindOfJson(value as string), "array");
      for (const { text } of jsonSlices(value as string)) yield [text, unquoteJson(text)];
    } else {
      const { root } = value as Jsonb;
      checkKind(name, kindOfNode(root), "array");
      if (isList(root)) for (const node of root) yield [new Jsonb(node), asText(node)];
    }
  };
  return [
    setOf(
      `${type}_each(from_json ${type}) key text, value ${type}`,
      () =>
        function* (_, value) {
          for (const [key, inner] of membersOf(`${type}_each`, value as SqlValue))
            yield keyAndValue(key, inner, oids[type]);
        },
    ),
    setOf(
      `${type}_each_text(from_json ${type}) key text, value text`,
      () =>
        function* (_, value) {
          for (const [key, , text] of membersOf(`${type}_each_text`, value as SqlValue))
            yield keyAndValue(key, text, TEXT);
        },
    ),
    setOf(
      `${type}_object_keys(${type}) text`,
      () =>
        function* (_, value) {
          for (const [key] of membersOf(`${type}_object_keys`, value as SqlValue)) yield key;
        },
    ),
    setOf(
      `${type}_array_elements(from_json ${type}) value ${type}`,
      () =>
        function* (_, value) {
          for (const [inner] of itemsOf(`${type}_array_elements`, value as SqlValue)) yield inner;
        },
    ),
    setOf(
      `${type}_array_elements_text(from_json ${type}) value text`,
      () =>
        function* (_, value) {
          for (const [, text] of itemsOf(`${type}_array_elements_text`, value as SqlValue)) yield text;
        },
    ),
  ];
});

type Pairs = readonly (readonly [string, SqlValue, SqlType])[];

function pairsOf(name: string, args: readonly SqlValue[], { typeOf }: CallTypes, environment: SqlEnvironment): Pairs {
  if (args.length % 2 !== 0) {
    throw new SqlError("22023", "argument list must have even number of elements", {
      hint: `The arguments of ${name}() must consist of alternating keys and values.`,
    });
  }
  const pairs: (readonly [string, SqlValue, SqlType])[] = [];
  for (let i = 0; i < args.length; i += 2) {
    const ofJsonb = name.startsWith("jsonb") ? `argument ${i + 1}: key` : undefined;
    pairs.push([toJsonKey(args[i] ?? null, typeOf(i), environment, ofJsonb), args[i + 1] ?? null, typeOf(i + 1)]);
  }
  return pairs;
}

/** Keys and values as text: in one array of both, in an array of pairs, or in two arrays. */
function textPairs(keys: SqlArray, values: SqlArray | undefined): readonly (readonly [string, string | null])[] {
  const invalid = (message: string): SqlError => new SqlError("2202E", message);
  const dimensions = keys.lengths.length;
  if (values === undefined ? dimensions > 2 : dimensions > 1 || dimensions !== values.lengths.length) {
    throw invalid("wrong number of array subscripts");
  }
  if (values !== undefined && keys.items.length !== values.items.length) throw invalid("mismatched array dimensions");
  if (values === undefined && keys.lengths.length === 2 && keys.lengths[1] !== 2)
    throw invalid("array must have two columns");
  if (values === undefined && keys.items.length % 2 !== 0) throw invalid("array must have even number of elements");
  const all = values === undefined ? keys.items : keys.items.flatMap((key, i) => [key, values.items[i] ?? null]);
  const pairs: (readonly [string, string | null])[] = [];
  for (let i = 0; i < all.length; i += 2) {
    const key = all[i] ?? null;
    if (key === null) throw new SqlError("22004", "null value not allowed for object key");
    pairs.push([key as string, (all[i + 1] ?? null) as string | null]); // declared as text
  }
  return pairs;
}

function toJson({ typeOf }: CallTypes): Evaluate {
  return (env, value) => toJsonText(value, typeOf(0), env);
}

/** With `isPretty`, each item of the outermost array or object starts a line. */
function toJsonLines({ typeOf }: CallTypes): Evaluate {
  return (env, value, isPretty) => toJsonText(value, typeOf(0), env, isPretty === true ? ",\n " : ",");
}

const constructors: readonly FunctionDefinition[] = [
  generic("to_json(anyelement) json", toJson, stable),
  generic("row_to_json(record, bool=) json", toJsonLines, stable),
  generic("array_to_json(anyarray, bool=) json", toJsonLines, stable),
  generic(
    "to_jsonb(anyelement) jsonb",
    ({ typeOf }) =>
      (env, value) =>
        new Jsonb(toJsonNode(value, typeOf(0), env)),
    stable,
  ),
  fn("json_build_object() json", () => "{}", laxStable),
  fn("jsonb_build_object() jsonb", () => new Jsonb(new Map()), laxStable),
  fn("json_build_array() json", () => "[]", laxStable),
  fn("jsonb_build_array() jsonb", () => new Jsonb([]), laxStable),
  generic(
    "json_build_object(variadic any) json",
    (call) =>
      (env, ...args) => {
        const pairs = pairsOf("json_build_object", args, call, env);
        return `{${pairs.map(([key, value, type]) => `${jsonString(key)} : ${toJsonText(value, type, env)}`).join(", ")}}`;
      },
    laxStable,
  ),
  generic(
    "jsonb_build_object(variadic any) jsonb",
    (call) =>
      (env, ...args) => {
        const pairs = pairsOf("jsonb_build_object", args, call, env);
        return new Jsonb(jsonObject(pairs.map(([key, value, type]) => [key, toJsonNode(value, type, env)] as const)));
      },
    laxStable,
  ),
  generic(
    "json_build_array(variadic any) json",
    ({ typeOf }) =>
      (env, ...args) =>
        `[${args.map((value, i) => toJsonText(value, typeOf(i), env)).join(", ")}]`,
    laxStable,
  ),
  generic(
    "jsonb_build_array(variadic any) jsonb",
    ({ typeOf }) =>
      (env, ...args) =>
        new Jsonb(args.map((value, i) => toJsonNode(value, typeOf(i), env))),
    laxStable,
  ),
  fn("json_object(text[], text[]=) json", (_, keys: SqlArray, values) => {
    const pairs = textPairs(keys, values as SqlArray | undefined); // declared as an array, here and below
    return `{${pairs.map(([key, value]) => `${jsonString(key)} : ${value === null ? "null" : jsonString(value)}`).join(", ")}}`;
  }),
  fn(
    "jsonb_object(text[], text[]=) jsonb",
    (_, keys: SqlArray, values) => new Jsonb(jsonObject(textPairs(keys, values as SqlArray | undefined))),
  ),
];

export const jsonFunctions: readonly FunctionDefinition[] = [
  ...paths,
  ...mutators,
  ...inspectors,
  ...sets,
  ...constructors,
];
