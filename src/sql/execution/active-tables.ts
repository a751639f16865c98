/**
 * Protects the running statements, FOR loops and open cursors of a session from the DDL of that session.
 * Source  PostgreSQL 15, CheckTableNotInUse() in src/backend/commands/tablecmds.c, for the message.
 *
 * trigger/table-unchanged. A table keeps its columns, indexes, constraints and bounds while a statement changes it or
 *     fires its triggers. That statement would otherwise write rows without their entries in a new index, or into
 *     dropped storage. The same holds while a query reads it, whose later rows would come from a dropped table.
 */
import type { Catalog } from "../catalog/catalog.ts";
import { heirsOf } from "../catalog/inheritance.ts";
import { ancestorsOf, descendantsOf, partitionsOf } from "../catalog/partitions.ts";
import type { Oid } from "../catalog/relation.ts";
import { SqlError } from "../sql-error.ts";

function shapeOf(catalog: Catalog, oid: Oid): string {
  const relation = catalog.relationOf(oid);
  if (relation?.kind !== "table") return JSON.stringify(relation?.kind === "view" && relation.columns);
  return JSON.stringify(
    [relation, ...descendantsOf(catalog, relation), ...heirsOf(catalog, relation)].map(
      ({ rows, indexes, columns, constraints }) => [
        [rows, ...indexes].map(({ storage }) => storage),
        columns.map(({ number, type, typmod, isNotNull }) => [number, type, typmod, isNotNull]),
        constraints.map((constraint) => constraint.oid),
      ],
    ),
  );
}

/** What decides which rows belong in the table. A default partition depends on the bounds of its siblings. */
function boundsOf(catalog: Catalog, oid: Oid): string {
  const table = catalog.tableOf(oid);
  const levels = table === undefined ? [] : [table, ...ancestorsOf(catalog, table)];
  return JSON.stringify(
    levels.map(({ partitionOf }, i) => {
      const parent = partitionOf?.bound.type === "default" ? levels[i + 1] : undefined;
      return parent === undefined ? partitionOf : partitionsOf(catalog, parent).map((it) => it.partitionOf);
    }),
  );
}

export interface ActiveRelations {
  readonly changed: readonly Oid[];
  /** May include views, which a plan no longer needs once it has expanded them. */
  readonly read: readonly Oid[];
}

/** Call after a DDL statement has changed the catalog from `before` to `now`. Fails with 55006. */
export function checkTablesUnchanged(active: ActiveRelations, before: Catalog, now: Catalog, command: string): void {
  if (now === before) return;
  const tables = active.read.filter((oid) => before.relationOf(oid)?.kind === "table");
  const changed = [...new Set([...active.changed, ...tables])].find(
    (oid) =>
      shapeOf(before, oid) !== shapeOf(now, oid) ||
      (active.changed.includes(oid) && boundsOf(before, oid) !== boundsOf(now, oid)),
  );
  if (changed === undefined) return;
  const name = before.objectOf(changed)?.name ?? "";
  throw new SqlError("55006", `cannot ${command} "${name}" because it is being used by active queries in this session`);
}
