/** A stored definition calls a built-in function even if its search path puts a routine of that signature first. */
import type { Catalog } from "../catalog/catalog.ts";
import { changedSince } from "../catalog/catalog-indexes.ts";
import { notSupported } from "../sql-error.ts";
import type { DdlContext } from "./ddl-context.ts";
import { bindSql, statementText, storedSqlOf } from "./stored-sql.ts";

/** Fails with 0A000 if a definition that was added since `before` has such a call. */
export function checkNoHiddenBuiltins({ plan, path }: DdlContext, before: Catalog): void {
  if (path.indexOf("pg_catalog") <= 0) return;
  for (const object of changedSince(before, plan.catalog)) {
    const old = before.objectOf(object.oid);
    const known = new Set(old && storedSqlOf(old).map(([{ sql }]) => sql));
    for (const [stored, owner] of storedSqlOf(object).filter(([{ sql }]) => !known.has(sql))) {
      const names: string[] = [];
      const own = statementText(plan, stored, owner);
      bindSql({ ...plan, onHiddenBuiltin: (name, text) => text === own && names.push(name) }, stored, owner);
      if (names.length === 0) continue;
      throw notSupported(`a stored call of ${names[0]} that hides the built-in function`, {
        hint: "Qualify the function with its schema, or with pg_catalog.",
      });
    }
  }
}
