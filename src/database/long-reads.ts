/**
 * Retains old row versions for scans whose duration grows with the data, such as the audit of all files. Otherwise such
 * a scan would fail each time that the GC horizon passes its snapshot, and could never end.
 * Leaves  the hold itself, and its expiry when this node dies, to `held-snapshot.ts`.
 *
 * Short scans pay nothing for this: a transaction starts its hold with the first page that arrives after a minute.
 */
import type { PlainTransaction, TransactionService } from "../txn/transaction-service.ts";
import type { Database } from "./database.ts";
import { type Holding, holdRows, renewHold } from "./held-snapshot.ts";
import type { LivenessPorts } from "./liveness.ts";

const HOLD_AFTER_MS = 60_000;

/** Returns a view of the database whose `snapshot` and `scan` may take any time. */
export function forLongReads<V>(database: Database<V>, ports: LivenessPorts): Database<V> {
  const holding = (inner: PlainTransaction): PlainTransaction => {
    const holdAtMs = ports.clock.monotonicMs() + HOLD_AFTER_MS;
    let hold: Holding | undefined;
    let isOpen = true;
    const end = (): void => {
      if (isOpen) void hold?.end();
      isOpen = false;
    };
    return {
      run: async (writes, step) => {
        const result = await inner.run(writes, step);
        if (result.type === "rows" && isOpen && ports.clock.monotonicMs() >= holdAtMs)
          hold ??= renewHold(holdRows(database), ports, { at: result.at });
        return result;
      },
      commit: (writes) => {
        end();
        return inner.commit(writes);
      },
      abort: () => {
        end();
        inner.abort();
      },
    };
  };
  return database.through(
    (service): TransactionService => ({ limits: service.limits, begin: (options) => holding(service.begin(options)) }),
  );
}
