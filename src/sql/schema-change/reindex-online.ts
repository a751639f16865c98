/** REINDEX outside a transaction block: one transaction for each table, as in PostgreSQL, and each an online change. */
import type { ReindexStmt } from "@pgsql/types";
import { isTemporary, type Oid } from "../catalog/relation.ts";
import { hasReindexOption, rebuildIndexes, reindexTargets } from "../ddl/reindex.ts";
import type { SessionContext } from "../execution/session-context.ts";
import { notSupported } from "../sql-error.ts";
import type { StatementRun } from "../state/portal.ts";
import type { ParsedStatement } from "../syntax/parse-statement.ts";
import type { Definition } from "./alter-table-online.ts";
import { changeOnline, type OnlineWork } from "./online-change.ts";

/** `define` runs and commits the session's transaction. */
export async function reindexOnline(
  session: SessionContext,
  statement: ParsedStatement,
  node: ReindexStmt,
  define: (definition: Definition) => Promise<StatementRun>,
): Promise<StatementRun> {
  const isOnline = session.begin().level === "read-committed";
  if (!isOnline && hasReindexOption(node, "concurrently")) {
    throw notSupported("REINDEX CONCURRENTLY above READ COMMITTED").with({
      hint: "No index was rebuilt. Set default_transaction_isolation to 'read committed' for this statement.",
    });
  }
  const done = new Set<Oid>();
  let remaining: readonly Oid[] = [];
  // Each transaction resolves the names again, because other DDL can commit between two of them.
  const rebuildNext: OnlineWork = async (ddl, startOnline) => {
    const targets = (await reindexTargets(ddl, node)).filter(({ table }) => !done.has(table.oid));
    remaining = targets.map(({ table }) => table.oid);
    const [next] = targets;
    if (next !== undefined)
      await rebuildIndexes(ddl, node, next, isOnline && !isTemporary(next.table) ? startOnline : undefined);
    return "REINDEX";
  };
  for (;;) {
    const run = await changeOnline(session, statement, define, rebuildNext);
    const [rebuilt, next] = remaining;
    if (rebuilt === undefined || next === undefined) return run;
    done.add(rebuilt);
    session.check();
  }
}
