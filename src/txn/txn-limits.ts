/**
 * Limits of the memory that a tablet's leader uses for transactions, and of tablets that merge. A request over a limit
 * is refused and does nothing. Two tables only have to be roughly right, and become less precise instead: the timestamp
 * cache and the transaction heartbeats (Bernstein & Goodman 1981, section 4).
 */
import { defaultLimits, type Limits } from "../config/limits.ts";

export interface TxnLimits
  extends Pick<Limits, "keyBytesMax" | "valueBytesMax" | "transactionBytesMax" | "transactionRowsMax"> {
  /** Row locks of one tablet, and requests that wait for one. */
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
  readonly lockSilenceMs: number;
  /** Slots of the timestamp cache for single keys: a power of two, 8 bytes each once all are in use. */
  readonly readSlotsMax: number;
  /** Ranges in the timestamp cache. */
  readonly readSpansMax: number;
  /** Bytes of keys and values in one answer to a scan or a read. */
  readonly scanBytesMax: number;
  /** Keys without a value that one request passes: so a scan through many deleted rows does not hold up the leader. At least 1. */
  readonly scanSkipsMax: number;
  /** Ranges of deleted keys that a leader remembers; how many keys begin one, and how old their deletions have to be (`tablet/deleted-ranges.ts`). */
  readonly deletedRangesMax: number;
  readonly deletedKeysMin: number;
  readonly deletedAgeMicros: number;
  /**
   * Size up to which a tablet can be merged into its left neighbour, as `weigh` counts it. Each replica walks over all
   * rows in one step when the tablet is sealed, and adds them to the neighbour in another step: about 3 µs a row.
   */
  readonly mergeBytesMax: number;
  /** How much of it travels in one entry of the neighbour's log. Below `requestBytesMax`. */
  readonly mergePartBytes: number;
}

/** Why a tablet refuses a lock when it has `locksMax`. */
export const TOO_MANY_LOCKS = "too many row locks in this tablet";
/** Why a tablet is unavailable for a write that would reach into the reserve of its leader's disk. */
export const NO_ROOM = "the disk of the tablet's leader is full";
/** Why a statement with `bytesMax` is refused. */
export const TOO_MANY_BYTES = "its values are over the size limit";
/** Why a write is refused. */
export const tooManyRows = (rowsMax: number): string =>
  `a transaction may write ${rowsMax} keys (limits.transactionRowsMax); nothing of it was changed, so write them in several transactions`;
/** A transaction with so many locks is the reason itself: its statement fails, and does not wait for others to give theirs back. */
export const MANY_LOCKS = 10_000;

export const defaultTxnLimits: TxnLimits = {
  keyBytesMax: defaultLimits.keyBytesMax,
  valueBytesMax: defaultLimits.valueBytesMax,
  transactionBytesMax: defaultLimits.transactionBytesMax,
  transactionRowsMax: defaultLimits.transactionRowsMax,
  locksMax: 100_000,
  waitingMax: 10_000,
  watchesMax: 100_000,
  watchKeysMax: 1_000,
  heartbeatsMax: 100_000,
  lockSilenceMs: 3_000,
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
