/**
 * Expires leases. Every node has a lessor, but only the leader's tracks the deadlines.
 *
 * lessor/monotonic-clock. Deadlines are on the monotonic clock, so a jump of the wall clock expires no lease.
 * lessor/never-early. A new leader does not know the remaining time of a lease. It starts with the full TTL, or with
 *     the time in the last lease checkpoint, and adds an election timeout. So a lease never expires early, but it may
 *     expire late.
 * lessor/expire-in-term. A lease expires through a command in the log that carries the leader's term. In any other term
 *     the command is a no-op, so a leader that was paused and replaced cannot expire a lease.
 * lessor/same-grant. An expiry and a checkpoint name the serial of their lease. A client may revoke the lease and grant
 *     its id again before the command is applied, and the command is then a no-op.
 * lessor/confirmed-renewal. A renewal is acknowledged only after confirming that this node was still the leader after
 *     the request arrived. The new TTL starts at the arrival.
 * lessor/renewal-before-apply. A renewal does not wait until committed commands are applied, because a large deletion
 *     can take longer than a TTL. It does wait if one of them may revoke or grant its lease: a faster replica may
 *     already have acknowledged that command. A lease counts as revoked once the deletion of its keys has begun.
 *
 * Why lessor/confirmed-renewal, with a TTL of 10 s and an election timeout of 1 s:
 *
 *     second 0    node 2 replaces node 1 as the leader, unknown to node 1. Node 2 will expire the lease at 11.
 *     second 8    the client renews at node 1. Without the confirmation, node 1 responds "10 s more".
 *     second 11   node 2 expires the lease, but the client relies on it until second 18.
 *
 * A lease checkpoint writes the remaining time of a lease to the log, so that a new leader does not restart a TTL of
 * hours. A renewal invalidates it, so the checkpoint is withdrawn before the client gets its response:
 *
 *     0:20    checkpoint: 40 of 60 minutes are left
 *     0:25    the client renews; the lease now expires at 1:25. A second checkpoint says "the full TTL".
 *     0:30    a new leader will expire the lease at 1:30. With the first checkpoint alone: at 1:10, too early.
 */
import { BytesError } from "../base/bytes.ts";
import { Heap } from "../base/heap.ts";
import type { GroupHandle } from "../group/handle.ts";
import type { Outcome } from "../group/outcome.ts";
import type { Clock, Timer } from "../ports/clock.ts";
import type { Observer } from "../ports/observer.ts";
import { EtcdError } from "./etcd-error.ts";
import { etcdErrorOf } from "./replicated-store.ts";
import {
  CommandTag,
  command,
  type LeaseCheckpoint,
  LeaseCheckpoints,
  LeaseExpire,
  LeaseGrant,
  LeaseRevoke,
} from "./store/command.ts";
import type { Lease, LeaseListener, LeaseTable } from "./store/lease-table.ts";
import type { StoreResult } from "./store/store-result.ts";

type Handle = Pick<
  GroupHandle<StoreResult, never, unknown>,
  "submit" | "whenReadable" | "queuedCommands" | "applied" | "isReadyLeader" | "term" | "onChange"
>;

export interface LessorOptions {
  readonly handle: Handle;
  readonly table: LeaseTable;
  readonly clock: Clock;
  readonly observer: Observer;
  /** A new leader adds this to the time of every lease (lessor/never-early). */
  readonly electionMs: number;
  /** How often the leader writes lease checkpoints; 0: never, as in etcd by default. */
  readonly checkpointIntervalMs: number;
}

interface Deadline {
  readonly id: bigint;
  readonly serial: number;
  atMs: number;
  /** How many checkpoints of this lease were proposed, and how many of them were withdrawn. */
  checkpoints: number;
  withdrawn: number;
  /** Set once the deadline has passed: renewals that wait to learn whether the lease has expired. */
  waiters: ((hasEnded: boolean) => void)[] | undefined;
}

interface QueuedDeadline {
  readonly atMs: number;
  readonly deadline: Deadline;
}

const isEarlier = (a: QueuedDeadline, b: QueuedDeadline): boolean => a.atMs < b.atMs;

interface Leading {
  readonly type: "leading";
  readonly term: number;
  readonly deadlines: Map<bigint, Deadline>;
  /** Sorted by time. After a renewal the entry still has the old time, and is requeued when that time comes. */
  queue: Heap<QueuedDeadline>;
  timer: Timer | undefined;
  checkpointTimer: Timer | undefined;
  /** Queued grants and revocations with their log indexes, ascending. Complete up to the index `scanned`. */
  readonly changes: Map<LeaseChange, number>;
  scanned: number;
}

type LeaseChange = `${"grant" | "revoke"} ${bigint}`;

type State = { readonly type: "idle" } | Leading;

/** The maximum number of expiries per event-loop iteration, so that a mass expiry does not delay other proposals. */
const EXPIRIES_PER_ITERATION = 200;
const RETRY_MS = 500;
/** The queue keeps this many revoked leases, and one more for each live one. */
const REVOKED_QUEUED_MAX = 1_000;
const CHECKPOINTS_PER_COMMAND = 1_000;

export class Lessor implements LeaseListener {
  readonly #options: LessorOptions;
  readonly #stopListening: () => void;
  #state: State = { type: "idle" };
  #closed = false;

  constructor(options: LessorOptions) {
    this.#options = options;
    options.table.listener = this;
    this.#stopListening = options.handle.onChange(() => this.#followLeadership());
    this.#followLeadership();
  }

  close(): void {
    if (this.#closed) return;
    this.#closed = true;
    this.#stopListening();
    this.#options.table.listener = undefined;
    this.#stepDown();
  }

  /** True while this node is the leader and tracks the deadlines. */
  get isLeading(): boolean {
    return this.#state.type === "leading";
  }

  /**
   * Renews a lease. Returns its TTL in seconds, or undefined if it does not exist. Throws NO_LEADER if this node is not
   * the leader, or has stopped being it; the caller then tries the next leader.
   */
  async renew(id: bigint, owner = ""): Promise<number | undefined> {
    const state = this.#state;
    if (state.type !== "leading") throw new EtcdError("NO_LEADER");
    const fromMs = this.#options.clock.monotonicMs();
    this.#extend(state, id, owner, fromMs); // the lease must not expire during the confirmation
    await this.#proveLeadership(state, "queued"); // lessor/confirmed-renewal
    let extended = this.#extend(state, id, owner, fromMs);
    const isEnding = extended === undefined || extended.deadline.waiters !== undefined;
    if (this.#isQueued(state, isEnding ? `grant ${id}` : `revoke ${id}`)) {
      await this.#proveLeadership(state, "applied"); // lessor/renewal-before-apply
      extended = this.#extend(state, id, owner, fromMs);
    }
    if (extended === undefined) return undefined;
    const { lease, deadline } = extended;
    const { waiters } = deadline;
    if (waiters !== undefined) {
      const hasEnded = await new Promise<boolean>((resolve) => waiters.push(resolve));
      if (hasEnded) return undefined;
      throw new EtcdError("NO_LEADER");
    }
    // The next leader must not use a checkpoint from before this renewal.
    if (deadline.checkpoints > deadline.withdrawn) await this.#withdrawCheckpoints(state, deadline);
    return lease.ttl;
  }

  /** Whether this change is committed but not applied. Each command is decoded only once. */
  #isQueued(state: Leading, change: LeaseChange): boolean {
    const { handle } = this.#options;
    const { changes } = state;
    for (const [known, index] of changes) {
      if (index > handle.applied) break;
      changes.delete(known);
    }
    for (const { index, bytes } of handle.queuedCommands(state.scanned)) {
      state.scanned = index;
      const found = leaseChangeOf(bytes);
      if (found === undefined) continue;
      changes.delete(found); // keeps the order
      changes.set(found, index);
    }
    return changes.has(change);
  }

  /** Restarts the TTL at `fromMs`, unless the lease is already expiring. Returns undefined if it does not exist. */
  #extend(state: Leading, id: bigint, owner: string, fromMs: number): { lease: Lease; deadline: Deadline } | undefined {
    const deadline = state.deadlines.get(id);
    const lease = this.#options.table.get(id, owner);
    if (deadline === undefined || lease === undefined) return undefined;
    if (deadline.waiters === undefined) deadline.atMs = Math.max(deadline.atMs, fromMs + lease.ttl * 1_000);
    return { lease, deadline };
  }

  /** The remaining time of a lease in whole seconds, or undefined if it does not exist. Throws NO_LEADER. */
  async timeToLive(id: bigint): Promise<number | undefined> {
    const state = this.#state;
    if (state.type !== "leading") throw new EtcdError("NO_LEADER");
    await this.#proveLeadership(state, "applied");
    const deadline = state.deadlines.get(id);
    if (deadline === undefined || this.#options.table.get(id) === undefined) return undefined;
    return Math.max(0, Math.floor((deadline.atMs - this.#options.clock.monotonicMs()) / 1_000));
  }

  /** Writes a checkpoint with a remaining time of 0, which means the full TTL. */
  async #withdrawCheckpoints(state: Leading, deadline: Deadline): Promise<void> {
    const { id, serial, checkpoints } = deadline; // later checkpoints follow the withdrawal in the log, and stay valid
    const outcome = await this.#writeCheckpoints(state, [{ id, serial, remainingTtl: 0 }], true);
    const isDone = outcome.type === "committed" && outcome.result.type !== "error" && this.#state === state;
    if (!isDone) throw new EtcdError("NO_LEADER");
    deadline.withdrawn = Math.max(deadline.withdrawn, checkpoints);
  }

  /** Resolves if this node still leads in the same term once all that was acknowledged so far is queued or applied. */
  async #proveLeadership(state: State, until: "queued" | "applied"): Promise<void> {
    const { handle } = this.#options;
    await new Promise<void>((resolve, reject) => {
      const ready = (error: unknown): void => (error === undefined ? resolve() : reject(etcdErrorOf(error)));
      handle.whenReadable("linearizable", ready, { readsQueue: until === "queued" });
    });
    if (this.#state !== state) throw new EtcdError("NO_LEADER");
  }

  // LeaseListener

  granted(lease: Lease): void {
    const state = this.#state;
    if (state.type === "leading")
      this.#addDeadline(state, lease, this.#options.clock.monotonicMs() + lease.ttl * 1_000);
  }

  revoked(id: bigint): void {
    const state = this.#state;
    if (state.type !== "leading") return;
    const deadline = state.deadlines.get(id);
    state.deadlines.delete(id);
    if (state.queue.size > 2 * state.deadlines.size + REVOKED_QUEUED_MAX) this.#dropRevoked(state);
    for (const waiter of deadline?.waiters ?? []) waiter(true);
  }

  /** Otherwise a revoked lease would stay in the queue until its deadline, which may be years away. */
  #dropRevoked(state: Leading): void {
    const queue = new Heap(isEarlier);
    for (const entry of state.queue.values()) {
      if (state.deadlines.get(entry.deadline.id) === entry.deadline) queue.push(entry);
    }
    state.queue = queue;
    this.#scheduleExpiry(state);
  }

  reset(): void {
    this.#stepDown();
    this.#followLeadership();
  }

  // Leading

  #followLeadership(): void {
    const { handle } = this.#options;
    const leads = handle.isReadyLeader && !this.#closed;
    const state = this.#state;
    if (state.type === "leading" && leads && state.term === handle.term) return;
    this.#stepDown();
    if (leads) this.#startLeading(handle.term);
  }

  #stepDown(): void {
    const state = this.#state;
    if (state.type === "idle") return;
    this.#state = { type: "idle" };
    state.timer?.cancel();
    state.checkpointTimer?.cancel();
    for (const deadline of state.deadlines.values()) {
      for (const waiter of deadline.waiters ?? []) waiter(false);
    }
  }

  #startLeading(term: number): void {
    const { table, clock, electionMs } = this.#options;
    const state: Leading = {
      type: "leading",
      term,
      deadlines: new Map(),
      queue: new Heap(isEarlier),
      timer: undefined,
      checkpointTimer: undefined,
      changes: new Map(),
      scanned: 0,
    };
    this.#state = state;
    const nowMs = clock.monotonicMs();
    for (const lease of table.all()) {
      const seconds = lease.remainingTtl > 0 ? lease.remainingTtl : lease.ttl; // lessor/never-early
      this.#addDeadline(state, lease, nowMs + seconds * 1_000 + electionMs);
    }
    this.#scheduleCheckpoints(state);
  }

  #addDeadline(state: Leading, lease: Lease, atMs: number): void {
    const deadline: Deadline = {
      id: lease.id,
      serial: lease.serial,
      atMs,
      checkpoints: lease.remainingTtl === 0 ? 0 : 1,
      withdrawn: 0,
      waiters: undefined,
    };
    state.deadlines.set(lease.id, deadline);
    state.queue.push({ atMs, deadline });
    if (state.queue.peek()?.deadline === deadline) this.#scheduleExpiry(state);
  }

  #scheduleExpiry(state: Leading): void {
    state.timer?.cancel();
    state.timer = undefined;
    const next = state.queue.peek();
    if (next === undefined) return;
    const delayMs = Math.max(0, next.atMs - this.#options.clock.monotonicMs());
    // Node's timers accept at most 2^31 ms, and a lease may be longer. So the timer fires at least once a day.
    state.timer = this.#options.clock.timer(Math.min(delayMs, 86_400_000), () => {
      state.timer = undefined;
      if (this.#state === state) this.#expire(state);
    });
  }

  #expire(state: Leading): void {
    const nowMs = this.#options.clock.monotonicMs();
    let proposed = 0;
    for (let next = state.queue.peek(); next !== undefined && next.atMs <= nowMs; next = state.queue.peek()) {
      if (proposed === EXPIRIES_PER_ITERATION) break;
      state.queue.pop();
      const { deadline } = next;
      if (state.deadlines.get(deadline.id) !== deadline) continue; // revoked in the meantime
      if (deadline.atMs > nowMs) {
        state.queue.push({ atMs: deadline.atMs, deadline }); // renewed in the meantime
        continue;
      }
      this.#endLease(state, deadline);
      proposed++;
    }
    this.#scheduleExpiry(state);
  }

  #endLease(state: Leading, deadline: Deadline): void {
    deadline.waiters ??= [];
    const { handle, observer } = this.#options;
    const { id, serial } = deadline;
    observer.observe({ type: "lease-expired", lease: id.toString(16), term: state.term });
    const done = (outcome: Outcome<StoreResult>): void => {
      // The lease has ended, or this node no longer leads
      if (this.#state !== state || state.deadlines.get(id) !== deadline) return;
      // The command failed, or its outcome is unknown
      observer.observe({ type: "lease-expiry-retried", lease: id.toString(16), outcome: outcome.type });
      deadline.atMs = this.#options.clock.monotonicMs() + RETRY_MS;
      state.queue.push({ atMs: deadline.atMs, deadline });
      this.#scheduleExpiry(state);
    };
    const bytes = command(CommandTag.leaseExpire, LeaseExpire, { id, serial, term: state.term });
    handle.submit(bytes, done, { urgent: true });
  }

  // Checkpoints

  #scheduleCheckpoints(state: Leading): void {
    const { checkpointIntervalMs, clock } = this.#options;
    if (checkpointIntervalMs <= 0) return;
    state.checkpointTimer = clock.timer(checkpointIntervalMs, () => {
      if (this.#state !== state) return;
      this.#checkpointAll(state);
      this.#scheduleCheckpoints(state);
    });
  }

  #checkpointAll(state: Leading): void {
    const { checkpointIntervalMs, clock, table } = this.#options;
    const nowMs = clock.monotonicMs();
    const checkpoints: LeaseCheckpoint[] = [];
    for (const deadline of state.deadlines.values()) {
      const { id, serial, atMs, waiters } = deadline;
      const lease = table.get(id);
      const remainingTtl = Math.ceil((atMs - nowMs) / 1_000);
      // Only leases that are longer than the interval, and only if their remaining time has changed.
      if (lease === undefined || waiters !== undefined || lease.ttl * 1_000 <= checkpointIntervalMs) continue;
      if (remainingTtl < 1 || remainingTtl >= lease.ttl || remainingTtl === lease.remainingTtl) continue;
      deadline.checkpoints++;
      checkpoints.push({ id, serial, remainingTtl });
    }
    // The results do not matter: without a checkpoint the next leader gives a lease more time, not less.
    for (let i = 0; i < checkpoints.length; i += CHECKPOINTS_PER_COMMAND) {
      void this.#writeCheckpoints(state, checkpoints.slice(i, i + CHECKPOINTS_PER_COMMAND), false);
    }
  }

  /** `urgent`: also on a full disk. */
  #writeCheckpoints(
    state: Leading,
    checkpoints: readonly LeaseCheckpoint[],
    urgent: boolean,
  ): Promise<Outcome<StoreResult>> {
    const bytes = command(CommandTag.leaseCheckpoint, LeaseCheckpoints, { term: state.term, checkpoints });
    return new Promise((resolve) => this.#options.handle.submit(bytes, resolve, { urgent }));
  }
}

/** Ignores expiries: those of this term have set `Deadline.waiters`, and all others are no-ops. */
function leaseChangeOf(bytes: Uint8Array): LeaseChange | undefined {
  try {
    if (bytes[0] === CommandTag.leaseGrant) return `grant ${LeaseGrant.decode(bytes.subarray(1)).id}`;
    if (bytes[0] === CommandTag.leaseRevoke) return `revoke ${LeaseRevoke.decode(bytes.subarray(1)).id}`;
  } catch (error) {
    if (!(error instanceof BytesError)) throw error; // a malformed command changes nothing
  }
  return undefined;
}
