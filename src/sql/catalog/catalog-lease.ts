/**
 * One node's lease on a catalog version (design/sql.md#catalog-leases). While it lasts, the node's statements neither
 * read the catalog's header nor request the shared locks of their tables.
 * Owns    renewing and returning the lease, and the transactions that rely on it.
 * Leaves  acquiring leases, and waiting for those of other nodes, to `catalog-leases.ts`; the rows to `lease-rows.ts`.
 * Source  Rae et al. 2013 (F1), section 4.2; Gray & Cheriton 1989.
 *
 * catalog-lease/gate. A transaction that changes the catalog, or blocks the writers of a table, first locks the gate
 *     and keeps that lock until it ends. Meanwhile no lease is granted or renewed.
 * catalog-lease/last-extension. A lease that is being returned is extended once, in spite of the gate, if a commit in
 *     progress needs that: the oracle skips ahead when it moves, and such a commit cannot transfer its locks.
 * catalog-lease/ends-first. That transaction continues only when no lease has a row. Another node deletes the row only
 *     after the oracle has passed `until`.
 * catalog-lease/covers-timestamp. A lease counts only for snapshots and commits at timestamps up to `until`, and only
 *     until it is returned. No clock is involved, except to stop using a lease that has probably expired.
 * catalog-lease/transfer-before-return. A transaction outlives its lease only if tablets have granted its table locks
 *     while the lease still had its row. So DDL waits for it in a lock queue, where deadlocks are detected.
 * catalog-lease/quiescent. A lease that was not used between two renewals is returned.
 *
 * Example: node 2 has leased version 7 up to timestamp 160, and T inserts a row under it. Node 2 is paused.
 *
 *     120   CREATE INDEX on node 1 locks the gate, finds the lease, and announces itself. Node 2 does not react.
 *     161   Node 1 deletes the lease, backfills the index, and commits version 8.
 *     190   Node 2 resumes, and T takes its commit timestamp. It is above 160, and the lease cannot be extended.
 *
 * T fails with 40001. Otherwise its row would be missing from the index.
 */

import { assert } from "../../base/assert.ts";
import { equalBytes } from "../../base/bytes.ts";
import { Deferred } from "../../base/deferred.ts";
import { RenewedMap } from "../../base/renewed-map.ts";
import type { Timestamp } from "../../base/timestamp.ts";
import { ignoreOperatingError, LivenessSession } from "../../database/liveness.ts";
import { type Clock, sleep } from "../../ports/clock.ts";
import type { Guard } from "../../txn/tablet-protocol.ts";
import type { TransactionService } from "../../txn/transaction-service.ts";
import { hasState } from "../sql-error.ts";
import type { HeldLease, LeaseHold } from "../storage/lease-hold.ts";
import { decodeHeader } from "./catalog-store.ts";
import { ignoreSqlError, type LeaseGrant, type LeaseRows } from "./lease-rows.ts";

type Holds = RenewedMap<Hold, true>;

export interface CatalogLeaseOptions {
  readonly id: string;
  readonly node: number;
  readonly rows: LeaseRows;
  readonly service: TransactionService;
  readonly clock: Clock;
  readonly leaseMs: number;
  /** The monotonic time before the lease was requested. */
  readonly createdMs: number;
  /** A random number that identifies the watch. */
  readonly watcher: number;
  /** Called once, when this node no longer uses the row. */
  readonly ended: (how: "returned" | "lost") => void;
}

/** `closing`: its transactions transfer their locks. `verifying`: they have finished, and the row is read. */
type State = "open" | "closing" | "verifying" | "returned" | "lost";

/** Renewals per lease duration. A failover of the oracle skips up to 3 s, which the remaining time has to cover. */
export const RENEWALS_PER_LEASE = 3;
/** A renewal is retried immediately if a leader change has made it lose its locks. */
const RENEWAL_ATTEMPTS = 3;
const RETRY_MS = 50;

export class CatalogLease implements HeldLease {
  readonly id: string;
  readonly version: number;
  /** The catalog's header at this version. */
  readonly guard: Guard;
  readonly #options: CatalogLeaseOptions;
  readonly #from: Timestamp;
  readonly #session: LivenessSession;
  readonly #holds: Holds = new RenewedMap();
  /** Aborted when the lease is no longer open. */
  readonly #watch = new AbortController();
  #grant: LeaseGrant;
  #state: State = "open";
  #isUsed = true;
  /** A timestamp above `until` was seen, and a renewal is under way. */
  #isLapsed = false;
  #hasLastExtension = false;
  #release: Promise<void> | undefined;

  constructor(grant: LeaseGrant, options: CatalogLeaseOptions) {
    const { id, rows, clock, leaseMs, createdMs } = options;
    this.id = id;
    this.version = decodeHeader(grant.header).version;
    this.guard = { key: rows.header, value: grant.header };
    this.#options = options;
    this.#from = grant.at;
    this.#grant = grant;
    this.#session = new LivenessSession({
      id,
      clock,
      createdMs,
      ttlMs: leaseMs,
      heartbeatMs: leaseMs / RENEWALS_PER_LEASE,
      store: { heartbeat: () => this.#renew(), end: () => this.release().then(() => true) },
    });
    void this.#watchAnnouncements();
  }

  get state(): State {
    return this.#state;
  }

  /** True if a new statement should rely on the lease. */
  use(): boolean {
    this.#isUsed = true;
    return this.#state === "open" && !this.#isLapsed && this.#session.isValid;
  }

  /** catalog-lease/covers-timestamp: true if the catalog has this version at `at`, which the oracle has issued. */
  covers(at: Timestamp): boolean {
    if (this.#state === "returned" || this.#state === "lost" || at < this.#from) return false;
    if (at <= this.#grant.until) return true;
    if (this.#state === "closing") {
      if (!this.#hasLastExtension) void this.#extend(true);
      this.#hasLastExtension = true;
    } else if (!this.#isLapsed) {
      this.#isLapsed = true;
      void this.#session.renew();
    }
    return false;
  }

  hold(transfer: () => Promise<boolean>): LeaseHold | undefined {
    return this.#state === "open" ? new Hold(this, transfer, this.#holds) : undefined;
  }

  /** Returns the lease. Never fails: a row that cannot be deleted expires. */
  release(): Promise<void> {
    return (this.#release ??= this.#return());
  }

  /** Stops without a request, as a crash does. */
  abandon(): void {
    this.#release ??= Promise.resolve();
    if (this.#state !== "returned") this.#enter("lost");
  }

  async #renew(): Promise<void> {
    const isNeeded = this.#isUsed || this.#isLapsed; // catalog-lease/quiescent
    this.#isUsed = false;
    if (!isNeeded || !(await this.#extend(false))) void this.release();
  }

  async #extend(isLast: boolean): Promise<boolean> {
    const { id, node, rows, leaseMs } = this.#options;
    for (let attempt = 1; attempt <= RENEWAL_ATTEMPTS && this.#state === (isLast ? "closing" : "open"); attempt++) {
      try {
        const grant = await rows.write({ id, node }, leaseMs * 1_000, (row) => row?.id === id, isLast);
        if (grant === undefined) break;
        assert(equalBytes(grant.header, this.guard.value), "catalog-lease/ends-first: no DDL passes a lease", { id });
        this.#grant = grant;
        this.#isLapsed = false;
        return true;
      } catch (error) {
        ignoreSqlError(error);
        if (!hasState(error, "40001")) break;
      }
    }
    return false;
  }

  /** The watch only shortens the wait of DDL. If it misses an announcement, the next renewal fails at the gate. */
  async #watchAnnouncements(): Promise<void> {
    const { service, rows, clock, watcher } = this.#options;
    const { signal } = this.#watch;
    while (!signal.aborted) {
      const keys = [{ key: rows.announcement, after: this.#grant.at }];
      const changed = await service.watch?.({ watcher, keys }, signal).catch(ignoreOperatingError);
      if (changed !== undefined && changed.length > 0) return await this.release();
      await sleep(clock, RETRY_MS, signal);
    }
  }

  /** catalog-lease/transfer-before-return */
  async #return(): Promise<void> {
    const { id, node, rows } = this.#options;
    this.#enter("closing");
    if (this.#holds.size > 0) await this.#transferLocks();
    this.#enter("verifying");
    const hasLasted = await this.#hasLasted();
    if (this.#state === "lost") return;
    this.#enter(hasLasted ? "returned" : "lost");
    await rows.remove(node, (row) => row.id === id).catch(ignoreSqlError);
    this.#options.ended(hasLasted ? "returned" : "lost");
  }

  /** A commit in progress does not transfer its locks, but ends soon. Transactions that are too slow are lost. */
  async #transferLocks(): Promise<void> {
    const { clock, leaseMs } = this.#options;
    const done = new AbortController();
    void Promise.all([...this.#holds.keys()].map((hold) => hold.transfer())).then(() => done.abort());
    await sleep(clock, leaseMs / RENEWALS_PER_LEASE, done.signal);
  }

  /** True if the row still exists after the transfers, or no transaction needs to know. */
  async #hasLasted(): Promise<boolean> {
    const { id, node, rows, clock } = this.#options;
    while (this.#holds.size > 0 && this.#state === "verifying") {
      const exists = await rows.exists({ id, node }).catch(ignoreSqlError);
      if (exists !== undefined) return exists;
      await sleep(clock, RETRY_MS);
    }
    return true;
  }

  #enter(state: State): void {
    if (this.#state === "lost") return;
    this.#state = state;
    this.#session.abandon();
    this.#watch.abort();
  }
}

class Hold implements LeaseHold {
  readonly of: CatalogLease;
  readonly #transfer: () => Promise<boolean>;
  readonly #holds: Holds;
  #hasLocks = false;
  #ended: Deferred<void> | undefined;

  constructor(lease: CatalogLease, transfer: () => Promise<boolean>, holds: Holds) {
    this.of = lease;
    this.#transfer = transfer;
    this.#holds = holds;
    holds.set(this, true);
  }

  get isOpen(): boolean {
    return this.of.state === "open";
  }

  get isTransferred(): boolean {
    return this.#hasLocks && this.of.state === "returned";
  }

  check(at: Timestamp): "valid" | "lapsed" | "lost" {
    const { state } = this.of;
    if (this.isTransferred) return "valid";
    if (state === "returned" || state === "lost" || !this.#holds.has(this)) return "lost";
    return this.of.covers(at) ? "valid" : "lapsed";
  }

  /** Resolves when the transaction has its locks, or has ended. */
  async transfer(): Promise<void> {
    const ended = (this.#ended = new Deferred<void>());
    const isGranted = await this.#transfer();
    this.#hasLocks = isGranted && this.of.state === "closing";
    if (!isGranted) await ended.promise;
  }

  end(): void {
    this.#holds.delete(this);
    this.#ended?.resolve();
  }
}
