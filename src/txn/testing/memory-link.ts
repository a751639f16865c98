/**
 * Tablets in this process behind a `TabletLink`, for tests of gateways and databases: real leaders and participants
 * over simple stores, logs that are applied in the next event-loop iteration, and a clock that the test advances.
 * `txn-world.ts` has a network with faults.
 */

import { assert } from "../../base/assert.ts";
import type { AlthingError } from "../../base/errors.ts";
import { logIndex, term } from "../../base/ids.ts";
import { runToEnd, unlimited } from "../../base/slices.ts";
import { type Timestamp, timestamp } from "../../base/timestamp.ts";
import type { Outcome } from "../../group/outcome.ts";
import type { KeyRange } from "../../keyspace/key-range.ts";
import { EMPTY_MANIFEST } from "../../keyspace/runs/manifest.ts";
import { scanBatches } from "../../keyspace/runs/row-batch.ts";
import { NaiveTablet } from "../../keyspace/testing/naive-tablet.ts";
import type { Clock } from "../../ports/clock.ts";
import { ManualClock } from "../../sim/testing/manual-clock.ts";
import { BLOCKED_MS, type DeadlockMessage } from "../deadlock.ts";
import { keyName, keyOfName } from "../key-name.ts";
import { LocalTablet } from "../local/local-tablet.ts";
import type { Suspicion } from "../recovery/recovery.ts";
import { defaultRecoveryQueueOptions, RecoveryQueue, type RecoveryQueueEvent } from "../recovery/recovery-queue.ts";
import type { LeaderEffect } from "../tablet/leader-events.ts";
import { Participant } from "../tablet/participant.ts";
import { computeRows, type ProgramRun } from "../tablet/row-programs.ts";
import type { TabletCommand, TabletResult } from "../tablet/tablet-command.ts";
import { decodeCommand } from "../tablet/tablet-command-codec.ts";
import { TabletLeader } from "../tablet/tablet-leader.ts";
import { TabletProposals } from "../tablet/tablet-proposals.ts";
import type { TabletLink } from "../tablet-link.ts";
import type {
  DrawRequest,
  LockingRequest,
  ReadRequest,
  RequestedLock,
  TabletRequest,
  TabletResponse,
  TransactionId,
} from "../tablet-protocol.ts";
import { processOf, transactionId } from "../transaction-id.ts";
import { defaultTxnLimits, type TxnLimits } from "../txn-limits.ts";
import { PlainRouting } from "./plain-routing.ts";

/** A fault injected into a request. `lost-response`: the request is executed, and its response is lost. */
export type InjectedFault = TabletResponse | "lost" | "lost-response" | undefined;

/** `lost`: the entry is never applied, and its outcome is unknown. */
export type LocalFault = "rejected" | "lost" | "lost-response" | undefined;

/** The locks of a `lock` or `try-locks` request. */
export const requestedLocks = (
  request: TabletRequest,
): readonly (RequestedLock & { readonly transaction: TransactionId })[] => {
  if (request.type !== "try-locks") return request.type === "lock" ? [request] : [];
  return request.locks.map((lock) => ({ ...lock, transaction: request.transaction }));
};

const TERM = term(1);
const TICK_MS = 50;
const RECOVERY_TIMEOUT_MS = 2_000;
const UNKNOWN: TabletResponse = { type: "unknown" };
const LOST: Outcome<TabletResult> = { type: "unknown", reason: "result-lost" };
/** in-flight/until-applied */
const FENCE: TabletRequest = {
  type: "resolve",
  transaction: transactionId({ start: timestamp(0), process: 0, counter: 0 }),
  decision: { type: "aborted" },
  keys: [],
};
const utf8 = new TextEncoder();

export class MemoryLink implements TabletLink {
  readonly clock = new ManualClock();
  readonly routing: PlainRouting;
  readonly limits: TxnLimits;
  readonly sent: TabletRequest[] = [];
  /** While it is set, the oracle fails with it. */
  oracleError: AlthingError | undefined;
  /** The leaders are in the process of the gateways. */
  readsNow = true;
  /** False: a leader fails to prove its leadership for a locked read that requests it. */
  provesLockedReads = true;
  /** False: a local transaction waits for a proof of leadership, which comes in a microtask. */
  provesAtOnce = true;
  /** Called for each entry of a local commit. It may delay the entry, or make the group report another outcome. */
  onLocalCommit: (command: TabletCommand) => LocalFault | Promise<LocalFault> = () => undefined;
  localCommits = 0;
  /** False: every commit is a request, as on a cluster whose oracle is on another node. */
  commitsLocally = true;
  /** Runs row programs. Without it no tablet does. */
  programs: ((program: Uint8Array, limit: number) => ProgramRun) | undefined;
  /** How often the oracle was called. */
  oracleCalls = 0;
  /** False: if a one-phase commit or its response was lost, its probes are lost too, so its outcome stays unknown. */
  servesProbes = false;
  readonly #lostCommits = new Set<Timestamp>();
  #onSend: (request: TabletRequest) => InjectedFault = () => undefined;
  readonly #tablets = new Map<string, MemoryTablet>();
  readonly #gateways = new Map<number, (message: DeadlockMessage) => void>();
  #recoveries: RecoveryQueue | undefined;
  #last = 1_000_000;

  /** `splits`: the first keys of all tablets but the first. */
  constructor(splits: readonly string[] = [], limits: TxnLimits = defaultTxnLimits) {
    this.limits = limits;
    this.routing = new PlainRouting(splits);
    for (const from of ["", ...splits]) {
      const { tablet, range } = this.routing.at(utf8.encode(from));
      this.#tablets.set(tablet, new MemoryTablet(range, this.#next(), this));
    }
    this.#scheduleTick();
  }

  /**
   * Called for each request that is sent. Also disables local reads, as if another node led the tablets, so that the
   * test intercepts every request.
   */
  set onSend(intercept: (request: TabletRequest) => InjectedFault) {
    this.#onSend = intercept;
    this.readsNow = false;
  }

  /** From now on, an abandoned transaction whose intent blocks a request is recovered. Otherwise it blocks forever. */
  startRecovery(): void {
    this.#recoveries = new RecoveryQueue(this.routing, defaultRecoveryQueueOptions);
    for (const tablet of this.#tablets.values())
      tablet.onSuspect = (suspicion) => this.#recover({ type: "suspect", suspicion, nowMs: this.clock.monotonicMs() });
  }

  #recover(event: RecoveryQueueEvent): void {
    for (const effect of this.#recoveries?.step(event) ?? []) {
      if (effect.type !== "send") continue;
      const { id, key, request } = effect;
      this.send(key, request, RECOVERY_TIMEOUT_MS, (response) =>
        this.#recover({ type: "response", id, response, nowMs: this.clock.monotonicMs() }),
      );
    }
  }

  /** The timestamp oracle of a gateway. */
  take(count: number): Promise<Timestamp> {
    this.oracleCalls++;
    if (this.oracleError !== undefined) return Promise.reject(this.oracleError);
    const first = this.#next();
    this.#last += count - 1;
    return Promise.resolve(first);
  }

  takeNow(count: number): Timestamp | undefined {
    if (!this.readsNow || this.oracleError !== undefined) return undefined;
    const first = this.#next();
    this.#last += count - 1;
    return first;
  }

  readNow(key: Uint8Array, request: ReadRequest): TabletResponse | undefined {
    return this.readsNow ? this.#tablets.get(this.routing.at(key).tablet)?.leader.readNow(request) : undefined;
  }

  localTablet(key: Uint8Array): LocalTablet | undefined {
    return this.readsNow ? this.#tablets.get(this.routing.at(key).tablet)?.local : undefined;
  }

  lockNow(key: Uint8Array, request: LockingRequest): TabletResponse | undefined {
    const tablet = this.readsNow ? this.#tablets.get(this.routing.at(key).tablet) : undefined;
    const response = tablet?.leader.lockNow(request, this.clock.monotonicMs());
    return response?.type === "locked-values" ? { ...response, isProved: true } : response; // as for `readNow`
  }

  drawNow(request: DrawRequest): TabletResponse | undefined {
    return this.readsNow ? this.#tablets.get(this.routing.at(request.key).tablet)?.leader.drawNow(request) : undefined;
  }

  /** Registers the listener for a process's messages. */
  listen(process: number, listener: (message: DeadlockMessage) => void): void {
    this.#gateways.set(process, listener);
  }

  send(
    key: Uint8Array,
    request: TabletRequest,
    timeoutMs: number,
    done: (response: TabletResponse) => void,
  ): () => void {
    this.sent.push(request);
    const tablet = this.#tablets.get(this.routing.at(key).tablet);
    assert(tablet !== undefined, "the map names existing tablets");
    let isDone = false;
    const respond = (result: TabletResponse): void => {
      if (isDone) return;
      isDone = true;
      timer.cancel();
      done(result);
    };
    const timer = this.clock.timer(timeoutMs, () => respond(UNKNOWN));
    const fault = this.#faultOf(request);
    let cancel: (() => void) | undefined;
    queueMicrotask(() => {
      if (fault === "lost" || isDone) return;
      if (typeof fault === "object") return respond(fault);
      const reply = (result: TabletResponse): void =>
        queueMicrotask(() => respond(this.#computed(tablet, request, result)));
      cancel = tablet.receive(request, fault === "lost-response" ? () => undefined : reply);
    });
    return () => cancel?.();
  }

  #faultOf(request: TabletRequest): InjectedFault {
    if (request.type === "validate" && !this.servesProbes && this.#lostCommits.has(request.at)) return "lost";
    const fault = this.#onSend(request);
    if (request.type === "one-phase-commit" && typeof fault === "string") this.#lostCommits.add(request.at);
    return fault;
  }

  #computed({ state }: MemoryTablet, request: TabletRequest, settled: TabletResponse): TabletResponse {
    const { programs } = this;
    if (request.type === "locked-read" && settled.type === "locked-values")
      return { ...settled, isProved: request.needsProof && this.provesLockedReads };
    if (request.type !== "compute" || settled.type !== "done" || programs === undefined) return settled;
    const { range, at, program, limit } = request;
    const batches = scanBatches(state.scan(range, { at, withDeleted: true }), EMPTY_MANIFEST, range, at);
    return runToEnd(computeRows(() => programs(program, limit), batches, limit, unlimited));
  }

  notify(process: number, message: DeadlockMessage): void {
    queueMicrotask(() => this.#gateways.get(process)?.(message));
  }

  /** Lets time pass until `work` has ended, and returns its result. */
  async until<T>(work: T | Promise<T>, boundMs = 60_000): Promise<T> {
    let isSettled = false;
    const finish = (): void => {
      isSettled = true;
    };
    void Promise.resolve(work).then(finish, finish);
    for (const endMs = this.clock.monotonicMs() + boundMs; !isSettled;) {
      assert(this.clock.monotonicMs() < endMs, "it ends within the bound", { boundMs });
      await this.clock.advance(1);
    }
    return await work;
  }

  /**
   * Raises the GC horizon of each tablet to now, as far as its intents and runs allow. `deletesRecords`: also deletes
   * transaction records, which is correct only if no tablet has an intent or a run.
   */
  collectGarbage({ deletesRecords = false } = {}): void {
    const horizon = this.#next();
    const forget = deletesRecords ? horizon : timestamp(0);
    for (const tablet of this.#tablets.values()) tablet.collectGarbage(horizon, forget);
  }

  /** Each tablet gets a new leader, which knows no locks. Pending requests get `unknown`. */
  changeLeaders(): void {
    for (const tablet of this.#tablets.values()) tablet.changeLeader(this.#next());
  }

  /** Number of locks, waiting requests, entries in flight and provisional runs, in all tablets. */
  get busy(): number {
    let busy = 0;
    for (const { leader, state } of this.#tablets.values()) {
      const { locks, waiting, inFlight } = leader.status();
      busy += locks + waiting + inFlight + state.runs.length;
    }
    return busy;
  }

  #next(): Timestamp {
    this.#last = Math.max(this.#last + 1, Math.floor(this.clock.monotonicMs() * 1_000));
    return timestamp(this.#last);
  }

  #scheduleTick(): void {
    this.clock.timer(TICK_MS, () => {
      const nowMs = this.clock.monotonicMs();
      this.#recover({ type: "tick", nowMs });
      for (const tablet of this.#tablets.values()) {
        tablet.tick(nowMs);
        for (const { transaction, holders, name, isQueued } of tablet.leader.lockWaits(nowMs - BLOCKED_MS)) {
          const key = keyOfName(name);
          this.notify(processOf(transaction), { type: "blocked", transaction, key, holders, isQueued });
        }
      }
      this.#scheduleTick();
    });
  }
}

class MemoryTablet {
  leader: TabletLeader;
  local: LocalTablet;
  onSuspect: ((suspicion: Suspicion) => void) | undefined;
  readonly state: NaiveTablet;
  readonly #participant: Participant;
  readonly #link: MemoryLink;
  readonly #clock: Clock;
  /** The entries behind a delayed one. */
  #delayed: Promise<void> | undefined;
  readonly #replies = new Map<number, (response: TabletResponse) => void>();
  #proposals: TabletProposals | undefined;
  #ids = 0;

  constructor(range: KeyRange, low: Timestamp, link: MemoryLink) {
    const state = new NaiveTablet(range);
    this.state = state;
    this.#link = link;
    this.#clock = link.clock;
    const split = (): void => assert(false, "these tablets are not split");
    this.#participant = new Participant({ state, split, repeatsChecks: true });
    this.leader = this.#newLeader(low);
    this.local = this.#localOf(this.leader);
  }

  #localOf(leader: TabletLeader): LocalTablet {
    const link = this.#link;
    const isCurrent = (): boolean => leader === this.leader;
    const submit = (bytes: Uint8Array, done: (outcome: Outcome<TabletResult>) => void): void => {
      const command = decodeCommand(bytes);
      const end = (fault: LocalFault): void => {
        if (fault === "rejected" || !isCurrent())
          return done({ type: "rejected", reason: "overloaded", leader: undefined });
        if (fault === "lost") return done(LOST);
        const result = this.#participant.apply(command, TERM);
        if (command.type !== "commit") this.#runEffects(leader.step({ type: "applied", command, result }));
        done(fault === undefined ? { type: "committed", index: logIndex(1), result } : LOST);
      };
      link.localCommits++;
      const fault = link.onLocalCommit(command);
      if (!(fault instanceof Promise)) return this.#append(() => end(fault));
      this.#delayed = (this.#delayed ?? Promise.resolve()).then(() => fault).then(end);
    };
    const proposals = new TabletProposals({ group: { submit }, clock: this.#clock, onUnknown: () => undefined });
    this.#proposals = proposals;
    return new LocalTablet(leader, {
      proofs: {
        readTimestamp: () => link.takeNow(1),
        commitTimestamp: () => (link.commitsLocally ? link.takeNow(1) : undefined),
        moment: () => 0,
        isConfirmedNow: () => link.provesAtOnce,
        whenConfirmed: (_, done) => queueMicrotask(() => done(link.provesLockedReads)),
      },
      isCurrent,
      isFree: () => link.readsNow,
      noteUse: () => undefined,
      admits: () => true,
      step: (event) => this.#runEffects(leader.step(event)),
      submit: (command, _, done) => proposals.submit(command, {}, done),
      deferred: proposals,
      contain: (error) => {
        throw error;
      },
    });
  }

  #append(apply: () => void): void {
    if (this.#delayed === undefined) queueMicrotask(apply);
    else this.#delayed = this.#delayed.then(apply);
  }

  #newLeader(low: Timestamp): TabletLeader {
    return new TabletLeader({ state: this.state, term: TERM, low, limits: this.#link.limits, latin1: keyName });
  }

  collectGarbage(horizon: Timestamp, forget: Timestamp): void {
    this.#participant.apply({ type: "collect", horizon, forget }, TERM);
  }

  changeLeader(low: Timestamp): void {
    this.leader = this.#newLeader(low);
    this.local = this.#localOf(this.leader);
    for (const reply of this.#replies.values()) reply(UNKNOWN);
    this.#replies.clear();
  }

  receive(request: TabletRequest, reply: (response: TabletResponse) => void): () => void {
    const id = ++this.#ids;
    this.#replies.set(id, reply);
    this.#runEffects(this.leader.step({ type: "request", id, request, nowMs: this.#clock.monotonicMs() }));
    return () => {
      if (this.#replies.delete(id)) this.#runEffects(this.leader.step({ type: "cancel", id }));
    };
  }

  tick(nowMs: number): void {
    this.#runEffects(this.leader.step({ type: "tick", nowMs }));
    if (this.leader.status().abandoned > 0) this.receive(FENCE, () => undefined);
  }

  #runEffects(effects: readonly LeaderEffect[]): void {
    for (const effect of effects) {
      if (effect.type === "response") {
        this.#replies.get(effect.id)?.(effect.response);
        this.#replies.delete(effect.id);
      } else if (effect.type === "propose") {
        const { id, command } = effect;
        this.#proposals?.flush(); // proposals/deferred-first
        this.#append(() => this.#apply(id, command));
      } else if (effect.type === "blocked") {
        for (const { transaction, key, anchor } of effect.by)
          if (anchor !== undefined) this.onSuspect?.({ transaction, anchor: anchor.slice(), keys: [key] });
      }
    }
  }

  /** Applies an entry of the tablet's log, in the order of proposals. */
  #apply(id: number, bytes: Uint8Array): void {
    const command = decodeCommand(bytes);
    const result = this.#participant.apply(command, TERM);
    this.#runEffects(this.leader.step({ type: "applied", command, result }));
    const outcome = { type: "committed", result } as const;
    this.#runEffects(this.leader.step({ type: "proposed", id, outcome, nowMs: this.#clock.monotonicMs() }));
  }
}
