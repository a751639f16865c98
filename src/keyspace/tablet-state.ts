/**
 * The state of one tablet, as the layers above see it: versions of keys, and the rows and provisional runs that belong
 * to transactions. `tablet-store.ts` stores it on disk; `testing/naive-tablet.ts` is a simple implementation to
 * compare with.
 * Source  multiversion storage: Bernstein & Goodman 1983; versions ordered by commit timestamp as in Percolator (Peng &
 *         Dabek 2010).
 *
 * tablet-state/logical-reads. Reads depend on what was written and on the GC horizon. They do not depend on what
 *     garbage collection has removed, on what a checkpoint has saved, or on where rows are stored.
 * tablet-state/above-horizon. Nothing is read below the horizon, and nothing is put at or below it: the callers reject
 *     such requests first. Only a merge with a neighbour that has the same horizon brings such versions, and then all
 *     versions of each key together.
 * tablet-state/within-range. A key outside the tablet's range is neither read nor written. Of a range, the part inside
 *     the tablet's range is read.
 */

import { TIMESTAMP_ZERO, type Timestamp } from "../base/timestamp.ts";
import type { KeyRange } from "./key-range.ts";
import type { RunReader, RunWriter } from "./runs/provisional-run.ts";

/** One version of a key. The bytes are shared and must not be modified. */
export interface Version {
  readonly timestamp: Timestamp;
  /** undefined: the key was deleted at that timestamp. */
  readonly value: Uint8Array | undefined;
}

/** The kinds of rows next to the versions. Intents are named by keys of the tablet, the others by their users. */
export type RowSpace = "intent" | "record" | "rejection";

export interface VersionScanOptions {
  readonly at: Timestamp;
  readonly reverse?: boolean;
  readonly limit?: number;
  /** Also returns keys without a value at `at`, so the caller can track its progress through deleted keys. */
  readonly withDeleted?: boolean;
}

export interface ShortScanOptions {
  readonly at: Timestamp;
  readonly reverse: boolean;
  readonly limit: number;
  /** The bytes that are left out at the start of each value. */
  readonly valueOffset: number;
  /** The scan gives up after more consecutive keys without a value, or after more bytes of values. */
  readonly gapKeysMax: number;
  readonly bytesMax: number;
}

export type ShortRows = (readonly [key: Uint8Array, value: Uint8Array])[];

/** The version that a scan `withDeleted` returns for a key without a version. */
export const NO_VERSION: Version = { timestamp: TIMESTAMP_ZERO, value: undefined };

export interface VersionReader {
  /**
   * The newest version with a timestamp ≤ `at`; undefined: there is none. A deletion at or below the horizon counts as
   * no version. `at` is not below the horizon.
   */
  get(key: Uint8Array, at: Timestamp): Version | undefined;
  /** The newest version. With `from`, a version older than `from` may be reported as undefined. */
  latest(key: Uint8Array, from?: Timestamp): Version | undefined;
  /** The keys of `range` with their versions at `at`. The caller consumes all of them before it writes anything. */
  scan(range: KeyRange, options: VersionScanOptions): Iterable<readonly [key: Uint8Array, version: Version]>;
  /**
   * The first key of `range` with a version or deletion in (after, upTo]. `after` is not below the horizon. Once it has
   * examined `keysMax` keys, it may return an earlier key instead, which differs between replicas.
   */
  changed(range: KeyRange, after: Timestamp, upTo: Timestamp, keysMax?: number): Uint8Array | undefined;
}

export interface TabletState extends VersionReader, RunReader, RunWriter {
  readonly range: KeyRange;
  /** The GC horizon (TiKV's safe point, CockroachDB's GC threshold): versions visible only below it may be removed. */
  readonly horizon: Timestamp;
  /** The rows of `scan` in one array, and through the block cache. undefined: it has given up. */
  shortScan(range: KeyRange, options: ShortScanOptions): ShortRows | undefined;
  /** Puts a version above the horizon. It replaces one with the same timestamp. The bytes are copied. */
  putVersion(key: Uint8Array, version: Version): void;
  row(space: RowSpace, key: Uint8Array): Uint8Array | undefined;
  /** `undefined` removes the row. The bytes are copied. */
  setRow(space: RowSpace, key: Uint8Array, bytes: Uint8Array | undefined): void;
  /** The rows of `range` (default: all) in key order. The caller consumes all of them before it writes anything. */
  rows(space: RowSpace, range?: KeyRange): Iterable<readonly [key: Uint8Array, bytes: Uint8Array]>;
  /** Raises the GC horizon, and never lowers it. The caller keeps all intents and all later puts above it. */
  raiseHorizon(horizon: Timestamp): void;
  /**
   * Removes all versions in `range` that are at or below the horizon, without reading them. Later versions, intents and
   * provisional runs remain. Reads at all timestamps are affected, so the caller must know that none needs these rows.
   */
  clearRange(range: KeyRange): void;
}

/** The operations of a merge: the right tablet packs its content, and the left one adds it to its own. */
export interface MergeableTablet extends TabletState {
  /**
   * Size of everything that the tablet holds: keys, visible versions and rows. Each row adds a fixed overhead for its
   * processing time. Counting stops once the sum is above `bytesMax`. Equal for equal states
   * (tablet-state/logical-reads).
   */
  contentBytes(bytesMax: number): number;
  /** The whole content, for `mergeRight`. Equal for equal states (tablet-state/logical-reads). */
  pack(): Uint8Array;
  /**
   * Adds the packed content of the right neighbour, whose keys begin where this tablet's end. From now on these keys
   * are this tablet's, with their versions and intents. The neighbour's records and rejections are returned: the caller
   * decides what becomes of them. undefined: the content is corrupt, begins elsewhere, has another horizon, or has
   * a provisional run; then nothing was changed.
   */
  mergeRight(packed: Uint8Array): readonly MergedRow[] | undefined;
}

export interface MergedRow {
  readonly space: "record" | "rejection";
  readonly key: Uint8Array;
  readonly bytes: Uint8Array;
}
