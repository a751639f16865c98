/** Removes the values from the detail of a constraint violation, unless the current user may read all rows. */
import type { Catalog } from "../catalog/catalog.ts";
import type { Table } from "../catalog/relation.ts";
import { TABLE_OID, type TableFields } from "../dml/change-work.ts";
import { SqlError } from "../sql-error.ts";
import type { SessionContext } from "./session-context.ts";

/** The table that the error names, and the one to which its foreign key refers. */
function tablesOf({ fields, message }: SqlError, catalog: Catalog | undefined): readonly (Table | undefined)[] {
  const { [TABLE_OID]: oid, table: tableName = "", schema = "" }: TableFields = fields;
  const table = oid === undefined ? catalog?.relation(tableName, [schema]) : catalog?.tableOf(oid);
  // A table that is not in the catalog yet, or no longer, has only rows that the failed statement has given it.
  if (table?.kind !== "table") return [];
  const constraint = table.constraints.find(({ name }) => name === fields.constraint);
  // Not by the detail, which contains values that the user can choose.
  const isOfParent =
    constraint?.type === "foreign-key" && /^(update or delete on table|removing partition) /.test(message);
  const tables = [isOfParent ? catalog?.tableOf(constraint.parent) : table];
  for (const one of tables) if (one?.partitionOf !== undefined) tables.push(catalog?.tableOf(one.partitionOf.parent));
  return tables;
}

/** Call it wherever a client or a function gets to see an error, and before the failure rolls back SET LOCAL ROLE. */
export function withoutHiddenRows(error: unknown, session: SessionContext): unknown {
  if (!(error instanceof SqlError) || !error.sqlState.startsWith("23")) return error;
  const [{ detail }, { authority }] = [error.fields, session.roles];
  if (authority.isSuperuser || detail === undefined) return error;
  const { runner, block } = session;
  // The statement's catalog comes first: in the newest one, the table may have been dropped.
  const known = tablesOf(error, block && runner.setup.knownCatalog(block));
  const found = known.length > 0 ? known : tablesOf(error, runner.setup.newestCatalog(block));
  const tables = found.filter((table) => table !== undefined);
  const isReadable = tables.length === 0 || tables.some((table) => authority.has(table, "r"));
  if (isReadable && !tables.some((table) => authority.isSubjectToPolicies(table))) return error;
  const reference = / (is not present in|is still referenced from) table "(?:(?! table ").)*"\.$/su.exec(detail);
  const shown = error.sqlState === "23503" && reference !== null ? `Key${reference[0]}` : undefined;
  return new SqlError(error.sqlState, error.message, { ...error.fields, detail: shown });
}
