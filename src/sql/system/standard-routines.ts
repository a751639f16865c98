/** `information_schema.routines` and `parameters`: all of `pg_proc`, because installers look for built-ins there. */

import type { Oid } from "../catalog/relation.ts";
import type { SessionExecution } from "../execution/session-context.ts";
import { NAME_BYTES_MAX } from "../name-limit.ts";
import { defaultText, parametersOf } from "./function-rows.ts";
import { routineOf } from "./routine-rows.ts";
import { databaseName, numberIn, schemaName, textIn, yesOrNo } from "./row-values.ts";
import { dataTypeColumns } from "./standard-types.ts";
import type { CatalogRows, SystemCall, SystemPart, SystemRow } from "./system-part.ts";

const ROUTINE_TYPES: Readonly<Record<string, string>> = { f: "FUNCTION", p: "PROCEDURE" };
const PARAMETER_MODES: Readonly<Record<string, string>> = { i: "IN", v: "IN", b: "INOUT", o: "OUT", t: "OUT" };

function specificNames(rows: CatalogRows, proc: SystemRow): SystemRow {
  const suffix = `_${numberIn(proc, "oid")}`;
  return {
    proid: proc["oid"],
    specific_catalog: databaseName,
    specific_schema: schemaName(rows, proc["pronamespace"]),
    specific_name: textIn(proc, "proname").slice(0, NAME_BYTES_MAX - suffix.length) + suffix,
  };
}

/** These views leave the lengths and precisions of types null. */
function typeColumns(rows: CatalogRows, type: Oid, prefix: string): SystemRow {
  const columns = Object.entries(dataTypeColumns(rows, type, -1, prefix));
  return Object.fromEntries(columns.filter(([name]) => name === "data_type" || name.startsWith(prefix)));
}

function showsSource({ catalog, owner }: SessionExecution, proc: SystemRow): boolean {
  const routine = catalog.objectOf(numberIn(proc, "oid"));
  return routine?.kind === "routine" ? owner.roles.authority.owns(routine) : owner.roles.authority.isSuperuser;
}

function routineRow(rows: CatalogRows, proc: SystemRow): SystemRow {
  const isProcedure = proc["prokind"] === "p";
  const language = textIn(rows.first("pg_language", "oid", proc["prolang"]), "lanname");
  const source = textIn(proc, "prosrc");
  return {
    ...specificNames(rows, proc),
    ...(isProcedure ? {} : { ...typeColumns(rows, numberIn(proc, "prorettype"), "type_udt"), dtd_identifier: "0" }),
    routine_catalog: databaseName,
    routine_schema: schemaName(rows, proc["pronamespace"]),
    routine_name: proc["proname"],
    routine_type: ROUTINE_TYPES[textIn(proc, "prokind")],
    routine_body: language === "sql" ? "SQL" : "EXTERNAL",
    routine_definition: (execution) => (showsSource(execution, proc) ? source : undefined),
    external_name: language === "c" ? source : undefined,
    external_language: language.toUpperCase(),
    parameter_style: "GENERAL",
    is_deterministic: yesOrNo(proc["provolatile"] === "i"),
    sql_data_access: "MODIFIES",
    is_null_call: isProcedure ? undefined : yesOrNo(proc["proisstrict"]),
    schema_level_routine: "YES",
    max_dynamic_result_sets: 0,
    security_type: proc["prosecdef"] === true ? "DEFINER" : "INVOKER",
    as_locator: "NO",
    is_udt_dependent: "NO",
  };
}

const parameterRows = (rows: CatalogRows, proc: SystemRow): readonly SystemRow[] =>
  parametersOf(proc).map((parameter, i) => ({
    ...specificNames(rows, proc),
    ...typeColumns(rows, parameter.type, "udt"),
    ordinal_position: i + 1,
    parameter_mode: PARAMETER_MODES[parameter.mode],
    is_result: "NO",
    as_locator: "NO",
    parameter_name: parameter.name === "" ? undefined : parameter.name,
    dtd_identifier: String(i + 1),
    parameter_default: (execution) =>
      showsSource(execution, proc) ? defaultText({ catalog: rows.catalog, execution }, proc, parameter) : undefined,
  }));

/** Everyone may execute the functions that are built in or belong to an extension. */
function isListed(row: SystemRow, call: SystemCall): boolean {
  const [routine, { authority }] = [routineOf(call, numberIn(row, "proid")), call.execution.owner.roles];
  return routine === undefined || authority.owns(routine) || authority.has(routine, "X");
}

export const standardRoutinePart: SystemPart = {
  views: {
    "information_schema.routines": (rows) => rows.of("pg_proc").map((proc) => routineRow(rows, proc)),
    "information_schema.parameters": (rows) => rows.of("pg_proc").flatMap((proc) => parameterRows(rows, proc)),
  },
  filters: { "information_schema.routines": isListed, "information_schema.parameters": isListed },
};
