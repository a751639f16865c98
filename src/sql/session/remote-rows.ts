/**
 * Serves the only read of a point query without a transaction: with one round trip on a node that does not lead, and
 * from this node's replica for a follower read.
 *
 * point/one-snapshot. The rows and the catalog version come from one snapshot. If the plan is for another version, the
 *     rows are discarded.
 */
import type { Timestamp } from "../../base/timestamp.ts";
import type { ReadResponse, TransactionService } from "../../txn/transaction-service.ts";
import type { CatalogLease } from "../catalog/catalog-lease.ts";
import type { CatalogHeaderRow } from "../execution/catalog-header.ts";
import { type PointReads, stopProgram } from "../storage/point-reads.ts";
import type { StoredValues } from "../storage/statement-reads.ts";

export class RemoteRows implements PointReads {
  lockOnRead: PointReads["lockOnRead"];
  /** Set by a run that has sent its read. The caller stores the `response`, and runs the program again. */
  request: Promise<ReadResponse | undefined> | undefined;
  response: ReadResponse | undefined;
  readonly #service: TransactionService;
  readonly #header: CatalogHeaderRow;
  readonly #version: number;
  readonly #at: Timestamp | undefined;
  readonly #lease: CatalogLease | undefined;

  /** `at`: the snapshot of a follower read. Default: a new one. */
  constructor(service: TransactionService, header: CatalogHeaderRow, version: number, at: Timestamp | undefined) {
    this.#service = service;
    this.#header = header;
    this.#version = version;
    this.#at = at;
    const lease = header.lease(version);
    this.#lease = at === undefined || lease?.covers(at) === true ? lease : undefined; // it may be newer than `at`
  }

  /** point/one-snapshot */
  get(keys: readonly Uint8Array[]): StoredValues {
    const lease = this.#lease;
    const response = this.response ?? this.#read(keys);
    if (response?.type !== "values") stopProgram();
    if (lease !== undefined) return lease.covers(response.at) ? response.values : stopProgram();
    const header = response.values[keys.length];
    if (header === undefined || this.#header.versionIn(header) !== this.#version) stopProgram();
    return response.values;
  }

  #read(keys: readonly Uint8Array[]): ReadResponse | undefined {
    if (keys.length === 0 || this.request !== undefined) return undefined;
    const all = this.#lease === undefined ? [...keys, this.#header.key] : keys;
    const response = this.#service.readNow?.({ type: "read", keys: all, at: this.#at });
    if (response === undefined) this.request = this.#service.readOnce?.(all, this.#at);
    return response;
  }

  /** A run that waits for its read has counted nothing. */
  willCount(): void {}

  scan(): never {
    stopProgram();
  }

  lock(): never {
    stopProgram();
  }

  reserve(): never {
    stopProgram();
  }
}
