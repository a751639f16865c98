/**
 * Liveness sessions: the lease mechanism for everything that a process holds and must release when it dies
 * (design/transactions.md#liveness-sessions).
 * Owns    heartbeats, the time to live (TTL), and the decision that a session has expired.
 * Leaves  the rows and the fence to `session-rows.ts`, or to another `SessionStore`.
 * Source  Gray & Cheriton 1989 (Leases), section 2; Kleppmann 2016 (fencing).
 *
 * A holder opens a session and sends numbered heartbeats. An observer that sees the same number for a whole TTL ends
 * the session. No timestamp is stored: each process measures durations on its own monotonic clock.
 *
 * liveness/no-early-expiry. An observer ends a session only a full TTL after it first saw the last heartbeat.
 * liveness/eventual-expiry. A session without heartbeats ends when one observer checks it twice, a TTL apart.
 * liveness/holder-stops-first. `isValid` becomes false before any observer can expire the session, if clock rates
 *     differ by less than 20 %. Only effects outside the database depend on this. Writes use the fence.
 * liveness/loss-signal. `lost` aborts at the first heartbeat that finds the session ended.
 * liveness/single-owner. `acquire` assigns a resource to a new session only if the previous owner has ended.
 *
 * Example with a TTL of 3 s. The holder counts from before it sends, and the observer from after it reads:
 *
 *     0.0 s   A sends heartbeat 7, and is then suspended
 *     0.2 s   B reads heartbeat 7
 *     2.4 s   A's `isValid` becomes false
 *     3.2 s   B still reads 7, ends the session, and takes over its resources
 *     9.0 s   A resumes. Its fenced writes fail, and its next heartbeat aborts `lost`
 */
import { assert } from "../base/assert.ts";
import { Deferred } from "../base/deferred.ts";
import { AlthingError, hasCode } from "../base/errors.ts";
import type { Clock, Timer } from "../ports/clock.ts";
import type { Random } from "../ports/random.ts";
import type { Key } from "./database-key.ts";
import type { DatabaseTransaction } from "./database-transaction.ts";
import type { SessionRows, SessionState } from "./session-rows.ts";

/** All processes that share sessions must use the same TTL. */
export interface SessionTimings {
  readonly ttlMs: number;
  readonly heartbeatMs: number;
}

/** The storage of sessions: `SessionRows`, or the journal of sagas. */
export interface SessionStore {
  /** Stores the heartbeat number. Fails with SESSION_EXPIRED if the session has ended. */
  heartbeat(id: string, beat: number): Promise<void>;
  /** Ends the session. With `beat`, only if that is still its last heartbeat. Resolves with whether it has ended. */
  end(id: string, beat?: number): Promise<boolean>;
}

export interface SessionOptions extends SessionTimings {
  readonly id: string;
  readonly store: SessionStore;
  readonly clock: Clock;
  /** The monotonic time before the request that created the session was sent. */
  readonly createdMs: number;
  /** Abandons the session when it aborts. */
  readonly signal?: AbortSignal | undefined;
  /** The delay after a successful heartbeat, for holders that slow down while idle. Default: `heartbeatMs`. */
  readonly intervalMs?: () => number;
  /** Receives the errors of heartbeats, which are retried. Default: ignore an AlthingError, and throw any other. */
  readonly onError?: (error: unknown) => void;
}

/** The part of the TTL during which a holder relies on a heartbeat. The rest allows for different clock rates. */
const VALID_FRACTION = 0.8;

/** The holder's side of a session that exists in its store. It sends heartbeats until it ends or is lost. */
export class LivenessSession {
  readonly id: string;
  readonly #options: SessionOptions;
  readonly #lost = new AbortController();
  readonly #onAbort = (): void => this.abandon();
  #beats = 0;
  #validUntilMs = 0;
  #renewed = new Deferred<void>();
  #lastHeartbeat: Promise<boolean> = Promise.resolve(true);
  #timer: Timer | undefined;
  #isStopped = false;

  constructor(options: SessionOptions) {
    const { id, ttlMs, heartbeatMs, createdMs, signal } = options;
    assert(heartbeatMs < ttlMs, "liveness/no-early-expiry: the TTL exceeds the interval", { ttlMs, heartbeatMs });
    this.id = id;
    this.#options = options;
    this.#extend(createdMs);
    this.#schedule(heartbeatMs);
    signal?.addEventListener("abort", this.#onAbort, { once: true });
    if (signal?.aborted === true) this.abandon();
  }

  /** Aborts when the session has expired or was abandoned, but not on `end`. */
  get lost(): AbortSignal {
    return this.#lost.signal;
  }

  /** True while no observer can have expired the session. It becomes true again if a late heartbeat succeeds. */
  get isValid(): boolean {
    return !this.#isStopped && this.#options.clock.monotonicMs() < this.#validUntilMs;
  }

  /** Resolves when `isValid` is true. Never settles once the session has ended or is lost. */
  async whenValid(): Promise<void> {
    while (!this.isValid) await this.#renewed.promise;
  }

  /** Sends a heartbeat as soon as none is in flight. Resolves with whether it was stored. */
  renew(): Promise<boolean> {
    this.#lastHeartbeat = this.#lastHeartbeat.then(() => this.#sendHeartbeat());
    return this.#lastHeartbeat;
  }

  /** Ends the session, which releases its resources. If the store is unavailable, the session expires instead. */
  async end(): Promise<void> {
    this.#stop();
    await this.#options.store.end(this.id).catch(ignoreOperatingError);
  }

  /** Stops the heartbeats without a write, as a crash does. The resources stay held until the session expires. */
  abandon(): void {
    if (this.#isStopped) return;
    this.#stop();
    this.#lost.abort();
  }

  async #sendHeartbeat(): Promise<boolean> {
    const { store, clock, heartbeatMs, intervalMs, onError = ignoreOperatingError } = this.#options;
    if (this.#isStopped) return false;
    this.#timer?.cancel();
    const sentMs = clock.monotonicMs();
    try {
      await store.heartbeat(this.id, ++this.#beats);
    } catch (error) {
      if (hasCode(error, "SESSION_EXPIRED")) this.abandon();
      else onError(error);
      this.#schedule(heartbeatMs);
      return false;
    }
    this.#extend(sentMs);
    this.#schedule(intervalMs?.() ?? heartbeatMs);
    return true;
  }

  #extend(fromMs: number): void {
    this.#validUntilMs = fromMs + VALID_FRACTION * this.#options.ttlMs;
    this.#renewed.resolve();
    this.#renewed = new Deferred();
  }

  #schedule(delayMs: number): void {
    if (!this.#isStopped) this.#timer = this.#options.clock.timer(delayMs, () => void this.renew());
  }

  #stop(): void {
    this.#isStopped = true;
    this.#timer?.cancel();
    this.#options.signal?.removeEventListener("abort", this.#onAbort);
  }
}

interface Observation {
  readonly beat: number;
  deadlineMs: number;
  hadGrace: boolean;
}

/** The observer's side: decides which sessions are overdue. It has no timer, so its owner decides when to check. */
export class ExpiryTracker {
  readonly #clock: Pick<Clock, "monotonicMs">;
  readonly #observed = new Map<string, Observation>();

  constructor(clock: Pick<Clock, "monotonicMs">) {
    this.#clock = clock;
  }

  /** Records a heartbeat that the caller has just read. If it is overdue, the caller calls `store.end(id, beat)`. */
  isOverdue({ id, beat }: { readonly id: string; readonly beat: number }, ttlMs: number): boolean {
    const nowMs = this.#clock.monotonicMs();
    const last = this.#observed.get(id);
    if (last?.beat === beat) return nowMs >= last.deadlineMs;
    this.#observed.set(id, { beat, deadlineMs: nowMs + ttlMs, hadGrace: false });
    return false;
  }

  /** Gives each session at least `graceMs` from now, once per heartbeat. For use after the store was unavailable. */
  grantGrace(graceMs: number): void {
    const deadlineMs = this.#clock.monotonicMs() + graceMs;
    for (const observation of this.#observed.values()) {
      if (observation.hadGrace || observation.deadlineMs >= deadlineMs) continue;
      observation.deadlineMs = deadlineMs;
      observation.hadGrace = true;
    }
  }

  forget(id: string): void {
    this.#observed.delete(id);
  }

  /** Forgets all other sessions. */
  retain(sessions: readonly { readonly id: string }[]): void {
    const ids = new Set(sessions.map(({ id }) => id));
    for (const id of this.#observed.keys()) if (!ids.has(id)) this.forget(id);
  }
}

export interface LivenessPorts {
  readonly clock: Clock;
  readonly random: Pick<Random, "bytes">;
}

/**
 * Both sides for sessions in the database. `Data` is what a session publishes to its observers. Methods fail as
 * transactions do. Without an open session there is no timer and no request.
 */
export class Liveness<Data extends object> {
  readonly #rows: SessionRows<Data>;
  readonly #ports: LivenessPorts;
  readonly #timings: SessionTimings;
  readonly #tracker: ExpiryTracker;

  constructor(rows: SessionRows<Data>, ports: LivenessPorts, timings: SessionTimings) {
    this.#rows = rows;
    this.#ports = ports;
    this.#timings = timings;
    this.#tracker = new ExpiryTracker(ports.clock);
  }

  /** Opens a session. It is abandoned when `signal` aborts. */
  async open(data: Data, signal?: AbortSignal): Promise<LivenessSession> {
    const options = this.#newSession(signal);
    await this.#rows.create(options.id, data);
    return new LivenessSession(options);
  }

  /** Opens a session, and stores its id in the row `resource`. Undefined: a live session owns the resource. */
  async acquire(resource: Key, data: Data, signal?: AbortSignal): Promise<LivenessSession | undefined> {
    const owner = await this.#rows.ownerOf(resource);
    if (owner !== undefined && (await this.isAlive(owner))) return undefined;
    const options = this.#newSession(signal);
    const isOwner = await this.#rows.createOwner(options.id, data, { resource, previous: owner });
    return isOwner ? new LivenessSession(options) : undefined;
  }

  /** Ends the session if it is overdue. False is permanent; true may be out of date, so writes use `fence`. */
  async isAlive(id: string): Promise<boolean> {
    const session = await this.#rows.get(id);
    if (session !== undefined && !(await this.#expire(session))) return true;
    this.#tracker.forget(id);
    return false;
  }

  /** Returns the live sessions. Ends those that are overdue, and deletes invalid rows. `graceMs`: see `grantGrace`. */
  async list(graceMs?: number): Promise<readonly SessionState<Data>[]> {
    const { sessions, invalid } = await this.#rows.scan();
    for (const key of invalid) await this.#rows.deleteInvalid(key);
    if (graceMs !== undefined) this.#tracker.grantGrace(graceMs);
    const live: SessionState<Data>[] = [];
    for (const session of sessions) if (!(await this.#expire(session))) live.push(session);
    this.#tracker.retain(sessions);
    return live;
  }

  /** See `SessionRows.fence`. */
  fence<V>(tx: DatabaseTransaction<V>, id: string): Promise<Data> {
    return this.#rows.fence(tx, id);
  }

  async #expire(session: SessionState<Data>): Promise<boolean> {
    return this.#tracker.isOverdue(session, this.#timings.ttlMs) && (await this.#rows.end(session.id, session.beat));
  }

  #newSession(signal: AbortSignal | undefined): SessionOptions {
    const { clock, random } = this.#ports;
    return {
      ...this.#timings,
      id: newSessionId(random),
      store: this.#rows,
      clock,
      createdMs: clock.monotonicMs(),
      signal,
    };
  }
}

/** Returns a random id. Ids are never reused, so a session that has ended stays ended. */
export const newSessionId = (random: Pick<Random, "bytes">): string => random.bytes(12).toHex();

export function ignoreOperatingError(error: unknown): undefined {
  if (!(error instanceof AlthingError)) throw error;
}
