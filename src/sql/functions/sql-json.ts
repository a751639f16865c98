/**
 * Evaluates the constructors and the predicate of SQL/JSON. `query/bind/json-constructors.ts` binds their syntax.
 * Source  PostgreSQL 17, section 9.16.1 of its documentation.
 */
import { hasState, SqlError } from "../sql-error.ts";
import { checkJson } from "../values/json-parser.ts";
import { jsonObject } from "../values/jsonb-order.ts";
import { jsonString } from "../values/jsonb-text.ts";
import type { SqlType } from "../values/sql-type.ts";
import { Jsonb, type SqlValue } from "../values/sql-value.ts";
import { kindOfJson, stringOfJson } from "./json-slices.ts";
import { kindOfNode } from "./jsonb-updates.ts";
import type { Evaluate } from "./resolved-call.ts";
import { toJsonKey, toJsonNode, toJsonText } from "./to-json.ts";

export interface ConstructorOptions {
  readonly isBinary: boolean;
  /** ABSENT ON NULL */
  readonly skipsNulls: boolean;
  /** WITH UNIQUE KEYS */
  readonly isUnique?: boolean;
}

const duplicateKey = (key?: string): SqlError =>
  new SqlError("22030", `duplicate JSON object key value${key === undefined ? "" : `: ${jsonString(key)}`}`);

/** The members that an object keeps. A key counts as a duplicate even if its value is skipped. */
export function keptMembers<T extends readonly [key: string, value: unknown, ...unknown[]]>(
  members: readonly T[],
  { isBinary, skipsNulls, isUnique }: ConstructorOptions,
): readonly T[] {
  const keys = new Set<string>();
  for (const [key] of isUnique === true ? members : []) {
    if (keys.has(key)) throw duplicateKey(isBinary ? undefined : key);
    keys.add(key);
  }
  return skipsNulls ? members.filter(([, value]) => value !== null) : members;
}

/** `types`: those of the arguments, which are keys and values in turn. */
export const objectConstructor =
  (types: readonly SqlType[], options: ConstructorOptions): Evaluate =>
  (environment, ...args) => {
    const all: (readonly [string, SqlValue, SqlType])[] = [];
    for (let i = 0; i < args.length; i += 2) {
      const ofJsonb = options.isBinary ? `argument ${i + 1}: key` : undefined;
      const key = toJsonKey(args[i] ?? null, types[i] as SqlType, environment, ofJsonb);
      all.push([key, args[i + 1] ?? null, types[i + 1] as SqlType]);
    }
    const members = keptMembers(all, options);
    if (options.isBinary)
      return new Jsonb(jsonObject(members.map(([key, value, type]) => [key, toJsonNode(value, type, environment)])));
    const texts = members.map(([key, value, type]) => `${jsonString(key)} : ${toJsonText(value, type, environment)}`);
    return `{${texts.join(", ")}}`;
  };

export const arrayConstructor =
  (types: readonly SqlType[], { isBinary, skipsNulls }: ConstructorOptions): Evaluate =>
  (environment, ...args) => {
    const items = types.map((type, i) => [args[i] ?? null, type] as const).filter(([it]) => !skipsNulls || it !== null);
    if (isBinary) return new Jsonb(items.map(([value, type]) => toJsonNode(value, type, environment)));
    return `[${items.map(([value, type]) => toJsonText(value, type, environment)).join(", ")}]`;
  };

/** At any depth. The text is valid JSON. */
function hasUniqueKeys(text: string): boolean {
  const open: Set<string>[] = [];
  let [from, to] = [0, 0]; // the last string
  for (let i = 0; i < text.length; i++) {
    const character = text.charAt(i);
    if (character === "{") open.push(new Set());
    else if (character === "}") open.pop();
    else if (character === '"') {
      for (from = i++; text.charAt(i) !== '"'; i++) if (text.charAt(i) === "\\") i++;
      to = i + 1;
    } else if (character === ":") {
      const [keys, key] = [open.at(-1) as Set<string>, stringOfJson(text.slice(from, to))]; // within an object
      if (keys.has(key)) return false;
      keys.add(key);
    }
  }
  return true;
}

export const withUniqueKeys: Evaluate = (_, text: string) => {
  checkJson(text);
  if (!hasUniqueKeys(text)) throw duplicateKey();
  return text;
};

function isValid(text: string): boolean {
  try {
    checkJson(text);
    return true;
  } catch (error) {
    if (hasState(error, "22P02", "22P05")) return false;
    throw error;
  }
}

/** `wanted`: any, object, array or scalar. */
export const jsonPredicate =
  (wanted: string, isUnique: boolean): Evaluate =>
  (_, value: string | Jsonb) => {
    const isText = typeof value === "string";
    if (isText && !(isValid(value) && (!isUnique || hasUniqueKeys(value)))) return false;
    const kind = isText ? kindOfJson(value) : kindOfNode(value.root);
    return wanted === "any" || wanted === (kind === "object" || kind === "array" ? kind : "scalar");
  };
