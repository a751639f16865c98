/** ON COMMIT of temporary tables, and DISCARD TEMP. Both are DDL statements of the session's transaction. */

import type { Catalog } from "../catalog/catalog.ts";
import { ancestorsOf } from "../catalog/partitions.ts";
import type { Table } from "../catalog/relation.ts";
import { temporaryObjectsOf } from "../catalog/temporary-objects.ts";
import type { DdlContext } from "../ddl/ddl-context.ts";
import { runDdl } from "../ddl/run-ddl.ts";
import { withNewStorage } from "../ddl/table-changes.ts";
import { referencesOf } from "../dml/change-work.ts";
import { SqlError } from "../sql-error.ts";
import type { TransactionBlock } from "../state/transaction-block.ts";
import { type ParsedStatement, parseStatements } from "../syntax/parse-statement.ts";
import { type DdlRunner, executeDdl } from "./execute-ddl.ts";

/** Returns undefined if the transaction needs no action. Call it after the deferred checks. */
export function runCommitActions(runner: DdlRunner, block: TransactionBlock): Promise<void> | undefined {
  const { temporary, lockedTables } = block.state;
  if (!temporary.hasCommitActions) return undefined;
  // A writer locks its table. DDL may have moved the rows to another storage since then.
  const mayHaveRows = ({ rows }: Table): boolean =>
    lockedTables.has(rows.storage) || temporary !== runner.setup.temporary.committed;
  const needsAction = (table: Table): boolean =>
    table.onCommit === "drop" || (table.onCommit !== undefined && mayHaveRows(table));
  if (![...temporary.objects.values()].some((it) => it.kind === "table" && needsAction(it))) return undefined;
  block.state = { ...block.state, deferredChecks: [] };
  const { session, setup, constraints } = runner;
  return changeTemporary({ session, setup, constraints }, block, async (ddl) => {
    const all = temporaryObjectsOf(ddl.change.catalog).filter((it) => it.kind === "table");
    const tables = all.filter(needsAction);
    for (const child of all) checkParentsKept(ddl.change.catalog, child, tables);
    for (const table of tables) if (table.onCommit === "delete-rows") ddl.change.put(await withNewStorage(ddl, table));
    const objects = tables
      .filter(({ onCommit }) => onCommit === "drop")
      .map(({ name }) => ({ List: { items: ["pg_temp", name].map((sval) => ({ String: { sval } })) } }));
    ddl.mute();
    await runDdl(ddl, { DropStmt: { objects, removeType: "OBJECT_TABLE", behavior: "DROP_CASCADE" } });
  });
}

function checkParentsKept(catalog: Catalog, child: Table, emptied: readonly Table[]): void {
  const parents = referencesOf(child).map(({ parent }) => parent);
  if (parents.length === 0 || child.onCommit === "delete-rows") return;
  const isReferenced = (table: Table): boolean =>
    [table, ...ancestorsOf(catalog, table)].some(({ oid }) => parents.includes(oid));
  const parent = emptied.find((table) => table.onCommit === "delete-rows" && isReferenced(table));
  if (parent === undefined) return;
  throw new SqlError("0A000", "unsupported ON COMMIT and foreign key combination", {
    detail: `Table "${child.name}" references "${parent.name}", but they do not have the same ON COMMIT setting.`,
  });
}

export async function discardTemporary(runner: DdlRunner): Promise<void> {
  const { session, setup } = runner;
  if ((session.block?.state.temporary ?? setup.temporary.committed).isEmpty) return;
  await changeTemporary(runner, session.begin(), ({ change }) => {
    change.drop(...temporaryObjectsOf(change.catalog).map(({ oid }) => oid));
    return Promise.resolve();
  });
}

/** Both actions are allowed in a read-only transaction. */
async function changeTemporary(
  runner: DdlRunner,
  block: TransactionBlock,
  work: (ddl: DdlContext) => Promise<void>,
): Promise<void> {
  const { isReadOnly } = block;
  block.isReadOnly = false;
  try {
    await executeDdl(runner, parseStatements("DISCARD TEMP")[0] as ParsedStatement, block, work, false); // it parses
  } finally {
    block.isReadOnly = isReadOnly;
  }
}
