/**
 * One transaction of a gateway, as its client sees it: the driver of the state machine in `transaction.ts`.
 * Owns    the queue of calls, of which one is in progress; passing timestamps and responses to the state machine.
 * Leaves  their meaning to the state machine; the timer, the oracle and deadlock detection to `gateway.ts`.
 * Source  Birrell & Nelson 1984, section 3 (a call ends exactly once).
 *
 * gateway-txn/call-ends-once. Every call ends once: with a result, an outcome, or an error which says that nothing was
 *     done.
 * gateway-txn/own-timestamp. A timestamp is used only for the request that it was taken for. The first call's timestamp
 *     is part of the transaction's id and is its snapshot. If the first call is the commit, a second timestamp comes
 *     with it: so a transaction that only writes calls the oracle once. A locked read, and a step that brings its own
 *     timestamp, need no snapshot, so the id may have an older timestamp.
 * gateway-txn/sent-once. Each request of the state machine is sent once. Only the state machine retries requests.
 * gateway-txn/malformed-is-final. A request that a tablet calls malformed is not retried. The transaction ends as after
 *     any final rejection, and its call fails with an error that no client retries.
 * gateway-txn/effects-first. Synchronous responses are delivered after all effects of the same step, like asynchronous
 *     ones. They are delivered in a loop, because the thousands of requests of one statement would overflow the stack.
 */
import { assert } from "../../base/assert.ts";
import { AlthingError } from "../../base/errors.ts";
import type { Account } from "../../base/ledger.ts";
import { TIMESTAMP_ZERO, type Timestamp, timestamp } from "../../base/timestamp.ts";
import type { KeyRange } from "../../keyspace/key-range.ts";
import { type LocalGateway, type LocalOwner, LocalTransaction } from "../local/local-transaction.ts";
import type { SendEffect } from "../retried-request.ts";
import type { Routing } from "../tablet-link.ts";
import type { ReadRequest, TabletRequest, TabletResponse, TransactionId } from "../tablet-protocol.ts";
import type {
  Ingest,
  LocalCalls,
  LockStatus,
  PlainTransaction,
  PlainWrite,
  Preparation,
  Statement,
  StatementResult,
  StepResult,
  TransactionOutcome,
  TransactionStep,
} from "../transaction-service.ts";
import { MALFORMED } from "../txn-limits.ts";
import { firstReads, type PrefetchedReads } from "./first-reads.ts";
import type { Transaction, TransactionEffect, TransactionEvent, TransactionOptions } from "./transaction.ts";
import type { Savepoint } from "./transaction-state.ts";

/** The gateway services that a transaction uses. */
export interface GatewayContext extends LocalGateway {
  readonly routing: Routing;
  /** Takes consecutive timestamps, and passes `request` and the result to `timestampTaken` or `timestampFailed`. */
  takeTimestamps(transaction: GatewayTransaction, count: number, request: number): void;
  /** A timestamp recently received from the oracle, if any. Valid for an id, but not for a snapshot. */
  recentTimestamp(): Timestamp | undefined;
  /** Creates the transaction's id and state machine. From now on the transaction gets ticks until it has ended. */
  register(transaction: GatewayTransaction, start: Timestamp, options: TransactionOptions): Transaction;
  unblocked(id: TransactionId, key: Uint8Array): void;
  waitsOf(id: TransactionId): LockStatus["waits"];
  ended(id: TransactionId): void;
  /** Sends a request and passes the response to `onResponse`. Returns a function that cancels a lock request. */
  send(transaction: GatewayTransaction, effect: SendEffect): () => void;
  /** Serves a read or lock request synchronously, if that needs no message and no wait. Otherwise it must be sent. */
  respondNow(effect: SendEffect): TabletResponse | undefined;
  /** True if `at` is not above the newest timestamp that this gateway has received from the oracle. */
  hasSeen(at: Timestamp): boolean;
}

interface StepCall {
  readonly type: "step";
  readonly writes: readonly PlainWrite[];
  readonly step: TransactionStep;
  /** local-commit/follows-predecessors: a lock request that need not wait for them. */
  readonly follows?: boolean;
  resolve: (result: StepResult) => void;
  reject: (error: AlthingError) => void;
}

interface CommitCall {
  readonly type: "commit";
  readonly preparation?: Preparation;
  readonly writes: readonly PlainWrite[];
  readonly resolve: (outcome: TransactionOutcome) => void;
  readonly reject: (error: AlthingError) => void;
}

type Call = StepCall | CommitCall;
type Failure = Extract<StatementResult, { readonly type: "failed" }>;

const ROLLED_BACK: TransactionOutcome = { type: "aborted", why: { type: "rollback" } };
const FORBIDDEN: TabletResponse = { type: "no", rejection: { type: "forbidden" } };
const DONE: StepResult = { type: "done" };
const NO_WRITES: readonly PlainWrite[] = [];
const BLIND_WRITES_MAX = 64;
/** Delay before an oracle request is retried for a commit in progress. */
const ORACLE_PAUSE_MS = 100;

export class GatewayTransaction implements PlainTransaction, LocalOwner {
  /** It has no client, and commits the writes of other transactions (`../local/shared-commits.ts`). */
  isCarrier = false;
  readonly #gateway: GatewayContext;
  readonly #options: TransactionOptions;
  readonly #account: Account | undefined;
  /** undefined until the first call has its timestamp. */
  #machine: Transaction | undefined;
  #local: LocalTransaction | undefined;
  readonly #waiting: Call[] = [];
  #call: Call | undefined;
  /** The writes that came with the call are being buffered; the call itself comes next. */
  #isBuffering = false;
  #isRunning = false;
  #statements = 0;
  /** gateway-txn/own-timestamp: unused timestamps that were taken for the current call. */
  #snapshot: Timestamp | undefined;
  #commitAt: Timestamp | undefined;
  /** Responses that came with the last timestamp of the current call. */
  #prefetched: PrefetchedReads | undefined;
  /** Sequence number of the last oracle request. Responses to earlier ones are stale (gateway-txn/own-timestamp). */
  #oracleRequest = 0;
  /** When to retry the oracle request. */
  #oracleAtMs = Number.POSITIVE_INFINITY;
  #outcome: TransactionOutcome | undefined;
  #failure: Failure | undefined;
  /** gateway-txn/malformed-is-final */
  #malformed: AlthingError | undefined;
  /** In the order of their creation. A remote client chooses the numbers, so they may be in any order, or repeat. */
  #savepoints: Map<number, Savepoint> | undefined;
  /** Functions that cancel pending lock requests, by request id. */
  #lockRequests: Map<number, () => void> | undefined;
  /** Resolves the pending `transferLocks`. */
  #transferred: ((isGranted: boolean) => void) | undefined;
  /** Set when no more calls are accepted. "ended": because the commit was called, or the client aborted. */
  #closedBecause: AlthingError | "ended" | undefined;

  constructor(gateway: GatewayContext, options: TransactionOptions, account?: Account) {
    this.#account = account;
    this.#gateway = gateway;
    this.#options = options;
  }

  get hasId(): boolean {
    return this.#machine !== undefined;
  }

  get local(): LocalCalls {
    return this.#localSide();
  }

  #localSide(): LocalTransaction {
    return (this.#local ??= new LocalTransaction(this, this.#gateway, this.#options.level));
  }

  get machine(): Transaction | undefined {
    return this.#machine;
  }

  get isIdle(): boolean {
    const isOpen = this.#closedBecause === undefined && this.#machine?.isOpen !== false;
    return isOpen && this.#call === undefined && this.#waiting.length === 0;
  }

  lockStatus(): LockStatus | undefined {
    const id = this.#machine?.id;
    return id === undefined ? undefined : { id, waits: this.#gateway.waitsOf(id) };
  }

  get isLarge(): boolean {
    return this.#machine?.isLarge === true;
  }

  get outcome(): TransactionOutcome | undefined {
    return this.#outcome;
  }

  /** True while the client waits for a call to finish. */
  get isCalled(): boolean {
    return this.#call !== undefined || this.#local?.isWaiting === true;
  }

  /** True once `commit` was called, even if earlier calls are still in progress. */
  get isCommitting(): boolean {
    return this.#call?.type === "commit" || this.#waiting.at(-1)?.type === "commit";
  }

  run(writes: readonly PlainWrite[], step: TransactionStep): Promise<StepResult> {
    return new Promise((resolve, reject) => this.#enqueue({ type: "step", writes, step, resolve, reject }));
  }

  runMaybeSync(writes: readonly PlainWrite[], step: TransactionStep): StepResult | Promise<StepResult> {
    let end: StepResult | AlthingError | undefined;
    const ended = (value: StepResult | AlthingError): void => {
      end = value;
    };
    const call: StepCall = { type: "step", writes, step, resolve: ended, reject: ended };
    this.#enqueue(call);
    if (end !== undefined) return end instanceof AlthingError ? Promise.reject(end) : end;
    return new Promise((resolve, reject) => {
      call.resolve = resolve;
      call.reject = reject;
    });
  }

  commit(writes: readonly PlainWrite[]): Promise<TransactionOutcome> {
    return new Promise((resolve, reject) => {
      this.#enqueue({ type: "commit", writes, resolve, reject });
      this.#closedBecause ??= "ended";
    });
  }

  waitFor(step: Statement, follows: boolean, done: (result: StepResult | AlthingError) => void): void {
    this.#enqueue({ type: "step", writes: NO_WRITES, step, follows, resolve: done, reject: done });
  }

  commitThen(done: (outcome: TransactionOutcome | AlthingError) => void): void {
    let isCalling = true;
    const ended = (end: TransactionOutcome | AlthingError): void =>
      isCalling ? queueMicrotask(() => done(end)) : done(end);
    this.#enqueue({ type: "commit", writes: NO_WRITES, resolve: ended, reject: ended });
    this.#closedBecause ??= "ended";
    isCalling = false;
  }

  /** Makes a new transaction a carrier. The caller starts its coordinator. */
  carry(start: Timestamp, done: (end: TransactionOutcome | AlthingError) => void): Transaction {
    this.isCarrier = true;
    this.#call = { type: "commit", writes: NO_WRITES, resolve: done, reject: done };
    this.#closedBecause = "ended";
    return this.register(start);
  }

  commitAgain(): void {
    const [call, machine] = [this.#call, this.#machine];
    assert(call?.type === "commit" && machine !== undefined, "a local commit belongs to a call");
    this.#runStep(call, machine);
  }

  fail(outcome: TransactionOutcome): void {
    if (this.#outcome !== undefined) return;
    const failure: Failure = { type: "failed", outcome, isRecoverable: false };
    this.#failure = failure;
    this.runEffects(this.#machine?.fail(outcome) ?? []);
    if (this.#call?.type === "step") this.#stepDone(failure);
  }

  prepare(writes: readonly PlainWrite[], preparation: Preparation): Promise<TransactionOutcome> {
    assert(this.hasId || this.#closedBecause !== undefined, "a transaction locks its name before it prepares");
    return new Promise((resolve, reject) => {
      this.#enqueue({ type: "commit", preparation, writes, resolve, reject });
      this.#closedBecause ??= "ended";
    });
  }

  readRanges(): readonly KeyRange[] {
    return this.#machine?.readRanges ?? [];
  }

  abort(): void {
    this.end(undefined);
  }

  cancel(): void {
    // Before its first timestamp a transaction has done nothing.
    if (this.#machine !== undefined) this.runEffects(this.#machine.step({ type: "cancel" }));
    else if (this.#call !== undefined && !this.isCommitting) this.end(undefined);
  }

  lockPosition(): number {
    return this.#machine?.lockPosition ?? 0;
  }

  abandonLocks(position: number): void {
    this.#machine?.abandonLocks(position);
  }

  releaseSpareLocks(): void {
    if (this.#machine !== undefined) this.runEffects(this.#machine.releaseSpareLocks());
  }

  transferLocks(): Promise<boolean> {
    const machine = this.#machine;
    if (this.#closedBecause !== undefined || this.#transferred !== undefined) return Promise.resolve(false);
    if (machine === undefined) return Promise.resolve(true);
    return new Promise((resolve) => {
      this.#transferred = resolve;
      this.runEffects(machine.step({ type: "transfer" }));
    });
  }

  /** Like `abort`. With `error`, calls that were not committing yet fail with it. */
  end(error: AlthingError | undefined): void {
    this.#closedBecause ??= error ?? "ended";
    if (error !== undefined && this.#local?.isWaiting === true) this.#local.ended(error);
    // A commit that is still flushing fails with the error too. Its outcome would say that the client has rolled back.
    if (error !== undefined && this.#call?.type === "commit" && this.#machine?.isCommitting === false) {
      this.#waiting.unshift(this.#call);
      this.#call = undefined;
    }
    if (this.#machine !== undefined && !this.#machine.isEnded) {
      this.runEffects(this.#machine.step({ type: "abort", nowMs: this.#gateway.nowMs() }));
    }
    const outcome = this.#outcome ?? ROLLED_BACK;
    this.#outcome = outcome;
    this.#local?.ended(outcome);
    const calls = this.#call === undefined ? this.#waiting.splice(0) : [this.#call, ...this.#waiting.splice(0)];
    this.#call = undefined;
    for (const call of calls) {
      if (error !== undefined) call.reject(error);
      else if (call.type === "commit") call.resolve(outcome);
      else call.resolve({ type: "failed", outcome, isRecoverable: false });
    }
  }

  #enqueue(call: Call): void {
    if (this.#closedBecause !== undefined)
      return call.reject(this.#closedBecause === "ended" ? endedBefore() : this.#closedBecause);
    this.#waiting.push(call);
    this.#runNext();
  }

  /** Starts the next call. Uses a loop, because calls that complete synchronously would otherwise recurse. */
  #runNext(): void {
    if (this.#isRunning) return;
    this.#isRunning = true;
    while (this.#call === undefined) {
      const call = this.#waiting.shift();
      if (call === undefined) break;
      this.#call = call;
      if (this.#machine !== undefined) this.#start(call, this.#machine);
      else if (call.type === "commit" && call.writes.length === 0) {
        // There was no statement before, so there is nothing to commit.
        this.#commitDone({ type: "committed", at: TIMESTAMP_ZERO });
      } else this.#begin(call);
    }
    this.#isRunning = false;
  }

  /** gateway-txn/own-timestamp */
  #begin(call: Call): void {
    const unproved = call.type === "commit" ? this.#localStart(call) : undefined;
    if (unproved !== undefined) {
      this.#snapshot = unproved;
      return this.#startFirst(call, unproved);
    }
    const needsNone =
      call.type === "step" &&
      (call.step.type === "locked-read" || call.step.type === "lease" || this.#continuesRead(call.step));
    const recent = needsNone ? this.#gateway.recentTimestamp() : undefined;
    if (recent === undefined) this.#callOracle(call.type === "commit" ? 2 : 1);
    else this.#startFirst(call, recent);
  }

  /** A few writes without a read never use their snapshot, except at REPEATABLE READ. So it needs no proof. */
  #localStart({ writes }: CommitCall): Timestamp | undefined {
    const [first] = writes;
    if (first === undefined || writes.length > BLIND_WRITES_MAX || this.#options.level === "repeatable-read")
      return undefined;
    return this.#gateway.localTablet(first.key)?.proofs.readTimestamp();
  }

  /** True if the step reads at the timestamp of an earlier read outside the transaction. */
  #continuesRead(step: TransactionStep): boolean {
    const at = "at" in step ? step.at : undefined;
    return at !== undefined && this.#options.level === "read-committed" && this.#gateway.hasSeen(at);
  }

  #startFirst(call: Call, start: Timestamp): void {
    this.#start(call, this.register(start));
  }

  register(start: Timestamp): Transaction {
    const machine = this.#gateway.register(this, start, this.#options);
    machine.state.account = this.#account;
    return (this.#machine = machine);
  }

  /** False: `start` is called later, if the call has not ended by then. */
  #mayStart(call: Call, machine: Transaction, start: () => void): boolean {
    if (this.#local === undefined || !machine.isOpen) return true;
    return this.#local.admitsGeneral(machine.state, () => (this.#call === call ? start() : undefined));
  }

  #start(call: Call, machine: Transaction): void {
    const mayBeLocal = call.type === "commit" ? call.writes.length === 0 : call.follows === true;
    if (!mayBeLocal && !this.#mayStart(call, machine, () => this.#start(call, machine))) return;
    // The rollback would undo these writes, and may follow a failure, after which nothing can be written.
    const isUndone = call.type === "step" && call.step.type === "roll-back-to";
    if (call.writes.length === 0 || isUndone) return this.#runStep(call, machine);
    this.#isBuffering = true;
    this.#runStatement(machine, { type: "write", writes: call.writes });
  }

  #runStep(call: Call, machine: Transaction): void {
    if (call.type === "commit") {
      if (this.#outcome !== undefined) return this.#commitDone(this.#outcome); // a statement failed before
      const { preparation } = call;
      if (preparation === undefined && machine.state.buffer.size > 0 && this.#localSide().propose(machine)) return;
      if (!this.#mayStart(call, machine, () => this.#runStep(call, machine))) return;
      return this.runEffects(machine.step({ type: "commit", preparation, nowMs: this.#gateway.nowMs() }));
    }
    const { step } = call;
    const failure = this.#failure;
    if (failure !== undefined && !(failure.isRecoverable && step.type === "roll-back-to"))
      return this.#stepDone(failure);
    switch (step.type) {
      case "read":
      case "scan":
      case "scan-ranges":
      case "compute":
      case "lock":
      case "lock-rows":
      case "locked-read":
      case "write":
      case "ingest":
        return this.#runStatement(machine, step);
      case "undo-writes": {
        const discards = machine.undoWrites(step.written);
        if (discards === undefined)
          return this.#stepDone({ type: "rejected", why: "the position is not after the last savepoint" });
        this.runEffects(discards);
        return this.#stepDone(DONE);
      }
      case "lease":
        return this.#stepDone({ type: machine.useLease(step) ? "locked" : "declined" });
      case "savepoint":
        this.#savepoints ??= new Map();
        this.#savepoints.delete(step.number);
        this.#savepoints.set(step.number, machine.savepoint());
        return this.#stepDone(DONE);
      case "release":
      case "roll-back-to":
        return this.#leaveSavepoint(step, machine);
    }
  }

  #leaveSavepoint({ type, number }: Extract<TransactionStep, { readonly number: number }>, machine: Transaction): void {
    const savepoints = this.#savepoints ?? new Map<number, Savepoint>();
    const savepoint = savepoints.get(number);
    if (savepoint === undefined) return this.#stepDone({ type: "rejected", why: "this savepoint does not exist" });
    let isLater = false;
    for (const each of savepoints.keys()) {
      if (isLater) savepoints.delete(each);
      isLater ||= each === number;
    }
    if (type === "release") {
      savepoints.delete(number);
      machine.release(savepoint);
    } else {
      this.#failure = undefined;
      this.runEffects(machine.rollBackTo(savepoint));
    }
    this.#stepDone(DONE);
  }

  #runStatement(machine: Transaction, statement: Statement | Ingest): void {
    const at = "at" in statement ? statement.at : undefined;
    // Possibly read with `readNow`, outside the transaction
    if (at !== undefined && this.#gateway.hasSeen(at)) machine.hasRead(at);
    const id = ++this.#statements;
    this.runEffects(machine.step({ type: "statement", id, statement, nowMs: this.#gateway.nowMs() }));
  }

  /** The reads that the current call will probably send as soon as it has its timestamp. */
  firstReads(): readonly ReadRequest[] {
    const [call, machine] = [this.#call, this.#machine];
    if (call?.type !== "step" || this.#isBuffering) return [];
    const { routing } = this.#gateway;
    return firstReads(
      call.step,
      machine?.state ?? { id: undefined, buffer: undefined, routing, options: this.#options },
    );
  }

  /** Handles the oracle's response: the first of the requested timestamps. */
  timestampTaken(request: number, first: Timestamp, prefetched?: PrefetchedReads): void {
    if (request !== this.#oracleRequest) return;
    this.#prefetched = prefetched;
    const call = this.#call;
    const machine = this.#machine;
    if (machine !== undefined) {
      this.runEffects(machine.step({ type: "timestamp", at: first, nowMs: this.#gateway.nowMs() }));
    } else if (call !== undefined) {
      this.#snapshot = first;
      if (call.type === "commit") this.#commitAt = timestamp(first + 1);
      this.#startFirst(call, first);
    }
  }

  /** A commit in progress may have prepared something, so it retries the oracle request until its own timeout. */
  timestampFailed(request: number, error: AlthingError): void {
    if (request !== this.#oracleRequest) return;
    if (this.#machine === undefined || !this.isCommitting) this.end(error);
    else this.#oracleAtMs = this.#gateway.nowMs() + ORACLE_PAUSE_MS;
  }

  onResponse(id: number, request: TabletRequest, response: TabletResponse): void {
    const isMalformed = response.type === "unavailable" && response.why.startsWith(MALFORMED) && !isCleanup(request);
    if (isMalformed) this.#malformed = malformed(response.why.slice(MALFORMED.length));
    const effects = this.#effectsOf(id, isMalformed ? FORBIDDEN : response);
    if (effects !== undefined) this.runEffects(effects);
  }

  #effectsOf(id: number, response: TabletResponse): readonly TransactionEffect[] | undefined {
    this.#lockRequests?.delete(id);
    const machine = this.#machine;
    if (machine === undefined || machine.isEnded) return undefined;
    return machine.step({ type: "response", id, response, nowMs: this.#gateway.nowMs() });
  }

  tick(tick: { readonly type: "tick"; readonly nowMs: number }): void {
    if (tick.nowMs >= this.#oracleAtMs) {
      this.#oracleAtMs = Number.POSITIVE_INFINITY;
      this.#callOracle(1);
    }
    if (this.#machine !== undefined) this.runEffects(this.#machine.step(tick));
  }

  detected(event: Extract<TransactionEvent, { readonly type: "deadlock" | "stale-lock" }>): void {
    if (this.#machine !== undefined) this.runEffects(this.#machine.step(event));
  }

  /** gateway-txn/effects-first */
  runEffects(effects: readonly TransactionEffect[]): void {
    const stack = this.#applyEffects(effects)?.reverse();
    if (stack === undefined) return;
    for (let next = stack.pop(); next !== undefined; next = stack.pop()) {
      const further = this.#effectsOf(next[0], next[1]);
      const responses = further && this.#applyEffects(further);
      if (responses !== undefined) for (const response of responses.reverse()) stack.push(response);
    }
  }

  /** Returns the synchronous responses to the requests among `effects`. */
  #applyEffects(
    effects: readonly TransactionEffect[],
  ): (readonly [id: number, response: TabletResponse])[] | undefined {
    const machine = this.#machine;
    assert(machine !== undefined, "effects come from a state machine");
    let result: StatementResult | undefined;
    let needsTimestamp = false;
    let responses: (readonly [id: number, response: TabletResponse])[] | undefined;
    for (const effect of effects) {
      switch (effect.type) {
        case "send": {
          const response = this.#prefetched?.responseTo(effect.request) ?? this.#gateway.respondNow(effect);
          if (response === undefined) this.#send(effect);
          else (responses ??= []).push([effect.id, response]);
          break;
        }
        case "timestamp":
          needsTimestamp = true;
          break;
        case "result":
          result = effect.result;
          break;
        case "transferred":
          this.#transferred?.(effect.isGranted);
          this.#transferred = undefined;
          break;
        case "unblocked":
          this.#gateway.unblocked(machine.id, effect.key);
          break;
        case "outcome":
          this.#cancelLockRequests();
          this.#outcome = effect.outcome;
          this.#local?.ended(effect.outcome);
          // If there is a result too, the writes that came with the commit have failed: `#statementDone` handles that.
          if (result === undefined && this.#call?.type === "commit") this.#commitDone(effect.outcome);
          break;
        case "ended":
          this.#gateway.ended(machine.id);
          break;
      }
    }
    if (needsTimestamp) this.#supplyTimestamp(machine);
    else if (result !== undefined) this.#statementDone(result, machine);
    return responses;
  }

  /** gateway-txn/own-timestamp */
  #supplyTimestamp(machine: Transaction): void {
    const isCommit = this.#call?.type === "commit" && !this.#isBuffering;
    if (machine.isLarge) this.#commitAt = undefined; // run-commit/timestamp-after-seals
    const at = isCommit ? this.#commitAt : this.#snapshot;
    if (isCommit) this.#commitAt = undefined;
    else this.#snapshot = undefined;
    if (at === undefined) this.#callOracle(1);
    else this.runEffects(machine.step({ type: "timestamp", at, nowMs: this.#gateway.nowMs() }));
  }

  #callOracle(count: number): void {
    this.#gateway.takeTimestamps(this, count, ++this.#oracleRequest);
  }

  #send(effect: SendEffect): void {
    const cancel = this.#gateway.send(this, effect);
    if (effect.request.type !== "lock" && effect.request.type !== "try-locks") return;
    if (this.#machine?.isTransfer(effect.id) === true) return;
    this.#lockRequests ??= new Map();
    this.#lockRequests.set(effect.id, cancel);
  }

  #cancelLockRequests(): void {
    if (this.#lockRequests === undefined) return;
    for (const cancel of this.#lockRequests.values()) cancel();
    this.#lockRequests = undefined;
  }

  #statementDone(result: StatementResult, machine: Transaction): void {
    const call = this.#call;
    assert(call !== undefined, "a statement ends while its call is in progress");
    if (result.type === "failed") {
      this.#cancelLockRequests();
      this.#failure = result;
    }
    if (!this.#isBuffering) return this.#stepDone(result);
    this.#isBuffering = false;
    if (result.type === "written" || (result.type === "failed" && call.type === "commit")) this.#runStep(call, machine);
    else if (call.type === "step") this.#stepDone(result);
    else {
      this.#call = undefined; // the client gets the reason, not the rollback that follows
      this.end(undefined);
      call.reject(tooLarge(result));
    }
  }

  /** gateway-txn/call-ends-once */
  #stepDone(result: StepResult): void {
    const call = this.#call;
    assert(call?.type === "step", "gateway-txn/call-ends-once: a result is a step's");
    this.#call = undefined;
    this.#snapshot = undefined;
    this.#prefetched = undefined;
    const isRejected = result.type === "failed" && result.outcome.type === "retry";
    if (isRejected && this.#malformed !== undefined) call.reject(this.#malformed);
    else call.resolve(result);
    this.#runNext();
  }

  /** gateway-txn/call-ends-once */
  #commitDone(outcome: TransactionOutcome): void {
    const call = this.#call;
    assert(call?.type === "commit", "gateway-txn/call-ends-once: an outcome is a commit's");
    this.#outcome = outcome;
    this.#call = undefined;
    if (outcome.type === "retry" && this.#malformed !== undefined) call.reject(this.#malformed);
    else call.resolve(outcome);
  }
}

const endedBefore = (): AlthingError =>
  new AlthingError("REQUEST_INVALID", "Cannot continue the transaction: it has already ended; begin a new one");

/** These requests end a transaction, so a rejection says nothing about its outcome. */
const isCleanup = ({ type }: TabletRequest): boolean =>
  type === "decide" || type === "resolve" || type === "resolve-run" || type === "forbid" || type === "unlock";

function malformed(why: string): AlthingError {
  const text = `Cannot continue the transaction: a tablet has rejected its request, because ${why}; nothing was changed`;
  return new AlthingError(why.includes("over the limit") ? "REQUEST_TOO_LARGE" : "REQUEST_INVALID", text);
}

function tooLarge(result: StatementResult): AlthingError {
  const why = result.type === "rejected" ? result.why : result.type;
  return new AlthingError("REQUEST_TOO_LARGE", `Cannot commit: ${why}`);
}
