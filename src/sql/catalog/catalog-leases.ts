/**
 * The catalog leases of one node: it acquires one for each database that is busy, and makes DDL wait for the leases of
 * all nodes. The rules are in `catalog-lease.ts`.
 *
 * catalog-lease/bounded-wait. DDL waits at most one lease duration for a node that does not react. If the oracle has
 *     not passed `until` by then, because its clock is behind its timestamps, DDL consumes the missing timestamps.
 * catalog-lease/lost-gate. DDL that sees a lease granted while it waits, or extended twice, has lost the gate in a
 *     leader change, and fails with 40001, as its commit would. Otherwise it would wait as long as any node is busy.
 */
import { assert } from "../../base/assert.ts";
import { type Backoff, backoffMs } from "../../base/backoff.ts";
import type { Timestamp } from "../../base/timestamp.ts";
import { ExpiryTracker, ignoreOperatingError, newSessionId } from "../../database/liveness.ts";
import { type Clock, sleep } from "../../ports/clock.ts";
import type { Random } from "../../ports/random.ts";
import type { TransactionService } from "../../txn/transaction-service.ts";
import { concurrentUpdate } from "../sql-error.ts";
import type { SqlStatement } from "../storage/sql-statement.ts";
import { outcomeError } from "../storage/storage-errors.ts";
import { CatalogLease, RENEWALS_PER_LEASE } from "./catalog-lease.ts";
import type { LeaseRevoker } from "./catalog-store.ts";
import { ignoreSqlError, type LeaseRow, LeaseRows } from "./lease-rows.ts";
import type { Oid } from "./relation.ts";

export interface CatalogLeaseTuning {
  /** The duration of a lease, in the oracle's time. Nodes may differ. */
  readonly leaseMs: number;
  /** A lease is acquired after this many checks of one catalog version within a renewal interval. At least 1. */
  readonly checksMin: number;
  /** The pause after a lease has ended or was rejected, because one DDL statement is often followed by others. */
  readonly pauseMs: number;
}

/** A lease costs a commit every 2 s and delays DDL by some commits, so a few statements do without one. */
export const defaultCatalogLeaseTuning: CatalogLeaseTuning = { leaseMs: 6_000, checksMin: 32, pauseMs: 1_000 };

/** Counters for metrics. `expired`: leases of any node that DDL on this node has ended without their return. */
export type CatalogLeaseCounts = Record<"acquired" | "returned" | "lost" | "expired", number>;

export interface CatalogLeasesOptions {
  readonly transactions: TransactionService;
  readonly clock: Clock;
  readonly random: Random;
  readonly node: number;
  readonly catalogLeases?: Partial<CatalogLeaseTuning> | undefined;
  readonly catalogLeaseCounts?: CatalogLeaseCounts | undefined;
}

interface DatabaseLeases {
  readonly rows: LeaseRows;
  lease: CatalogLease | undefined;
  acquiring: Promise<void> | undefined;
  /** The id of this process's last attempt, whose row may still exist. */
  lastId: string | undefined;
  /** The checks of `version` without a lease since `sinceMs`. A time in the future delays the next attempt. */
  demand: { readonly version: number; readonly sinceMs: number; checks: number };
}

/** The part of a lease duration that a live node gets to return a lease, even if the oracle has jumped past it. */
const GRACE_FRACTION = 1 / 6;
const POLL: Backoff = { initialDelayMs: 1, maxDelayMs: 100, factor: 1.5 };
const TIMESTAMPS_PER_CALL = 1_000_000;

export class CatalogLeases implements LeaseRevoker {
  readonly #options: CatalogLeasesOptions;
  readonly #tuning: CatalogLeaseTuning;
  readonly #counts: CatalogLeaseCounts;
  readonly #databases = new Map<Oid, DatabaseLeases>();
  /** How long DDL has seen each lease unchanged, against the grace period and against the lease duration. */
  readonly #grace: ExpiryTracker;
  readonly #duration: ExpiryTracker;
  #isClosed = false;

  constructor(options: CatalogLeasesOptions) {
    this.#options = options;
    this.#tuning = { ...defaultCatalogLeaseTuning, ...options.catalogLeases };
    this.#counts = options.catalogLeaseCounts ?? { acquired: 0, returned: 0, lost: 0, expired: 0 };
    this.#grace = new ExpiryTracker(options.clock);
    this.#duration = new ExpiryTracker(options.clock);
  }

  /** The lease on this version. undefined: the caller reads the header, and a lease may be acquired meanwhile. */
  find(database: Oid, version: number): CatalogLease | undefined {
    const leases = this.#of(database);
    const { lease } = leases;
    if (lease === undefined) this.#countCheck(leases, version);
    return lease?.version === version && lease.use() ? lease : undefined;
  }

  /**
   * catalog-lease/gate, catalog-lease/ends-first. Fails with 55P03 after `lock_timeout`, with 40001
   * (catalog-lease/lost-gate), and if it is cancelled.
   */
  async revoke(database: Oid, statement: SqlStatement): Promise<void> {
    const { clock } = this.#options;
    const leases = this.#of(database);
    const { rows } = leases;
    const untilMs = clock.monotonicMs() + statement.lockMs;
    // A transaction that fails below releases the gate. So one that holds it has waited already.
    if (!(await statement.lockKey(rows.gate, "table-share"))) return;
    const own = leases.lease;
    void own?.release();
    let isAnnounced = false;
    /** The values of `until` that each lease has had. */
    let seen: ReadonlyMap<string, Set<number>> | undefined;
    for (let polls = 1; ; polls++) {
      const { leases: found, at } = await rows.list();
      if (found.length === 0) return;
      seen ??= new Map(found.map(({ id }) => [id, new Set()]));
      // catalog-lease/lost-gate
      for (const { id, until } of found) if ((seen.get(id)?.add(until).size ?? Infinity) > 2) throw concurrentUpdate();
      if (!isAnnounced && found.some(({ id }) => id !== own?.id))
        isAnnounced = (await rows.announce().then(() => true, ignoreSqlError)) === true;
      for (const lease of found) await this.#expireIfOverdue(database, lease, at).catch(ignoreSqlError);
      if (clock.monotonicMs() >= untilMs)
        throw outcomeError({ type: "aborted", why: { type: "lock-timeout", holders: [] } });
      await sleep(clock, backoffMs(POLL, polls));
      await statement.checkStillRunning(rows.gate, "table-share");
    }
  }

  cachedDatabases(): Iterable<Oid> {
    return this.#databases.keys();
  }

  /** Called when the database has been dropped. If it has a lease, a call after the end of that lease removes it. */
  forget(database: Oid): void {
    const leases = this.#databases.get(database);
    if ((leases?.lease ?? leases?.acquiring) === undefined) this.#databases.delete(database);
  }

  /** Returns the leases, so that DDL need not wait for them. Gives up soon if the cluster is unavailable. */
  async close(): Promise<void> {
    this.#isClosed = true;
    const all = [...this.#databases.values()].filter(({ lease, acquiring }) => (lease ?? acquiring) !== undefined);
    if (all.length === 0) return;
    const done = new AbortController();
    const returns = all.map(async (leases) => {
      await leases.acquiring;
      await leases.lease?.release();
    });
    void Promise.all(returns).then(() => done.abort());
    await sleep(this.#options.clock, this.#graceMs, done.signal);
    for (const { lease } of all) lease?.abandon();
  }

  get #graceMs(): number {
    return GRACE_FRACTION * this.#tuning.leaseMs;
  }

  #of(database: Oid): DatabaseLeases {
    let leases = this.#databases.get(database);
    if (leases === undefined) {
      const rows = new LeaseRows(this.#options.transactions, database);
      const demand = { version: 0, sinceMs: Number.NEGATIVE_INFINITY, checks: 0 };
      leases = { rows, lease: undefined, acquiring: undefined, lastId: undefined, demand };
      this.#databases.set(database, leases);
    }
    return leases;
  }

  #countCheck(leases: DatabaseLeases, version: number): void {
    const { clock, transactions } = this.#options;
    const { leaseMs, checksMin } = this.#tuning;
    const nowMs = clock.monotonicMs();
    const ageMs = nowMs - leases.demand.sinceMs;
    if (ageMs < 0 || leases.acquiring !== undefined || this.#isClosed) return;
    if (leases.demand.version < version || ageMs > leaseMs / RENEWALS_PER_LEASE)
      leases.demand = { version, sinceMs: nowMs, checks: 0 };
    if (++leases.demand.checks < checksMin || transactions.takeTimestamps === undefined) return;
    leases.acquiring = this.#acquire(leases).finally(() => {
      leases.acquiring = undefined;
      this.#pause(leases);
    });
  }

  #pause(leases: DatabaseLeases): void {
    leases.demand = { version: 0, sinceMs: this.#options.clock.monotonicMs() + this.#tuning.pauseMs, checks: 0 };
  }

  async #acquire(leases: DatabaseLeases): Promise<void> {
    const { transactions: service, clock, random, node } = this.#options;
    const { leaseMs } = this.#tuning;
    const { rows, lastId } = leases;
    const [id, createdMs] = [newSessionId(random), clock.monotonicMs()];
    await Promise.resolve(); // the statement that needs the lease goes first
    // The row of another process with this node id is replaced like any other: only after it has expired.
    const mayReplace = (row: LeaseRow | undefined, at: Timestamp): boolean => {
      const isFree = row === undefined || row.id === lastId || row.until < at;
      if (isFree) leases.lastId = id;
      return isFree;
    };
    const grant = await rows.write({ id, node }, leaseMs * 1_000, mayReplace).catch(ignoreSqlError);
    if (grant === undefined) return;
    const ended = (how: "returned" | "lost"): void => {
      this.#counts[how]++;
      leases.lease = undefined;
      this.#pause(leases);
    };
    assert(leases.lease === undefined, "a node has one lease per database");
    const watcher = random.below(2 ** 24) * 2 ** 16 + node;
    leases.lease = new CatalogLease(grant, { id, node, rows, service, clock, leaseMs, createdMs, watcher, ended });
    this.#counts.acquired++;
  }

  /** `at`: a timestamp that the oracle has issued. */
  async #expireIfOverdue(database: Oid, { id, node, until }: LeaseRow, at: Timestamp): Promise<void> {
    const session = { id: `${database}/${node}`, beat: until };
    const hadGrace = this.#grace.isOverdue(session, this.#graceMs);
    const isOverdue = this.#duration.isOverdue(session, this.#tuning.leaseMs);
    const now = isOverdue ? await this.#advanceOracle(at, until) : at;
    if (!hadGrace || now <= until) return;
    await this.#of(database).rows.remove(node, (row) => {
      const isExpired = row.id === id && row.until === until; // catalog-lease/ends-first
      if (isExpired) this.#counts.expired++;
      return isExpired;
    });
  }

  /** catalog-lease/bounded-wait. Returns the last timestamp that was taken. */
  async #advanceOracle(from: number, until: number): Promise<number> {
    let last = from;
    while (last <= until) {
      const count = Math.min(until + 1 - last, TIMESTAMPS_PER_CALL);
      const first = await this.#options.transactions.takeTimestamps?.(count).catch(ignoreOperatingError);
      if (first === undefined) break;
      last = first + count - 1;
    }
    return last;
  }
}
