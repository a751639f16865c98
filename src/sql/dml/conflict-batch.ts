/**
 * Locks the keys of several rows of ON CONFLICT together, because round trips for each row are slow.
 *
 * conflict-batch/same-locks. A batch keeps only the keys that its rows would lock one by one (`on-conflict.ts`).
 * conflict-batch/all-or-none. It never waits, and takes the locks that it keeps in one call. If a key is busy or has
 *     changed, it keeps none, and its rows are locked one by one. So statements that list their rows in the same order
 *     do not deadlock on their arbiter keys.
 * conflict-batch/current. The values do not include the statement's buffered writes. They are not used after it has
 *     sent those, or after a nested statement.
 * conflict-batch/unchanged. A large batch has no lock requests. It reads its keys at one timestamp, and then ingests
 *     its locks as a segment, on the condition that no key has changed since. An entry changes only with its row. The
 *     entries of rows that DO NOTHING skips are tested in the same way, and stay unlocked.
 */

import { equalBytes } from "../../base/bytes.ts";
import type { Timestamp } from "../../base/timestamp.ts";
import { IngestWriter, rowRule } from "../../txn/ingest-writer.ts";
import { keyName } from "../../txn/key-name.ts";
import type { LockStrength } from "../../txn/tablet-protocol.ts";
import type { SqlStatement } from "../storage/sql-statement.ts";
import type { StoredValues } from "../storage/statement-reads.ts";
import { INSERT_STRENGTH } from "../storage/write-set.ts";

/** The values and the writes of a large batch are at most this many times those of a small statement. */
export const LARGE_FACTOR = 6;
/** The first read of a large batch has this many keys, because their values may be large. */
const FIRST_KEYS = 16;

/** The keys of a new row in the arbiter indexes. */
export interface ConflictKeys {
  readonly keys: readonly Uint8Array[];
  /** Their `keyName`s. */
  readonly names: readonly string[];
  /** The only key is that of the row, and is locked whether it exists or not. */
  readonly isRow: boolean;
  /** Returns the key of the row that has `keys[at]`, given the value of that entry. */
  rowOf(at: number, value: Uint8Array): Uint8Array;
}

/** An existing entry of an arbiter index. */
interface FoundEntry {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
  readonly row: Uint8Array;
}

/** Keys by their names. */
type Keys = Map<string, Uint8Array>;

export class ConflictBatch {
  /** conflict-batch/unchanged */
  readonly isLarge: boolean;
  readonly #statement: SqlStatement;
  readonly #sendCount: number;
  /** By key name: entries that exist, and those that are absent and locked. */
  readonly #entries = new Map<string, Uint8Array | undefined>();
  /** By key name: locked rows. */
  readonly #rows = new Map<string, Uint8Array | undefined>();
  /** The timestamp of the reads of a large batch, and the size of their values. */
  #at: Timestamp | undefined;
  #bytes = 0;

  private constructor(statement: SqlStatement, isLarge: boolean) {
    this.isLarge = isLarge;
    this.#statement = statement;
    this.#sendCount = statement.writes.sendCount;
  }

  /** `strength`: of the locks on existing rows; undefined: they are not locked. Returns undefined if it keeps none. */
  static async lock(
    statement: SqlStatement,
    rows: readonly ConflictKeys[],
    strength: LockStrength | undefined,
  ): Promise<ConflictBatch | undefined> {
    const batch = new ConflictBatch(statement, false);
    return (await statement.lockAllOrNone(() => batch.#lock(rows, strength))) ? batch : undefined;
  }

  /** The same for thousands of rows. It also returns undefined if their values are large. */
  static async lockLarge(
    statement: SqlStatement,
    rows: readonly ConflictKeys[],
    strength: LockStrength | undefined,
  ): Promise<ConflictBatch | undefined> {
    const batch = new ConflictBatch(statement, true);
    return (await batch.#lockLarge(rows, strength)) ? batch : undefined;
  }

  /** conflict-batch/current */
  get isCurrent(): boolean {
    return this.#statement.writes.sendCount === this.#sendCount && !this.#statement.hasNestedStatements;
  }

  async #lock(rows: readonly ConflictKeys[], strength: LockStrength | undefined): Promise<boolean> {
    const statement = this.#statement;
    const keys = rows.flatMap((row) => row.keys);
    if (strength !== undefined && rows.every(({ isRow }) => isRow)) return await this.#lockRows(keys, strength);
    const values = await statement.reserveIfFree(keys);
    if (values === undefined) return false;
    const absent: Uint8Array[] = [];
    const found: FoundEntry[] = [];
    let next = 0;
    for (const row of rows) {
      const own = values.slice(next, next + row.keys.length);
      next += own.length;
      const at = own.findIndex((value) => value !== undefined);
      const [key, value] = [row.keys[at], own[at]];
      if (key === undefined || value === undefined) absent.push(...row.keys);
      else found.push({ key, value, row: row.rowOf(at, value) });
    }
    for (const key of absent) this.#entries.set(keyName(key), undefined);
    for (const { key, value } of found) this.#entries.set(keyName(key), value);
    if (found.length === 0) return true;
    // No key is locked now, so other transactions may change them.
    if (strength === undefined) return (await statement.reserveIfFree(absent))?.every(isAbsent) === true;
    if (!(await this.#lockRows([...absent, ...found.map(({ row }) => row)], strength))) return false;
    return absent.every((key) => isAbsent(this.#rows.get(keyName(key)))) && (await this.#areUnchanged(found));
  }

  /** conflict-batch/unchanged */
  async #lockLarge(rows: readonly ConflictKeys[], strength: LockStrength | undefined): Promise<boolean> {
    const all: Keys = new Map();
    // Each name has a key.
    for (const { keys, names } of rows) for (const [i, name] of names.entries()) all.set(name, keys[i] as Uint8Array);
    const values = new Map<string, Uint8Array | undefined>();
    if (!(await this.#read(all, values))) return false;
    const [absent, found, unread]: [Keys, Keys, Keys] = [new Map(), new Map(), new Map()];
    for (const row of rows) {
      const { keys, names } = row;
      const at = names.findIndex((name) => values.get(name) !== undefined);
      for (let i = Math.max(0, at); i < (at < 0 ? keys.length : at + 1); i++) {
        const [key, name] = [keys[i] as Uint8Array, names[i] as string]; // in bounds
        const value = values.get(name);
        this.#entries.set(name, value);
        const rowKey = value === undefined || strength === undefined ? key : row.rowOf(i, value);
        const rowName = rowKey === key ? name : keyName(rowKey);
        (value === undefined ? absent : found).set(rowName, rowKey);
        if (rowKey !== key) unread.set(rowName, rowKey);
        else if (strength !== undefined) this.#rows.set(name, value);
      }
    }
    const none: Keys = new Map();
    if (strength === undefined)
      return (
        (await this.#ingest(none, found, INSERT_STRENGTH, "test")) &&
        this.#ingest(absent, none, INSERT_STRENGTH, "keep")
      );
    return (await this.#read(unread, this.#rows)) && this.#ingest(absent, found, strength, "keep");
  }

  /** Adds the values of `keys` to `values`. False: they are too large, or a key is. */
  async #read(keys: Keys, values: Map<string, Uint8Array | undefined>): Promise<boolean> {
    const { large } = this.#statement;
    const { batchSizes, limits } = large;
    const names = [...keys.keys()].sort(); // tablets find ascending keys faster
    for (let from = 0, count = Math.min(FIRST_KEYS, batchSizes.pageRows); from < names.length;) {
      const some = names.slice(from, (from += count));
      if (some.some(({ length }) => length > limits.keyBytesMax)) return false;
      const read = await this.#statement.getUnlocked(
        some.map((name) => keys.get(name) as Uint8Array), // it comes from there
        this.#at,
      );
      this.#at = read.at;
      let bytes = 0;
      for (const [i, name] of some.entries()) {
        values.set(name, read.values[i]);
        bytes += read.values[i]?.length ?? 0;
      }
      if ((this.#bytes += bytes) > LARGE_FACTOR * batchSizes.segmentBytes) return false;
      if (4 * bytes <= batchSizes.segmentBytes) count = Math.min(4 * count, batchSizes.pageRows);
      await large.pause();
    }
    return true;
  }

  /** `strength`: of the locks of `found`. */
  async #ingest(absent: Keys, found: Keys, strength: LockStrength, ifFree: "keep" | "test"): Promise<boolean> {
    if (this.#at === undefined || absent.size + found.size === 0) return true;
    const segment = new IngestWriter(this.#statement.large.kernels);
    const absentRule = rowRule({ strength: INSERT_STRENGTH, isUnchanged: true });
    const foundRule = rowRule({ strength, isUnchanged: true });
    for (const name of [...absent.keys(), ...found.keys()].sort()) {
      const existing = found.get(name);
      const key = existing ?? (absent.get(name) as Uint8Array); // it comes from one of them
      segment.lock(key, 0, key.length, existing === undefined ? absentRule : foundRule);
    }
    return await this.#statement.lockUnchanged(segment.finish(), this.#at, ifFree);
  }

  async #lockRows(keys: readonly Uint8Array[], strength: LockStrength): Promise<boolean> {
    const stored = await this.#statement.getLockedIfFree(keys, strength);
    for (const [i, key] of keys.entries()) this.#rows.set(keyName(key), stored?.[i]);
    return stored !== undefined;
  }

  /** The rows are locked, so their entries cannot change again. */
  async #areUnchanged(found: readonly FoundEntry[]): Promise<boolean> {
    const values = await this.#statement.getNewest(found.map(({ key }) => key));
    return found.every(({ value }, i) => values[i] !== undefined && equalBytes(values[i], value));
  }

  /** Like `StatementWrites.reserve`. undefined: the result is not known. */
  reserved({ names }: ConflictKeys): StoredValues | undefined {
    const values = names.map((name) => this.#entries.get(name));
    return !values.every(isAbsent) || names.every((name) => this.#entries.has(name)) ? values : undefined;
  }

  /** The locked row that has one of the keys. `none`: they are absent, and locked. undefined: that is not known. */
  existing(row: ConflictKeys): { readonly key: Uint8Array; readonly stored: Uint8Array } | "none" | undefined {
    const [first] = row.keys;
    const values = row.isRow && first !== undefined ? this.locked(first) : this.reserved(row);
    if (values === undefined) return undefined;
    const at = values.findIndex((value) => value !== undefined);
    if (at < 0) return "none";
    const key = row.rowOf(at, values[at] as Uint8Array); // it was just found
    const stored = this.locked(key)?.[0];
    return stored && { key, stored };
  }

  /** Like `StatementWrites.getLocked`, for one row. undefined: the batch has not locked it. */
  locked(key: Uint8Array): StoredValues | undefined {
    const name = keyName(key);
    return this.#rows.has(name) ? [this.#rows.get(name)] : undefined;
  }
}

const isAbsent = (value: Uint8Array | undefined): boolean => value === undefined;
