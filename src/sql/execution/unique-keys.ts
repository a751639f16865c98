/**
 * feed/applicable-order, for the unique indexes other than the replica identity. Finds the updates that a subscriber
 * with the same indexes could not apply in their place.
 *
 * Example: `SET pos = pos - 1` changes 3 to 2, and then 2 to 1. The first change needs the key that the second one
 * vacates. So the second becomes a deletion, which precedes all updates, and an insertion.
 */
import type { Index, StoredExpression, Table } from "../catalog/relation.ts";
import type { TextRow } from "../contract/table-changes.ts";
import { withCurrentColumns } from "../query/bind/stored-expressions.ts";

export interface UniqueKey {
  readonly oid: number;
  /** The columns of the key, and those that its expressions may use. */
  readonly positions: readonly number[];
  /** Those, and the columns that the predicate of a partial index may use. */
  readonly watched: readonly number[];
  /** A row with a null in one of these columns conflicts with none. */
  readonly nullable: readonly number[];
}

/** The keys that one statement remembers: those of about 50,000 updates. */
const CHARACTERS_MAX = 4 * 1024 * 1024;
const KEY_OVERHEAD = 24;

export function uniqueKeyOf({ columns }: Table, { oid, key, where, nullsAreEqual }: Index): UniqueKey {
  const usedBy = (expression: StoredExpression | undefined): readonly number[] => {
    const sql = expression === undefined ? "" : withCurrentColumns(expression);
    const words = new Set(sql.toLowerCase().split(/[^\p{L}\p{N}_$]+/u));
    const isUsed = (name: string): boolean => words.has(name.toLowerCase()) || sql.includes(`"${name}"`);
    return columns.flatMap(({ name }, i) => (isUsed(name) ? i : []));
  };
  const plain = columns.flatMap(({ number }, i) => (key.some(({ column }) => column === number) ? i : []));
  const positions = [...plain, ...key.flatMap(({ expression }) => usedBy(expression))];
  return { oid, positions, watched: [...positions, ...usedBy(where)], nullable: nullsAreEqual ? [] : plain };
}

/** In lower case, for `citext` and `lower()`. */
function textOf({ oid, positions, nullable }: UniqueKey, row: TextRow): string | undefined {
  if (nullable.some((at) => row[at] === null)) return undefined;
  return JSON.stringify([oid, ...positions.map((at) => row[at])]).toLowerCase();
}

export class UniqueKeyChanges {
  readonly #taken = new Set<string>();
  readonly #vacated = new Set<string>();
  #characters = 0;

  /** Returns true if the update must be split. `isMove`: it changes the replica identity, so it is applied early. */
  add(keys: readonly UniqueKey[], old: TextRow | undefined, row: TextRow, isMove: boolean): boolean {
    let isDependent = false;
    for (const key of keys) {
      if (old === undefined ? this.#isFull : key.watched.every((at) => old[at] === row[at])) continue;
      const [vacated, taken] = [old && textOf(key, old), textOf(key, row)];
      if (vacated !== undefined && this.#taken.has(vacated)) isDependent = true;
      if (isMove && taken !== undefined && this.#vacated.has(taken)) isDependent = true;
      this.#remember(this.#vacated, vacated);
      this.#remember(this.#taken, taken);
    }
    return isDependent;
  }

  get #isFull(): boolean {
    return this.#characters > CHARACTERS_MAX;
  }

  #remember(set: Set<string>, text: string | undefined): void {
    if (text === undefined || this.#isFull) return;
    set.add(text);
    this.#characters += text.length + KEY_OVERHEAD;
  }
}
