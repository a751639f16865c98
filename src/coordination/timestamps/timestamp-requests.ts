/**
 * The client side of the timestamp oracle on each node. All timestamps that are needed in one event-loop iteration are
 * fetched with one request to the leader, or directly from `timestamp-oracle.ts` if this node leads.
 * Owns    batching, the number of requests in flight, deadlines and retries.
 *
 * oracle/send-after-callers. A request is sent only after all its callers have called. So the proof of leadership for
 *     the request (oracle/leadership-proof) holds for each of them.
 * oracle/own-share. Each caller gets its own part of the response. If a request was superseded by a retry, or a caller
 *     has aborted, those timestamps are discarded. They are never given to another caller.
 * oracle/own-clients-yield. While many other nodes request timestamps, the leader's own callers wait for a few more
 *     proofs. Otherwise they would be served fastest and fill its event loop, for which every other node then waits.
 */
import { assert } from "../../base/assert.ts";
import { BytesError } from "../../base/bytes.ts";
import { AlthingError, hasCode } from "../../base/errors.ts";
import type { NodeId } from "../../base/ids.ts";
import { type Timestamp, timestamp } from "../../base/timestamp.ts";
import type { GroupHandle, GroupStatus } from "../../group/handle.ts";
import { noMajorityError } from "../../group/members/majority.ts";
import { pausedError } from "../../group/space-guard.ts";
import type { Clock, Timer } from "../../ports/clock.ts";
import { EtcdError } from "../etcd-error.ts";
import { decodeLeaderReply, encodeLeaderCall } from "../leader-call.ts";
import type { TimestampOracle } from "./timestamp-oracle.ts";
import { isCount, TIMESTAMPS_PER_REQUEST_MAX } from "./timestamp-window.ts";
import type { Timestamps } from "./timestamps.ts";

export interface TimestampRequestsOptions {
  readonly handle: Pick<
    GroupHandle<never, never, unknown>,
    "callLeader" | "leader" | "term" | "members" | "onChange" | "nodeId" | "isPaused"
  > & {
    status(): Pick<GroupStatus, "missing" | "removedAsOf">;
  };
  /** This node's own oracle, used while it leads. */
  readonly oracle: Pick<TimestampOracle, "take" | "takeNow" | "isLeading" | "remoteRequests">;
  readonly clock: Clock;
  /** How long a call tries to get a response from a leader. */
  readonly callTimeoutMs: number;
  /** The timeout after which a request is retried. */
  readonly attemptMs: number;
  /** The maximum number of waiting callers; more are rejected. Default 100,000. */
  readonly waitingMax?: number;
}

interface Caller {
  readonly count: number;
  readonly deadlineMs: number;
  readonly resolve: (first: Timestamp) => void;
  readonly reject: (error: unknown) => void;
  /** Removes the listener from the caller's signal, if there is one. */
  removeListener: (() => void) | undefined;
  isSettled: boolean;
}

interface Attempt {
  readonly callers: readonly Caller[];
  readonly leader: NodeId | undefined;
}

/** Further callers wait and share the next request, because many small requests cost the leader more. */
const IN_FLIGHT_MAX = 4;
/** The nodes of a large cluster share this limit, down to one request each (`docs/internals/scale.md`). */
const CLUSTER_IN_FLIGHT_MAX = 36;
/** oracle/own-clients-yield: this many requests during one proof, in a cluster with more nodes than that. */
const BUSY_REQUESTS = 8;
const YIELDS_MAX = 2;
const RETRY_MS = 50;
const WAITING_MAX = 100_000;

export class TimestampRequests implements Timestamps {
  readonly #options: TimestampRequestsOptions;
  readonly #stopListening: () => void;
  readonly #inFlight = new Set<Attempt>();
  /** Callers that are not part of a request yet, in call order. */
  #waiting: Caller[] = [];
  #isScheduled = false;
  #retry: Timer | undefined;
  #lastFailure: unknown;
  #isClosed = false;

  constructor(options: TimestampRequestsOptions) {
    this.#options = options;
    this.#stopListening = options.handle.onChange(() => this.#leaderChanged());
  }

  close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#stopListening();
    this.#retry?.cancel();
    const callers = [...this.#inFlight].flatMap((attempt) => attempt.callers).concat(this.#waiting);
    this.#inFlight.clear();
    this.#waiting = [];
    for (const caller of callers) settle(caller, () => caller.reject(closed()));
  }

  next(signal?: AbortSignal): Promise<Timestamp> {
    return this.take(1, signal);
  }

  take(count: number, signal?: AbortSignal): Promise<Timestamp> {
    assert(isCount(count), "one request takes a valid number of timestamps", {
      count,
      max: TIMESTAMPS_PER_REQUEST_MAX,
    });
    return new Promise((resolve, reject) => {
      if (this.#isClosed) return reject(closed());
      if (signal?.aborted === true) return reject(aborted());
      const { clock, callTimeoutMs, waitingMax = WAITING_MAX } = this.#options;
      if (this.#waiting.length >= waitingMax) return reject(overloaded());
      const deadlineMs = clock.monotonicMs() + callTimeoutMs;
      const caller: Caller = { count, deadlineMs, resolve, reject, removeListener: undefined, isSettled: false };
      if (signal !== undefined) rejectOnAbort(caller, signal);
      this.#waiting.push(caller);
      if (this.#retry === undefined) this.#schedule();
    });
  }

  takeNow(count: number): Timestamp | undefined {
    const first = this.#isClosed ? undefined : this.#options.oracle.takeNow(count);
    return first === undefined ? undefined : timestamp(first);
  }

  get #maySend(): boolean {
    const { size } = this.#inFlight;
    if (size === 0) return true;
    return size < IN_FLIGHT_MAX && (size + 1) * this.#options.handle.members.length <= CLUSTER_IN_FLIGHT_MAX;
  }

  /** Sends the next request at the end of this event-loop iteration (oracle/send-after-callers). */
  #schedule(): void {
    if (this.#isScheduled || this.#waiting.length === 0 || !this.#maySend) return;
    this.#isScheduled = true;
    this.#options.clock.afterIteration(() => {
      this.#isScheduled = false;
      this.#flush();
    });
  }

  #flush(): void {
    while (!this.#isClosed && this.#waiting.length > 0 && this.#maySend) {
      const callers: Caller[] = [];
      let count = 0;
      let taken = 0;
      for (const caller of this.#waiting) {
        if (count + caller.count > TIMESTAMPS_PER_REQUEST_MAX) break;
        taken++;
        if (caller.isSettled) continue; // aborted
        callers.push(caller);
        count += caller.count;
      }
      this.#waiting = taken === this.#waiting.length ? [] : this.#waiting.slice(taken);
      if (count > 0) this.#send(callers, count);
    }
  }

  #send(callers: readonly Caller[], count: number): void {
    const attempt: Attempt = { callers, leader: this.#options.handle.leader };
    this.#inFlight.add(attempt);
    this.#request(count, callers).then(
      (first) => this.#succeeded(attempt, first),
      (error: unknown) => this.#failed(attempt, error),
    );
  }

  #request(count: number, callers: readonly Caller[]): Promise<number> {
    const { oracle, handle, clock, attemptMs } = this.#options;
    if (oracle.isLeading && handle.members.length > BUSY_REQUESTS) return this.#takeInTurn(count);
    if (oracle.isLeading) return oracle.take(count);
    const oldestMs = callers[0]?.deadlineMs ?? 0;
    const timeoutMs = Math.max(1, Math.min(attemptMs, oldestMs - clock.monotonicMs()));
    const call = encodeLeaderCall({ type: "timestamps", count, term: handle.term });
    return handle.callLeader(call, { timeoutMs }).then(decodeLeaderReply);
  }

  /** oracle/own-clients-yield */
  async #takeInTurn(count: number): Promise<number> {
    const { oracle } = this.#options;
    for (let yields = 0; ; yields++) {
      const before = oracle.remoteRequests;
      const first = await oracle.take(count);
      if (yields === YIELDS_MAX || oracle.remoteRequests - before < BUSY_REQUESTS) return first;
    }
  }

  #succeeded(attempt: Attempt, first: number): void {
    if (!this.#inFlight.delete(attempt)) return; // oracle/own-share
    this.#lastFailure = undefined;
    let next = first;
    for (const caller of attempt.callers) {
      const own = timestamp(next);
      next += caller.count;
      settle(caller, () => caller.resolve(own));
    }
    this.#schedule();
  }

  #failed(attempt: Attempt, error: unknown): void {
    if (!this.#inFlight.delete(attempt)) return;
    const failure = this.#lastingFailure();
    if (failure !== undefined) {
      for (const caller of attempt.callers) settle(caller, () => caller.reject(failure));
      this.#schedule();
    } else if (error instanceof AlthingError || error instanceof EtcdError || error instanceof BytesError) {
      this.#lastFailure = error;
      this.#requeue(attempt);
      this.#retryLater();
    } else {
      for (const caller of attempt.callers) settle(caller, () => caller.reject(error)); // a bug
    }
  }

  /** Why waiting would not help. A caller that waits may hold locks, which would block the other nodes too. */
  #lastingFailure(): AlthingError | undefined {
    const { handle } = this.#options;
    if (handle.isPaused === true) return pausedError("get a timestamp", handle.nodeId);
    const { missing, removedAsOf } = handle.status();
    return missing.length === 0 ? undefined : noMajorityError("get a timestamp", missing, removedAsOf);
  }

  /** Puts the callers back at the head of the queue, except those that have timed out. */
  #requeue(attempt: Attempt): void {
    this.#waiting = [...attempt.callers, ...this.#waiting];
    this.#expire();
  }

  #expire(): void {
    const nowMs = this.#options.clock.monotonicMs();
    for (const caller of this.#waiting) {
      if (nowMs >= caller.deadlineMs) settle(caller, () => caller.reject(noResponse(this.#lastFailure)));
    }
    this.#waiting = this.#waiting.filter((caller) => !caller.isSettled);
  }

  #retryLater(): void {
    if (this.#retry !== undefined || this.#isClosed) return;
    this.#retry = this.#options.clock.timer(RETRY_MS, () => this.#retryNow());
  }

  #retryNow(): void {
    this.#retry?.cancel();
    this.#retry = undefined;
    this.#expire();
    this.#schedule();
  }

  /** Retries requests that went to former leaders, because those nodes may never respond. */
  #leaderChanged(): void {
    const { leader } = this.#options.handle;
    if (this.#isClosed || leader === undefined) return;
    for (const attempt of [...this.#inFlight].reverse()) {
      if (attempt.leader === leader) continue;
      this.#inFlight.delete(attempt);
      this.#requeue(attempt);
    }
    this.#retryNow();
  }
}

function settle(caller: Caller, resolveOrReject: () => void): void {
  if (caller.isSettled) return;
  caller.isSettled = true;
  caller.removeListener?.();
  resolveOrReject();
}

function rejectOnAbort(caller: Caller, signal: AbortSignal): void {
  const onAbort = (): void => settle(caller, () => caller.reject(aborted()));
  signal.addEventListener("abort", onAbort, { once: true });
  caller.removeListener = () => signal.removeEventListener("abort", onAbort);
}

function aborted(): AlthingError {
  return new AlthingError("ABORTED", "Cannot get a timestamp: the operation was aborted");
}

function closed(): AlthingError {
  return new AlthingError("CLOSED", "Cannot get a timestamp: the node is shutting down");
}

function overloaded(): AlthingError {
  return new AlthingError("GROUP_OVERLOADED", "Cannot get a timestamp: too many callers are waiting; try again later");
}

function noResponse(cause: unknown): AlthingError {
  const code = hasCode(cause, "DISK_FULL") ? "DISK_FULL" : "GROUP_NO_LEADER";
  return new AlthingError(code, "Cannot get a timestamp: no leader responded in time; try again", { cause });
}
