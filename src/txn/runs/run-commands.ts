/**
 * What the log entries of a large transaction do, on every replica: flush, discard, prepare, seal and resolve.
 * Leaves  the check of a flush's rows to `flush-check.ts`, locks in the leader's memory to `leader-runs.ts`, and the
 *         decision to the anchor's record (`tablet/participant.ts`).
 * Source  Gray & Lamport 2006, section 4 (each vote is an entry of a replicated log); design/storage.md#segments,
 *         design/transactions.md#large-transactions.
 *
 * run/no-late-flush. A flush that was sent before a discard, a seal or the end of its transaction adds nothing after
 *     that. Each of them leaves a rejection; once that is garbage collected, the horizon rejects the transaction.
 * run/sealed-first. Rows of a run become versions only after the run was sealed.
 *
 * Example for run/no-late-flush: T flushes k, cancels the statement and rolls back to a savepoint. The discard reaches
 * the tablet first, and finds no run. Without the rejection, the flush would then create one, and T would commit k.
 */
import { assert } from "../../base/assert.ts";
import type { Term } from "../../base/ids.ts";
import type { SliceMeter, Steps } from "../../base/slices.ts";
import { containsRange, isEmptyRange } from "../../keyspace/key-range.ts";
import { openSegment } from "../../keyspace/runs/segment.ts";
import type { TabletState } from "../../keyspace/tablet-state.ts";
import type { FlushCommand, RunCommand, TabletResult } from "../tablet/tablet-command.ts";
import { rejectedAttempt, setRejectedAttempt } from "../tablet/transaction-records.ts";
import { FORBIDDEN, wrongTablet, YES } from "../tablet/validation.ts";
import type { Attempt, TransactionId } from "../tablet-protocol.ts";
import { startOf } from "../transaction-id.ts";
import { checkFlush, withEdits } from "./flush-check.ts";
import { markPrepared, prepareRun } from "./prepared-runs.ts";
import { anchorOf, encodeRunMeta, isSealed, RUN_ATTEMPT, readsOf, runOf } from "./run-records.ts";
import { type Checksums, spanOf } from "./run-rows.ts";

const DONE: TabletResult = { type: "done" };

export interface RunContext {
  readonly state: TabletState;
  readonly kernels: Checksums;
  /** The term of the log entry. */
  readonly term: Term;
  readonly meter: SliceMeter;
}

export function* applyRunCommand(command: RunCommand, context: RunContext): Steps<TabletResult> {
  if (command.type === "flush") return yield* flush(command, context);
  const { state } = context;
  const { transaction } = command;
  if (!containsRange(state.range, command.range)) return wrongTablet(state);
  const run = runOf(state, transaction);
  switch (command.type) {
    case "discard":
      reject(state, transaction, command.attempt);
      if (run !== undefined) for (const discard of command.discards) state.discardFromRun(transaction, discard);
      return DONE;
    case "seal-run":
      if (rejectedAttempt(state, transaction) === RUN_ATTEMPT) return FORBIDDEN;
      reject(state, transaction, command.attempt);
      if (run !== undefined)
        state.setRunMeta(transaction, encodeRunMeta({ anchor: anchorOf(run), isSealed: true, reads: readsOf(run) }));
      return YES;
    case "prepare-run":
      if (rejectedAttempt(state, transaction) === RUN_ATTEMPT) return FORBIDDEN;
      reject(state, transaction, command.attempt);
      return yield* prepareRun(state, command, context.meter);
    case "mark-prepared":
      return markPrepared(state, command);
    case "resolve-run": {
      reject(state, transaction, RUN_ATTEMPT);
      if (run === undefined) return DONE;
      const { decision } = command;
      // Splits can leave a run without rows in a tablet that the gateway never wrote to.
      const isEmpty = !state.runCursor(transaction, state.range).isValid;
      if (decision.type === "aborted" || isEmpty) state.abortRun(transaction);
      else {
        assert(isSealed(run), "run/sealed-first: a run is sealed before it is committed", { transaction });
        state.commitRun(transaction, decision.at);
      }
      return DONE;
    }
  }
}

/** run/no-late-flush */
function reject(state: TabletState, transaction: TransactionId, attempt: Attempt): void {
  const isOld = startOf(transaction) < state.horizon;
  if (!isOld && rejectedAttempt(state, transaction) < attempt) setRejectedAttempt(state, transaction, attempt);
}

function* flush(command: FlushCommand, { state, kernels, term, meter }: RunContext): Steps<TabletResult> {
  const { transaction, attempt, anchor, firstSequence } = command;
  if (command.term !== term) return { type: "stale-term" }; // participant/same-term
  const segment = openSegment(command.segment, kernels);
  const span = spanOf(segment);
  if (!containsRange(state.range, span)) return wrongTablet(state);
  // run/no-late-flush
  if (startOf(transaction) < state.horizon || rejectedAttempt(state, transaction) >= attempt) return FORBIDDEN;
  const checked = yield* checkFlush(state, command, segment, { from: span.from, to: command.busy ?? span.to }, meter);
  if (checked.type !== "passed") return checked;
  const { edits } = checked;
  const busy = checked.busy ?? command.busy?.slice();
  const range = { from: span.from, to: busy ?? span.to };
  if (!isEmptyRange(range)) {
    const bytes = edits.length === 0 ? command.segment : yield* withEdits(segment, range, edits, kernels, meter);
    const meta = encodeRunMeta({ anchor, isSealed: false });
    state.addToRun(transaction, { segment: bytes, range, firstSequence, meta });
  }
  return { type: "flushed", changed: edits.flatMap(({ type, key }) => (type === "lock-only" ? [key] : [])), busy };
}
