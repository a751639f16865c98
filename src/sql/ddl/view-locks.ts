/**
 * catalog/view-lock. A transaction that writes through a view locks it like a table, and DDL that names the view waits
 *     for that lock. So no write uses a definition that was replaced before the write commits.
 *
 * Without it: T1 inserts through a view. T2 points the view at another table, and copies the rows there. If T1 could
 * commit now, its row would be missing from the view.
 */
import type { Node, RangeVar } from "@pgsql/types";
import { isTemporary } from "../catalog/relation.ts";
import { viewLockId } from "../storage/row-keys.ts";
import { as } from "../syntax/node-tag.ts";
import type { DdlContext } from "./ddl-context.ts";
import { rangeOf } from "./drop.ts";

function relationsNamedBy(node: Node): readonly (RangeVar | undefined)[] {
  if ("ViewStmt" in node) return node.ViewStmt.replace === true ? [node.ViewStmt.view] : [];
  if ("DropStmt" in node)
    return node.DropStmt.removeType === "OBJECT_VIEW" ? (node.DropStmt.objects ?? []).map(rangeOf) : [];
  const statement =
    as(node, "RenameStmt") ??
    as(node, "AlterObjectSchemaStmt") ??
    as(node, "AlterTableStmt") ??
    as(node, "CreateTrigStmt");
  return [statement?.relation];
}

/** Runs the statement first, so that one that fails, for example for lack of privileges, blocks no writer. */
export async function withViewLocks<T>(ddl: DdlContext, node: Node, work: () => Promise<T>): Promise<T> {
  const { change } = ddl;
  const named = relationsNamedBy(node).flatMap((range) => {
    const { schemaname, relname = "" } = range ?? {};
    return change.catalog.relation(relname, schemaname === undefined ? ddl.path : [schemaname]) ?? [];
  });
  const result = await work();
  for (const view of named)
    if (view.kind === "view" && !isTemporary(view) && change.catalog.objectOf(view.oid) !== view)
      await change.blockWriters({ storage: viewLockId(view.oid) });
  return result;
}
