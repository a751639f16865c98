/**
 * The reads of a large transaction at a tablet's leader: its own run is a layer above the versions.
 * Source  Berenson et al. 1995, section 4.2 (a statement sees its snapshot and what its own transaction has written).
 *
 * own-run/up-to-sequence. A read sees the transaction's last write of each key below the sequence number that it names,
 *     so a statement does not see the rows that it flushes itself.
 * own-run/not-lost. If recovery has deleted the run, the read fails. It never silently misses an own write.
 */
import { compareBytes, EMPTY_BYTES } from "../../base/bytes.ts";
import { TIMESTAMP_ZERO, type Timestamp } from "../../base/timestamp.ts";
import { containsKey, type KeyRange, singleKeyRange } from "../../keyspace/key-range.ts";
import { RowKind } from "../../keyspace/runs/block.ts";
import { compareKeys } from "../../keyspace/runs/layer-cursor.ts";
import type { KeyCursor, ProvisionalRun } from "../../keyspace/runs/provisional-run.ts";
import { NO_VERSION, type TabletState, type Version } from "../../keyspace/tablet-state.ts";
import type { ScanSource } from "../tablet/scan-page.ts";
import { rejectedAttempt } from "../tablet/transaction-records.ts";
import type { TransactionId } from "../tablet-protocol.ts";
import { startOf } from "../transaction-id.ts";
import { RUN_ATTEMPT, runOf } from "./run-records.ts";
import { advanceTo, lastWrite } from "./run-rows.ts";

/** After this many keys in ascending order, one cursor finds the next ones. */
const ASCENDING_KEYS_MIN = 4;

interface Reader {
  readonly transaction: TransactionId | undefined;
  readonly sequence?: number | undefined;
}

/** undefined: the reader has no rows here. `lost`: own-run/not-lost. */
export function ownRunOf(
  state: TabletState,
  { transaction, sequence }: Reader,
  versions: ScanSource,
): OwnRun | "lost" | undefined {
  if (sequence === undefined || transaction === undefined) return undefined;
  const run = runOf(state, transaction);
  if (rejectedAttempt(state, transaction) === RUN_ATTEMPT || startOf(transaction) < state.horizon) return "lost";
  return run && new OwnRun(state, run, sequence, versions);
}

/** Valid for one request. */
export class OwnRun implements ScanSource {
  readonly #state: TabletState;
  readonly #run: ProvisionalRun;
  readonly #sequence: number;
  readonly #versions: ScanSource;
  #lastKey: Uint8Array = EMPTY_BYTES;
  #ascendingKeys = 0;
  #forward: KeyCursor | undefined;

  constructor(state: TabletState, run: ProvisionalRun, sequence: number, versions: ScanSource) {
    this.#state = state;
    this.#run = run;
    this.#sequence = sequence;
    this.#versions = versions;
  }

  /** The visible own write of the key, as a version without a timestamp. */
  get(key: Uint8Array): Version | undefined {
    if (!containsKey(this.#run.span, key)) return undefined;
    if (compareBytes(this.#lastKey, key) > 0) [this.#ascendingKeys, this.#forward] = [0, undefined];
    this.#lastKey = key;
    if (++this.#ascendingKeys > ASCENDING_KEYS_MIN) {
      this.#forward ??= this.#state.runCursor(this.#run.owner, { from: key, to: this.#run.span.to });
      return advanceTo(this.#forward, key) ? this.#versionAt(this.#forward) : undefined;
    }
    const cursor = this.#state.runCursor(this.#run.owner, singleKeyRange(key));
    return cursor.isValid ? this.#versionAt(cursor) : undefined;
  }

  /** False only if the range has no visible own write. Examines at most `keysMax` keys. */
  mayWrite(range: KeyRange, keysMax: number): boolean {
    const cursor = this.#state.runCursor(this.#run.owner, range);
    for (let left = keysMax; left > 0 && cursor.isValid && this.#versionAt(cursor) === undefined; left--) cursor.next();
    return cursor.isValid;
  }

  /** Keys of the run without a visible write appear without a value, so that the caller can bound its work. */
  *scan(range: KeyRange, at: Timestamp, reverse: boolean): Iterable<readonly [Uint8Array, Version]> {
    const cursor = this.#state.runCursor(this.#run.owner, range, reverse);
    const orderTo = (key: Uint8Array): number =>
      cursor.isValid ? (reverse ? -1 : 1) * compareKeys(cursor.keyBytes, cursor.keyLength, key, key.length) : 1;
    for (const entry of this.#versions.scan(range, at, reverse)) {
      const [key, version] = entry;
      for (; orderTo(key) < 0; cursor.next()) yield [cursor.key(), this.#versionAt(cursor) ?? NO_VERSION];
      if (orderTo(key) > 0) yield entry;
      else {
        yield [key, this.#versionAt(cursor) ?? version];
        cursor.next();
      }
    }
    for (; cursor.isValid; cursor.next()) yield [cursor.key(), this.#versionAt(cursor) ?? NO_VERSION];
  }

  /** own-run/up-to-sequence */
  #versionAt(cursor: KeyCursor): Version | undefined {
    const row = lastWrite(cursor, this.#sequence);
    if (row === undefined) return undefined;
    return row.kind === RowKind.put
      ? { timestamp: TIMESTAMP_ZERO, value: row.bytes.subarray(row.start, row.end) }
      : NO_VERSION;
  }
}
