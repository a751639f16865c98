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

/** Omits the views that ALTER TABLE adapts. It has locked their table, and writers lock a view before its table. */
function candidates(node: Node, catalog: Catalog, path: readonly string[]): readonly CatalogObject[] {
  if ("DropStmt" in node || "DropOwnedStmt" in node) return [...catalog.objects()]; // with CASCADE, or a trigger
  const isCascade = (command: Node): boolean => as(command, "AlterTableCmd")?.behavior === "DROP_CASCADE";
  if (as(node, "AlterTableStmt")?.cmds?.some(isCascade) === true) return [...catalog.objects()];
  const statement =
    as(node, "RenameStmt") ??
    as(node, "AlterObjectSchemaStmt") ??
    as(node, "AlterTableStmt") ??
    as(node, "CreateTrigStmt");
  const { schemaname, relname } = as(node, "ViewStmt")?.view ?? statement?.relation ?? {};
  const named =
    relname === undefined ? undefined : catalog.relation(relname, schemaname === undefined ? path : [schemaname]);
  return named === undefined ? [] : [named];
}

/** Runs the statement first, so that one that fails, for example for lack of privileges, blocks no writer. */
export async function withViewLocks<T>(ddl: DdlContext, node: Node, work: () => Promise<T>): Promise<T> {
  const { change } = ddl;
  const before = candidates(node, change.catalog, ddl.path);
  const result = await work();
  for (const object of before)
    if (object.kind !== "table" && change.catalog.objectOf(object.oid) !== object) await blockWritersOf(ddl, object);
  return result;
}

/** Does nothing unless the object is a relation. The writers of a sequence are those of sequence/current-storage. */
export async function blockWritersOf({ change }: DdlContext, object: CatalogObject): Promise<void> {
  if (isTemporary(object)) return;
  if (object.kind === "table") await change.blockWriters(object.rows);
  else if (object.kind === "sequence") await change.blockWriters(object);
  else if (object.kind === "view") await change.blockWriters({ storage: viewLockId(change.database, object.oid) });
}
