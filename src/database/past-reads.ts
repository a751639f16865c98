/**
 * Read-only transactions at a past time. The tablets keep overwritten versions for the cluster's history, and a
 * timestamp is the time of day in microseconds (oracle/confirmed-clock), so such a transaction is an ordinary snapshot.
 * Source  reads at an old timestamp: Reed 1978, section 4.3; CockroachDB's AS OF SYSTEM TIME.
 *
 * past-read/one-timestamp. Every read of the transaction has its timestamp, or fails. It never returns newer rows.
 * past-read/issued. The timestamp is not above one that the oracle has issued. A later transaction could commit below
 *     it otherwise, and the read would not be repeatable.
 */
import { assert } from "../base/assert.ts";
import { AlthingError } from "../base/errors.ts";
import { type Timestamp, timestamp } from "../base/timestamp.ts";
import type { Clock } from "../ports/clock.ts";
import type { PlainTransaction, StepResult, TransactionService, TransactionStep } from "../txn/transaction-service.ts";
import { invalid } from "./database-errors.ts";
import { NO_KEYS } from "./reserved-rows.ts";
import { pageIn, TransactionCalls } from "./transaction-calls.ts";

/** A new leader of the meta group starts up to three seconds ahead of its clock, and clocks differ a little. */
const SKEW_MAX_US = 10_000_000;

/** `2026-03-01T09:30:00.250Z` */
export const timeText = (micros: number): string =>
  // oxlint-disable-next-line no-restricted-globals -- formats a given time
  new Date(Math.floor(Math.max(0, Math.min(micros, Number.MAX_SAFE_INTEGER)) / 1_000)).toISOString();

/**
 * Returns the timestamp for a time in microseconds since 1970. Fails with REQUEST_INVALID if the time is in the future
 * or if the cluster's timestamps do not follow the clock, and as reads do. `presentUs`: the caller's current time, if
 * that may be ahead of `clock`.
 */
export async function pastTimestamp(
  service: TransactionService,
  clock: Pick<Clock, "wallMs">,
  micros: number,
  presentUs = 0,
): Promise<Timestamp> {
  const action = `read at ${timeText(micros)}`;
  const beforeUs = clock.wallMs() * 1_000;
  const now = await currentTimestamp(service, action);
  const afterUs = clock.wallMs() * 1_000;
  const skewUs = now > afterUs ? now - afterUs : Math.min(0, now - beforeUs);
  if (Math.abs(skewUs) > SKEW_MAX_US) {
    const skew = `${Math.round(Math.abs(skewUs) / 1e6)} s ${skewUs > 0 ? "ahead of" : "behind"} this machine's clock`;
    const next = "check the clocks; a restored cluster is ahead during its first hour";
    throw invalid(action, `the cluster's timestamps are ${skew}; ${next}`);
  }
  if (micros > Math.max(now, afterUs + 1_000, presentUs)) throw invalid(action, "this time is in the future");
  return timestamp(Math.max(1, Math.min(Math.floor(micros), now))); // past-read/issued
}

/** Takes a new timestamp, with a read of no keys. */
export async function currentTimestamp(service: TransactionService, action: string): Promise<Timestamp> {
  const calls = new TransactionCalls(service, { level: "read-committed", run: 1, readOnly: true });
  const scan = { type: "scan", range: NO_KEYS, limit: 1, reverse: false } as const;
  return (await calls.call(action, () => scan, pageIn).finally(() => calls.abort())).at;
}

/**
 * Returns a service whose transactions all read at `at`, which comes from `pastTimestamp`. Their reads fail with
 * SNAPSHOT_TOO_OLD once garbage collection has passed it. Writes and locks fail with `readOnlyError()`.
 */
export function transactionsAt(
  service: TransactionService,
  at: Timestamp,
  readOnlyError: () => Error = () => invalid("write or lock", "a snapshot is read-only"),
): TransactionService {
  const begin = (): PlainTransaction => {
    const inner = service.begin({ level: "read-committed" });
    let started: Promise<StepResult> | undefined;
    return {
      run: async (writes, step) => {
        const pinned = stepAt(step, at);
        if (writes.length > 0 || pinned === undefined) throw readOnlyError();
        // A gateway accepts an old timestamp only after the transaction has taken a newer one.
        started ??= inner.run([], { type: "read", keys: [NO_KEYS.from] });
        const [, result] = await Promise.all([started, inner.run([], pinned)]);
        if (result.type === "failed" && result.outcome.type === "retry" && result.outcome.why === "forbidden")
          throw tooOld(at);
        assert(!("at" in result) || result.at === undefined || result.at === at, "past-read/one-timestamp", { at });
        return result;
      },
      commit: (writes) => {
        inner.abort();
        return writes.length > 0 ? Promise.reject(readOnlyError()) : Promise.resolve({ type: "committed", at });
      },
      abort: () => inner.abort(),
      cancel: () => (inner.cancel === undefined ? inner.abort() : inner.cancel()),
    };
  };
  return { limits: service.limits, begin };
}

/** past-read/one-timestamp. Returns undefined for a step that writes or locks. */
function stepAt(step: TransactionStep, at: Timestamp): TransactionStep | undefined {
  switch (step.type) {
    case "read":
    case "scan":
      return step.lock === undefined && step.isLatest !== true ? { ...step, at } : undefined;
    case "scan-ranges":
    case "compute":
      return step.isLatest === true ? undefined : { ...step, at };
    case "savepoint":
    case "release":
    case "roll-back-to":
    case "undo-writes":
      return step;
    case "write":
    case "ingest":
    case "lease":
    case "lock":
    case "lock-rows":
    case "locked-read":
      return undefined;
  }
}

function tooOld(at: Timestamp): AlthingError {
  const next = "choose a later time or restore a backup; the setting gc.history extends the history from now on";
  return new AlthingError("SNAPSHOT_TOO_OLD", `Cannot read at ${timeText(at)}: it is older than the history; ${next}`);
}
