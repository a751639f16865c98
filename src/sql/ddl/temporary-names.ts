/**
 * temporary/private, for stored SQL. The shared catalog omits `pg_temp` from a stored search path. So a function with
 * `DELETE FROM t`, written for the temporary table `t`, would empty the permanent table of that name.
 */
import { type StoredExpression, TEMPORARY_SCHEMA } from "../catalog/relation.ts";
import { checkPermanent } from "../catalog/temporary-objects.ts";
import type { DdlContext } from "./ddl-context.ts";
import { objectsWithin } from "./dependency-graph.ts";
import { withOwnNames } from "./stored-bindings.ts";
import { storedSqlOf } from "./stored-sql.ts";

/** Only new SQL has `pg_temp` in its path. The default of a serial column has no path, but a qualified name. */
const mayNameTemporary = ({ sql, searchPath }: StoredExpression): boolean =>
  searchPath.includes(TEMPORARY_SCHEMA) || sql.includes(TEMPORARY_SCHEMA);

/** Fails with 0A000. */
export function checkNoTemporaryNames({ change, plan }: DdlContext): void {
  for (const object of change.takeUnshared()) {
    if (!storedSqlOf(object).some(([stored]) => mayNameTemporary(stored))) continue;
    const parts = objectsWithin(object, withOwnNames(plan));
    const used = parts.flatMap(({ dependencies }) => dependencies.map(({ oid }) => oid));
    checkPermanent(change.catalog, used);
  }
}
