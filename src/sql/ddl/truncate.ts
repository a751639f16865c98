/**
 * TRUNCATE: the table gets a new storage, so it costs one write. The old rows are removed in the background.
 * Source  PostgreSQL 15, ExecuteTruncate() and heap_truncate_check_FKs(), for the messages.
 */

import type { TruncateStmt } from "@pgsql/types";
import { ownedSequences, referencingTables } from "../catalog/catalog-indexes.ts";
import { heirsOf } from "../catalog/inheritance.ts";
import { ancestorsOf, descendantsOf } from "../catalog/partitions.ts";
import { captureOf } from "../catalog/publications.ts";
import type { Table } from "../catalog/relation.ts";
import { changing } from "../dml/change-execution.ts";
import { SqlError } from "../sql-error.ts";
import { as } from "../syntax/node-tag.ts";
import type { DdlContext } from "./ddl-context.ts";
import { discardSequenceStorage } from "./sequences.ts";
import { withNewStorage } from "./table-changes.ts";

export async function truncate(ddl: DdlContext, statement: TruncateStmt): Promise<string> {
  const tables = new Map<number, Table>();
  for (const node of statement.relations ?? []) {
    const table = ddl.table(as(node, "RangeVar"));
    ddl.checkKind(table, "OBJECT_TABLE");
    if (table.partitioning !== undefined && as(node, "RangeVar")?.inh !== true) {
      throw new SqlError("42809", "cannot truncate only a partitioned table", {
        hint: "Do not specify the ONLY keyword, or use TRUNCATE ONLY on the partitions directly.",
      });
    }
    const heirs = as(node, "RangeVar")?.inh === true ? heirsOf(ddl.change.catalog, table) : [];
    for (const each of [table, ...descendantsOf(ddl.change.catalog, table), ...heirs]) tables.set(each.oid, each);
    ddl.authority.require(table, "D");
  }
  const isCascade = statement.behavior === "DROP_CASCADE";
  for (const table of tables.values()) {
    const referenced = [table, ...ancestorsOf(ddl.change.catalog, table)].map(({ oid }) => oid);
    for (const child of referencingTables(ddl.change.catalog, referenced)) {
      if (tables.has(child.oid)) continue;
      if (!isCascade) {
        throw new SqlError("0A000", "cannot truncate a table referenced in a foreign key constraint", {
          detail: `Table "${child.name}" references "${table.name}".`,
          hint: `Truncate table "${child.name}" at the same time, or use TRUNCATE ... CASCADE.`,
        });
      }
      ddl.notice("00000", `truncate cascades to table "${child.name}"`);
      ddl.authority.require(child, "D");
      tables.set(child.oid, child); // the loop visits it too
    }
  }
  if (ddl.mayTruncate?.([...tables.values()]) === false) return "TRUNCATE TABLE";
  const [execution, restartsIdentity] = [changing(ddl.execution), statement.restart_seqs === true];
  for (const table of tables.values()) {
    const capture = captureOf(ddl.change.catalog, table);
    if (capture !== undefined)
      execution.session.capturedChanges(execution).truncate(capture, { isCascade, restartsIdentity });
  }
  for (const table of tables.values()) {
    await ddl.change.lockTable(table.rows);
    ddl.change.discardStorage(...new Set([table.rows.storage, ...table.indexes.map(({ storage }) => storage)]));
    ddl.change.put(await withNewStorage(ddl, table));
    if (!restartsIdentity) continue;
    for (const sequence of ownedSequences(ddl.change.catalog, table.oid)) {
      ddl.authority.requireOwner(sequence);
      await discardSequenceStorage(ddl, sequence);
      const { restartAt: _, ...plain } = sequence;
      ddl.change.put({ ...plain, storage: await ddl.change.newStorage() });
    }
  }
  return "TRUNCATE TABLE";
}
