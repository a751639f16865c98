/**
 * Limits of the memory that a tablet's leader uses for transactions, and of tablets that merge. A request over a limit
 * is rejected and has no effect. Two structures may be approximate, and lose precision instead: the timestamp
 * cache and the transaction heartbeats (Bernstein & Goodman 1981, section 4).
 */
import { COMMAND_BYTES_MAX, defaultLimits, type Limits } from "../config/limits.ts";
import type { KeyRange } from "../keyspace/key-range.ts";

export interface TxnLimits extends Pick<Limits, "keyBytesMax" | "valueBytesMax" | "transactionBytesMax"> {
  /** Row locks of one tablet, and requests that wait for one. Small transactions get more (lock-table/reserve). */
  readonly locksMax: number;
  /** Requests of one tablet that wait for other transactions' intents. */
  readonly waitingMax: number;
  /** Keys of one tablet that are watched, counted for each watcher. */
  readonly watchesMax: number;
  /** Keys in one request to watch them. */
  readonly watchKeysMax: number;
  /** Transactions of one tablet whose last heartbeat is remembered. */
  readonly heartbeatsMax: number;
  /** A transaction that holds row locks loses them after this time without a heartbeat. */
  readonly lockTtlMs: number;
  /** A provisional run is reported to recovery after this time without a heartbeat. */
  readonly runTtlMs: number;
  /** Slots of the timestamp cache for single keys: a power of two, 8 bytes each once all are in use. */
  readonly readSlotsMax: number;
  /** Ranges in the timestamp cache. */
  readonly readSpansMax: number;
  /** Bytes of keys and values in one response to a scan or a read. */
  readonly scanBytesMax: number;
  /** Maximum keys without a value that one request skips, so that they do not block the leader. At least 1. */
  readonly scanSkipsMax: number;
  /** For `tablet/deleted-ranges.ts`: maximum cached ranges; minimum keys to start one; minimum age of deletions. */
  readonly deletedRangesMax: number;
  readonly deletedKeysMin: number;
  readonly deletedAgeMicros: number;
  /**
   * Size up to which a tablet can be merged into its left neighbour, as `contentBytes` counts it. Each replica walks
   * over all rows in one step when the tablet is sealed, and adds them to the neighbour in another step: about 3 µs a
   * row.
   */
  readonly mergeBytesMax: number;
  /** Bytes of a merged tablet per entry of the neighbour's log. Below `requestBytesMax`. */
  readonly mergePartBytes: number;
}

/** The rejection reason when a tablet has `locksMax` locks. */
export const TOO_MANY_LOCKS = "too many row locks in this tablet";
/** The `unavailable` reason for a write that would use the reserved space of the leader's disk. */
export const LEADER_DISK_FULL = "the disk of the tablet's leader is full";
/** The start of the `unavailable` reason for a request that can never succeed (gateway-txn/malformed-is-final). */
export const MALFORMED = "malformed: ";
/** The `unavailable` reason for a range that cannot be cleared yet (clear-range/after-horizon). */
export const STILL_READABLE = "older snapshots may still read the range";
/** The rejection reason for a statement that exceeds `bytesMax`. */
export const TOO_MANY_BYTES = "its values are over the size limit";

export const defaultTxnLimits: TxnLimits = {
  keyBytesMax: defaultLimits.keyBytesMax,
  valueBytesMax: defaultLimits.valueBytesMax,
  transactionBytesMax: defaultLimits.transactionBytesMax,
  locksMax: 100_000,
  waitingMax: 10_000,
  watchesMax: 100_000,
  watchKeysMax: 1_000,
  heartbeatsMax: 100_000,
  lockTtlMs: 3_000,
  runTtlMs: 5_000,
  readSlotsMax: 16_384,
  readSpansMax: 128,
  scanBytesMax: 4 * 1024 * 1024,
  scanSkipsMax: 2_000,
  deletedRangesMax: 64,
  deletedKeysMin: 16,
  deletedAgeMicros: 100_000,
  mergeBytesMax: 4 * 1024 * 1024,
  mergePartBytes: 256 * 1024,
};

/** Tablets serve the gateways of all nodes, so they accept the largest sizes that any node can be configured with. */
export const tabletTxnLimits: TxnLimits = {
  ...defaultTxnLimits,
  valueBytesMax: COMMAND_BYTES_MAX / 2,
  transactionBytesMax: COMMAND_BYTES_MAX / 2,
};

/** A range that begins or ends just after the longest key has a bound that is one byte longer. */
export const hasLongBound = ({ from, to }: KeyRange, keyBytesMax: number): boolean =>
  Math.max(from.length, to?.length ?? 0) > keyBytesMax + 1;
