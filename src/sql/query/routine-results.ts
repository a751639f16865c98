/**
 * Matches the columns of the last statement of an SQL routine with its result type.
 * Source  PostgreSQL 15, sections 38.5.2 and 38.5.3 of its documentation.
 */
import { VOID_TYPE } from "../catalog/routine.ts";
import { findCast } from "../functions/casts.ts";
import { SqlError } from "../sql-error.ts";
import type { ResultColumn } from "../values/sql-row.ts";
import type { SqlType } from "../values/sql-type.ts";
import { fieldsOfType } from "./bind/routine-variables.ts";
import type { RoutineCall } from "./routine-call.ts";

/** `value`: the only column is the result. `row`: the columns are its fields. Fails with 42P13. */
export function resultFormOf(
  { routine, resultType }: RoutineCall,
  columns: readonly ResultColumn[] | undefined,
): "void" | "value" | "row" {
  if (resultType.oid === VOID_TYPE) return "void";
  const mismatch = (detail: string): SqlError =>
    new SqlError("42P13", `return type mismatch in function declared to return ${resultType.sqlName}`, { detail });
  if (columns === undefined)
    throw mismatch("Function's final statement must be SELECT or INSERT/UPDATE/DELETE RETURNING.");
  const [first] = columns;
  if (resultType.representation !== "record") {
    if (first === undefined || columns.length > 1) throw mismatch("Final statement must return exactly one column.");
    if (!isAssignable(first.type, resultType)) throw mismatch(`Actual return type is ${first.type.sqlName}.`);
    return "value";
  }
  const isWhole = columns.length === 1 && first !== undefined && isAssignable(first.type, resultType);
  if (isWhole && routine.routineKind !== "procedure") return "value";
  const fields = fieldsOfType(resultType) ?? columns;
  for (const [i, { type }] of columns.entries()) {
    const expected = fields[i]?.type;
    if (expected === undefined) throw mismatch("Final statement returns too many columns.");
    if (!isAssignable(type, expected))
      throw mismatch(`Final statement returns ${type.sqlName} instead of ${expected.sqlName} at column ${i + 1}.`);
  }
  if (columns.length < fields.length) throw mismatch("Final statement returns too few columns.");
  return "row";
}

function isAssignable(from: SqlType, to: SqlType): boolean {
  if (from.oid === to.oid || findCast(from, to, "assignment") !== undefined) return true;
  const areRows = from.representation === "record" && to.representation === "record";
  return areRows && (from.kind === "pseudo" || to.kind === "pseudo");
}
