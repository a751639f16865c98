/**
 * One tablet's half of two-phase commit: what each log entry does, on every replica.
 * Owns    intents, transaction records, rejections, and the moment when a write becomes a version.
 * Leaves  what only a leader knows (reads that were served, locks, entries in flight) to `tablet-leader.ts`; finding
 *         the decision to the coordinator and to recovery; merging with a neighbour to `tablet-merge.ts`.
 * Source  Gray 1978 (participants in doubt); Mohan, Lindsay & Obermarck 1986 (presumed abort); Gray & Lamport 2006,
 *         section 4. Beyond them: recovery may forbid a prepare that has not arrived, and so end the transaction.
 *
 * participant/version-origin. A version is created only by a one-phase commit, or from an intent or a provisional run
 *     by its own transaction's decision, at the attempt and timestamp of that decision.
 * participant/final-decision. A record that says COMMITTED or ABORTED never changes.
 * participant/intent-ends. An intent ends only by a decision, or by a later attempt of the same transaction.
 * participant/forbidden. What was forbidden is never prepared. Rejections and ABORTED records ensure this. Once they
 *     are garbage collected, the horizon does: it rejects every transaction that old.
 * participant/same-term. An entry that was evaluated in one term is not applied in another one, because the leader of
 *     that term may have served reads in between.
 * participant/deterministic. The result of an entry depends only on state, command and term. Applying a command again
 *     changes nothing.
 * participant/horizon-below. The horizon stays below every intent: once it is decided, its timestamp must still be
 *     readable. It does not pass the start of a transaction with a run, which continues to read and flush,
 *     unless it is prepared (prepared/horizon-passes).
 * participant/local-resolve. The decision about a staged transaction also resolves the intents in its own tablet, so
 *     requests that wait for them wait for one entry less. Intents in other tablets need a `resolve`.
 *
 * Why participant/forbidden needs rejections: a staged transaction writes a and m, and its prepare of m is late. Its
 * gateway is unresponsive, so recovery asks the tablet of m to forbid the attempt. The tablet has no intent on m. It
 * stores "reject this transaction up to attempt 1", and recovery writes ABORTED. Now the prepare arrives. Without the
 * rejection it would get a yes vote, and the gateway would report `committed`.
 */

import { assert } from "../../base/assert.ts";
import { compareBytes } from "../../base/bytes.ts";
import type { GroupId, Term } from "../../base/ids.ts";
import { ROW_UNITS, runToEnd, type SliceMeter, type Steps, unlimited } from "../../base/slices.ts";
import type { Timestamp } from "../../base/timestamp.ts";
import { containsKey, containsKeys, containsRange } from "../../keyspace/key-range.ts";
import type { MergeableTablet, TabletState } from "../../keyspace/tablet-state.ts";
import { applyRunCommand } from "../runs/run-commands.ts";
import { oldestRunOf, RUN_ATTEMPT } from "../runs/run-records.ts";
import { type Checksums, portableChecksums } from "../runs/run-rows.ts";
import type { Decision, RequestOf, TransactionId } from "../tablet-protocol.ts";
import { startOf, transactionId } from "../transaction-id.ts";
import type { RightMerge } from "./merge-records.ts";
import { applyHandover } from "./parked-locks.ts";
import type {
  CheckedCommit,
  OnePhaseCommit,
  Prepare,
  StoredWrite,
  TabletCommand,
  TabletResult,
} from "./tablet-command.ts";
import { raiseHorizon, SEALED, TabletMerge } from "./tablet-merge.ts";
import {
  ABORTED,
  decodeIntent,
  encodeIntent,
  forgetBefore,
  type Intent,
  intentOn,
  metadataOf,
  recordOf,
  rejectedAttempt,
  setMetadata,
  setRecord,
  setRejectedAttempt,
} from "./transaction-records.ts";
import { FORBIDDEN, isWithin, lacksRecord, validate, validateInSlices, wrongTablet, YES } from "./validation.ts";

/** What the store needs for a split. */
export interface SplitPlan {
  readonly at: Uint8Array;
  readonly child: GroupId;
  readonly meta: Uint8Array;
}

export interface ParticipantOptions {
  readonly state: MergeableTablet;
  /** Moves the keys from `at` on into the new tablet. Afterwards `state.range` ends at `at`. */
  readonly split: (plan: SplitPlan) => void;
  readonly kernels?: Checksums | undefined;
  /** As in `Ports`. */
  readonly repeatsChecks?: boolean | undefined;
}

const DONE: TabletResult = { type: "done" };
const UNDECIDED: TabletResult = { type: "undecided" };
const STALE_TERM: TabletResult = { type: "stale-term" };

export class Participant {
  readonly #state: MergeableTablet;
  readonly #split: (plan: SplitPlan) => void;
  readonly #merging: TabletMerge;
  readonly #kernels: Checksums;
  readonly #repeatsChecks: boolean;

  constructor({ state, split, kernels = portableChecksums, repeatsChecks = false }: ParticipantOptions) {
    this.#repeatsChecks = repeatsChecks;
    this.#kernels = kernels;
    this.#state = state;
    this.#split = split;
    this.#merging = new TabletMerge(state);
  }

  get state(): TabletState {
    return this.#state;
  }

  /** `retired`: the left neighbour has permanently taken over all keys. */
  get phase(): RightMerge["type"] {
    return this.#merging.phase;
  }

  restored(): void {
    this.#merging.restored();
  }

  /** `term` is the term of the log entry. */
  apply(command: TabletCommand, term: Term): TabletResult {
    if (command.type === "commit" && this.phase === "open") return this.#commitChecked(command, term);
    return runToEnd(this.applyInSlices(command, term, unlimited));
  }

  /** Time-sliced `apply`. Between slices the command is partly applied, and nothing else may change the state. */
  *applyInSlices(command: TabletCommand, term: Term, meter: SliceMeter): Steps<TabletResult> {
    if ("merge" in command) return this.#merging.apply(command);
    if (this.#merging.phase !== "open") return this.#closedResult(command);
    switch (command.type) {
      case "commit":
        return this.#commitChecked(command, term);
      case "one-phase-commit":
        return yield* this.#commitInOnePhase(command, term, meter);
      case "prepare":
        return yield* this.#prepare(command, term, meter);
      case "decide":
        return yield* this.#decide(command, meter);
      case "resolve":
        return yield* this.#resolve(command, meter);
      case "forbid":
        return this.#forbid(command);
      case "flush":
      case "discard":
      case "seal-run":
      case "prepare-run":
      case "mark-prepared":
      case "resolve-run":
        return yield* applyRunCommand(command, { state: this.#state, kernels: this.#kernels, term, meter });
      case "clear-range":
        return this.#clearRange(command);
      case "collect":
        return this.#collect(command.horizon, command.forget);
      case "scrub":
        return { type: "done" };
      case "park":
      case "unpark":
        return applyHandover(this.#state, command, term);
      case "split":
        return this.#splitAt(command);
    }
  }

  /** tablet-merge/sealed */
  #closedResult(command: TabletCommand): TabletResult {
    if (command.type === "collect") return this.#collected(); // what was true when it was sealed stays true
    return this.phase === "sealed" ? SEALED : wrongTablet(this.#state, true);
  }

  /** local-tablet/validated-once */
  #commitChecked(command: CheckedCommit<StoredWrite>, term: Term): TabletResult {
    const state = this.#state;
    const { at, writes, predecessors } = command;
    if (term !== command.term) return STALE_TERM; // participant/same-term
    const { range, horizon } = state;
    for (const { key } of writes) if (!containsKey(range, key)) return this.#wrongTablet();
    if (at <= horizon) return FORBIDDEN;
    // local-commit/follows-predecessors
    for (const earlier of predecessors) {
      if (!containsKey(range, earlier.key)) return this.#wrongTablet();
      if (earlier.at <= horizon || state.get(earlier.key, earlier.at)?.timestamp !== earlier.at) return FORBIDDEN;
    }
    if (this.#repeatsChecks) assertValid(state, command);
    for (const { key, stored } of writes) state.putVersion(key, { timestamp: at, value: stored });
    return YES;
  }

  *#commitInOnePhase(command: OnePhaseCommit<StoredWrite>, term: Term, meter: SliceMeter): Steps<TabletResult> {
    const state = this.#state;
    if (command.term !== term) return STALE_TERM; // participant/same-term
    if (!isWithin(state.range, command.work)) return this.#wrongTablet();
    const { transaction, at, work } = command;
    const verdict = yield* validateInSlices(state, { transaction, attempt: undefined, at, work }, meter);
    if (verdict !== undefined) return verdict;
    for (const { key, stored } of work.writes) {
      state.putVersion(key, { timestamp: at, value: stored });
      if (meter.spend(ROW_UNITS)) yield;
    }
    return YES;
  }

  *#prepare(command: Prepare<StoredWrite>, term: Term, meter: SliceMeter): Steps<TabletResult> {
    const state = this.#state;
    if (command.term !== term) return STALE_TERM; // participant/same-term
    if (!isWithin(state.range, command.work)) return this.#wrongTablet();
    const { transaction, attempt, at, anchor, staged, work } = command;
    if (staged !== undefined && !containsKey(state.range, anchor)) return this.#wrongTablet();
    const verdict = yield* validateInSlices(state, command, meter);
    if (verdict !== undefined && verdict.type !== "yes") return verdict;
    if (verdict === undefined) {
      for (const { key, stored } of work.writes) {
        state.setRow("intent", key, encodeIntent({ transaction, attempt, at, anchor, stored }));
        if (meter.spend(ROW_UNITS)) yield;
      }
    }
    if (staged !== undefined && lacksRecord(state, command)) {
      setRecord(state, transaction, { anchor, state: { type: "staging", attempt, at, keys: staged } });
    }
    return YES;
  }

  *#decide({ transaction, anchor, decision, ifAttempt }: RequestOf<"decide">, meter: SliceMeter): Steps<TabletResult> {
    const state = this.#state;
    if (!containsKey(state.range, anchor)) return this.#wrongTablet();
    const before = recordOf(state, transaction)?.state;
    if (before?.type === "prepared")
      return ifAttempt === RUN_ATTEMPT ? this.#decided(transaction, anchor, decision) : UNDECIDED; // prepared/stays
    // participant/final-decision
    if (before !== undefined && before.type !== "staging") return { type: "decided", decision: before };
    if (before === undefined) {
      // participant/forbidden
      if (startOf(transaction) < metadataOf(state).forgotten) return { type: "forgotten" };
      if (ifAttempt !== undefined && (ifAttempt !== 0 || decision.type === "committed")) return UNDECIDED;
      // The anchor never commits without its own intent: recovery has forbidden the prepare, or there was none.
      // Runs need no such check, because they are deleted only after a decision (run-commit/decide-then-resolve).
      const isRun = decision.type === "committed" && decision.attempt === RUN_ATTEMPT;
      const isValid =
        decision.type === "aborted" || isRun || isIntentOf(intentOn(state, anchor), transaction, decision);
      return this.#decided(transaction, anchor, isValid ? decision : ABORTED);
    }
    if (ifAttempt !== undefined && ifAttempt !== before.attempt) return UNDECIDED;
    if (decision.type === "committed" && (decision.attempt !== before.attempt || decision.at !== before.at)) {
      return UNDECIDED; // a decision is about the attempt that was read
    }
    const decided = this.#decided(transaction, anchor, decision);
    for (const key of before.keys) {
      if (containsKey(state.range, key)) this.#settle(transaction, decision, key); // participant/local-resolve
      if (meter.spend(ROW_UNITS)) yield;
    }
    return decided;
  }

  #decided(transaction: TransactionId, anchor: Uint8Array, decision: Decision): TabletResult {
    setRecord(this.#state, transaction, { anchor, state: decision });
    return { type: "decided", decision };
  }

  *#resolve({ transaction, decision, keys }: RequestOf<"resolve">, meter: SliceMeter): Steps<TabletResult> {
    const state = this.#state;
    if (!containsKeys(state.range, keys)) return this.#wrongTablet();
    for (const key of keys) {
      this.#settle(transaction, decision, key);
      if (meter.spend(ROW_UNITS)) yield;
    }
    return DONE;
  }

  #settle(transaction: TransactionId, decision: Decision, key: Uint8Array): void {
    const state = this.#state;
    const intent = intentOn(state, key);
    // participant/deterministic: it is resolved already
    if (intent === undefined || intent.transaction !== transaction) return;
    if (decision.type === "committed") {
      const { attempt, at, stored } = intent;
      const matches = isIntentOf(intent, transaction, decision);
      assert(matches, "participant/version-origin: an intent becomes a version by the decision on its attempt", {
        transaction,
        intent: { attempt, at },
        decision,
      });
      state.putVersion(key, { timestamp: at, value: stored });
    }
    state.setRow("intent", key, undefined);
  }

  #forbid({ transaction, attempt, at, keys }: RequestOf<"forbid">): TabletResult {
    const state = this.#state;
    if (!containsKeys(state.range, keys)) return this.#wrongTablet();
    const decision = { attempt, at };
    const isPrepared = (key: Uint8Array): boolean =>
      isIntentOf(intentOn(state, key), transaction, decision) ||
      // The key was prepared and is resolved already: timestamps are unique, so the version is this transaction's.
      (at > state.horizon && state.get(key, at)?.timestamp === at);
    if (keys.every(isPrepared)) return { type: "prepared" };
    // participant/forbidden: an older transaction is rejected anyway, and its rejection would never be collected.
    const isOld = startOf(transaction) < state.horizon;
    if (!isOld && rejectedAttempt(state, transaction) < attempt) setRejectedAttempt(state, transaction, attempt);
    return { type: "forbidden" };
  }

  #clearRange({ range, horizon }: RequestOf<"clear-range">): TabletResult {
    const state = this.#state;
    if (!containsRange(state.range, range)) return this.#wrongTablet();
    if (state.horizon < horizon) return { type: "rejected", why: "horizon" }; // clear-range/after-horizon
    state.clearRange(range);
    return DONE;
  }

  #collect(horizon: Timestamp, forget: Timestamp): TabletResult {
    const state = this.#state;
    if (!this.#merging.isOpen) raiseHorizon(state, horizon); // participant/horizon-below, and tablet-merge/same-horizon
    const metadata = metadataOf(state);
    // Records are kept while their transactions could still prepare here.
    const forgotten = forget < state.horizon ? forget : state.horizon;
    if (forgotten > metadata.forgotten) {
      forgetBefore(state, forgotten);
      setMetadata(state, { ...metadata, forgotten });
    }
    return this.#collected();
  }

  /** safe-point/settled */
  #collected(): TabletResult {
    const { horizon, range } = this.#state;
    let settled = horizon;
    for (const [, bytes] of this.#state.rows("intent")) {
      const start = startOf(decodeIntent(bytes).transaction);
      if (start < settled) settled = start;
    }
    const oldestRun = oldestRunOf(this.#state);
    if (oldestRun === undefined) return { type: "collected", range, settled };
    return { type: "collected", range, settled, oldestRun }; // such a run keeps the horizon below its commit
  }

  #splitAt({ at, child, epoch, meta }: Extract<TabletCommand, { readonly type: "split" }>): TabletResult {
    const state = this.#state;
    if (this.#merging.isOpen) return { type: "rejected", why: "busy" };
    const metadata = metadataOf(state);
    // A split that is applied twice or too late finds that `at` is outside, or another epoch.
    const isInside = containsKey(state.range, at) && compareBytes(at, state.range.from) > 0;
    if (!isInside || epoch !== metadata.epoch + 1) return this.#wrongTablet();
    setMetadata(state, { ...metadata, epoch }); // before the split, because the new tablet copies it
    this.#split({ at, child, meta });
    assert(!containsKey(state.range, at), "after a split a tablet ends where the new one begins", { child });
    return DONE;
  }

  #wrongTablet(): TabletResult {
    return wrongTablet(this.#state);
  }
}

function isIntentOf(
  intent: Intent | undefined,
  transaction: TransactionId,
  { attempt, at }: Pick<Extract<Decision, { readonly type: "committed" }>, "attempt" | "at">,
): boolean {
  return intent !== undefined && intent.transaction === transaction && intent.attempt === attempt && intent.at === at;
}

function assertValid(state: TabletState, { at, writes }: CheckedCommit<StoredWrite>): void {
  const transaction = transactionId({ start: at, process: 0, counter: 0 });
  const work = { writes, locks: [], absent: [], reads: [], snapshot: at };
  const verdict = validate(state, { transaction, attempt: undefined, at, work }) ?? YES;
  assert(verdict.type === "yes", "local-tablet/validated-once: the leader's validation still holds", verdict);
}
