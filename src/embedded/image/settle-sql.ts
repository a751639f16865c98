/**
 * Removes from the copy of a node what SQL has reserved for the original.
 *
 * image/nothing-reserved. An image has no catalog lease and no advisory lock, for whose expiry its nodes would wait,
 *     and its sequences continue without a gap.
 */
import { equalBytes } from "../../base/bytes.ts";
import { prefixRange } from "../../keyspace/key-range.ts";
import { type Clock, sleep } from "../../ports/clock.ts";
import { CLUSTER, databaseRange, databasesIn, objectsIn } from "../../sql/catalog/catalog-store.ts";
import { LeaseRows } from "../../sql/catalog/lease-rows.ts";
import type { Sequence } from "../../sql/catalog/relation.ts";
import { advisoryKey } from "../../sql/services/advisory-claims.ts";
import { keyOf, sequenceRow, storedValueOf } from "../../sql/services/sequence-row.ts";
import { SequenceValues } from "../../sql/services/sequence-values.ts";
import { RUN_MS } from "../../sql/services/shared-blocks.ts";
import type { SqlStatement } from "../../sql/storage/sql-statement.ts";
import { inOwnTransaction } from "../../sql/storage/sql-transaction.ts";
import type { TransactionService } from "../../txn/transaction-service.ts";

/** Fails with `SqlError`. */
export async function settleSql(copy: TransactionService, original: TransactionService, clock: Clock): Promise<void> {
  await sleep(clock, RUN_MS); // the last statement returns the values that it has not used (sequence/runs)
  await inOwnTransaction(copy, 0, async (statement) => {
    for (const { oid } of await databasesIn(statement.scan(databaseRange(CLUSTER)))) {
      for (const prefix of [new LeaseRows(copy, oid).gate, advisoryKey(oid, "")])
        for await (const page of statement.scan(prefixRange(prefix))) for (const [key] of page) statement.remove(key);
      for (const object of (await objectsIn(statement.scan(databaseRange(oid)))).values())
        if (object.kind === "sequence") await returnUnused(object, statement, original, clock);
    }
  });
}

/** Only the original's memory says how much of a block is used. That is at least as much as the copy's rows use. */
async function returnUnused(
  sequence: Sequence,
  statement: SqlStatement,
  original: TransactionService,
  clock: Clock,
): Promise<void> {
  const key = keyOf(sequence);
  const [copied] = await statement.get([key]);
  if (copied === undefined || storedValueOf(copied, sequence).shared === undefined) return;
  const state = await new SequenceValues(original, clock).state(sequence);
  const [current] = await inOwnTransaction(original, 0, (reads) => reads.get([key]));
  if (current !== undefined && equalBytes(current, copied)) statement.update(...sequenceRow(sequence, state));
}
