/**
 * Statements that call every function, operator, aggregate and cast of the catalog with huge, many and deep arguments.
 */
import { findCast } from "../../functions/casts.ts";
import type { FunctionDefinition } from "../../functions/define-function.ts";
import { allFunctions } from "../../functions/function-catalog.ts";
import { isVariableSize } from "../../functions/metered-calls.ts";
import { Inet } from "../../values/network-types.ts";
import { Numeric } from "../../values/numeric.ts";
import { lowerBound, Multirange, Range, upperBound } from "../../values/range.ts";
import type { SqlType } from "../../values/sql-type.ts";
import { Jsonb, type JsonNode, SqlArray, type SqlValue } from "../../values/sql-value.ts";
import { vectorOf as oidVectorOf } from "../../values/system-types.ts";
import { testEnvironment } from "../../values/testing/test-environment.ts";
import { parseQuery } from "../../values/text-search/query-parser.ts";
import { configurationOid } from "../../values/text-search/search-objects.ts";
import { vectorOf } from "../../values/text-search/tsvector.ts";
import { builtinTypes } from "../../values/type-registry.ts";

export interface HostileCall {
  /** The function or operator, or "cast". */
  readonly name: string;
  readonly text: string;
  /** The kind of each parameter. */
  readonly label: string;
  readonly parameters: () => readonly SqlValue[];
}

const HUGE = 32_000_000;
const MANY = 2_000_000;
/** Just below the size from which calls run under the watchdog. */
const UNWATCHED = 60_000;
const DEEP = 2_900;

/** A flat string, like one received from a client. */
const repeated = (unit: string, length: number): string => Buffer.from(unit.repeat(length / unit.length)).toString();
const filled = <T>(count: number, item: (index: number) => T): T[] => Array.from({ length: count }, (_, i) => item(i));
const nested = (wrap: (inner: JsonNode) => JsonNode): Jsonb => {
  let node: JsonNode = null;
  for (let depth = 0; depth < DEEP; depth++) node = wrap(node);
  return new Jsonb(node);
};

const jsonStrings = {
  string: () => `"${repeated("x", HUGE)}"`,
  list: () => `[${repeated("0,", HUGE)}0]`,
  object: () => `{${filled(MANY / 10, (i) => `"k${i}":${i}`).join(",")}}`,
  deep: () => `${"[".repeat(DEEP)}${"]".repeat(DEEP)}`,
};

const rangeOf = (from: SqlValue, to: SqlValue): Range => new Range(lowerBound(from, true), upperBound(to, false));
const bits = { small: () => "1", ones: () => repeated("1", HUGE), "near miss": () => `${"1".repeat(2_000)}0` };
const addresses = { small: () => new Inet(32, 0n, 8), widest: () => new Inet(128, 2n ** 128n - 1n, 128) };
const unbounded = { small: () => rangeOf(null, null), unbounded: () => rangeOf(null, null) };

const pathOf = (text: string): SqlValue => builtinTypes.byName("jsonpath")?.parse(text, -1, testEnvironment()) ?? null;

type Kinds = Readonly<Record<string, () => SqlValue>>;

/** By type. `small` is for the other arguments of a call. */
const kindsByType: Readonly<Record<string, Kinds>> = {
  text: {
    small: () => "a",
    letters: () => repeated("a", HUGE),
    special: () => repeated(`,"\\'%_ \n.1`, HUGE),
    unicode: () => repeated("Σß😀é\u0301 İ", HUGE / 2),
    marks: () => `a${repeated("\u0301\u0316", UNWATCHED)}`,
    digits: () => repeated("1", HUGE),
    spaces: () => `1${repeated(" ", UNWATCHED)}x`,
    zeros: () => `${repeated("0", UNWATCHED)}x`,
    "near miss": () => `${"a".repeat(2_000)}b${"a".repeat(2_000)}`,
    parentheses: () => `${"(".repeat(20_000)}a${")".repeat(20_000)}`,
    braces: () => `${"{".repeat(20_000)}${"}".repeat(20_000)}`,
    alternatives: () => "(a|aa){200}[bc]",
    wildcards: () => `%${"a_".repeat(400)}b%`,
    array: () => `{${repeated("1,", HUGE)}1}`,
    json: jsonStrings.list,
  },
  oidvector: { small: () => oidVectorOf([1]), long: () => oidVectorOf(filled(2_000, (i) => i)) },
  pg_snapshot: { small: () => "1:2:", long: () => `1:${MANY + 1}:${filled(MANY, (i) => i + 1).join()}` },
  json: { small: () => "{}", ...jsonStrings },
  jsonb: {
    small: () => new Jsonb("a"),
    string: () => new Jsonb(repeated(`"\n`, HUGE)),
    list: () => new Jsonb(filled(MANY, (i) => new Numeric(BigInt(i), 0))),
    object: () => new Jsonb(new Map(filled(MANY / 10, (i) => [`k${1_000_000 + i}`, "a"]))),
    deep: () => nested((inner) => [inner]),
    "deep object": () => nested((inner) => new Map([["a", inner]])),
  },
  bytea: { small: () => Uint8Array.of(0), zeros: () => new Uint8Array(HUGE), letters: () => Buffer.alloc(HUGE, 97) },
  numeric: {
    small: () => new Numeric(25n, 1),
    long: () => new Numeric(10n ** 147_000n / 7n, 16_000),
    tiny: () => new Numeric(3n, 16_383),
    "nearly one": () => new Numeric(10n ** 16_000n + 1n, 16_000),
    thousands: () => new Numeric(59_995n, 1),
  },
  ...{ bit: bits, varbit: bits, inet: addresses, cidr: addresses },
  ...Object.fromEntries(["int4", "int8", "ts", "tstz", "date"].map((prefix) => [`${prefix}range`, unbounded])),
  numrange: { ...unbounded, long: () => rangeOf(new Numeric(3n, 16_383), new Numeric(10n ** 100_000n, 0)) },
  nummultirange: {
    small: () => new Multirange([]),
    many: () =>
      new Multirange(filled(MANY / 10, (i) => rangeOf(new Numeric(BigInt(i), 0), new Numeric(BigInt(10 * i + 5), 1)))),
  },
  jsonpath: {
    small: () => pathOf("$[*]"),
    descendants: () => pathOf("$.**.**.**.**"),
    many: () => pathOf('$[*] ? ($[*] > $[*] || @ like_regex "(a|aa){200}[bc]")'),
  },
  regconfig: { small: () => configurationOid("pg_catalog.english") ?? 0 },
  tsvector: {
    small: () => vectorOf(new Map([["a", [1]]])),
    many: () => vectorOf(new Map(filled(UNWATCHED, (i) => [`a${i}`, [1 + (i % 16_000)]]))),
  },
  tsquery: {
    small: () => parseQuery("a"),
    many: () => parseQuery(filled(1_000, (i) => `a${i % 10}:*`).join(" <-> ")),
  },
  int4: { small: () => 1, largest: () => 2_147_483_647, smallest: () => -2_147_483_648, millions: () => HUGE },
  int8: { small: () => 1n, largest: () => 2n ** 63n - 1n, thousands: () => 32_000n },
  float8: { small: () => 0.5, largest: () => Number.MAX_VALUE },
  "int4[]": {
    small: () => new SqlArray([1]),
    many: () => new SqlArray(filled(MANY, (i) => i)),
    millions: () => new SqlArray([5_000_000]),
    square: () => new SqlArray([40_000, 40_000]),
  },
  "aclitem[]": { small: () => new SqlArray([]), many: () => new SqlArray(filled(MANY / 10, () => "=arwd/althing")) },
  "float8[]": { small: () => new SqlArray([0.5]), many: () => new SqlArray(filled(MANY, (i) => i / MANY)) },
  "text[]": {
    small: () => new SqlArray(["a"]),
    many: () => new SqlArray(filled(MANY, (i) => `k${i}`)),
    long: () => new SqlArray(new Array<string>(2).fill(repeated(`"\\`, HUGE / 2))),
    path: () => new SqlArray(filled(DEEP, () => "a")),
  },
};

/** Kinds that multiply the work or the size of another argument. */
const multipliers = new Set([
  "letters",
  "near miss",
  "alternatives",
  "wildcards",
  "largest",
  "millions",
  "many",
  "long",
  "path",
]);

const concrete: Readonly<Record<string, readonly string[]>> = {
  any: ["text", "jsonb", "text[]"],
  anyelement: ["text", "jsonb"],
  anynonarray: ["text", "jsonb"],
  anycompatible: ["text"],
  anyrange: ["numrange"],
  anymultirange: ["nummultirange"],
  anyarray: ["text[]"],
  anycompatiblearray: ["text[]"],
};

/** Values of the other types have a fixed size, and only accompany the hostile arguments. */
const literals = ["1", "2024-02-29 12:00:00", "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11", "{}"];

const cache = new Map<() => SqlValue, SqlValue>();

function kindsOf(name: string): Kinds | undefined {
  const known = kindsByType[name === "bpchar" || name === "varchar" ? "text" : name];
  if (known !== undefined) return known;
  for (const literal of literals) {
    try {
      const value = builtinTypes.byName(name)?.parse(literal, -1, testEnvironment());
      if (value !== undefined) return { small: () => value };
    } catch {
      // the next literal may fit
    }
  }
  return undefined;
}

function valueOf(make: () => SqlValue): SqlValue {
  if (!cache.has(make)) cache.set(make, make());
  return cache.get(make) ?? null;
}

/** Each hostile kind alone in each position, and in all positions together. */
function callsOf(
  name: string,
  types: readonly string[],
  statements: (args: readonly string[]) => readonly string[],
): HostileCall[] {
  const kinds = types.map(kindsOf);
  if (!kinds.every((own) => own !== undefined)) return [];
  const choices = new Set<string>();
  for (const [at, own] of kinds.entries()) {
    for (const kind of Object.keys(own)) {
      if (kind === "small") continue;
      const names = kinds.map((other) => Object.keys(other));
      choices.add(names.map((_, i) => (i === at ? kind : "small")).join());
      choices.add(names.map((other) => (other.includes(kind) ? kind : "small")).join());
      // A huge first argument with each pattern, separator or count.
      if (at > 0 && multipliers.has(kind))
        choices.add(names.map((other, i) => (i === at ? kind : (other[i === 0 ? 1 : 0] ?? "small"))).join());
    }
  }
  const args = types.map((type, i) => `$${i + 1}::${type.replace(/^char\b/, '"char"')}`);
  return statements(args).flatMap((text) =>
    Array.from(choices, (label) => ({
      name,
      text,
      label,
      parameters: () => label.split(",").map((kind, i) => valueOf(kinds[i]?.[kind] ?? (() => null))),
    })),
  );
}

/** Three rows, so that a statement has to pause between two long calls. */
const ROWS = "FROM generate_series(1, 3) g";

function statementsOf({ name, type, isVariadic }: FunctionDefinition, args: readonly string[]): readonly string[] {
  if (!/^\w/.test(name)) return [`SELECT ${args.length === 1 ? "" : args[0]} ${name} ${args.at(-1)} ${ROWS}`];
  const call = (list: readonly string[]): string => `pg_catalog."${name}"(${list.join(", ")})`;
  if (type === "window") return [`SELECT ${call(args)} OVER () ${ROWS}`];
  if (type === "aggregate") {
    const isOrderedSet = /^(percentile_|mode$)/.test(name);
    const text = isOrderedSet ? `${call(args.slice(0, -1))} WITHIN GROUP (ORDER BY ${args.at(-1)})` : call(args);
    return [`SELECT ${text} FROM generate_series(1, 1000)`];
  }
  const most = [...args, ...filled(100 - args.length, () => args.at(-1) ?? "")];
  return (isVariadic ? [args, most] : [args]).map((list) => `SELECT ${call(list)} ${ROWS}`);
}

function functionCalls(definition: FunctionDefinition): HostileCall[] {
  const { name, arguments: declared, optionalCount, result } = definition;
  // Operators on name and char(n) share the code of those on text, and a negated one that of the plain one.
  if (!/^\w/.test(name) && (name.startsWith("!~") || declared.some((type) => type === "name" || type === "bpchar")))
    return [];
  const isFixed = (type: string): boolean =>
    builtinTypes.byName(type)?.kind === "base" && !isVariableSize(builtinTypes.byName(type) as SqlType);
  if (definition.type !== "set" && [...declared, result].every(isFixed)) return []; // its work is constant
  if (declared.includes("anyelement") && declared.some((type) => type.endsWith("range")))
    return functionCalls({ ...definition, arguments: declared.map((type) => type.replace("anyelement", "numeric")) });
  const hasArray = declared.some((type) => /^any(compatible)?array$/.test(type));
  const variants = hasArray ? 1 : Math.max(1, ...declared.map((type) => concrete[type]?.length ?? 1));
  return filled(variants, (variant) => declared.map((type) => concrete[type]?.[variant] ?? concrete[type]?.[0] ?? type))
    .flatMap((types) => (optionalCount === 0 ? [types] : [types, types.slice(0, -optionalCount)]))
    .flatMap((types) => callsOf(name, types, (args) => statementsOf(definition, args)));
}

function castCalls(): HostileCall[] {
  const targets = filled(10_000, (oid) => builtinTypes.byOid(oid)).filter((type) => type !== undefined);
  return Object.keys(kindsByType).flatMap((name) => {
    const from = builtinTypes.byName(name) as SqlType; // built in
    return targets
      .filter((to) => to.kind !== "pseudo" && findCast(from, to, "explicit") !== undefined)
      .filter((to) => to.element === undefined || ["text", "int4", "jsonb"].includes(to.element.name))
      .flatMap((to) => callsOf("cast", [name], ([arg]) => [`SELECT ${arg}::pg_catalog."${to.name}" ${ROWS}`]));
  });
}

export const hostileCalls = (): readonly HostileCall[] => [...allFunctions().flatMap(functionCalls), ...castCalls()];
