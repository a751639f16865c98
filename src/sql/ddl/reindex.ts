/**
 * REINDEX: an index keeps its OID and gets a new storage, which is filled like that of a new index.
 * Leaves  the transactions of a statement outside a block to `schema-change/reindex-online.ts`.
 * Source  PostgreSQL 15, ExecReindex() in src/backend/commands/indexcmds.c, for the privileges and the messages.
 */
import type { ReindexStmt } from "@pgsql/types";
import { ownedDatabase } from "../catalog/acl.ts";
import { descendantsOf } from "../catalog/partitions.ts";
import type { Index, Table } from "../catalog/relation.ts";
import { nodesOf, optionNamed } from "../syntax/node-tag.ts";
import { booleanOption, optionText } from "../syntax/option-value.ts";
import { type DdlContext, isSystemSchema, type OnlineStart } from "./ddl-context.ts";
import { withRangeEntries } from "./index-methods.ts";
import { requireIndexConsent } from "./partitions/inherited-parts.ts";
import { currentDatabase } from "./privileges/databases.ts";
import { checkTablespace } from "./storage-options.ts";
import { changeRows, noWork } from "./table-changes.ts";

export interface ReindexTarget {
  readonly table: Table;
  readonly indexes: readonly Index[];
}

export function hasReindexOption({ params = [] }: ReindexStmt, name: "concurrently" | "verbose"): boolean {
  const option = optionNamed(params, name);
  return option !== undefined && booleanOption(name, option.arg);
}

export async function reindex(ddl: DdlContext, statement: ReindexStmt): Promise<string> {
  for (const target of await reindexTargets(ddl, statement)) await rebuildIndexes(ddl, statement, target);
  return "REINDEX";
}

/** The indexes that have a storage apart from the table's rows. Checks the options and the privileges. */
export async function reindexTargets(ddl: DdlContext, statement: ReindexStmt): Promise<readonly ReindexTarget[]> {
  for (const { defname = "", arg, location } of nodesOf(statement.params, "DefElem")) {
    if (defname === "tablespace") checkTablespace(optionText(arg));
    else if (defname === "concurrently" || defname === "verbose") booleanOption(defname, arg);
    else throw ddl.error("42601", `unrecognized REINDEX option "${defname}"`, location);
  }
  const named =
    statement.kind === "REINDEX_OBJECT_INDEX"
      ? namedIndex(ddl, statement)
      : (await namedTables(ddl, statement)).map((table) => ({ table, indexes: table.indexes }));
  const targets = named
    .map(({ table, indexes }) => ({ table, indexes: indexes.filter(({ storage }) => storage !== table.rows.storage) }))
    .filter(({ table, indexes }) => table.partitioning === undefined && indexes.length > 0);
  if (statement.relation !== undefined)
    for (const { table, indexes } of targets) for (const index of indexes) requireIndexConsent(ddl, table, index);
  if (targets.length === 0) {
    const detail = "A primary key is the table itself, and the system catalogs have no indexes.";
    ddl.notice("00000", "there are no indexes to rebuild", detail);
  }
  return targets;
}

function namedIndex(ddl: DdlContext, { relation }: ReindexStmt): readonly ReindexTarget[] {
  const [other, found] = [ddl.find(relation), ddl.findIndex(relation)];
  if (found === undefined)
    throw other === undefined
      ? ddl.missing({ ...relation, location: -1 })
      : ddl.error("42809", `"${other.name}" is not an index`);
  ddl.authority.requireMaintainer({ ...found.table, name: found.index.name }, "index");
  const targets: ReindexTarget[] = [{ table: found.table, indexes: [found.index] }];
  const oids = new Set([found.index.oid]);
  for (const table of descendantsOf(ddl.change.catalog, found.table)) {
    const indexes = table.indexes.filter(({ inheritedFrom = 0 }) => oids.has(inheritedFrom));
    for (const { oid } of indexes) oids.add(oid);
    targets.push({ table, indexes });
  }
  return targets;
}

async function namedTables(ddl: DdlContext, statement: ReindexStmt): Promise<readonly Table[]> {
  const { kind, relation, name = "" } = statement;
  const { catalog } = ddl.change;
  if (kind === "REINDEX_OBJECT_TABLE") {
    const table = ddl.find(relation);
    if ((table ?? ddl.findIndex(relation)) === undefined) throw ddl.missing({ ...relation, location: -1 });
    if (table?.kind !== "table")
      throw ddl.error("42809", `"${relation?.relname ?? ""}" is not a table or materialized view`);
    ddl.authority.requireMaintainer(table);
    return [table, ...descendantsOf(catalog, table)];
  }
  if (kind === "REINDEX_OBJECT_SCHEMA") {
    const schema = catalog.schema(name);
    if (schema !== undefined) ddl.authority.requireOwner(schema);
    else if (!isSystemSchema(name)) throw ddl.error("3F000", `schema "${name}" does not exist`);
    return catalog.tables().filter((table) => table.schema === schema?.oid);
  }
  const database = await currentDatabase(ddl);
  if (name !== "" && name !== database.name) throw ddl.error("0A000", "can only reindex the currently open database");
  ddl.authority.requireOwner(ownedDatabase(database));
  return kind === "REINDEX_OBJECT_DATABASE" ? catalog.tables() : [];
}

/** An invalid index becomes valid. Fails with 23505 or 23P01 if the rows violate an index. */
export async function rebuildIndexes(
  ddl: DdlContext,
  statement: ReindexStmt,
  { table, indexes }: ReindexTarget,
  startOnline?: OnlineStart,
): Promise<void> {
  if (hasReindexOption(statement, "verbose"))
    for (const { name } of indexes) ddl.notice("00000", `rebuilding index "${name}"`);
  const newIndexes: Index[] = [];
  for (const index of indexes)
    newIndexes.push({ ...withRangeEntries(ddl, index), storage: await ddl.change.newStorage(), state: "public" });
  const after = { ...table, indexes: table.indexes.map((index) => newIndexes[indexes.indexOf(index)] ?? index) };
  if (startOnline === undefined) await ddl.change.lockTable(table.rows);
  await changeRows(ddl, table, after, { ...noWork(), newIndexes }, startOnline);
}
