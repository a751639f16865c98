/** Aggregates that put their rows together: strings, arrays and JSON. */
import { concatBytes } from "../../base/bytes.ts";
import { SqlError } from "../sql-error.ts";
import { nestArrays } from "../values/array-type.ts";
import { jsonObject } from "../values/jsonb-order.ts";
import { jsonString } from "../values/jsonb-text.ts";
import type { SqlEnvironment } from "../values/sql-environment.ts";
import { Jsonb, type JsonNode, SqlArray, type SqlValue } from "../values/sql-value.ts";
import { aggregate, type AggregateBody, type CallTypes, type FunctionDefinition } from "./define-function.ts";
import { checkTextLength } from "./text-functions.ts";
import { isStructured, toJsonKey, toJsonNode, toJsonText } from "./to-json.ts";

const lax = { isStrict: false } as const;
const laxStable = { isStrict: false, volatility: "stable" } as const;

/** Keeps one thing for each row, in the order of the rows. `T` is what `keep` makes, so the casts hold. */
function collecting<T>(
  keep: (environment: SqlEnvironment, args: readonly SqlValue[]) => T | undefined,
  finish: (items: readonly T[]) => SqlValue,
): AggregateBody {
  return {
    start: (): T[] => [],
    add(state, environment, ...args) {
      const item = keep(environment, args);
      if (item !== undefined) (state as T[]).push(item);
      return state;
    },
    merge: (left, right) => [...(left as T[]), ...(right as T[])],
    finish: (state) => ((state as T[]).length === 0 ? null : finish(state as T[])),
  };
}

interface Piece<T> {
  /** Stands before the text, except before the first. */
  readonly separator: T | null;
  readonly text: T;
}

const pieceOf = <T>(args: readonly SqlValue[]): Piece<T> | undefined => {
  const [text = null, separator = null] = args;
  return text === null ? undefined : { text: text as T, separator: separator as T | null }; // declared as the same type
};

function joinText(pieces: readonly Piece<string>[]): string {
  let length = 0;
  const parts = pieces.map(({ text, separator }, i) => {
    const part = i === 0 ? text : (separator ?? "") + text;
    length += part.length;
    return part;
  });
  checkTextLength(length);
  return parts.join("");
}

/** So many texts are joined as soon as they are there. A million at the end would stop the thread for a fifth of a second. */
const joinedAtOnce = 1000;

interface JoinedText {
  readonly joined: Piece<string>[];
  fresh: Piece<string>[];
}

/** Its states are what `start` makes, so the casts hold. */
function joiningText(): AggregateBody {
  const piecesOf = (state: unknown): Piece<string>[] => [
    ...(state as JoinedText).joined,
    ...(state as JoinedText).fresh,
  ];
  return {
    start: (): JoinedText => ({ joined: [], fresh: [] }),
    add(state, _, ...args) {
      const own = state as JoinedText;
      const piece = pieceOf<string>(args);
      if (piece === undefined || own.fresh.push(piece) < joinedAtOnce) return state;
      own.joined.push({ separator: own.fresh[0]?.separator ?? null, text: joinText(own.fresh) });
      own.fresh = [];
      return state;
    },
    merge: (left, right): JoinedText => ({ joined: [...piecesOf(left), ...piecesOf(right)], fresh: [] }),
    finish(state) {
      const pieces = piecesOf(state);
      return pieces.length === 0 ? null : joinText(pieces);
    },
  };
}

const joinBytes = (pieces: readonly Piece<Uint8Array>[]): Uint8Array =>
  concatBytes(pieces.flatMap(({ text, separator }, i) => (i === 0 || separator === null ? [text] : [separator, text])));

function jsonList({ typeOf }: CallTypes): AggregateBody {
  // A new line before arrays and objects, as PostgreSQL has it.
  const between = isStructured(typeOf(0)) ? ", \n " : ", ";
  return collecting(
    (environment, [value = null]) => toJsonText(value, typeOf(0), environment),
    (texts) => `[${texts.join(between)}]`,
  );
}

const jsonbList = ({ typeOf }: CallTypes): AggregateBody =>
  collecting<{ readonly node: JsonNode }>(
    (environment, [value = null]) => ({ node: toJsonNode(value, typeOf(0), environment) }),
    (items) => new Jsonb(items.map(({ node }) => node)),
  );

function jsonMembers({ typeOf }: CallTypes): AggregateBody {
  return collecting(
    (environment, [key = null, value = null]) =>
      `${jsonString(toJsonKey(key, typeOf(0), environment))} : ${toJsonText(value, typeOf(1), environment)}`,
    (members) => `{ ${members.join(", ")} }`,
  );
}

function jsonbMembers({ typeOf }: CallTypes): AggregateBody {
  return collecting<readonly [string, JsonNode]>(
    (environment, [key = null, value = null]) => {
      if (key === null) throw new SqlError("22023", "field name must not be null");
      return [toJsonKey(key, typeOf(0), environment), toJsonNode(value, typeOf(1), environment)];
    },
    (members) => new Jsonb(jsonObject(members)),
  );
}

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
