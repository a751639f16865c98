/**
 * Decides when a local read has the consistency level that the caller requested.
 * Owns    the four levels of `outcome.ts` on one node; on the leader, also the read requests of other nodes; duty 6 of
 *         `consensus/contract/core.ts`.
 * Leaves  confirmation rounds, and retrying them, to `read-gate.ts`.
 *
 * Example: a linearizable read on the follower n2. n1 is the leader.
 *   1. n2 sends n1 a read request with a new context.
 *   2. n1 records its commit index, 31, and sends heartbeats. A majority responds, so n1 was still the leader when the
 *      request arrived.
 *   3. n1 grants index 31. n2 waits until it has applied entry 31, and then reads its own state.
 * Without step 2 a deposed leader that does not know it yet would grant an old index, and the read would miss newer
 * writes.
 */
import { AlthingError } from "../../base/errors.ts";
import { type LogIndex, logIndex, type NodeId } from "../../base/ids.ts";
import type { CoreDriver } from "../driver.ts";
import { closedError } from "../group-errors.ts";
import type { ReadWait } from "../handle.ts";
import type { ReadLevel } from "../outcome.ts";
import { LeaseGuard } from "./lease-guard.ts";
import { hasExpired, type Reader, ReadGate } from "./read-gate.ts";

export interface ReadsPort {
  readonly applied: LogIndex;
  /** The last entry that is queued for applying, if any. */
  readonly lastQueued?: LogIndex | undefined;
  readonly isComplete: boolean;
}

/** Numbers of this node's own commands, for reads that must see the commands before them. */
export interface OwnWrites {
  readonly nextNumber: number;
  readonly completedBelow: number;
}

export class Reads {
  readonly #driver: CoreDriver;
  readonly #state: ReadsPort;
  readonly #writes: OwnWrites;
  readonly #gate: ReadGate;
  readonly #leaseGuard: LeaseGuard;
  /** Requests that the core has not granted yet, by their id in the core. `from` undefined: a local request. */
  readonly #requests = new Map<number, { readonly from: NodeId | undefined; readonly context: number }>();
  #nextRequest = 1;
  /** Reads of level `stale`, which wait only for the end of a snapshot installation. */
  #afterInstall: Reader[] = [];
  #session: { readonly number: number; readonly reader: Reader }[] = [];

  constructor(driver: CoreDriver, state: ReadsPort, writes: OwnWrites) {
    this.#driver = driver;
    this.#state = state;
    this.#writes = writes;
    this.#leaseGuard = new LeaseGuard(driver.ports.clock, driver.settings.timings.leaseMs, driver.settings.peers);
    this.#gate = new ReadGate(1 + driver.ports.random.below(0x1_0000_0000));
  }

  /** True if `sendAll` has something to send. */
  get hasUnsent(): boolean {
    return this.#gate.mayBegin;
  }

  get isEmpty(): boolean {
    return (
      !this.#gate.pending && this.#session.length === 0 && this.#afterInstall.length === 0 && this.#requests.size === 0
    );
  }

  whenReadable(level: ReadLevel, ready: (error: AlthingError | undefined) => void, options: ReadWait = {}): void {
    const { ports, settings } = this.#driver;
    const { clock } = ports;
    const deadlineMs = clock.monotonicMs() + (options.timeoutMs ?? settings.timings.callTimeoutMs);
    const reader: Reader = { ready, deadlineMs, signal: options.signal, readsQueue: options.readsQueue };
    if (this.#driver.closed) {
      clock.afterIteration(() => ready(closedError()));
    } else if (level === "stale") {
      clock.afterIteration(() => this.#whenInstalled(reader));
    } else if (level === "session") {
      this.#session.push({ number: this.#writes.nextNumber, reader });
      this.#driver.scheduleBatch();
    } else if (level === "lease" && this.mayReadNow()) {
      // Check again just before responding: the process may have been paused until the lease expired.
      clock.afterIteration(() => (this.mayReadNow() ? ready(undefined) : this.#confirm(reader)));
    } else {
      this.#confirm(reader);
    }
  }

  #whenInstalled(reader: Reader): void {
    if (this.#driver.closed) reader.ready(closedError());
    else if (!this.#state.isComplete) this.#afterInstall.push(reader);
    else reader.ready(undefined);
  }

  /** True if the local state is linearizable right now, without contacting another node. */
  mayReadNow(): boolean {
    const { core, closed } = this.#driver;
    if (closed || !this.isApplied) return false;
    return core.leaseHolds(this.#leaseGuard.nowMs());
  }

  /** True if the local state has every entry that this node knows to be committed. */
  get isApplied(): boolean {
    return this.#state.applied >= this.#driver.core.commit && this.#state.isComplete;
  }

  #confirm(reader: Reader): void {
    this.#gate.add(reader);
    this.#driver.scheduleBatch();
  }

  // ---------------------------------------------------------------- confirmation

  /** Sends the waiting reads to the leader, in one request. */
  sendAll(): void {
    const { leader, nodeId, ports, settings } = this.#driver;
    if (leader === undefined || !this.#gate.mayBegin) return;
    if (leader !== nodeId) {
      if (!settings.peers.isConnected(leader)) return;
      const context = this.#gate.begin(ports.clock.monotonicMs());
      this.#driver.send(leader, { type: "read", context });
      return;
    }
    const context = this.#gate.begin(ports.clock.monotonicMs());
    this.#requestFromCore(undefined, context);
  }

  /** Handles a read index request from a node that considers this one the leader. */
  onReadRequest(from: NodeId, context: number): void {
    if (this.#driver.isLeader) this.#requestFromCore(from, context);
    else this.#driver.send(from, { type: "read-grant", context, index: logIndex(0) });
  }

  #requestFromCore(from: NodeId | undefined, context: number): void {
    const id = this.#nextRequest++;
    this.#requests.set(id, { from, context });
    this.#driver.step({ type: "read", context: id, from });
  }

  /** Handles the core's response. */
  coreGranted(id: number, index: LogIndex | undefined): void {
    const request = this.#requests.get(id);
    if (request === undefined) return;
    this.#requests.delete(id);
    if (request.from === undefined) this.granted(request.context, index);
    else this.#driver.send(request.from, { type: "read-grant", context: request.context, index: index ?? logIndex(0) });
  }

  /** Handles the leader's response. */
  granted(context: number, index: LogIndex | undefined): void {
    const { isComplete, applied, lastQueued } = this.#state;
    if (isComplete) this.#gate.granted(context, index, applied, lastQueued);
    else this.#gate.granted(context, index, logIndex(0));
    if (this.#gate.mayBegin && index !== undefined) this.#driver.scheduleBatch();
  }

  /** Resends the requests, because there is a new leader or a new connection to it. */
  retry(olderThanMs?: number): void {
    this.#gate.retry(olderThanMs);
  }

  // ---------------------------------------------------------------- progress

  advanced(): void {
    this.#gate.applied(this.#state.applied);
    this.releaseSession();
  }

  /** A snapshot has replaced the local state, or was not needed. Reads that were granted meanwhile may be due. */
  replaced(): void {
    this.#gate.applied(this.#state.applied);
  }

  /** The installation of a snapshot has ended. */
  installEnded(): void {
    for (const reader of this.#afterInstall.splice(0)) {
      this.#driver.ports.clock.afterIteration(() => this.#whenInstalled(reader));
    }
  }

  releaseSession(): void {
    if (this.#session.length === 0 || !this.#state.isComplete) return;
    // A command that was withdrawn never completes.
    const isIdle = this.#writes.nextNumber <= this.#writes.completedBelow;
    const completedBelow = isIdle ? Number.POSITIVE_INFINITY : this.#writes.completedBelow;
    const due = this.#session.filter((s) => s.number <= completedBelow);
    if (due.length === 0) return;
    this.#session = this.#session.filter((s) => s.number > completedBelow);
    for (const { reader } of due) reader.ready(undefined);
  }

  /** Rejects reads that have timed out or were aborted. */
  expire(nowMs: number): void {
    this.#gate.expire(nowMs);
    this.releaseSession();
    const expired = this.#afterInstall.filter((reader) => hasExpired(reader, nowMs));
    if (expired.length === 0) return;
    this.#afterInstall = this.#afterInstall.filter((reader) => !expired.includes(reader));
    for (const reader of expired) reject(reader, "a snapshot was not installed in time");
  }

  expireSession(nowMs: number): void {
    const expired = this.#session.filter((s) => hasExpired(s.reader, nowMs));
    if (expired.length === 0) return;
    this.#session = this.#session.filter((s) => !expired.includes(s));
    for (const { reader } of expired) reject(reader, "own writes were not settled in time");
  }

  /** Rejects the reads that wait for the leader or for writes. `stale` reads need neither, and keep waiting. */
  rejectAll(error: AlthingError): void {
    this.#gate.close(error);
    for (const { reader } of this.#session.splice(0)) reader.ready(error);
  }

  close(): void {
    this.rejectAll(closedError());
    for (const reader of this.#afterInstall.splice(0)) reader.ready(closedError());
  }
}

function reject({ ready, signal }: Reader, reason: string): void {
  ready(
    signal?.aborted === true
      ? new AlthingError("ABORTED", "Cannot read: the operation was aborted")
      : new AlthingError("TIMEOUT", `Cannot read: ${reason}`),
  );
}
