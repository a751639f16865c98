/** User-defined rows of `pg_proc` and `pg_aggregate`, their definitions, and their views in `information_schema`. */

import { oidOfRole } from "../../access/role-oids.ts";
import { builtins } from "../catalog/builtin-names.ts";
import type { Catalog } from "../catalog/catalog.ts";
import type { Oid } from "../catalog/relation.ts";
import { inputTypesOf, isInput, type Routine, type SupportFunction } from "../catalog/routine.ts";
import { planBodyStatement } from "../ddl/routines/validation.ts";
import { expressionText } from "../definitions/expression-text.ts";
import { standardBodyText } from "../definitions/routine-bodies.ts";
import { fullName, stringLiteral } from "../definitions/sql-names.ts";
import { quoteIdentifier } from "../functions/quote.ts";
import { SqlError } from "../sql-error.ts";
import { schemasOf } from "../state/setting-values.ts";
import { aclCell } from "./acl-text.ts";
import { LANGUAGES } from "./cluster-rows.ts";
import { definitionOptions } from "./definition-functions.ts";
import { descriptionRows } from "./description-rows.ts";
import { functionArguments, functionResult } from "./function-rows.ts";
import { nodeTree } from "./node-tree.ts";
import { databaseName, yesOrNo } from "./row-values.ts";
import { dataTypeColumns } from "./standard-types.ts";
import { type CatalogRows, type SystemCall, type SystemPart, type SystemRow, systemFunction } from "./system-part.ts";
import { objectsOf } from "./type-rows.ts";

const routinesOf = (catalog: Catalog): readonly Routine[] => objectsOf(catalog).filter((it) => it.kind === "routine");

const MODES = { in: "i", out: "o", inout: "b", variadic: "v", table: "t" } as const;
/** The elements of `anyarray` and `anycompatiblearray`. */
const POLYMORPHIC_ELEMENTS: Readonly<Record<Oid, Oid>> = { 2277: 2283, 5078: 5077 };

function procRow(catalog: Catalog, routine: Routine): SystemRow {
  const { parameters, settings, standardBody, routineKind } = routine;
  const hasModes = parameters.some(({ mode }) => mode !== "in");
  const variadic = parameters.find(({ mode }) => mode === "variadic")?.type ?? 0;
  const defaults = parameters.flatMap((parameter) => parameter.default ?? []);
  return {
    oid: routine.oid,
    proname: routine.name,
    pronamespace: routine.schema,
    proowner: oidOfRole(routine.owner),
    prolang: LANGUAGES[routine.language],
    procost: routine.cost,
    prorows: routine.rows,
    provariadic: POLYMORPHIC_ELEMENTS[variadic] ?? catalog.types.byOid(variadic)?.element?.oid,
    prokind: routineKind.charAt(0),
    prosecdef: routine.isSecurityDefiner,
    proleakproof: routine.isLeakproof,
    proisstrict: routine.isStrict,
    proretset: routine.returnsSet,
    provolatile: routine.volatility.charAt(0),
    proparallel: routine.parallel.charAt(0),
    pronargs: inputTypesOf(routine).length,
    pronargdefaults: defaults.length,
    prorettype: routine.resultType,
    proargtypes: inputTypesOf(routine),
    proallargtypes: hasModes ? parameters.map(({ type }) => type) : undefined,
    proargmodes: hasModes ? parameters.map(({ mode }) => MODES[mode]) : undefined,
    proargnames: parameters.some(({ name }) => name !== "") ? parameters.map(({ name }) => name) : undefined,
    proargdefaults: defaults.length === 0 ? undefined : nodeTree({ expressions: defaults }),
    prosrc: routine.source,
    prosqlbody: standardBody && nodeTree({ text: standardBody.statements.join("; ") }),
    proacl: aclCell(routine.acl),
    proconfig: settings.length === 0 ? undefined : settings.map(([name, value]) => `${name}=${value}`),
  };
}

/** A built-in function is stored by its name, so its OID is that of the overload that fits best. */
export function supportOid(support: SupportFunction | undefined, types: readonly Oid[]): Oid | undefined {
  if (support === undefined || support.oid !== undefined) return support?.oid;
  const all = builtins("functions").byName.get(support.name) ?? [];
  const hasCount = all.filter(({ detail }) => detail.split(" ").length === types.length);
  return (all.find(({ detail }) => detail === types.join(" ")) ?? hasCount[0])?.oid;
}

function aggregateRows(routine: Routine): readonly SystemRow[] {
  if (routine.aggregate === undefined) return [];
  const { transition, final, hasFinalExtra, stateType, initialState } = routine.aggregate;
  const types = [stateType, ...inputTypesOf(routine)];
  return [
    {
      aggfnoid: routine.oid,
      aggkind: "n",
      aggtransfn: supportOid(transition, types),
      aggfinalfn: supportOid(final, hasFinalExtra ? types : [stateType]),
      aggfinalextra: hasFinalExtra,
      aggfinalmodify: "r",
      aggmfinalmodify: "r",
      aggtranstype: stateType,
      agginitval: initialState,
    },
  ];
}

function routineOf({ catalog }: SystemCall, oid: Oid): Routine | undefined {
  const object = catalog.objectOf(oid);
  return object?.kind === "routine" ? object : undefined;
}

export function settingText(name: string, value: string): string {
  const items = name === "search_path" ? (value === '""' ? [""] : schemasOf(value)) : [value];
  return `SET ${quoteIdentifier(name)} TO ${items.map(stringLiteral).join(", ")}`;
}

function attributesText(routine: Routine): string {
  const words = [
    routine.volatility !== "volatile" && routine.volatility.toUpperCase(),
    routine.parallel !== "unsafe" && `PARALLEL ${routine.parallel.toUpperCase()}`,
    routine.isStrict && "STRICT",
    routine.isSecurityDefiner && "SECURITY DEFINER",
    routine.isLeakproof && "LEAKPROOF",
    routine.cost !== 100 && `COST ${routine.cost}`,
    routine.rows > 0 && routine.rows !== 1000 && `ROWS ${routine.rows}`,
  ].filter((word) => word !== false);
  const settings = routine.settings.map(([name, value]) => ` ${settingText(name, value)}\n`);
  return (words.length === 0 ? "" : ` ${words.join(" ")}\n`) + settings.join("");
}

export function routineDefinition(call: SystemCall, oid: Oid): string | undefined {
  const [routine, row] = [routineOf(call, oid), call.first("pg_proc", "oid", oid)];
  if (routine === undefined || row === undefined) return undefined;
  const { routineKind, source, name } = routine;
  if (routineKind === "aggregate") throw new SqlError("42809", `"${name}" is an aggregate function`);
  const options = definitionOptions(call.execution);
  const result = functionResult(call, row);
  let quote = `$${routineKind}`;
  while (source.includes(quote)) quote += "x";
  return [
    `CREATE OR REPLACE ${routineKind.toUpperCase()} ${fullName(options.plan, routine)}(${functionArguments(call, row, false)})\n`,
    result === undefined ? "" : ` RETURNS ${result}\n`,
    ` LANGUAGE ${routine.language}\n${attributesText(routine)}`,
    `${standardBodyText(options, routine, planBodyStatement) ?? `AS ${quote}$${source}${quote}$`}\n`,
  ].join("");
}

// information_schema

function specificNames(catalog: Catalog, { oid, name, schema }: Routine): SystemRow {
  const suffix = `_${oid}`;
  return {
    proid: oid,
    specific_catalog: databaseName,
    specific_schema: catalog.schemaOf(schema)?.name,
    specific_name: name.slice(0, 63 - suffix.length) + suffix,
  };
}

/** These views leave the lengths and precisions of types null. */
function typeColumns(rows: CatalogRows, type: Oid, prefix: string): SystemRow {
  const columns = Object.entries(dataTypeColumns(rows, type, -1, prefix));
  return Object.fromEntries(columns.filter(([name]) => name === "data_type" || name.startsWith(prefix)));
}

function standardRow(rows: CatalogRows, routine: Routine): SystemRow {
  const { routineKind, language, source } = routine;
  const isProcedure = routineKind === "procedure";
  return {
    ...specificNames(rows.catalog, routine),
    ...(isProcedure ? {} : { ...typeColumns(rows, routine.resultType, "type_udt"), dtd_identifier: "0" }),
    routine_catalog: databaseName,
    routine_schema: rows.catalog.schemaOf(routine.schema)?.name,
    routine_name: routine.name,
    routine_type: routineKind === "aggregate" ? undefined : routineKind.toUpperCase(),
    routine_body: language === "sql" ? "SQL" : "EXTERNAL",
    routine_definition: ({ owner }) => (owner.roles.authority.owns(routine) ? source : undefined),
    external_language: language.toUpperCase(),
    parameter_style: "GENERAL",
    is_deterministic: yesOrNo(routine.volatility === "immutable"),
    sql_data_access: "MODIFIES",
    is_null_call: isProcedure ? undefined : yesOrNo(routine.isStrict),
    schema_level_routine: "YES",
    max_dynamic_result_sets: 0,
    security_type: routine.isSecurityDefiner ? "DEFINER" : "INVOKER",
    as_locator: "NO",
    is_udt_dependent: "NO",
  };
}

const parameterRows = (rows: CatalogRows, routine: Routine): readonly SystemRow[] =>
  routine.parameters.map((parameter, i) => {
    const { name, type, mode, default: initial } = parameter;
    const scope = rows.catalog.types.byOid(type)?.kind === "pseudo" ? {} : { type };
    return {
      ...specificNames(rows.catalog, routine),
      ...typeColumns(rows, type, "udt"),
      ordinal_position: i + 1,
      parameter_mode: mode === "inout" ? "INOUT" : isInput(parameter) ? "IN" : "OUT",
      is_result: "NO",
      as_locator: "NO",
      parameter_name: name === "" ? undefined : name,
      dtd_identifier: String(i + 1),
      parameter_default: (execution) =>
        execution.owner.roles.authority.owns(routine)
          ? initial && expressionText(definitionOptions(execution), initial, scope)
          : undefined,
    };
  });

function isListed(row: SystemRow, call: SystemCall): boolean {
  const [routine, { authority }] = [routineOf(call, Number(row["proid"])), call.execution.owner.roles];
  return routine !== undefined && (authority.owns(routine) || authority.has(routine, "X"));
}

export const routinePart: SystemPart = {
  rows: {
    pg_proc: (catalog) => routinesOf(catalog).map((routine) => procRow(catalog, routine)),
    pg_aggregate: (catalog) => routinesOf(catalog).flatMap(aggregateRows),
    pg_description: (catalog) => routinesOf(catalog).flatMap((routine) => descriptionRows("pg_proc", routine)),
    "information_schema.routines": (catalog, rows) => routinesOf(catalog).map((routine) => standardRow(rows, routine)),
    "information_schema.parameters": (catalog, rows) => routinesOf(catalog).flatMap((it) => parameterRows(rows, it)),
  },
  filters: { "information_schema.routines": isListed, "information_schema.parameters": isListed },
  functions: [
    systemFunction("pg_get_functiondef(oid) text", routineDefinition),
    systemFunction("pg_get_function_sqlbody(oid) text", (call, oid: Oid) => {
      const routine = routineOf(call, oid);
      return routine && standardBodyText(definitionOptions(call.execution), routine, planBodyStatement);
    }),
  ],
};
