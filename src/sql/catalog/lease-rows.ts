/**
 * The rows of catalog leases, and the transactions on them. The rules are in `catalog-lease.ts`.
 *
 *     60 00000000 · fffffff0 · database              the gate: only locked, never written
 *     60 00000000 · fffffff0 · database · 00         the announcement: deleted to wake the holders, never has a value
 *     60 00000000 · fffffff0 · database · 01 · node  the lease of one node, as JSON
 *
 * All methods fail with `SqlError`.
 */
import { concatBytes } from "../../base/bytes.ts";
import type { Timestamp } from "../../base/timestamp.ts";
import { prefixRange } from "../../keyspace/key-range.ts";
import type { TransactionService } from "../../txn/transaction-service.ts";
import { SqlError } from "../sql-error.ts";
import { readAtOnce } from "../storage/read-at-once.ts";
import type { SqlStatement } from "../storage/sql-statement.ts";
import { inOwnTransaction } from "../storage/sql-transaction.ts";
import { decodeCatalogValue, encodeCatalogValue, headerKey, objectKey } from "./catalog-store.ts";
import type { Oid } from "./relation.ts";

const LEASES = 0xff_ff_ff_f0;
/** A live node locks a lease row for one commit. Callers retry. */
const LOCK_MS = 500;

export interface LeaseRow {
  /** Random, and never reused. */
  readonly id: string;
  readonly node: number;
  /** The last timestamp that the lease covers. */
  readonly until: number;
}

/** A committed lease: the catalog has the header `header` at all timestamps from `at` to `until`. */
export interface LeaseGrant {
  readonly header: Uint8Array;
  readonly at: Timestamp;
  readonly until: number;
}

export class LeaseRows {
  readonly gate: Uint8Array;
  readonly announcement: Uint8Array;
  readonly header: Uint8Array;
  readonly #prefix: Uint8Array;
  readonly #service: TransactionService;

  constructor(service: TransactionService, database: Oid) {
    this.#service = service;
    this.gate = objectKey(LEASES, database);
    this.announcement = concatBytes([this.gate, Uint8Array.of(0)]);
    this.header = headerKey(database);
    this.#prefix = concatBytes([this.gate, Uint8Array.of(1)]);
  }

  /**
   * Creates or extends a lease, if `mayReplace` accepts the node's present row at the snapshot `at`. Fails with 55P03
   * while another transaction holds the gate (catalog-lease/gate), unless `isLast` (catalog-lease/last-extension).
   */
  async write(
    { id, node }: Omit<LeaseRow, "until">,
    durationUs: number,
    mayReplace: (row: LeaseRow | undefined, at: Timestamp) => boolean,
    isLast = false,
  ): Promise<LeaseGrant | undefined> {
    return await this.#transaction(async (statement) => {
      const key = this.#keyOf(node);
      if (!isLast) await statement.lockKey(this.gate, "key-share", 0);
      await statement.lockKey(key, "update");
      // The snapshot comes after the locks, so it has every change of the catalog that did not wait for this lease.
      const [stored, header] = await statement.get([key, this.header]);
      const at = await statement.timestamp();
      if (header === undefined) throw new SqlError("3D000", "the database has been dropped");
      if (!mayReplace(rowOf(stored), at)) return undefined;
      const until = at + durationUs;
      statement.update(key, encodeCatalogValue({ id, node, until } satisfies LeaseRow));
      return { header, at, until };
    });
  }

  /** True if the lease has been neither returned nor expired. */
  async exists({ id, node }: Omit<LeaseRow, "until">): Promise<boolean> {
    const [stored] = await this.#transaction(async (statement) => await statement.get([this.#keyOf(node)]));
    return rowOf(stored)?.id === id;
  }

  /** The leases of all nodes, and the timestamp at which they were read. */
  async list(): Promise<{ readonly leases: readonly LeaseRow[]; readonly at: Timestamp }> {
    const range = prefixRange(this.#prefix);
    const first = readAtOnce(this.#service, { type: "scan", range, reverse: false, limit: 1 });
    if (first?.type === "rows" && first.rows.length === 0 && first.rest === undefined)
      return { leases: [], at: first.at };
    return await this.#transaction(async (statement) => {
      const leases: LeaseRow[] = [];
      for await (const page of statement.scan(range))
        for (const [, value] of page) leases.push(decodeCatalogValue<LeaseRow>(value));
      return { leases, at: await statement.timestamp() };
    });
  }

  /** Deletes the node's lease if `isEnded` accepts it. */
  async remove(node: number, isEnded: (row: LeaseRow) => boolean): Promise<void> {
    await this.#transaction(async (statement) => {
      const key = this.#keyOf(node);
      await statement.lockKey(key, "update");
      const row = rowOf((await statement.get([key]))[0]);
      if (row !== undefined && isEnded(row)) statement.remove(key);
    });
  }

  /** Notifies the watchers of the announcement. A deletion is accepted even if a disk is full. */
  async announce(): Promise<void> {
    await this.#transaction((statement) => Promise.resolve(statement.remove(this.announcement)));
  }

  #keyOf(node: number): Uint8Array {
    return concatBytes([this.#prefix, Uint8Array.of(node >>> 24, node >>> 16, node >>> 8, node)]);
  }

  #transaction<T>(work: (statement: SqlStatement) => Promise<T>): Promise<T> {
    return inOwnTransaction(this.#service, LOCK_MS, work);
  }
}

const rowOf = (bytes: Uint8Array | undefined): LeaseRow | undefined => bytes && decodeCatalogValue<LeaseRow>(bytes);

/** For work on leases whose failure only delays DDL or the next lease. */
export function ignoreSqlError(error: unknown): undefined {
  if (!(error instanceof SqlError)) throw error;
}
