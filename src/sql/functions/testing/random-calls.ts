/**
 * Random calls of every function, operator and cast in the catalog. A new function is covered without a change here.
 */
import type { Prng } from "../../../base/prng.ts";
import type { SqlType } from "../../values/sql-type.ts";
import { builtinTypes } from "../../values/type-registry.ts";
import { findCast } from "../casts.ts";
import type { FunctionDefinition } from "../define-function.ts";
import { allFunctions } from "../function-catalog.ts";
import * as documents from "./random-documents.ts";
import * as generators from "./random-strings.ts";
import { arrayOf, type Draw, inputTexts, listed, mutated, oneOf, smallInteger, valueTexts } from "./random-strings.ts";

export interface Argument {
  readonly type: string;
  readonly text: string | null;
}

export interface RandomCall {
  /** A signature, or `cast(from) to`. */
  readonly name: string;
  readonly args: readonly Argument[];
  /** Builds the expression from the SQL of its arguments. */
  readonly sql: (args: readonly string[]) => string;
}

export interface CallSource {
  readonly name: string;
  /** Its arguments are written in a language of their own, so it needs more calls. */
  readonly isRich: boolean;
  readonly draw: (prng: Prng) => RandomCall;
}

/** Functions that depend on the clock or the catalog, have their own syntax, or only repeat a cast. */
const notComparable =
  /^(now|aclexplode|\w+_timestamp\(\)|current_\w+|localtime\w*|(mxid_)?age\(\w+\)|reg\w+(out|send)\(|\w+\(cstring|timezone\(text, ?timetz|to_reg\w+|\w+\(reg(config|dictionary)|ts_debug|ts_\w+\(oid|format_type|pg_collation_for|pg_column_size|_pg_\w+|pg_partition_\w+|percentile_\w+|mode\(|rank|dense_rank)/;

const { rangeSubtypes, regex, regexSubject, regexFlags, jsonKey, timeUnit, zone, likePattern, similarPattern } =
  generators;
const position = listed("1|1|1|2|3|0|-1|20");
const option = listed("0|0|1|1|2|-1");
const lsnBytes = listed("0|1|-1|0.5|-0.4|2.5|4294967297|NaN|1e30");
const escape = listed("#|#|\\||😀|ab");
const path = arrayOf(jsonKey);
const encoding = listed("hex|base64|escape|HEX|constructor");
const timePattern: Draw = (prng) => generators.formattedTime(prng)[1];
const _ = undefined;

/** Arguments that have a meaning beyond their type, by signature and position. The first entry that matches applies. */
const roles: readonly (readonly [RegExp, ...(Draw | undefined)[]])[] = [
  [/^regexp_replace\(text, text, text, int4/, regexSubject, regex, listed("-|[\\1]|\\&"), position, option, regexFlags],
  [/^regexp_replace/, regexSubject, regex, listed("|<\\1,\\2>|\\&\\&|\\0|\\\\|$&😀|\\"), regexFlags],
  [/^regexp_count/, regexSubject, regex, position, regexFlags],
  [/^regexp_instr/, regexSubject, regex, position, position, option, regexFlags, option],
  [/^regexp_substr/, regexSubject, regex, position, position, regexFlags, option],
  [/^(regexp_|!?~\*?\(\w+, text|substring\(text, text\))/, regexSubject, regex, regexFlags],
  [/^subscript\((anyarray|jsonb, int4)/, _, position, position],
  [/^subscript/, _, jsonKey, option],
  [/^(similar\(|substring\(text, text, text)/, regexSubject, similarPattern, escape],
  [/^similar_/, similarPattern, escape],
  [/^like_escape/, likePattern, escape],
  [/^(!?~~\*?|like|notlike)\((?!bytea)/, regexSubject, likePattern, escape],
  [/^to_char\((time|interval)/, _, timePattern],
  [/^to_char/, _, generators.numberPattern],
  [/^to_number/, generators.formattedNumber, generators.numberPattern],
  [/^(extract|date_part|date_trunc)/, timeUnit, _, zone],
  [/^timezone\(text/, zone],
  [/^make_(date|timestamp)/, listed("2024|1|-1|0|294276"), ...Array.from({ length: 5 }, () => position), zone],
  [/^format\(/, generators.formatString, smallInteger, smallInteger, smallInteger],
  [/^encode/, _, encoding],
  [/^decode/, generators.encoded, encoding],
  [/^convert_/, _, listed("UTF8|utf-8|constructor")],
  [/^(is_)?normalize/, _, listed("NFC|nfd|NFKC|NFKD|other")],
  [/^parse_ident/, mutated(listed('a.B|"A b".c|É.😀| a . b |a[]|"a""b"'))],
  [/^(jsonb_(set|insert|exists_a)|\S+\(jsonb?, text\[\])/, _, path],
  [/^\S+\(jsonb?, text/, _, jsonKey, jsonKey, jsonKey],
  [/^(?!any)\w+range\(\w+, \w+, text/, _, _, listed("[]|[)|(]|()|[")],
  [/^(get|set)_bit\(bit/, _, position, option],
  [/^jsonb_path/, _, _, listed('{"a": 1}|{"a": "string"}|{}')],
  [/^ts_(parse|token_type)\(text/, listed("default|default|default|other"), documents.markup],
  [/^ts_headline\(text/, documents.prose, _, documents.headlineOptions],
  [/^ts_headline\(json/, _, _, listed("HighlightAll=1|MaxFragments=2")],
  [/^to_tsquery\(text/, documents.tsquery],
  [/^websearch_to_tsquery\(text/, documents.webQuery],
  [/^(\w+to_tsquery|to_tsvector)\(text/, oneOf(documents.prose, documents.markup)],
  [/^jsonb?_to_tsvector\(json/, _, listed('"all"|["key", "numeric"]|"boolean"|[]|{}|1|"x"')],
  [/^ts_rank\w*\(float4/, listed("{0.1,0.3,0.7,1}|{1,-1,0,0.5,2}|{1}|{0,0,0,2}")],
  [/^setweight/, _, listed("A|b|D|c")],
  [/^ts_filter/, _, arrayOf(listed("a|B|C|d"))],
  // These numbers decide the size of the result.
  [/^(repeat|[lr]pad)\(/, _, smallInteger],
  // A `pg_lsn` has 63 bits here.
  [/^(\+\(numeric, pg_lsn|pg_lsn\()/, lsnBytes, listed("0/0|1/0")],
  [/^[+-]\(pg_lsn, numeric/, listed("0/0|1/0"), lsnBytes],
  [/^factorial/, smallInteger],
  [/^array_fill/, _, arrayOf(listed("0|1|2|3|-1")), arrayOf(oneOf(smallInteger, "2147483647"))],
];

const scalarTypes = [...valueTexts.keys()];
/** Arrays of json have no equality, and xid has no order. */
const elementTypes = scalarTypes.filter((type) => type !== "json" && type !== "jsonpath" && type !== "xid");

/** Not used for polymorphic arguments: queries with different weights are equal, so their order is unspecified. */
const searchTexts = new Map(Object.entries({ tsvector: documents.tsvector, tsquery: documents.tsquery }));
/** Only for arguments that are declared with these types. */
const argumentTexts = new Map(
  Object.entries({
    xid8: listed("0|1|2|4294967296|9223372036854775807"),
    oidvector: listed("|1|1 2|2|23 25"),
    pg_snapshot: listed("1:1:|1:3:1,2|2:4294967297:4294967296"),
  }),
);

function drawOf(type: string): Draw {
  const search = searchTexts.get(type) ?? argumentTexts.get(type);
  if (search !== undefined) return search;
  const draw = type.endsWith("[]") ? arrayOf(drawOf(type.slice(0, -2))) : valueTexts.get(type);
  if (draw === undefined) throw new Error(`Cannot generate values of type ${type}: add it to valueTexts`);
  return draw;
}

function actualType(declared: string, element: string, prng: Prng): string {
  if (declared === "any") return prng.pick([...scalarTypes, "text", "text", "int4[]", "text[]"]);
  if (declared === "anyenum") return "mood";
  if (declared === "record") return "pair";
  if (!declared.startsWith("any")) return declared;
  if (declared.endsWith("range")) return `${rangeSubtypes.find((it) => it[1] === element)?.[0]}${declared.slice(3)}`;
  return /(?<!non)array$/.test(declared) ? `${element}[]` : element;
}

export const typeSql = (type: string): string => type.replace(/^(char|bit)\b/, '"$1"');

function callSql({ name, type }: Callable, args: readonly string[]): string {
  if (!/^\w/.test(name)) return args.length === 1 ? `${name} (${args.join()})` : `(${args.join(`) ${name} (`)})`;
  if (type === "scalar") return `pg_catalog."${name}"(${args.join(", ")})`;
  if (type === "set") return `array(select pg_catalog."${name}"(${args.join(", ")})::text limit 20)`;
  // An aggregate gets one array for each argument.
  const columns = args.map((_arg, i) => `x${i}`).join(", ");
  return `(select ${name}(${columns}) from rows from (${args.map((arg) => `unnest(${arg})`).join(", ")}) u(${columns}))`;
}

type Callable = Pick<FunctionDefinition, "name" | "arguments" | "optionalCount" | "isVariadic" | "type">;

function functionSource(
  definition: Callable,
  sql: RandomCall["sql"] = (list) => callSql(definition, list),
): CallSource {
  const name = `${definition.name}(${definition.arguments.join(", ")})`;
  const [, ...draws] = roles.find(([pattern]) => pattern.test(name)) ?? [];
  const isFormatted = /^to_(date|timestamp)\(text/.test(name);
  const draw = (prng: Prng): RandomCall => {
    const count = definition.arguments.length - prng.between(0, definition.optionalCount);
    const element = /any(multi)?range/.test(name) ? prng.pick(rangeSubtypes)[1] : prng.pick(elementTypes);
    const provided = isFormatted ? generators.formattedTime(prng) : [];
    const args: Argument[] = [];
    for (let i = 0; i < count + (definition.isVariadic ? prng.below(3) : 0); i++) {
      let type = actualType(definition.arguments[i] ?? definition.arguments.at(-1) ?? "", element, prng);
      if (definition.type === "aggregate") type = `${type.replace("[]", "")}[]`;
      const same = args.find((arg) => arg.type === type && draws.length === 0 && prng.chance(0.15));
      args.push(same ?? { type, text: prng.chance(0.04) ? null : (provided[i] ?? (draws[i] ?? drawOf(type))(prng)) });
    }
    return { name, args, sql };
  };
  return { name, isRich: isFormatted || draws.length > 0, draw };
}

/** Operations that are syntax, not entries of the catalog: a name, the argument types, and the expression. */
const forms: readonly (readonly [string, string, string])[] = [
  ["subscript", "anyarray int4", "($1)[$2]"],
  ["subscript", "anyarray int4 int4", "($1)[$2][$3]"],
  ["subscript", "anyarray int4 int4", "($1)[$2:$3]"],
  ["subscript", "anyarray int4 int4", "($1)[:$2][$3:]"],
  ["subscript", "jsonb text int4", "($1)[$2][$3]"],
  ["subscript", "jsonb int4", "($1)[$2]"],
  ["any", "anyelement anyarray", "$1 = any($2)"],
  ["all", "anyelement anyarray", "$1 >= all($2)"],
  ["in", "anyelement anyelement anyelement", "$1 not in ($2, $3)"],
  ["between", "anyelement anyelement anyelement", "$1 between symmetric $2 and $3"],
  ["distinct", "anyelement anyelement", "$1 is distinct from $2"],
  ["greatest", "anyelement anyelement", "greatest($1, $2), least($1, $2), nullif($1, $2), coalesce($1, $2)"],
  ["array", "anyarray anyarray", "array[$1, $2]"],
  ["array", "anyarray", "(select array_agg(x) from (values ($1), ($1)) v(x))"],
  ["sort", "anyarray", "array(select x from unnest($1) with ordinality u(x, n) order by x desc, n)"],
  [
    "group",
    "anyarray anyarray",
    "(select count(distinct x) from (select unnest($1) union all select unnest($2)) u(x))",
  ],
  ["like", "text text text", "$1 like $2 escape $3"],
  ["similar", "text text text", "$1 similar to $2 escape $3"],
];

function formSource([name, types, template]: (typeof forms)[number]): CallSource {
  const callable = { name, arguments: types.split(" "), optionalCount: 0, isVariadic: false, type: "scalar" } as const;
  const sql: RandomCall["sql"] = (args) => template.replace(/\$(\d)/g, (_all, n) => args[Number(n) - 1] ?? "");
  return { ...functionSource(callable, sql), isRich: true };
}

const modifiers = new Map(
  Object.entries({
    numeric: "numeric(5,2)|numeric(3)|numeric(2,-1)|numeric(2,4)",
    bit: "bit|bit(4)|bit(70)",
    varbit: "varbit(3)",
    varchar: "varchar(1)|varchar(3)",
    bpchar: "char(1)|char(4)",
    time: "time(0)|time(3)",
    timetz: "timetz(0)",
    timestamp: "timestamp(0)|timestamp(2)",
    timestamptz: "timestamptz(0)|timestamptz(5)",
    interval: "interval year|interval day to hour|interval minute to second|interval second(1)|interval(0)",
  }),
);

function castSource(from: string, to: string): CallSource {
  const name = `cast(${from}) ${to}`;
  const isInput = from === "text";
  const value = isInput ? mutated(inputTexts.get(to) ?? drawOf(to)) : drawOf(from);
  const plain = typeSql(to);
  const target = oneOf(plain, plain, listed(modifiers.get(to) ?? plain));
  const draw = (prng: Prng): RandomCall => {
    const type = target(prng);
    return { name, args: [{ type: from, text: value(prng) }], sql: ([arg]) => `(${arg})::${type}` };
  };
  return { name, isRich: isInput, draw };
}

function hasCast(from: string, to: string): boolean {
  const [source, target] = [from, to].map((name): SqlType | undefined => builtinTypes.byName(name));
  if (source === undefined || target === undefined) return from === "text" || to === "text";
  // Casts through text are the same for all string types.
  if ([source, target].filter((type) => type.category === "S").length === 1) return from === "text" || to === "text";
  return findCast(source, target, "explicit") !== undefined;
}

const castTypes = [...scalarTypes, ...searchTexts.keys(), "text[]", "int4[]", "numeric[]", "pair[]"];

export const callSources: readonly CallSource[] = [
  ...allFunctions()
    .filter((it) => it.type !== "window" && it.volatility !== "volatile" && it.arguments.length > 0)
    .filter((it) => it.isNewer !== true)
    .map((definition) => functionSource(definition))
    .filter(({ name }) => !notComparable.test(name)),
  ...forms.map(formSource),
  ...castTypes.flatMap((from) => castTypes.filter((to) => hasCast(from, to)).map((to) => castSource(from, to))),
];
