/**
 * The leader's side of the timestamp oracle. Every node has one, but only the leader's issues timestamps.
 * Owns    the proof that this node still leads, and the reservations through the log.
 * Leaves  the arithmetic to `timestamp-window.ts`, and batching and retries of requests to `timestamp-requests.ts`.
 * Source  Peng & Dabek 2010 (Percolator), section 2.3; the proof of leadership is ReadIndex: Ongaro 2014, section 6.4.
 *
 * oracle/own-reservation. A new leader starts with an empty window. It issues only timestamps that it has reserved
 *     itself, in its own term, after the reservation was applied. All reservations of former leaders are lower.
 * oracle/reserve-in-term. A reservation carries the term of its leader, and is a no-op in any other term. So a deposed
 *     leader cannot reserve timestamps.
 * oracle/leadership-proof. A request is served after a proof of leadership that began after the request arrived, and
 *     only if this node still leads in the same term. So if caller A has its timestamp before caller B requests one, B
 *     gets a higher one, even from another leader: the next leader's first reservation is above everything that this
 *     leader can issue. A follower's request in the same term is itself such a proof if the two nodes form a quorum:
 *     one of them would have voted for a later leader.
 * oracle/delegations-first. A new leader reserves nothing, and so issues nothing, while the directory has a delegation
 *     of an earlier term (`delegation.ts`). Its predecessor may still commit at its own timestamps until then.
 * oracle/outvoted-clock. Before a cluster's first reservation, and before one that lags its clock by more than a
 *     step, the leader asks the voters for their time. If its clock is ahead of a majority's, it uses theirs for
 *     `OUTVOTED_MS`. Otherwise a wrong clock would move the timestamps 20 hours ahead in one hour. They would then
 *     stand still for as long, and no read or restore could select a point in that time.
 *
 * Without requests nothing is reserved, so a cluster that does not use timestamps has no reservations in its log.
 */
import { AlthingError } from "../../base/errors.ts";
import type { GroupId } from "../../base/ids.ts";
import type { Caller, GroupHandle } from "../../group/handle.ts";
import type { Outcome } from "../../group/outcome.ts";
import type { Clock, Timer } from "../../ports/clock.ts";
import type { Directory } from "../directory.ts";
import { CommandTag, command, TimestampReservation } from "../store/command.ts";
import type { StoreResult } from "../store/store-result.ts";
import type { ClockVerdict } from "./clock-quorum.ts";
import { listDelegations } from "./delegation.ts";
import { RESERVED_MAX_US, TimestampWindow, WINDOW_US } from "./timestamp-window.ts";

const OUTVOTED_MS = 10_000;

type Handle = Pick<
  GroupHandle<StoreResult, never, unknown>,
  "submit" | "whenReadable" | "mayReadNow" | "leadsWith" | "isReadyLeader" | "term" | "onChange"
>;

export interface TimestampOracleOptions {
  readonly handle: Handle;
  /** This node's replica. */
  readonly store: { readonly timestampBound: number };
  readonly directory: Pick<Directory, "list" | "onChange">;
  readonly clock: Clock;
  /** How this node proves that it leads. `lease` is safe only with suitable timings. */
  readonly proof: "linearizable" | "lease";
  /** How long a request waits for the proof, and then for a reservation. */
  readonly attemptMs: number;
  /** oracle/confirmed-clock, oracle/outvoted-clock. Compares `clock` with those of the voters. Never rejects. */
  readonly checkClock?: () => Promise<ClockVerdict>;
}

interface Request {
  readonly count: number;
  readonly resolve: (first: number) => void;
  readonly reject: (error: AlthingError) => void;
}

interface Leading {
  readonly type: "leading";
  readonly term: number;
  readonly window: TimestampWindow;
  /** Requests with a proof that wait for a reservation, in the order of their arrival. */
  waiting: Request[];
  isReserving: boolean;
  /** oracle/confirmed-clock: requests wait for the next reservation, although the window has timestamps left. */
  isCatchingUp: boolean;
  /** oracle/delegations-first: the tablets whose delegations have not ended, and the timeout of waiting requests. */
  delegated: readonly GroupId[];
  timeout: Timer | undefined;
}

type State = { readonly type: "idle" } | Leading | { readonly type: "closed" };

export class TimestampOracle {
  readonly #options: TimestampOracleOptions;
  readonly #stopListening: readonly (() => void)[];
  /** oracle/outvoted-clock: the majority's time minus the monotonic time, and the monotonic time of its expiry. */
  #outvoted: { readonly offsetMs: number; readonly untilMs: number } | undefined;
  #remoteRequests = 0;
  #state: State = { type: "idle" };

  constructor(options: TimestampOracleOptions) {
    this.#options = options;
    this.#stopListening = [
      options.handle.onChange(() => this.#follow()),
      options.directory.onChange(() => this.#checkDelegations()),
    ];
    this.#follow();
  }

  close(): void {
    if (this.#state.type === "closed") return;
    for (const stop of this.#stopListening) stop();
    this.#stepDown();
    this.#state = { type: "closed" };
  }

  get isLeading(): boolean {
    return this.#state.type === "leading";
  }

  /** The number of requests from other nodes so far. */
  get remoteRequests(): number {
    return this.#remoteRequests;
  }

  /**
   * Allocates `count` consecutive timestamps and returns the first one. Throws GROUP_NO_LEADER if this node is not, or
   * no longer, the leader; the caller then tries the next leader. Throws DISK_FULL if the log has no space for a
   * reservation. `caller`: another node, and its term when it sent the request.
   */
  take(count: number, caller?: Caller & { readonly term: number }): Promise<number> {
    return new Promise((resolve, reject) => {
      const state = this.#state;
      if (state.type !== "leading") return reject(notLeading());
      if (caller !== undefined) this.#remoteRequests++;
      const request = { count, resolve, reject };
      const { handle, proof, attemptMs } = this.#options;
      if (caller !== undefined && handle.leadsWith?.(caller, caller.term) === true)
        return this.#confirmed(state, request, undefined); // oracle/leadership-proof
      // The window is in memory, so a request need not wait until a large etcd deletion is applied.
      const options = { timeoutMs: attemptMs, readsQueue: true };
      handle.whenReadable(proof, (error) => this.#confirmed(state, request, error), options);
    });
  }

  /** The synchronous form of `take`; undefined if it would need a round of heartbeats or a reservation. */
  takeNow(count: number): number | undefined {
    const first = this.takeUnproved(count);
    return first !== undefined && this.#options.handle.mayReadNow() ? first : undefined; // oracle/leadership-proof
  }

  /** Leaves oracle/leadership-proof to the caller. Undefined: this node does not lead, or needs a reservation first. */
  takeUnproved(count: number): number | undefined {
    const state = this.#state;
    if (state.type !== "leading" || !this.#stillLeads(state)) return undefined;
    const wallUs = this.#wallUs();
    const first = this.#takeFrom(state, count, wallUs);
    const missing = first === undefined ? count : 0;
    if (!state.isReserving) this.#reserve(state, wallUs, missing);
    return first;
  }

  #wallUs(): number {
    const { clock } = this.#options;
    const outvoted = this.#outvoted;
    if (outvoted === undefined) return clock.wallMs() * 1_000;
    const nowMs = clock.monotonicMs();
    if (nowMs >= outvoted.untilMs) this.#outvoted = undefined;
    return Math.min(clock.wallMs(), Math.floor(nowMs + outvoted.offsetMs)) * 1_000;
  }

  #takeFrom(state: Leading, count: number, wallUs: number): number | undefined {
    state.isCatchingUp ||= state.window.isOutdated(wallUs, this.#options.clock.monotonicMs());
    return state.isCatchingUp ? undefined : state.window.take(count, wallUs);
  }

  /** `state` is the state at the arrival of the request. */
  #confirmed(state: Leading, request: Request, error: AlthingError | undefined): void {
    if (error !== undefined) return request.reject(error);
    // The proof may be another leader's, because a follower can prove that its data is fresh too
    // (oracle/leadership-proof).
    if (this.#state !== state || !this.#stillLeads(state)) return request.reject(notLeading());
    state.waiting.push(request);
    this.#serve(state);
  }

  #stillLeads({ term }: Leading): boolean {
    const { handle } = this.#options;
    return handle.isReadyLeader && handle.term === term;
  }

  /** Serves as many requests as possible, and reserves more timestamps if few are left. */
  #serve(state: Leading): void {
    const wallUs = this.#wallUs();
    let served = 0;
    let missing = 0;
    for (const { count, resolve } of state.waiting) {
      const first = this.#takeFrom(state, count, wallUs);
      if (first === undefined) {
        missing = count;
        break;
      }
      resolve(first);
      served++;
    }
    state.waiting = served === state.waiting.length ? [] : state.waiting.slice(served);
    if (!state.isReserving) this.#reserve(state, wallUs, missing);
  }

  #reserve(state: Leading, wallUs: number, missing: number): void {
    const { clock, store, checkClock } = this.#options;
    if (state.delegated.length > 0) return this.#awaitDelegations(state); // oracle/delegations-first
    const bound = store.timestampBound;
    const upTo = state.window.nextReservation({ bound, wallUs, nowMs: clock.monotonicMs(), missing });
    if (upTo === undefined) return;
    state.isReserving = true;
    if (upTo <= bound + RESERVED_MAX_US || checkClock === undefined) return this.#propose(state, upTo, false);
    void checkClock().then((verdict) => {
      if (verdict.type !== "ahead") {
        // The clock may have been wrong at the first reading, and corrected before the second.
        const isStillAhead = clock.wallMs() * 1_000 >= wallUs;
        return this.#propose(state, upTo, bound > 0 && verdict.type === "confirmed" && isStillAhead);
      }
      this.#outvoted = { offsetMs: verdict.offsetMs, untilMs: clock.monotonicMs() + OUTVOTED_MS };
      this.#propose(state, Math.min(upTo, Math.max(bound, this.#wallUs()) + WINDOW_US + missing), false);
    });
  }

  #awaitDelegations(state: Leading): void {
    const { clock, attemptMs } = this.#options;
    state.timeout ??= clock.timer(attemptMs, () => {
      state.timeout = undefined;
      rejectWaiting(state, () => stillDelegated(state.delegated));
    });
  }

  /** A delegation that is recorded later than the term began was never used (delegation/recorded-first). */
  #checkDelegations(): void {
    const state = this.#state;
    if (state.type !== "leading" || state.delegated.length === 0) return;
    state.delegated = this.#delegatedBefore(state.term);
    if (state.delegated.length > 0) return;
    state.timeout?.cancel();
    if (state.waiting.length > 0) this.#serve(state);
  }

  #delegatedBefore(term: number): readonly GroupId[] {
    const earlier = listDelegations(this.#options.directory).filter(({ oracleTerm }) => oracleTerm < term);
    return earlier.map(({ tablet }) => tablet);
  }

  #propose(state: Leading, upTo: number, isConfirmed: boolean): void {
    const { handle, attemptMs } = this.#options;
    if (this.#state !== state) return;
    const bytes = command(CommandTag.timestamps, TimestampReservation, { term: state.term, upTo, isConfirmed });
    // Urgent, because deletions need timestamps too, and must be possible when the disk is full.
    handle.submit(bytes, (outcome) => this.#reserved(state, outcome), { urgent: true, timeoutMs: attemptMs });
  }

  #reserved(state: Leading, outcome: Outcome<StoreResult>): void {
    if (this.#state !== state) return; // oracle/own-reservation: these timestamps are never issued
    state.isReserving = false;
    state.isCatchingUp = false;
    const isDone = outcome.type === "committed" && outcome.result.type === "timestamps";
    if (isDone && outcome.result.after < outcome.result.upTo) {
      state.window.add(outcome.result);
      return this.#serve(state);
    }
    // Outdated timestamps are better than none.
    state.waiting = state.waiting.filter(({ count, resolve }) => {
      const first = state.window.take(count, this.#wallUs());
      if (first !== undefined) resolve(first);
      return first === undefined;
    });
    if (outcome.type === "rejected" && outcome.reason === "disk-full") {
      const text = "Cannot issue timestamps: the disk is full, so no more can be reserved";
      rejectWaiting(state, () => new AlthingError("DISK_FULL", text));
    } else {
      // The callers retry; the lost command may still be applied, which does no harm (oracle/disjoint-reservations)
      rejectWaiting(state, notReserved);
    }
  }

  #follow(): void {
    const state = this.#state;
    if (state.type === "closed") return;
    const { handle } = this.#options;
    if (state.type === "leading" && this.#stillLeads(state)) return;
    this.#stepDown();
    if (!handle.isReadyLeader) return;
    const window = new TimestampWindow(); // oracle/own-reservation
    const { term } = handle;
    const waits = { waiting: [], delegated: this.#delegatedBefore(term), timeout: undefined };
    this.#state = { type: "leading", term, window, ...waits, isReserving: false, isCatchingUp: false };
  }

  #stepDown(): void {
    const state = this.#state;
    if (state.type !== "leading") return;
    this.#state = { type: "idle" };
    state.timeout?.cancel();
    rejectWaiting(state, notLeading);
  }
}

function rejectWaiting(state: Leading, error: () => AlthingError): void {
  const { waiting } = state;
  state.waiting = [];
  for (const { reject } of waiting) reject(error());
}

function notLeading(): AlthingError {
  return new AlthingError("GROUP_NO_LEADER", "Cannot issue timestamps: this node is not the leader");
}

function stillDelegated(tablets: readonly GroupId[]): AlthingError {
  const why = `the former leader has not responded, and tablet ${tablets.join(", ")} has no new leader yet`;
  return new AlthingError("GROUP_NO_LEADER", `Cannot issue timestamps: ${why}; start the stopped nodes`);
}

function notReserved(): AlthingError {
  return new AlthingError("GROUP_NO_LEADER", "Cannot issue timestamps: a reservation was not executed");
}
