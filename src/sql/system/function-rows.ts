/**
 * The built-in rows of `pg_proc`, `pg_aggregate`, `pg_operator` and `pg_cast`: what Althing implements, under
 * PostgreSQL's OIDs. Also the functions that print a row of `pg_proc`.
 */
import { type BuiltinKind, builtins } from "../catalog/builtin-names.ts";
import type { Oid } from "../catalog/relation.ts";
import { PG_CATALOG } from "../catalog/system-relations.ts";
import { expressionText } from "../definitions/expression-text.ts";
import { findCast, hasCastEntry } from "../functions/casts.ts";
import type { FunctionDefinition } from "../functions/define-function.ts";
import { allFunctions } from "../functions/function-catalog.ts";
import { quoteIdentifier } from "../functions/quote.ts";
import type { SessionFunction } from "../query/query-plan.ts";
import type { SqlTypes } from "../values/sql-type.ts";
import { allBuiltinTypes, builtinTypes } from "../values/type-registry.ts";
import { definitionOptions } from "./definition-functions.ts";
import { LANGUAGES } from "./language-rows.ts";
import { parseNodeTree } from "./node-tree.ts";
import { BOOTSTRAP_USER } from "./object-ids.ts";
import { listIn, numberIn, textIn } from "./row-values.ts";
import {
  type SystemCall,
  type SystemFunction,
  type SystemPart,
  type SystemRow,
  systemFunction,
} from "./system-part.ts";

const builtinOid = (kind: BuiltinKind, name: string, types: readonly Oid[]): Oid | undefined =>
  builtins(kind)
    .byName.get(name)
    ?.find(({ detail }) => detail === types.join(" "))?.oid;

const typeOid = (types: SqlTypes, name: string): Oid =>
  types.byName(name)?.oid ?? builtins("types").byName.get(name)?.[0]?.oid ?? 0;

function argumentTypesOf(types: SqlTypes, { arguments: names, isVariadic }: FunctionDefinition): readonly Oid[] {
  return names.map((name, i) =>
    typeOid(types, isVariadic && i === names.length - 1 && name !== "any" ? `${name}[]` : name),
  );
}

const KINDS = { scalar: "f", set: "f", aggregate: "a", window: "w" } as const;

const common = {
  pronamespace: PG_CATALOG,
  proowner: BOOTSTRAP_USER,
  prolang: LANGUAGES.internal,
  procost: 1,
  prokind: "f",
  proisstrict: true,
  provolatile: "i",
  proparallel: "s",
} as const;

/** The row of a function that is implemented in Althing, with its first `count` arguments. `own`: at least `oid`. */
export function procRow(
  types: SqlTypes,
  definition: FunctionDefinition,
  own: SystemRow,
  count: number = definition.arguments.length,
): SystemRow {
  const { name, type, columns, isVariadic, argumentNames } = definition;
  const inputs = argumentTypesOf(types, definition).slice(0, count);
  const modes = [...inputs.map((_, i) => (isVariadic && i === count - 1 ? "v" : "i")), ...columns.map(() => "o")];
  const names = [...inputs.map((_, i) => argumentNames[i] ?? ""), ...columns.map((column) => column.name)];
  const hasModes = modes.some((mode) => mode !== "i");
  return {
    ...common,
    proname: name,
    prorows: type === "set" ? 1_000 : 0,
    provariadic: isVariadic ? typeOid(types, definition.arguments.at(-1) ?? "") : 0,
    prokind: KINDS[type],
    proisstrict: definition.isStrict && type !== "aggregate",
    proretset: type === "set",
    provolatile: definition.volatility.charAt(0),
    pronargs: count,
    prorettype: typeOid(types, definition.result),
    proargtypes: inputs,
    proallargtypes: hasModes ? [...inputs, ...columns.map((column) => typeOid(types, column.type))] : undefined,
    proargmodes: hasModes ? modes : undefined,
    proargnames: names.some((it) => it !== "") ? names : undefined,
    prosrc: name,
    ...own,
  };
}

export const isOperator = ({ name }: FunctionDefinition): boolean => !/^\w/.test(name);

/** An optional argument is a separate function in PostgreSQL, unless it has a default there too. */
function* definedRows(): Iterable<SystemRow> {
  for (const definition of allFunctions().filter((it) => !isOperator(it))) {
    const types = argumentTypesOf(builtinTypes, definition);
    for (let count = types.length - definition.optionalCount; count <= types.length; count++) {
      const oid = builtinOid("functions", definition.name, types.slice(0, count));
      if (oid !== undefined) yield procRow(builtinTypes, definition, { oid }, count);
    }
  }
}

const plainRow = (oid: Oid, name: string, types: readonly Oid[], result: Oid): SystemRow => ({
  ...common,
  oid,
  proname: name,
  pronargs: types.length,
  prorettype: result,
  proargtypes: types,
  prosrc: name,
});

function* sessionRows(functions: Iterable<SessionFunction>): Iterable<SystemRow> {
  for (const { name, argumentTypes, resultType, isStrict, hasSideEffects } of functions) {
    const types = argumentTypes.map(({ oid }) => oid);
    const oid = builtinOid("functions", name, types);
    const provolatile = hasSideEffects === true ? "v" : "s";
    if (oid !== undefined) yield { ...plainRow(oid, name, types, resultType.oid), proisstrict: isStrict, provolatile };
  }
}

const [BYTEA, CSTRING] = [17, 2275];

/** The input and output functions of types cannot be called, but drivers join `pg_type` with them. */
function* supportRows(typeRows: readonly SystemRow[]): Iterable<SystemRow> {
  const { byOid, byName } = builtins("functions");
  const rowOf = (oid: Oid, result: Oid): readonly SystemRow[] => {
    const found = byOid.get(oid);
    return found === undefined ? [] : [plainRow(oid, found.name, found.detail.split(" ").map(Number), result)];
  };
  const generic = Object.entries({ array: 2277, enum: 3500, domain: 2276, range: 3831 }).map(([prefix, oid]) => {
    const of = (suffix: string): Oid => byName.get(`${prefix}_${suffix}`)?.[0]?.oid ?? 0;
    return { oid, typinput: of("in"), typreceive: of("recv"), typoutput: of("out"), typsend: of("send") };
  });
  for (const type of [...generic, ...typeRows]) {
    const oid = numberIn(type, "oid");
    const results = { typinput: oid, typreceive: oid, typoutput: CSTRING, typsend: BYTEA };
    for (const [column, result] of Object.entries(results)) yield* rowOf(numberIn(type, column), result);
  }
}

const conversionRows = (casts: readonly SystemRow[]): readonly SystemRow[] =>
  casts.flatMap((cast) => {
    const found = builtins("functions").byOid.get(numberIn(cast, "castfunc"));
    return found === undefined
      ? []
      : [plainRow(found.oid, found.name, [numberIn(cast, "castsource")], numberIn(cast, "casttarget"))];
  });

/** The first row for each OID, in their order. */
function distinct(rows: readonly SystemRow[]): readonly SystemRow[] {
  const byOid = new Map(rows.toReversed().map((row) => [numberIn(row, "oid"), row]));
  return [...byOid].sort(([a], [b]) => a - b).map(([, row]) => row);
}

/** `own`: at least `oid`. */
export function operatorRow(types: SqlTypes, definition: FunctionDefinition, own: SystemRow): SystemRow {
  const [right = 0, left = 0] = argumentTypesOf(types, definition).toReversed();
  return {
    oprname: definition.name,
    oprnamespace: PG_CATALOG,
    oprowner: BOOTSTRAP_USER,
    oprkind: left === 0 ? "l" : "b",
    oprcanmerge: definition.name === "=",
    oprcanhash: definition.name === "=",
    oprleft: left,
    oprright: right,
    oprresult: typeOid(types, definition.result),
    ...own,
  };
}

const operatorRows = (): readonly SystemRow[] =>
  allFunctions()
    .filter(isOperator)
    .flatMap((definition) => {
      const row = operatorRow(builtinTypes, definition, {});
      const oid = builtinOid("operators", definition.name, [numberIn(row, "oprleft"), numberIn(row, "oprright")]);
      return oid === undefined ? [] : { ...row, oid };
    });

/** PostgreSQL numbers its casts from here, in an order of its own. */
const FIRST_CAST = 10_000;

function castRows(): readonly SystemRow[] {
  const types = allBuiltinTypes().filter(({ kind }) => kind !== "array" && kind !== "pseudo");
  const casts = types.flatMap((from) =>
    types.flatMap((to) => (hasCastEntry(from, to) ? (findCast(from, to, "explicit") ?? []) : [])),
  );
  return casts.map(({ from, to, context, isRelabel }, i) => {
    const castfunc = builtinOid("functions", to.name, [from.oid]) ?? 0;
    const castmethod = castfunc !== 0 ? "f" : isRelabel ? "b" : "i";
    return {
      oid: FIRST_CAST + i,
      castsource: from.oid,
      casttarget: to.oid,
      castfunc,
      castcontext: context.charAt(0),
      castmethod,
    };
  });
}

// Printing

export interface Parameter {
  readonly type: Oid;
  readonly mode: string;
  readonly name: string;
  /** Its position among the input parameters, or −1. */
  readonly input: number;
}

export function parametersOf(row: SystemRow): readonly Parameter[] {
  const types = listIn<Oid>(row, row["proallargtypes"] === undefined ? "proargtypes" : "proallargtypes");
  const [modes, names] = [listIn<string>(row, "proargmodes"), listIn<string>(row, "proargnames")];
  let inputs = 0;
  return types.map((type, i) => {
    const mode = modes[i] ?? "i";
    return { type, mode, name: names[i] ?? "", input: mode === "o" || mode === "t" ? -1 : inputs++ };
  });
}

const typeText = ({ execution }: SystemCall, oid: Oid): string =>
  execution.environment.names.textOf("regtype", oid) ?? "???";

const parameterText = (call: SystemCall, { name, type }: Parameter): string =>
  `${name === "" ? "" : `${quoteIdentifier(name)} `}${typeText(call, type)}`;

export function defaultText(
  call: Pick<SystemCall, "catalog" | "execution">,
  row: SystemRow,
  { input, type }: Parameter,
): string | undefined {
  const tree = row["proargdefaults"] === undefined ? undefined : parseNodeTree(textIn(row, "proargdefaults"));
  const expressions = tree === undefined || "text" in tree ? [] : tree.expressions;
  const inputs = parametersOf(row).filter((it) => it.input >= 0).length;
  const expression = input < 0 ? undefined : expressions[input - (inputs - expressions.length)];
  const isPolymorphic = call.catalog.types.byOid(type)?.kind === "pseudo";
  return expression && expressionText(definitionOptions(call.execution), expression, isPolymorphic ? {} : { type });
}

const MODES: Readonly<Record<string, string>> = { o: "OUT ", b: "INOUT ", v: "VARIADIC " };

/** `isIdentity`: as ALTER and DROP take them, without defaults. */
export function functionArguments(call: SystemCall, row: SystemRow, isIdentity: boolean): string {
  const texts = parametersOf(row)
    .filter(({ mode }) => mode !== "t")
    .map((parameter) => {
      const mode = MODES[parameter.mode] ?? (row["prokind"] === "p" ? "IN " : "");
      const value = isIdentity ? undefined : defaultText(call, row, parameter);
      return `${mode}${parameterText(call, parameter)}${value === undefined ? "" : ` DEFAULT ${value}`}`;
    });
  return texts.join(", ");
}

/** Undefined for a procedure. */
export function functionResult(call: SystemCall, row: SystemRow): string | undefined {
  if (row["prokind"] === "p") return undefined;
  const columns = parametersOf(row).filter(({ mode }) => mode === "t");
  if (columns.length > 0) return `TABLE(${columns.map((column) => parameterText(call, column)).join(", ")})`;
  return `${row["proretset"] === true ? "SETOF " : ""}${typeText(call, numberIn(row, "prorettype"))}`;
}

const printer = (
  signature: string,
  print: (call: SystemCall, row: SystemRow, position: number) => string | undefined,
): SystemFunction =>
  systemFunction(signature, (call, oid, position) => {
    const row = call.first("pg_proc", "oid", oid);
    return row && print(call, row, Number(position));
  });

/** `sessionFunctions`: includes the functions of all parts. */
export const functionPart = (sessionFunctions: () => Iterable<SessionFunction>): SystemPart => ({
  builtinRows: {
    pg_proc: (rows) =>
      distinct([
        ...definedRows(),
        ...sessionRows(sessionFunctions()),
        ...supportRows(rows.of("pg_type")),
        ...conversionRows(rows.of("pg_cast")),
      ]),
    pg_aggregate: (rows) =>
      rows
        .where("pg_proc", "prokind", "a")
        .map(({ oid }) => ({ aggfnoid: oid, aggkind: "n", aggfinalmodify: "r", aggmfinalmodify: "r" })),
    pg_operator: () => distinct(operatorRows()),
    pg_cast: castRows,
  },
  functions: [
    printer("pg_get_function_arguments(oid) text", (call, row) => functionArguments(call, row, false)),
    printer("pg_get_function_identity_arguments(oid) text", (call, row) => functionArguments(call, row, true)),
    printer("pg_get_function_result(oid) text", functionResult),
    printer("pg_get_function_arg_default(oid, int4) text", (call, row, position) => {
      const parameter = parametersOf(row)[position - 1];
      return parameter && defaultText(call, row, parameter);
    }),
  ],
});
