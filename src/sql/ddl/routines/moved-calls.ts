/**
 * routines/stored-calls-stable for ALTER EXTENSION … SET SCHEMA.
 *
 * The operator in IN or CASE cannot be qualified, so SQL that uses the extension gets the new schema at the end of its
 * search path. Another role may own that schema, and its other objects must not take a call.
 */
import type { Catalog } from "../../catalog/catalog.ts";
import { extensionOfMember, visibleExtensions } from "../../catalog/extensions.ts";
import type { Extension, Oid, StoredExpression } from "../../catalog/relation.ts";
import type { Routine } from "../../catalog/routine.ts";
import type { PlanContext } from "../../query/query-plan.ts";
import { SqlError } from "../../sql-error.ts";
import type { DdlContext } from "../ddl-context.ts";
import { followingRenames } from "../stored-names.ts";
import { referencesOf, withOwnNames } from "../stored-references.ts";
import { bindSql, putChanged, type SqlOwner, statementText, storedSqlOf } from "../stored-sql.ts";
import { pinningCalls, preserveCallsOfRoutines } from "./stored-calls.ts";

/** `move` stores the extension in `schema`. */
export function preserveCallsInMove(ddl: DdlContext, extension: Extension, schema: Oid, move: () => void): void {
  const before = ddl.change.catalog;
  extendPaths(ddl, extension, schema);
  move();
  preserveCallsOfRoutines(ddl, before, extension.name);
  checkSameObjects(ddl, before, extension, ddl.schemaName(schema));
}

function extendPaths(ddl: DdlContext, { oid }: Extension, schema: Oid): void {
  const { catalog } = ddl.change;
  const to = ddl.schemaName(schema);
  const rivals = [...catalog.objects()].flatMap((it) =>
    (it.kind === "routine" || it.kind === "range" || it.kind === "multirange") && it.schema === schema ? it : [],
  );
  const names = rivals.map(({ name }) => name);
  const constructors = rivals.flatMap(({ kind, name }) => (kind === "routine" ? [] : name));
  const pinned = pinningCalls(ddl, catalog, names, undefined, constructors);
  const isMember = (used: Oid): boolean => extensionOfMember(catalog, used)?.object.oid === oid;
  /** The statements of a body share one path. */
  const users = new Map<Routine | StoredExpression, boolean>();
  putChanged(ddl, (stored, owner) => {
    const installed = visibleExtensions(catalog, stored.searchPath).find(({ object }) => object.oid === oid);
    if (installed === undefined || stored.searchPath.includes(to)) return stored;
    const { view } = installed.contents;
    const usesExtension = (sql: string): boolean =>
      (view !== undefined && sql.includes(view.name)) ||
      usedObjects(ddl, catalog, { ...stored, sql }, owner).some(isMember);
    const key = owner.body ?? stored;
    if (!users.has(key)) users.set(key, (owner.body?.standardBody?.statements ?? [stored.sql]).some(usesExtension));
    const searchPath = [...stored.searchPath, to];
    return users.get(key) === true ? { ...pinned(stored, owner, searchPath), searchPath } : stored;
  });
}

/** Fails with 0A000 if a definition would use other objects than in `before` the move to the schema `to`. */
function checkSameObjects(ddl: DdlContext, before: Catalog, extension: Extension, to: string): void {
  const after = ddl.change.catalog;
  const follow = followingRenames(ddl, before);
  // Pinning adds casts, and with them types.
  const withoutTypes = (oids: readonly Oid[]): string =>
    oids.filter((oid) => before.types.byOid(oid) === undefined).join();
  for (const object of before.objects()) {
    const current = storedSqlOf(after.objectOf(object.oid) ?? object);
    for (const [i, [stored, owner]] of storedSqlOf(object).entries()) {
      const [pinned, ownerNow] = current[i] ?? [stored, owner];
      const followed = follow(pinned, ownerNow);
      const seesExtension = to === "pg_catalog" || followed.searchPath.includes(to);
      const isSame = followed.sql === stored.sql && followed.searchPath.length === stored.searchPath.length;
      if (isSame && !seesExtension) continue;
      const [old, now] = [usedObjects(ddl, before, stored, owner), usedObjects(ddl, after, followed, ownerNow)];
      if (withoutTypes(old) === withoutTypes(now) && old.every((oid) => now.includes(oid))) continue;
      throw new SqlError("0A000", `moving extension "${extension.name}" would change a call in "${object.name}"`, {
        hint: "Nothing was changed. Use another schema, or drop that definition and recreate it afterwards.",
      });
    }
  }
}

/** The types, collations, routines and members of extensions that the text uses, in the order of binding. */
function usedObjects(ddl: DdlContext, catalog: Catalog, stored: StoredExpression, owner: SqlOwner): readonly Oid[] {
  const context = withOwnNames({ ...ddl.plan, catalog, searchPath: stored.searchPath });
  const own = statementText(context, stored, owner);
  const found: Oid[] = [];
  const onObject: PlanContext["onObject"] = (oid, text) => {
    if (text === own) found.push(oid);
  };
  const onLiteral: PlanContext["onLiteral"] = (literal) => {
    if (literal.statement === own) found.push(...referencesOf(literal));
  };
  bindSql({ ...context, onObject, onLiteral }, stored, owner);
  return found;
}
