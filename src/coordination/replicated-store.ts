/**
 * The replicated store as the services use it: proposals through the log, reads of this node's replica, and response
 * headers. The outcomes of the group become etcd's errors here.
 */

import { assert } from "../base/assert.ts";
import { isCoreError } from "../base/errors.ts";
import type { Steps } from "../base/slices.ts";
import type { CallOptions, GroupHandle } from "../group/handle.ts";
import type { Outcome, ReadLevel, RejectReason, UnknownReason } from "../group/outcome.ts";
import { outcomeError } from "../group/requests/proposer.ts";
import type { JobResult } from "../ports/background-lane.ts";
import type { Clock } from "../ports/clock.ts";
import type { Observer } from "../ports/observer.ts";
import type { Random } from "../ports/random.ts";
import { EtcdError, type EtcdErrorCode } from "./etcd-error.ts";
import { IndexQuota } from "./index-quota.ts";
import { AlarmType, type ResponseHeader } from "./messages.ts";
import { REPLACED, type Store, type StoreQuery, type StoreQueryResult } from "./store/store.ts";
import type { StoreResult } from "./store/store-result.ts";

export type CoordinationHandle = GroupHandle<StoreResult, StoreQuery, StoreQueryResult>;
export type StoreSuccess = Exclude<StoreResult, { readonly type: "error" }>;

export interface ReplicatedStoreOptions {
  readonly handle: CoordinationHandle;
  /** The state machine that `handle` replicates. */
  readonly store: Store;
  readonly clock: Clock;
  readonly random: Random;
  readonly observer: Observer;
  readonly clusterId: bigint;
  /** Larger commands are rejected. */
  readonly requestBytesMax: number;
  /** See `IndexQuota`. Default 0. */
  readonly indexBytesMax?: number;
  /** How fresh the data is for reads that are not `serializable`. */
  readonly readLevel: Extract<ReadLevel, "linearizable" | "lease">;
}

export class ReplicatedStore {
  readonly handle: CoordinationHandle;
  /** This node's replica. */
  readonly local: Store;
  readonly clock: Clock;
  readonly random: Random;
  readonly observer: Observer;
  readonly quota: IndexQuota;
  readonly #clusterId: bigint;
  readonly #requestBytesMax: number;
  readonly #readLevel: ReadLevel;

  constructor(options: ReplicatedStoreOptions) {
    this.handle = options.handle;
    this.local = options.store;
    this.clock = options.clock;
    this.random = options.random;
    this.observer = options.observer;
    this.quota = new IndexQuota(options.store, options.indexBytesMax ?? 0);
    this.#clusterId = options.clusterId;
    this.#requestBytesMax = options.requestBytesMax;
    this.#readLevel = options.readLevel;
  }

  header(revision: number): ResponseHeader {
    const { handle } = this;
    return { clusterId: this.#clusterId, memberId: BigInt(handle.nodeId), revision, raftTerm: handle.term };
  }

  /** The header of a response that does not belong to one change. */
  headerNow(): ResponseHeader {
    return this.header(this.local.publishedRevision);
  }

  /** Executes a command through the log. Throws EtcdError. */
  propose(command: Uint8Array, options?: CallOptions): Promise<StoreSuccess> {
    return new Promise((resolve, reject) => {
      this.submit(command, (error, result) => (error === undefined ? resolve(result) : reject(error)), options);
    });
  }

  /** Like `propose`, but cheaper. Calls `done` once, never synchronously, with an error or a result. */
  submit(
    command: Uint8Array,
    done: (...end: [error: EtcdError, result: undefined] | [error: undefined, result: StoreSuccess]) => void,
    options?: CallOptions,
  ): void {
    if (command.length > this.#requestBytesMax) {
      this.clock.afterIteration(() => done(new EtcdError("REQUEST_TOO_LARGE"), undefined));
      return;
    }
    if (options?.urgent !== true && this.#lacksSpace()) {
      this.clock.afterIteration(() => done(new EtcdError("NO_SPACE"), undefined));
      return;
    }
    if (this.local.damage !== undefined) {
      this.clock.afterIteration(() => done(new EtcdError("CORRUPT", { cause: this.local.damage }), undefined));
      return;
    }
    this.handle.submit(
      command,
      (outcome) => {
        if (outcome.type !== "committed") done(failureOf(outcome), undefined);
        else if (outcome.result.type === "error") done(new EtcdError(outcome.result.error), undefined);
        else done(undefined, outcome.result);
      },
      options,
    );
  }

  /** Whether this node knows of a member whose disk is full, or which has reached its quota (index-quota/alarm). */
  #lacksSpace(): boolean {
    if (this.quota.isReached) {
      this.quota.rejections++;
      return true;
    }
    return this.local.isComplete && this.local.alarms.some(({ alarm }) => alarm === AlarmType.NOSPACE);
  }

  /** Calls `ready` when this replica is fresh enough. It must be read in the same event-loop iteration. */
  whenReadable(serializable: boolean, ready: (error: EtcdError | undefined) => void, options?: CallOptions): void {
    const level = serializable ? "stale" : this.#readLevel;
    this.handle.whenReadable(
      level,
      (error) => {
        const failure = error ?? this.local.damage;
        ready(failure === undefined ? undefined : etcdErrorOf(failure));
      },
      options,
    );
  }

  /**
   * Runs `readNow` when this node's replica is fresh enough, in the same event-loop iteration, because a snapshot may
   * begin to replace the state right after it. Throws EtcdError.
   */
  read<T>(serializable: boolean, readNow: () => T, options?: CallOptions): Promise<T> {
    return new Promise((resolve, reject) => {
      this.whenReadable(
        serializable,
        (error) => {
          if (error !== undefined) return reject(error);
          try {
            resolve(readNow());
          } catch (failure) {
            reject(isCoreError(failure) ? etcdErrorOf(failure) : failure);
          }
        },
        options,
      );
    });
  }

  /**
   * Like `read`, for work that grows with the data. `begin` returns its steps, which run in the node's background lane.
   * `cause` names them in the report of a blocked event loop. Throws EtcdError.
   */
  readInSlices<T>(cause: string, serializable: boolean, begin: () => Steps<T>, options?: CallOptions): Promise<T> {
    return this.readJob(serializable, (ended) => this.runInSlices(cause, begin, ended), options);
  }

  /** Starts a job when this node's replica is fresh enough, and returns its result. Throws EtcdError. */
  readJob<T>(
    serializable: boolean,
    start: (ended: (end: JobResult<T>) => void) => void,
    options?: CallOptions,
  ): Promise<T> {
    return new Promise((resolve, reject) => {
      this.whenReadable(
        serializable,
        (error) => {
          if (error !== undefined) return reject(error);
          start((end) => {
            if (end.type === "done") resolve(end.value);
            else reject(isCoreError(end.error) ? etcdErrorOf(end.error) : end.error);
          });
        },
        options,
      );
    });
  }

  /** The callback form of `readInSlices`, for a fresh replica. Restarts if a snapshot replaces the state. */
  runInSlices<T>(cause: string, begin: () => Steps<T>, ended: (end: JobResult<T>) => void): void {
    this.local.lane.run(cause, this.local.inSlices(begin), (end) => {
      if (end.type === "failed") return ended(end);
      const { value } = end;
      if (value !== REPLACED) return ended({ type: "done", value });
      this.whenReadable(true, (error) => {
        if (error === undefined)
          this.runInSlices(cause, begin, ended); // the state is then at least as fresh
        else ended({ type: "failed", error });
      });
    });
  }

  /**
   * Resolves when this node has applied everything that was acknowledged before the call. Callers that read the store
   * must use `read`: other code may run between the resolution of a promise and the code that waits for it.
   */
  confirm(options?: CallOptions): Promise<void> {
    return this.read(false, () => undefined, options);
  }

  /**
   * Runs a multi-step call under one deadline. The signal that `run` gets aborts when the caller aborts or the timeout
   * expires. Errors of the steps then become ABORTED or TIMEOUT.
   */
  async withDeadline<T>(options: CallOptions, run: (signal: AbortSignal) => Promise<T>): Promise<T> {
    const { signal, timeoutMs } = options;
    const controller = new AbortController();
    let timedOut = false;
    const onAbort = (): void => controller.abort(new EtcdError("ABORTED"));
    if (signal?.aborted === true) throw new EtcdError("ABORTED");
    signal?.addEventListener("abort", onAbort, { once: true });
    const timer =
      timeoutMs === undefined
        ? undefined
        : this.clock.timer(timeoutMs, () => {
            timedOut = true;
            controller.abort(new EtcdError("TIMEOUT"));
          });
    try {
      return await run(controller.signal);
    } catch (cause) {
      if (!controller.signal.aborted) throw cause;
      throw new EtcdError(timedOut ? "TIMEOUT" : "ABORTED", { cause });
    } finally {
      timer?.cancel();
      signal?.removeEventListener("abort", onAbort);
    }
  }
}

/** Narrows a result to the type that belongs to its command. Any other type is a bug of the store. */
export function resultOf<T extends StoreSuccess["type"]>(
  result: StoreSuccess,
  type: T,
): Extract<StoreSuccess, { readonly type: T }> {
  assert(result.type === type, "a command has the result of its type", { expected: type, actual: result.type });
  return result as Extract<StoreSuccess, { readonly type: T }>; // just checked
}

/** The error for a command that was not executed, or whose outcome is unknown. */
function failureOf(outcome: Exclude<Outcome<StoreResult>, { readonly type: "committed" }>): EtcdError {
  if (outcome.type === "unknown")
    return new EtcdError(unknownOutcomes[outcome.reason], { cause: outcomeError(outcome) });
  return new EtcdError(rejections[outcome.reason], outcome.reason === "no-leader" ? { cause: outcome.cause } : {});
}

const rejections: Readonly<Record<RejectReason, EtcdErrorCode>> = {
  "no-leader": "NO_LEADER",
  overloaded: "TOO_MANY_REQUESTS",
  "too-large": "REQUEST_TOO_LARGE",
  "disk-full": "NO_SPACE",
  closed: "CLOSED",
};

/** None of these messages promises that nothing happened: our own clients would retry the write. */
const unknownOutcomes: Readonly<Record<UnknownReason, EtcdErrorCode>> = {
  timeout: "TIMEOUT",
  "no-majority": "TIMEOUT",
  aborted: "ABORTED",
  "session-expired": "TIMEOUT_CONNECTION_LOST",
  "result-lost": "TIMEOUT_CONNECTION_LOST",
  closed: "TIMEOUT_CONNECTION_LOST",
};

/** Turns the error of a read or a call into an EtcdError. Rethrows errors that are bugs. */
export function etcdErrorOf(error: unknown): EtcdError {
  if (error instanceof EtcdError) return error;
  if (!isCoreError(error)) throw error;
  switch (error.code) {
    case "GROUP_NO_LEADER":
    case "NOT_LEADER":
    case "UNREACHABLE":
      return new EtcdError("NO_LEADER", { cause: error });
    case "GROUP_OVERLOADED":
      return new EtcdError("TOO_MANY_REQUESTS", { cause: error });
    case "ABORTED":
      return new EtcdError("ABORTED", { cause: error });
    case "CLOSED":
      return new EtcdError("CLOSED", { cause: error });
    case "GROUP_DAMAGED":
    case "DATA_CORRUPT":
      return new EtcdError("CORRUPT", { cause: error });
    default:
      return new EtcdError("TIMEOUT", { cause: error });
  }
}
