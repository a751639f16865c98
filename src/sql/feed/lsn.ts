/**
 * Log sequence numbers of the change feed. An LSN is a commit timestamp followed by one hexadecimal digit:
 *
 *     …0   the messages of the transaction      …8   its commit      …C   its end, and of everything before
 *
 * feed/confirmed-after-commit. A confirmed LSN acknowledges exactly the transactions whose commit is below it.
 *
 * The gaps are needed because clients confirm the LSN of a message plus one. That must acknowledge neither an
 * unfinished transaction nor the one with the next timestamp.
 */
import { newSnapshot } from "../../database/held-snapshot.ts";
import type { TransactionService } from "../../txn/transaction-service.ts";
import { SqlError } from "../sql-error.ts";
import { lsnText } from "../values/lsn-type.ts";

const COMMIT = 8n;

export const changeLsn = (at: number): bigint => BigInt(at) << 4n;
export const commitLsn = (at: number): bigint => changeLsn(at) + COMMIT;
export const endLsn = (at: number): bigint => changeLsn(at) + 12n;

/** feed/confirmed-after-commit: the highest timestamp whose commit is below the LSN. */
export const committedBefore = (lsn: bigint): number => (lsn <= COMMIT ? 0 : Number((lsn - COMMIT - 1n) >> 4n));

/** As `committedBefore`. Fails with 22023 for an LSN of the future, which would skip transactions that commit later. */
export async function issuedBefore(service: TransactionService, lsn: bigint): Promise<number> {
  const now = await newSnapshot(service);
  if (committedBefore(lsn) <= now) return committedBefore(lsn);
  throw new SqlError("22023", `position ${lsnText(lsn)} is ahead of the current position ${lsnText(endLsn(now))}`, {
    hint: "Use a position that this cluster has reported.",
  });
}
