/**
 * Log sequence numbers of the change feed. An LSN is a commit timestamp followed by one hexadecimal digit:
 *
 *     …8   the commit of the transaction      …C   its end, and of everything before
 *
 * feed/own-lsn. The changes of a transaction have the odd LSNs just below its commit, in order: …3, …5 and …7 if it has
 *     three. They depend only on the slot's log, so a transaction that is sent again has the same ones. A microsecond
 *     has eight, and a change takes longer than an eighth of it. So the changes of a large transaction lie above the
 *     commits that preceded them in time. As in PostgreSQL, they may lie below the commit of a concurrent transaction.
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

export const commitLsn = (at: number): bigint => (BigInt(at) << 4n) + COMMIT;
export const endLsn = (at: number): bigint => commitLsn(at) + 4n;
/** feed/own-lsn. `following`: the number of later changes in the transaction. A simulated clock starts near 0. */
export const changeLsn = (at: number, following: number): bigint =>
  following > 8 * at ? 1n : commitLsn(at) - BigInt(2 * following + 1);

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
