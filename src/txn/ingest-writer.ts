/**
 * Encodes sorted rows for the step `ingest` of a transaction, without an object per row.
 * Source  Chang et al. 2006 (Bigtable), section 4 (sorted, immutable files); design/storage.md#segments.
 *
 *     const insert = rowRule({ strength: "no-key-update", isAbsent: true });
 *     const writer = new IngestWriter(kernels);
 *     writer.put(key, 0, key.length, value, 0, value.length, insert);
 *     await transaction.run([], { type: "ingest", batch: writer.finish() });
 */
import { assert } from "../base/assert.ts";
import { freesSpace } from "../keyspace/full-disk-writes.ts";
import { RowKind } from "../keyspace/runs/block.ts";
import { SegmentWriter } from "../keyspace/runs/segment-writer.ts";
import { rankOf } from "./lock-strength.ts";
import {
  type Checksums,
  deletionRule,
  IS_ABSENT,
  IS_UNCHANGED,
  portableChecksums,
  rankOfRule,
} from "./runs/run-rows.ts";
import { strengthByte } from "./tablet/stored-value.ts";
import type { LockStrength } from "./tablet-protocol.ts";
import type { IngestBatch } from "./transaction-service.ts";

/** From `rowRule`. */
export type RowRule = number;

export interface RowRuleOptions {
  /** For a put, `update` or `no-key-update`. A deletion always has `update`. */
  readonly strength: LockStrength;
  /** The key must have no value: neither a committed one, nor one from an earlier write of the transaction. */
  readonly isAbsent?: boolean;
  /** No other transaction may have written the key since the snapshot. */
  readonly isUnchanged?: boolean;
}

export const rowRule = ({ strength, isAbsent, isUnchanged }: RowRuleOptions): RowRule =>
  rankOf(strength) | (isAbsent === true ? IS_ABSENT : 0) | (isUnchanged === true ? IS_UNCHANGED : 0);

const UPDATE = rankOf("update");
const NO_KEY_UPDATE = rankOf("no-key-update");
const UPDATE_BYTE = strengthByte({ strength: "update" });
const NO_KEY_UPDATE_BYTE = strengthByte({ strength: "no-key-update" });

/**
 * Keys must ascend strictly, and keys and values must be within the limits of the service. A key or value is
 * `bytes[start, end)`, and is copied.
 */
export class IngestWriter {
  readonly #segment: SegmentWriter;
  #addsData = false;

  /** `capacity`: the expected size in bytes. */
  constructor(kernels: Checksums = portableChecksums, capacity = 4_096) {
    this.#segment = new SegmentWriter({ kernels, capacity });
  }

  get rows(): number {
    return this.#segment.rows;
  }

  /** The approximate size of the batch so far. */
  get bytes(): number {
    return this.#segment.bytes;
  }

  /** Whether the first `length` bytes of `key` may be the next key. There must be a row. */
  endsBefore(key: Uint8Array, length: number): boolean {
    return this.#segment.endsBefore(key, length);
  }

  /** A copy. There must be a row. */
  lastKey(): Uint8Array {
    return this.#segment.lastKey().slice();
  }

  put(
    key: Uint8Array,
    keyStart: number,
    keyEnd: number,
    value: Uint8Array,
    valueStart: number,
    valueEnd: number,
    rule: RowRule,
  ): void {
    const segment = this.#segment;
    const rank = rankOfRule(rule);
    assert(rank === UPDATE || rank === NO_KEY_UPDATE, "a put has the strength of a write");
    this.#addsData ||= !freesSpace({ key: key.subarray(keyStart, keyEnd), value });
    segment.addKey(key, keyStart, keyEnd);
    segment.addByte(rank === UPDATE ? UPDATE_BYTE : NO_KEY_UPDATE_BYTE);
    segment.addValue(value, valueStart, valueEnd);
    segment.endRow(RowKind.put, 0, rule);
  }

  delete(key: Uint8Array, start: number, end: number, rule: RowRule): void {
    this.#segment.addKey(key, start, end);
    this.#segment.endRow(RowKind.delete, 0, deletionRule(rule));
  }

  lock(key: Uint8Array, start: number, end: number, rule: RowRule): void {
    this.#segment.addKey(key, start, end);
    this.#segment.endRow(RowKind.lock, 0, rule);
  }

  /** The batch must have a row. The writer must not be used afterwards. */
  finish(): IngestBatch {
    return { segment: this.#segment.finish(), addsData: this.#addsData };
  }
}
