/** Tables in memory with rows as keys: for grouping, joining and removing duplicates. Null equals null here. */
import { hashOf } from "../../values/comparison.ts";
import type { SqlType } from "../../values/sql-type.ts";
import type { SqlValue } from "../../values/sql-value.ts";

export type RowKey = boolean | number | bigint | string | null;

/** One value that is the same for equal rows only. */
export function keyMaker(types: readonly Pick<SqlType, "keyOf">[]): (values: readonly SqlValue[]) => RowKey {
  const [first] = types;
  if (first !== undefined && types.length === 1) {
    return (values) => {
      const value = values[0] as SqlValue;
      return value === null ? null : first.keyOf(value);
    };
  }
  return (values) => {
    let key = "";
    for (let i = 0; i < types.length; i++) {
      const value = values[i] as SqlValue;
      if (value === null) {
        key += "-";
        continue;
      }
      const part = (types[i] as (typeof types)[number]).keyOf(value);
      // the length keeps ("a", "bc") and ("ab", "c") apart
      if (typeof part === "string") key += `${part.length}:${part}`;
      else key += `${String(part)};`;
    }
    return key;
  };
}

/** As a `Map` compares them: NaN equals NaN. */
export const isSameKey = (a: RowKey | undefined, b: RowKey | undefined): boolean => a === b || Object.is(a, b);

/** One `Map` with so many keys grows in less than a millisecond. */
const wholeKeysMax = 8192;
const partsCount = 64;
/** The highest bits of a hash choose the part, because the lowest ones choose the file (`row-file.ts`). */
const slotBits = 12;
/** The first part gets twice as many keys as the last one. Parts of one size would all grow at the same moment. */
const partOfSlot = Uint8Array.from(
  { length: 1 << slotBits },
  (_, slot) => partsCount * (2 ** (slot / (1 << slotBits)) - 1),
);

/**
 * A `Map` that never stops the thread for long. V8 doubles a full `Map` in one step, which takes some 50 ms for half a million keys. So a large one is
 * divided into parts by the hashes of its keys. Its entries have no order.
 */
export class RowMap<V> {
  #parts: Map<RowKey, V>[] = [new Map<RowKey, V>()];
  size = 0;

  get(key: RowKey): V | undefined {
    return this.#partOf(key).get(key);
  }

  has(key: RowKey): boolean {
    return this.#partOf(key).has(key);
  }

  set(key: RowKey, value: V): void {
    const part = this.#partOf(key);
    const before = part.size;
    this.size += part.set(key, value).size - before;
    if (this.#parts.length > 1 || this.size <= wholeKeysMax) return;
    this.#parts = Array.from({ length: partsCount }, () => new Map<RowKey, V>());
    for (const [each, its] of part) this.#partOf(each).set(each, its);
  }

  clear(): void {
    this.#parts = [new Map<RowKey, V>()];
    this.size = 0;
  }

  *[Symbol.iterator](): Generator<readonly [RowKey, V]> {
    for (const part of this.#parts) yield* part;
  }

  #partOf(key: RowKey): Map<RowKey, V> {
    const parts = this.#parts;
    const number = parts.length === 1 || key === null ? 0 : partOfSlot[hashOf(key) >>> (32 - slotBits)];
    return parts[number ?? 0] as Map<RowKey, V>; // below `partsCount`
  }
}
