/**
 * The functions, operators and casts of hstore.
 * Source  PostgreSQL 15, tables F.7 and F.8.
 */
import { compareBytes } from "../../base/bytes.ts";
import {
  type CallTypes,
  type FunctionDefinition,
  fn,
  generic,
  genericOperator,
  lax,
  type Options,
  operator,
  setOf,
} from "../functions/define-function.ts";
import type { Evaluate } from "../functions/resolved-call.ts";
import { notSupported, SqlError } from "../sql-error.ts";
import { parseJson } from "../values/json-parser.ts";
import { jsonbText, jsonString } from "../values/jsonb-text.ts";
import { isComposite } from "../values/record-type.ts";
import type { SqlEnvironment } from "../values/sql-environment.ts";
import { builtinNameOf, requireType } from "../values/sql-type.ts";
import { Jsonb, SqlArray, SqlRecord, type SqlValue } from "../values/sql-value.ts";
import { textType } from "../values/text-types.ts";
import type { ExtensionContents } from "./define-extension.ts";
import { checkedKey, Hstore, hstoreType, type Pair, sortKey } from "./hstore-type.ts";

/** The items of a `text[]`. */
const textsOf = ({ items }: SqlArray): readonly (string | null)[] => items as readonly (string | null)[];
const keysOf = (array: SqlArray): readonly string[] => textsOf(array).filter((key) => key !== null);

const filtered = ({ pairs }: Hstore, keeps: (key: string, value: string | null) => boolean): Hstore =>
  new Hstore([...pairs].filter(([key, value]) => keeps(key, value)));

function withKeys(store: Hstore, array: SqlArray, areKept: boolean): Hstore {
  const keys = new Set(keysOf(array));
  return filtered(store, (key) => keys.has(key) === areKept);
}

const contains = (a: Hstore, b: Hstore): boolean => [...b.pairs].every(([key, value]) => a.pairs.get(key) === value);
const fetchValue: Evaluate = (_, { pairs }: Hstore, key: string) => pairs.get(key) ?? null;
const compare = (a: Hstore, b: Hstore): number => Math.sign(compareBytes(sortKey(a), sortKey(b)));

const wrongShape = (message = "wrong number of array subscripts"): SqlError => new SqlError("2202E", message);

function ofArray(_: unknown, array: SqlArray): Hstore {
  const { lengths } = array;
  if (lengths.length > 2) throw wrongShape();
  if (lengths.length === 2 && lengths[1] !== 2) throw wrongShape("array must have two columns");
  const texts = textsOf(array);
  if (texts.length % 2 !== 0) throw wrongShape("array must have even number of elements");
  const pairAt = (i: number): Pair => [checkedKey(texts[2 * i] ?? null), texts[2 * i + 1] ?? null];
  return Hstore.of(Array.from({ length: texts.length / 2 }, (_item, i) => pairAt(i)));
}

function ofArrays(_: unknown, keys: SqlArray | null, values: SqlArray | null): Hstore | null {
  if (keys === null) return null;
  if (keys.lengths.length > 1 || (values?.lengths.length ?? 0) > 1) throw wrongShape();
  if (values !== null && (keys.lengths[0] !== values.lengths[0] || keys.lowerBounds[0] !== values.lowerBounds[0]))
    throw wrongShape("arrays must have same bounds");
  const texts = values === null ? [] : textsOf(values);
  return Hstore.of(textsOf(keys).map((key, i) => [checkedKey(key), texts[i] ?? null]));
}

/** The text of a field, such as a timestamp, depends on settings. */
const throughText = { ...lax, readsSettings: true };

const ofRecord =
  ({ typeOf }: CallTypes): Evaluate =>
  (environment: SqlEnvironment, record: SqlRecord | null) => {
    const type = typeOf(0);
    if (record === null) return isComposite(type) ? Hstore.of(type.fields.map(({ name }) => [name, null])) : null;
    const textAt = (value: SqlValue, i: number): string | null =>
      value === null ? null : requireType(environment.types, record.typeOids[i] ?? 0).textOf(value, environment);
    return Hstore.of(record.fields.map((value, i) => [record.names?.[i] ?? `f${i + 1}`, textAt(value, i)]));
  };

const populateRecord =
  ({ resultType }: CallTypes): Evaluate =>
  (environment: SqlEnvironment, base: SqlRecord | null, store: Hstore | null) => {
    if (builtinNameOf(resultType) === "record") throw notSupported("populating an anonymous record from hstore");
    if (!isComposite(resultType)) throw new SqlError("42804", "first argument must be a rowtype");
    if (store === null) return base;
    const { fields } = resultType;
    const values = fields.map(({ name, type, typmod }, i) => {
      const text = store.pairs.get(name);
      if (text === undefined) return base?.fields[i] ?? null;
      return text === null ? null : type.parse(text, typmod, environment);
    });
    return new SqlRecord(
      values,
      fields.map(({ type }) => type.oid),
      fields.map(({ name }) => name),
    );
  };

const JSON_NUMBER = /^-?(0|[1-9]\d*)(\.\d+)?([eE][+-]?\d+)?$/;

/** Values that look like a number or a boolean become one. */
function looseJson({ pairs }: Hstore): string {
  const members = Array.from(pairs, ([key, value]) => {
    const text = value === null ? "null" : value === "t" || value === "f" ? String(value === "t") : undefined;
    return `${jsonString(key)}: ${text ?? (JSON_NUMBER.test(value ?? "") ? value : jsonString(value ?? ""))}`;
  });
  return `{${members.join(", ")}}`;
}

const toJson = (_: unknown, { pairs }: Hstore): string => jsonbText(pairs);
const toJsonb = (_: unknown, { pairs }: Hstore): Jsonb => new Jsonb(pairs);

const linear: Options = { isLinear: true };

/** An operator on hstore, with the functions that do the same. */
function both(symbol: string, names: string, right: string, result: string, code: Evaluate): FunctionDefinition[] {
  const functions = names.split(" ").map((name) => fn(`${name}(hstore, ${right}) ${result}`, code, linear));
  return [operator(`hstore ${symbol} ${right} ${result}`, code, linear), ...functions];
}

const comparisons = (): readonly FunctionDefinition[] => [
  ...both("=", "hstore_eq", "hstore", "bool", (_, a: Hstore, b: Hstore) => compare(a, b) === 0),
  ...both("<>", "hstore_ne", "hstore", "bool", (_, a: Hstore, b: Hstore) => compare(a, b) !== 0),
  ...both("#<#", "hstore_lt", "hstore", "bool", (_, a: Hstore, b: Hstore) => compare(a, b) < 0),
  ...both("#<=#", "hstore_le", "hstore", "bool", (_, a: Hstore, b: Hstore) => compare(a, b) <= 0),
  ...both("#>#", "hstore_gt", "hstore", "bool", (_, a: Hstore, b: Hstore) => compare(a, b) > 0),
  ...both("#>=#", "hstore_ge", "hstore", "bool", (_, a: Hstore, b: Hstore) => compare(a, b) >= 0),
  fn("hstore_cmp(hstore, hstore) int4", (_, a: Hstore, b: Hstore) => compare(a, b)),
];

const accessors = (): readonly FunctionDefinition[] => [
  ...both("->", "fetchval", "text", "text", fetchValue),
  ...both("->", "slice_array", "text[]", "text[]", (_, { pairs }: Hstore, keys: SqlArray) => {
    const values = textsOf(keys).map((key) => (key === null ? null : (pairs.get(key) ?? null)));
    return new SqlArray(values, keys.lengths, keys.lowerBounds);
  }),
  ...both("?", "exist isexists", "text", "bool", (_, { pairs }: Hstore, key: string) => pairs.has(key)),
  ...both("?|", "exists_any", "text[]", "bool", (_, { pairs }: Hstore, keys: SqlArray) =>
    keysOf(keys).some((key) => pairs.has(key)),
  ),
  ...both("?&", "exists_all", "text[]", "bool", (_, { pairs }: Hstore, keys: SqlArray) =>
    keysOf(keys).every((key) => pairs.has(key)),
  ),
  ...both("@>", "hs_contains", "hstore", "bool", (_, a: Hstore, b: Hstore) => contains(a, b)),
  ...both("<@", "hs_contained", "hstore", "bool", (_, a: Hstore, b: Hstore) => contains(b, a)),
  ...["defined", "isdefined"].map((name) =>
    fn(`${name}(hstore, text) bool`, (_, { pairs }: Hstore, key: string) => typeof pairs.get(key) === "string"),
  ),
  ...both("-", "delete", "text", "hstore", (_, store: Hstore, key: string) => filtered(store, (it) => it !== key)),
  ...both("-", "delete", "text[]", "hstore", (_, store: Hstore, keys: SqlArray) => withKeys(store, keys, false)),
  ...both("-", "delete", "hstore", "hstore", (_, a: Hstore, b: Hstore) =>
    filtered(a, (key, value) => b.pairs.get(key) !== value),
  ),
  ...both("||", "hs_concat", "hstore", "hstore", (_, a: Hstore, b: Hstore) => Hstore.of([...b.pairs, ...a.pairs])),
  fn("slice(hstore, text[]) hstore", (_, store: Hstore, keys: SqlArray) => withKeys(store, keys, true)),
];

const toArray: Evaluate = (_, { pairs }: Hstore) => new SqlArray([...pairs].flat());
const toMatrix: Evaluate = (_, { pairs }: Hstore) =>
  new SqlArray([...pairs].flat(), pairs.size === 0 ? [] : [pairs.size, 2]);

function* each(_: unknown, { pairs }: Hstore): Iterable<SqlValue> {
  const [oids, names] = [
    [textType.oid, textType.oid],
    ["key", "value"],
  ];
  for (const pair of pairs) yield new SqlRecord(pair, oids, names);
}

const conversions = (): readonly FunctionDefinition[] => [
  ...["hstore", "tconvert"].map((name) =>
    fn(
      `${name}(text, text) hstore`,
      (_, key: string | null, value: string | null) => (key === null ? null : new Hstore([[key, value]])),
      lax,
    ),
  ),
  fn("hstore(text[], text[]) hstore", ofArrays, lax),
  fn("hstore(text[]) hstore", ofArray),
  generic("hstore(record) hstore", ofRecord, throughText),
  generic("populate_record(anyelement, hstore) anyelement", populateRecord, throughText),
  genericOperator("anyelement #= hstore anyelement", populateRecord, throughText),
  fn("hstore_to_json(hstore) json", toJson),
  fn("hstore_to_jsonb(hstore) jsonb", toJsonb),
  fn("hstore_to_json_loose(hstore) json", (_, store: Hstore) => looseJson(store)),
  fn("hstore_to_jsonb_loose(hstore) jsonb", (_, store: Hstore) => new Jsonb(parseJson(looseJson(store)))),
  fn("hstore_to_array(hstore) text[]", toArray),
  operator("%% hstore text[]", toArray),
  fn("hstore_to_matrix(hstore) text[]", toMatrix),
  operator("%# hstore text[]", toMatrix),
  fn("akeys(hstore) text[]", (_, { pairs }: Hstore) => new SqlArray([...pairs.keys()])),
  fn("avals(hstore) text[]", (_, { pairs }: Hstore) => new SqlArray([...pairs.values()])),
  setOf(
    "skeys(hstore) text",
    () =>
      (_, { pairs }: Hstore) =>
        pairs.keys(),
  ),
  setOf(
    "svals(hstore) text",
    () =>
      (_, { pairs }: Hstore) =>
        pairs.values(),
  ),
  setOf("each(hstore) key text, value text", () => each),
];

export const hstore = (): ExtensionContents => ({
  types: [hstoreType],
  casts: [
    { from: "text[]", to: "hstore", context: "explicit", convert: ofArray },
    { from: "hstore", to: "json", context: "explicit", convert: toJson },
    { from: "hstore", to: "jsonb", context: "explicit", convert: toJsonb },
  ],
  functions: [...comparisons(), ...accessors(), ...conversions()],
  subscripts: {
    get: fetchValue,
    set(_, store: Hstore | null, key: string | null, value: string | null) {
      if (key === null) throw new SqlError("22004", "hstore subscript in assignment must not be null");
      return Hstore.of([[key, value], ...(store?.pairs ?? [])]);
    },
  },
  unsupported: ["hstore_hash", "hstore_hash_extended", "hstore_version_diag"],
});
