/**
 * catalog/view-lock. A transaction that writes through a view locks it like a table, and DDL of that view waits
 *     for that lock. So no write uses a definition that was replaced before the write commits.
 *
 * Without it: T1 inserts through a view. T2 points the view at another table, and copies the rows there. If T1 could
 * commit now, its row would be missing from the view.
 *
 * A sequence that is renamed or dropped is locked in the same way (sequence/current-storage).
 */
import type { Node } from "@pgsql/types";
import type { Catalog } from "../catalog/catalog.ts";
import { type CatalogObject, isTemporary } from "../catalog/relation.ts";
import { viewLockId } from "../storage/row-keys.ts";
import { as } from "../syntax/node-tag.ts";
import type { DdlContext } from "./ddl-context.ts";

/** With CASCADE, or by dropping a trigger, these can change any view. */
function dropsObjects(node: Node): boolean {
  const isCascade = (command: Node): boolean => as(command, "AlterTableCmd")?.behavior === "DROP_CASCADE";
  return "DropStmt" in node || "DropOwnedStmt" in node || as(node, "AlterTableStmt")?.cmds?.some(isCascade) === true;
}

/** Omits the views that ALTER TABLE adapts. It has locked their table, and writers lock a view before its table. */
function namedRelation(node: Node, catalog: Catalog, path: readonly string[]): CatalogObject | undefined {
  const statement =
    as(node, "RenameStmt") ??
    as(node, "AlterObjectSchemaStmt") ??
    as(node, "AlterTableStmt") ??
    as(node, "CreateTrigStmt");
  const { schemaname, relname } = as(node, "ViewStmt")?.view ?? statement?.relation ?? {};
  return relname === undefined ? undefined : catalog.relation(relname, schemaname === undefined ? path : [schemaname]);
}

/** Runs the statement first, so that one that fails, for example for lack of privileges, blocks no writer. */
export async function withViewLocks<T>(ddl: DdlContext, node: Node, work: () => Promise<T>): Promise<T> {
  const { change } = ddl;
  const before = change.catalog;
  const named = namedRelation(node, before, ddl.path);
  const result = await work();
  for (const [old] of change.catalog.changesSince(before))
    if (old !== undefined && old.kind !== "table" && (old === named || dropsObjects(node)))
      await blockWritersOf(ddl, old);
  return result;
}

/** Does nothing unless the object is a relation. The writers of a sequence are those of sequence/current-storage. */
export async function blockWritersOf({ change }: DdlContext, object: CatalogObject): Promise<void> {
  if (isTemporary(object)) return;
  if (object.kind === "table") await change.blockWriters(object.rows);
  else if (object.kind === "sequence") await change.blockWriters(object);
  else if (object.kind === "view") await change.blockWriters({ storage: viewLockId(change.database, object.oid) });
}
