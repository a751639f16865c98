/** The prepared transactions of the cluster, as a session sees them. */
import { listPreparedTransactions, type PreparedSqlTransaction } from "../storage/prepared-names.ts";
import type { SessionContext } from "./session-context.ts";

/** For a lookup that stops when the statement is cancelled. It then fails with 57014. */
export async function cancellable<T>(session: SessionContext, work: (signal: AbortSignal) => Promise<T>): Promise<T> {
  try {
    return await session.abortable(work);
  } finally {
    session.check();
  }
}

/** Oldest first. */
export const preparedTransactions = (session: SessionContext): Promise<readonly PreparedSqlTransaction[]> =>
  cancellable(session, (signal) => listPreparedTransactions(session.services.transactions, signal));

/** undefined: the role was dropped. */
export const ownerOfPrepared = (
  { roles }: SessionContext,
  { owner, ownerSerial }: PreparedSqlTransaction,
): string | undefined => (roles.catalog.role(owner)?.serial === ownerSerial ? owner : undefined);
