/**
 * Protects a running statement from DDL in the triggers and functions that it calls.
 * Source  PostgreSQL 15, CheckTableNotInUse() in src/backend/commands/tablecmds.c, for the message.
 *
 * trigger/table-unchanged. A table keeps its columns, indexes and constraints while a statement changes it or fires its
 *     triggers. That statement would otherwise write rows without their entries in a new index, or into dropped
 *     storage.
 */
import type { Catalog } from "../catalog/catalog.ts";
import { descendantsOf } from "../catalog/partitions.ts";
import type { Oid } from "../catalog/relation.ts";
import { SqlError } from "../sql-error.ts";
import type { SessionExecution } from "./session-context.ts";

function shapeOf(catalog: Catalog, oid: Oid): string {
  const relation = catalog.relationOf(oid);
  if (relation?.kind !== "table") return JSON.stringify(relation?.kind === "view" && relation.columns);
  return JSON.stringify(
    [relation, ...descendantsOf(catalog, relation)].map(({ rows, indexes, columns, constraints }) => [
      [rows, ...indexes].map(({ storage }) => storage),
      columns.map(({ number, type, typmod, isNotNull }) => [number, type, typmod, isNotNull]),
      constraints.map((constraint) => constraint.oid),
    ]),
  );
}

/** Call after a nested statement that may have changed the catalog to `now`. Fails with 55006. */
export function checkTablesUnchanged({ catalog, work }: SessionExecution, now: Catalog, command: string): void {
  const changed =
    now === catalog ? undefined : work.targets?.find((oid) => shapeOf(catalog, oid) !== shapeOf(now, oid));
  if (changed === undefined) return;
  const name = catalog.objectOf(changed)?.name ?? "";
  throw new SqlError("55006", `cannot ${command} "${name}" because it is being used by active queries in this session`);
}
