/** Aggregates that collect their input into strings, arrays and JSON. */
import { concatBytes } from "../../base/bytes.ts";
import { LONG_WORK } from "../budget/budget.ts";
import { checkItemCount, checkLength, joinChecked } from "../budget/size-limits.ts";
import { SqlError } from "../sql-error.ts";
import { nestArrays } from "../values/array-type.ts";
import { jsonObject } from "../values/jsonb-order.ts";
import { jsonString } from "../values/jsonb-text.ts";
import { FORMAT_WORK } from "../values/metered-types.ts";
import type { SqlEnvironment } from "../values/sql-environment.ts";
import { Jsonb, type JsonNode, SqlArray, type SqlValue } from "../values/sql-value.ts";
import { sizeOf } from "../values/value-size.ts";
import {
  type AggregateBody,
  aggregate,
  type CallTypes,
  type FunctionDefinition,
  lax,
  laxStable,
} from "./define-function.ts";
import { type ConstructorOptions, keptMembers } from "./sql-json.ts";
import { isStructured, toJsonKey, toJsonNode, toJsonText } from "./to-json.ts";

interface Collected<T> {
  readonly items: T[];
  /** The size of the arguments, by `sizeOf`. The result is about as large. */
  size: number;
}

/** The memory overhead of a collected item. */
const ITEM_OVERHEAD_BYTES = 40;

/** Collects one item per row, in row order. `T` is the result type of `toItem`, so the casts are safe. */
function collecting<T>(
  toItem: (environment: SqlEnvironment, args: readonly SqlValue[]) => T | undefined,
  finish: (items: readonly T[]) => SqlValue,
): AggregateBody {
  return {
    start: (): Collected<T> => ({ items: [], size: 0 }),
    add(state, environment, ...args) {
      const current = state as Collected<T>;
      const size = args.reduce<number>((sum, arg) => sum + sizeOf(arg), 0);
      const compute = (): T | undefined => toItem(environment, args);
      const work = size * FORMAT_WORK;
      const item = work < LONG_WORK ? compute() : environment.budget.watched(size, compute, work);
      if (item === undefined) return state;
      current.size += typeof item === "string" ? item.length : size;
      checkLength(current.size);
      checkItemCount(current.items.push(item));
      return state;
    },
    bytesOf: (state) => (state as Collected<T>).size + ITEM_OVERHEAD_BYTES * (state as Collected<T>).items.length,
    merge(left, right): Collected<T> {
      const [a, b] = [left as Collected<T>, right as Collected<T>];
      return { items: [...a.items, ...b.items], size: a.size + b.size };
    },
    finish: (state) => ((state as Collected<T>).items.length === 0 ? null : finish((state as Collected<T>).items)),
  };
}

interface Piece<T> {
  /** Precedes the text, except for the first piece. */
  readonly separator: T | null;
  readonly text: T;
}

const pieceOf = <T>(args: readonly SqlValue[]): Piece<T> | undefined => {
  const [text = null, separator = null] = args;
  return text === null ? undefined : { text: text as T, separator: separator as T | null }; // declared as the same type
};

function joinText(pieces: readonly Piece<string>[]): string {
  return joinChecked(pieces.map(({ text, separator }, i) => (i === 0 ? text : (separator ?? "") + text)));
}

/** Strings are joined in batches of this size. Joining a million at the end would block the event loop for 0.2 s. */
const joinBatchSize = 1000;

interface JoinedText {
  readonly joined: Piece<string>[];
  pending: Piece<string>[];
  length: number;
}

/** `start` creates all states, so the casts are safe. */
function joiningText(): AggregateBody {
  const piecesOf = (state: unknown): Piece<string>[] => [
    ...(state as JoinedText).joined,
    ...(state as JoinedText).pending,
  ];
  return {
    start: (): JoinedText => ({ joined: [], pending: [], length: 0 }),
    add(state, _, ...args) {
      const current = state as JoinedText;
      const piece = pieceOf<string>(args);
      if (piece === undefined) return state;
      current.length += piece.text.length + (current.length === 0 ? 0 : (piece.separator?.length ?? 0));
      checkLength(current.length);
      if (current.pending.push(piece) < joinBatchSize) return state;
      current.joined.push({ separator: current.pending[0]?.separator ?? null, text: joinText(current.pending) });
      current.pending = [];
      return state;
    },
    bytesOf: (state) => (state as JoinedText).length + ITEM_OVERHEAD_BYTES * (state as JoinedText).pending.length,
    merge: (left, right): JoinedText => ({
      joined: [...piecesOf(left), ...piecesOf(right)],
      pending: [],
      length: (left as JoinedText).length + (right as JoinedText).length,
    }),
    finish(state) {
      const pieces = piecesOf(state);
      return pieces.length === 0 ? null : joinText(pieces);
    },
  };
}

const joinBytes = (pieces: readonly Piece<Uint8Array>[]): Uint8Array =>
  concatBytes(pieces.flatMap(({ text, separator }, i) => (i === 0 || separator === null ? [text] : [separator, text])));

type Variant = Omit<ConstructorOptions, "isBinary">;
const PLAIN: Variant = { skipsNulls: false };

/** A skipped NULL is collected as null, because only an aggregate of no rows is NULL. */
function jsonList({ typeOf }: CallTypes, { skipsNulls } = PLAIN): AggregateBody {
  // A newline before arrays and objects, as in PostgreSQL.
  const separator = isStructured(typeOf(0)) ? ", \n " : ", ";
  return collecting(
    (environment, [value = null]) => (skipsNulls && value === null ? null : toJsonText(value, typeOf(0), environment)),
    (all) => {
      const items = skipsNulls ? all.filter((text) => text !== null) : all;
      return `[${items.map((text, i) => (i === 0 ? text : (text === "null" ? ", " : separator) + text)).join("")}]`;
    },
  );
}

const jsonbList = ({ typeOf }: CallTypes, { skipsNulls } = PLAIN): AggregateBody =>
  collecting<readonly JsonNode[]>(
    (environment, [value = null]) => (skipsNulls && value === null ? [] : [toJsonNode(value, typeOf(0), environment)]),
    (items) => new Jsonb(items.flat()),
  );

function jsonMembers({ typeOf }: CallTypes, variant = PLAIN): AggregateBody {
  return collecting<readonly [string, string | null]>(
    (env, [key = null, value = null]) => [
      toJsonKey(key, typeOf(0), env),
      value === null ? null : toJsonText(value, typeOf(1), env),
    ],
    (all) => {
      const members = keptMembers(all, { ...variant, isBinary: false });
      return `{ ${members.map(([key, text]) => `${jsonString(key)} : ${text ?? "null"}`).join(", ")} }`;
    },
  );
}

function jsonbMembers({ typeOf }: CallTypes, variant = PLAIN): AggregateBody {
  return collecting<readonly [string, isPresent: true | null, JsonNode]>(
    (env, [key = null, value = null]) => [
      toJsonKey(key, typeOf(0), env, "field name"),
      value === null ? null : true,
      toJsonNode(value, typeOf(1), env),
    ],
    (all) =>
      new Jsonb(jsonObject(keptMembers(all, { ...variant, isBinary: true }).map(([key, , node]) => [key, node]))),
  );
}

export const jsonAggregateVariants: readonly FunctionDefinition[] = [
  aggregate("json_agg_strict(anyelement) json", (call) => jsonList(call, { skipsNulls: true }), laxStable),
  aggregate("jsonb_agg_strict(anyelement) jsonb", (call) => jsonbList(call, { skipsNulls: true }), laxStable),
  ...["strict", "unique", "unique_strict"].flatMap((suffix) => {
    const variant = { skipsNulls: suffix.includes("strict"), isUnique: suffix.includes("unique") };
    return [
      aggregate(`json_object_agg_${suffix}(any, any) json`, (call) => jsonMembers(call, variant), laxStable),
      aggregate(`jsonb_object_agg_${suffix}(any, any) jsonb`, (call) => jsonbMembers(call, variant), laxStable),
    ];
  }),
];

export const collectingAggregates: readonly FunctionDefinition[] = [
  aggregate("string_agg(text, text) text", joiningText, lax),
  aggregate("string_agg(bytea, bytea) bytea", () => collecting((_, args) => pieceOf<Uint8Array>(args), joinBytes), lax),
  aggregate(
    "array_agg(anynonarray) anyarray",
    () =>
      collecting<{ readonly item: SqlValue }>(
        (_, [item = null]) => ({ item }),
        (items) => new SqlArray(items.map(({ item }) => item)),
      ),
    lax,
  ),
  aggregate(
    "array_agg(anyarray) anyarray",
    () =>
      collecting((_, [item = null]) => {
        if (item === null) throw new SqlError("22004", "cannot accumulate null arrays");
        if ((item as SqlArray).items.length === 0) throw new SqlError("2202E", "cannot accumulate empty arrays");
        return item as SqlArray; // declared as an array
      }, nestArrays),
    lax,
  ),
  aggregate("json_agg(anyelement) json", jsonList, laxStable),
  aggregate("jsonb_agg(anyelement) jsonb", jsonbList, laxStable),
  aggregate("json_object_agg(any, any) json", jsonMembers, laxStable),
  aggregate("jsonb_object_agg(any, any) jsonb", jsonbMembers, laxStable),
];
