/** Copies tables in parallel from one snapshot of the source. Each table is one transaction here. */
import { quotedName, quoteLiteral } from "../sql/functions/quote.ts";
import type { Attempt } from "./attempt.ts";
import { during } from "./import-error.ts";
import { receipt, type TableRow, tableKey } from "./import-rows.ts";
import { nameOf } from "./source-catalog.ts";
import type { SourceLink } from "./source-link.ts";
import type { Snapshot } from "./source-slots.ts";
import { columnList, type TargetSession } from "./target-session.ts";

export const BEGIN_SNAPSHOT = "begin isolation level repeatable read, read only";

/** The lock timeout ends a deadlock with DDL that waits for another connection of the import. */
export const enterSnapshot = (link: SourceLink, name: string): Promise<unknown> =>
  link.rows(`${BEGIN_SNAPSHOT}; set transaction snapshot ${quoteLiteral(name)}; set local lock_timeout = '10s'`);

/** Calls `work` for each item, with up to `job.jobs` pairs of connections. `snapshot` must stay exported. */
export async function inParallel<T>(
  attempt: Attempt,
  snapshot: string,
  items: readonly T[],
  work: (item: T, link: SourceLink, target: TargetSession) => Promise<void>,
): Promise<void> {
  const waiting = items.toReversed();
  const worker = async (): Promise<void> => {
    using link = await attempt.connect();
    await using target = await attempt.openTarget();
    await enterSnapshot(link, snapshot);
    for (let item = waiting.pop(); item !== undefined; item = waiting.pop()) await work(item, link, target);
  };
  await Promise.all(Array.from({ length: Math.min(attempt.job.jobs, items.length) }, worker));
}

function copyStatement(table: TableRow): string {
  const { columns, filter, isPartitioned } = table;
  if (filter === null && !isPartitioned) return `copy ${nameOf(table)} ${columnList(columns)} to stdout`;
  const from = `${isPartitioned ? "" : "only "}${nameOf(table)}`;
  return `copy (select ${columns.map(quotedName).join(", ")} from ${from} where ${filter ?? "true"}) to stdout`;
}

export async function copyTables(attempt: Attempt, snapshot: Snapshot, tables: readonly TableRow[]): Promise<void> {
  const { progress } = attempt;
  const largestFirst = tables.toSorted((a, b) => b.estimatedRows - a.estimatedRows);
  await inParallel(attempt, snapshot.name, largestFirst, async (table, link, target) => {
    let rows = 0;
    async function* chunks(): AsyncGenerator<Uint8Array> {
      for await (const chunk of link.copyOut(copyStatement(table))) {
        rows += chunk.rows;
        progress.rows += chunk.rows;
        progress.totalRows = Math.max(progress.totalRows, progress.rows);
        yield chunk.bytes;
        attempt.isHealthy = true;
      }
    }
    try {
      await target.run("begin");
      await target.copy(nameOf(table), table.columns, chunks());
      const copied: TableRow = { ...table, lsn: snapshot.lsn, rows };
      await target.commit(attempt.fence, [receipt(tableKey(attempt.job.id, table), copied)]);
    } catch (error) {
      throw during(`copy ${nameOf(table)}`, error);
    }
    progress.tables++;
  });
  progress.totalRows = progress.rows;
}
