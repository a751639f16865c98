/**
 * Distributed deadlock detection: the part that runs in one gateway.
 * Owns    which transactions each of this gateway's transactions waits for, and the probes that follow these edges.
 * Leaves  lock queues to the tablets' leaders. They report a transaction that has waited 50 ms to its gateway, and
 *         repeat the report as long as it waits (`blocked`). Aborting is left to the transaction.
 * Source  Chandy, Misra & Haas 1983, "Distributed deadlock detection", section 3 (edge chasing, AND model); Sinha &
 *         Natarajan 1985 (probes that respect priorities).
 *
 * deadlock/real-cycle. An aborted transaction waited for itself, along edges that were each true when the probe passed
 *     them. Transactions keep their locks while they wait, so the cycle existed, unless another of its members was
 *     aborted in the meantime.
 * deadlock/confirmed-edge. An edge counts only if the waiter's gateway still requests the lock, and the holder's
 *     gateway still relies on a conflicting one. A tablet can have a stale lock, because an unlock was lost or a
 *     duplicate of the lock request arrived after it. The holder's gateway then releases that lock again.
 * deadlock/youngest-victim. The youngest transaction of a cycle is aborted. Every gateway that finds the cycle chooses
 *     the same victim.
 * deadlock/not-by-age. Age alone never aborts a transaction.
 * deadlock/oldest-detects. A cycle is found by its oldest member, because probes go only to younger transactions. So in
 *     a queue for one key, where each waits for all before it, a new waiter costs one or two probes and not one for
 *     each pair.
 * deadlock/soft-edge. If a member of the cycle waits only for requests ahead of it in a queue, no transaction is
 *     aborted: that member overtakes them. PostgreSQL calls such a wait a soft edge (src/backend/storage/lmgr/README).
 *
 * Example: T1 is older than T2. T1 holds a and requests b; T2 holds b and requests a.
 *
 *   T1's gateway receives "T1 waits for T2" and sends the probe [T1] to T2's gateway.
 *   T2 waits for T1, where the probe began: that is a cycle. The youngest member, T2, is aborted.
 *
 * If a gateway does not know a holder, that transaction has ended and the message that releases its lock was lost: the
 * gateway resends it.
 */
import { RenewedMap } from "../base/renewed-map.ts";
import { keyName } from "./key-name.ts";
import type { LockStrength, TransactionId } from "./tablet-protocol.ts";
import { compareAges, processOf } from "./transaction-id.ts";

/** deadlock/confirmed-edge: a transaction's locks as its own gateway knows them. */
export interface OwnLocks {
  /** undefined: no request for this key is pending. */
  requestedLock(key: Uint8Array): LockStrength | undefined;
  /** Whether the transaction relies on a lock of the key that conflicts with `strength`, or has only requested one. */
  conflict(key: Uint8Array, strength: LockStrength): "held" | "requested" | "none";
}

interface QueuedRequest {
  readonly transaction: TransactionId;
  readonly key: Uint8Array;
}

export type DeadlockMessage =
  /** From a tablet's leader to the gateway of `transaction`: it waits for `key`. */
  | {
      readonly type: "blocked";
      readonly transaction: TransactionId;
      readonly key: Uint8Array;
      readonly holders: readonly TransactionId[];
      /**
       * deadlock/soft-edge: `holders` are only ahead in the queue, or the request can do without the lock
       * (row-lock/arbiter).
       */
      readonly isQueued?: boolean;
    }
  /**
   * To the gateway of `holder`. The last transaction in `path` waits for it at `key`; the first one started the probe.
   */
  | {
      readonly type: "probe";
      readonly round: number;
      readonly path: readonly TransactionId[];
      readonly holder: TransactionId;
      readonly key: Uint8Array;
      readonly strength: LockStrength;
      /** deadlock/soft-edge: the first soft edge of the path. */
      readonly queued?: QueuedRequest;
    }
  /** To the gateway of `transaction`: abort it. */
  | { readonly type: "victim"; readonly transaction: TransactionId; readonly cycle: readonly TransactionId[] };

export interface DeadlockOptions {
  /** An edge expires if its tablet does not report it again within this time. */
  readonly edgeMs: number;
  /** Maximum probe path length. Longer cycles are broken by lock timeouts. */
  readonly pathMax: number;
  /** Maximum number of probes remembered for deduplication. */
  readonly probesMax: number;
}

const defaultDeadlockOptions: DeadlockOptions = { edgeMs: 500, pathMax: 64, probesMax: 10_000 };

/** A tablet's leader reports a transaction that has waited this long for a lock. */
export const BLOCKED_MS = 50;

export type DeadlockEvent =
  | { readonly type: "begun"; readonly transaction: TransactionId; readonly locks: OwnLocks }
  | { readonly type: "ended"; readonly transaction: TransactionId }
  /** The transaction no longer waits for this key. */
  | { readonly type: "unblocked"; readonly transaction: TransactionId; readonly key: Uint8Array }
  | { readonly type: "message"; readonly message: DeadlockMessage; readonly nowMs: number };

export type DeadlockEffect =
  /** To the gateway of `process`, which may be this one. */
  | { readonly type: "message"; readonly process: number; readonly message: DeadlockMessage }
  | { readonly type: "abort"; readonly transaction: TransactionId; readonly cycle: readonly TransactionId[] }
  /** Send this request to the tablet that holds the key. */
  | { readonly type: "overtake"; readonly transaction: TransactionId; readonly key: Uint8Array }
  /** deadlock/confirmed-edge. The transaction continues, and reduces the tablet's lock to what it needs. */
  | { readonly type: "stale-lock"; readonly transaction: TransactionId; readonly key: Uint8Array }
  | { readonly type: "unlock"; readonly transaction: TransactionId; readonly key: Uint8Array };

interface Edge {
  readonly key: Uint8Array;
  readonly strength: LockStrength;
  readonly holders: readonly TransactionId[];
  readonly isQueued: boolean;
  readonly firstSeenMs: number;
  readonly lastSeenMs: number;
  /** Number of times the tablet has reported this edge. */
  readonly count: number;
}

/** The waits of one gateway's transactions, for metrics. A wait is known from its first report on (`BLOCKED_MS`). */
export interface WaitCounts {
  readonly waiting: number;
  readonly longestMs: number;
  /** Since the start. */
  readonly waits: number;
  readonly waitedMs: number;
  readonly deadlocks: number;
}

const NOTHING: readonly DeadlockEffect[] = [];

export class DeadlockDetector {
  readonly #options: DeadlockOptions;
  /** This gateway's transactions, and the edges of those that have some. */
  readonly #waits = new RenewedMap<TransactionId, { readonly locks: OwnLocks; edges: Map<string, Edge> | undefined }>();
  readonly #seen = new Set<string>();
  #rounds = 0;
  readonly #totals = { waits: 0, waitedMs: 0, deadlocks: 0 };

  constructor(options: DeadlockOptions = defaultDeadlockOptions) {
    this.#options = options;
  }

  step(event: DeadlockEvent): readonly DeadlockEffect[] {
    switch (event.type) {
      case "begun":
        this.#waits.set(event.transaction, { locks: event.locks, edges: undefined });
        return NOTHING;
      case "ended":
        this.#waits.delete(event.transaction);
        return NOTHING;
      case "unblocked":
        this.#waits.get(event.transaction)?.edges?.delete(keyName(event.key));
        return NOTHING;
      case "message":
        return this.#message(event.message, event.nowMs);
    }
  }

  #message(message: DeadlockMessage, nowMs: number): readonly DeadlockEffect[] {
    switch (message.type) {
      case "blocked":
        return this.#blocked(message, nowMs);
      case "probe":
        return this.#probed(message, nowMs);
      case "victim": {
        const { transaction, cycle } = message;
        if (this.#waitsNow(transaction, nowMs).length === 0) return NOTHING;
        this.#totals.deadlocks++;
        return [{ type: "abort", transaction, cycle }];
      }
    }
  }

  #blocked(
    { transaction, key, holders, isQueued = false }: Extract<DeadlockMessage, { readonly type: "blocked" }>,
    nowMs: number,
  ): readonly DeadlockEffect[] {
    const waits = this.#waits.get(transaction);
    if (waits === undefined) return [{ type: "unlock", transaction, key }];
    const strength = waits.locks.requestedLock(key);
    if (strength === undefined) return NOTHING; // deadlock/confirmed-edge
    const name = keyName(key);
    const before = waits.edges?.get(name);
    const count = (before?.count ?? 0) + 1;
    const firstSeenMs = before?.firstSeenMs ?? nowMs;
    waits.edges ??= new Map();
    waits.edges.set(name, { key, strength, holders, isQueued, firstSeenMs, lastSeenMs: nowMs, count });
    if (before === undefined) this.#totals.waits++;
    this.#totals.waitedMs += before === undefined ? BLOCKED_MS : nowMs - before.lastSeenMs;
    const round = ++this.#rounds;
    // Each report also checks one holder, whatever its age: it may have ended.
    const checked = holders[count % holders.length];
    const soft = isQueued ? { queued: { transaction, key } } : {};
    return holders
      .filter((holder) => holder === checked || isYounger(holder, transaction)) // deadlock/oldest-detects
      .map((holder) => probeTo({ type: "probe", round, path: [transaction], holder, key, strength, ...soft }));
  }

  #probed(
    { round, path, holder, key, strength, queued }: Extract<DeadlockMessage, { readonly type: "probe" }>,
    nowMs: number,
  ): readonly DeadlockEffect[] {
    const locks = this.#waits.get(holder)?.locks;
    if (locks === undefined) return [{ type: "unlock", transaction: holder, key }];
    const conflict = locks.conflict(key, strength);
    if (conflict === "none") return [{ type: "stale-lock", transaction: holder, key }];
    // The holder may have released the lock to the waiter, whose grant is late, and requested it again. Such an edge
    // has expired once the new request has waited for `edgeMs`.
    const waitedMs = conflict === "requested" && queued === undefined ? this.#options.edgeMs : 0;
    const edges = this.#waitsNow(holder, nowMs).filter(({ firstSeenMs }) => nowMs - firstSeenMs >= waitedMs);
    if (edges.length === 0) return NOTHING;
    const [first] = path;
    if (first === undefined) return NOTHING;
    if (first === holder && queued !== undefined) return [{ type: "overtake", ...queued }]; // deadlock/soft-edge
    if (first === holder) return this.#foundCycle(path, nowMs);
    // A cycle that does not contain the transaction that started the probe is found by one of its own members.
    if (path.includes(holder) || path.length >= this.#options.pathMax || !this.#isNew(`${round} ${first} ${holder}`)) {
      return NOTHING;
    }
    const longer = [...path, holder];
    return edges.flatMap((edge) => {
      const firstQueued = queued ?? (edge.isQueued ? { transaction: holder, key: edge.key } : undefined);
      const soft = firstQueued === undefined ? {} : { queued: firstQueued };
      return edge.holders
        .filter((next) => next === first || isYounger(next, first)) // deadlock/oldest-detects
        .map((next) =>
          probeTo({
            type: "probe",
            round,
            path: longer,
            holder: next,
            key: edge.key,
            strength: edge.strength,
            ...soft,
          }),
        );
    });
  }

  /** deadlock/youngest-victim */
  #foundCycle(cycle: readonly TransactionId[], nowMs: number): readonly DeadlockEffect[] {
    const [first] = cycle;
    if (first === undefined) return NOTHING;
    const youngest = cycle.reduce((a, b) => (compareAges(a, b) > 0 ? a : b), first);
    const message: DeadlockMessage = { type: "victim", transaction: youngest, cycle };
    if (this.#waits.has(youngest)) return this.#message(message, nowMs);
    return [{ type: "message", process: processOf(youngest), message }];
  }

  counts(nowMs: number): WaitCounts {
    let [waiting, longestMs] = [0, 0];
    for (const transaction of this.#waits.keys()) {
      const edges = this.waitsOf(transaction);
      if (edges.length > 0) waiting++;
      for (const { firstSeenMs } of edges) longestMs = Math.max(longestMs, nowMs - firstSeenMs + BLOCKED_MS);
    }
    return { ...this.#totals, waiting, longestMs };
  }

  /** For display. A wait is shown as long as its request is pending, even if an overloaded tablet reports it late. */
  waitsOf(transaction: TransactionId): readonly Edge[] {
    const waits = this.#waits.get(transaction);
    return [...(waits?.edges?.values() ?? [])].filter(({ key }) => waits?.locks.requestedLock(key) !== undefined);
  }

  #waitsNow(transaction: TransactionId, nowMs: number): readonly Edge[] {
    const waits = this.#waits.get(transaction);
    if (waits?.edges === undefined) return [];
    return [...waits.edges.values()].filter(({ lastSeenMs }) => nowMs - lastSeenMs <= this.#options.edgeMs);
  }

  #isNew(name: string): boolean {
    if (this.#seen.has(name)) return false;
    if (this.#seen.size >= this.#options.probesMax) this.#seen.clear(); // some probes may then be forwarded twice
    this.#seen.add(name);
    return true;
  }
}

const isYounger = (a: TransactionId, b: TransactionId): boolean => compareAges(a, b) > 0;

function probeTo(message: Extract<DeadlockMessage, { readonly type: "probe" }>): DeadlockEffect {
  return { type: "message", process: processOf(message.holder), message };
}
