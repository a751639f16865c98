/**
 * Locks the keys of several rows of ON CONFLICT together, because round trips for each row are slow.
 *
 * conflict-batch/same-locks. A batch keeps only the keys that its rows would lock one by one (`on-conflict.ts`).
 * conflict-batch/all-or-none. It never waits, and takes the locks that it keeps in one call. If a key is busy or has
 *     changed, it keeps none, and its rows are locked one by one. So statements that list their rows in the same order
 *     do not deadlock on their arbiter keys.
 * conflict-batch/current. The values do not include the statement's buffered writes. They are not used after it has
 *     sent those, or after a nested statement.
 */

import { equalBytes } from "../../base/bytes.ts";
import { keyName } from "../../txn/key-name.ts";
import type { LockStrength } from "../../txn/tablet-protocol.ts";
import type { SqlStatement } from "../storage/sql-statement.ts";
import type { StoredValues } from "../storage/statement-reads.ts";

/** The keys of a new row in the arbiter indexes. */
export interface ConflictKeys {
  readonly keys: readonly Uint8Array[];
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

export class ConflictBatch {
  readonly #statement: SqlStatement;
  readonly #sendCount: number;
  /** By key name: entries that exist, and those that are absent and locked. */
  readonly #entries = new Map<string, Uint8Array | undefined>();
  /** By key name: locked rows. */
  readonly #rows = new Map<string, Uint8Array | undefined>();

  private constructor(statement: SqlStatement) {
    this.#statement = statement;
    this.#sendCount = statement.writes.sendCount;
  }

  /** `strength`: of the locks on existing rows; undefined: they are not locked. Returns undefined if it keeps none. */
  static async lock(
    statement: SqlStatement,
    rows: readonly ConflictKeys[],
    strength: LockStrength | undefined,
  ): Promise<ConflictBatch | undefined> {
    const batch = new ConflictBatch(statement);
    return (await statement.lockAllOrNone(() => batch.#lock(rows, strength))) ? batch : undefined;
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
  reserved(keys: readonly Uint8Array[]): StoredValues | undefined {
    const names = keys.map(keyName);
    const values = names.map((name) => this.#entries.get(name));
    return !values.every(isAbsent) || names.every((name) => this.#entries.has(name)) ? values : undefined;
  }

  /** Like `StatementWrites.getLocked`, for one row. undefined: the batch has not locked it. */
  locked(key: Uint8Array): StoredValues | undefined {
    const name = keyName(key);
    return this.#rows.has(name) ? [this.#rows.get(name)] : undefined;
  }
}

const isAbsent = (value: Uint8Array | undefined): boolean => value === undefined;
