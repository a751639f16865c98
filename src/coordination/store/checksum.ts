/** Checksums of the store, in slices. Equal states have equal checksums, on every replica. */
import { assert } from "../../base/assert.ts";
import { utf8 } from "../../base/bytes.ts";
import { ROW_UNITS, type SliceMeter, type Steps } from "../../base/slices.ts";
import type { Kernels } from "../../ports/kernels.ts";
import type { EtcdErrorCode } from "../etcd-error.ts";
import { encodeEntry } from "./directory-state.ts";
import type { HistoryStep } from "./history-rows.ts";
import { recordKey } from "./record.ts";
import type { StoreData } from "./store-data.ts";
import { encodeState } from "./store-state.ts";

export type HashResult =
  | { readonly type: "hash"; readonly hash: number; readonly compactRevision: number; readonly revision: number }
  | { readonly type: "error"; readonly error: EtcdErrorCode };

export interface ChecksumOptions {
  /** The last revision to include; 0: the newest. */
  readonly revision: number;
  /** Also includes leases, alarms, the directory and the rest of the state. */
  readonly everything: boolean;
}

/** Finishes compactions first, because replicas delete at different times. Then reads a frozen copy. */
export function* checksum(
  data: StoreData,
  kernels: Kernels,
  { revision, everything }: ChecksumOptions,
  meter: SliceMeter,
): Steps<HashResult> {
  const { mvcc } = data;
  while (mvcc.compactStep()) yield;
  const readError = mvcc.readError(revision);
  if (readError !== undefined) return { type: "error", error: readError };
  const upTo = revision <= 0 ? mvcc.revision : revision;
  const result = { type: "hash", compactRevision: mvcc.compactRevision, revision: mvcc.revision } as const;
  const others = everything ? othersAsBytes(data) : [];
  const frozen = data.freezeHistory(mvcc.recordCount);
  try {
    const crc = yield* rowsChecksum(frozen.rows(), upTo, kernels, meter);
    return { ...result, hash: withOthers(crc, others, kernels) };
  } finally {
    frozen.close();
  }
}

/** The part whose cost grows with the data: a checksum of the rows up to a revision. */
export function* rowsChecksum(
  rows: Iterable<HistoryStep>,
  upTo: number,
  kernels: Kernels,
  meter: SliceMeter,
): Steps<number> {
  let crc = kernels.crc32(utf8("kv"));
  for (const row of rows) {
    if (row !== undefined) {
      if (row.main > upTo) break;
      crc = kernels.crc32(recordKey(row.main, row.sub), crc);
      crc = kernels.crc32(row.bytes, crc);
    }
    if (meter.spend(ROW_UNITS + (row?.bytes.length ?? 0) / 16)) yield;
  }
  return crc >>> 0;
}

export function withOthers(crc: number, others: readonly Uint8Array[], kernels: Kernels): number {
  return others.reduce((sum, bytes) => kernels.crc32(bytes, sum), crc) >>> 0;
}

/** The checksum of the newest revision, which can always be read. */
export function hashOf(result: HashResult): number {
  assert(result.type === "hash", "the newest revision can always be read");
  return result.hash;
}

/** The replicated state except keys and their history. */
export function othersAsBytes({ leases, directory, state }: StoreData): Uint8Array[] {
  const rows = leases
    .all()
    .map(({ id, serial, ttl, remainingTtl, owner }) => utf8(`${id} ${serial} ${ttl} ${remainingTtl}${owner};`));
  return [encodeState(state), ...rows, ...directory.list("").map(encodeEntry)];
}
