/**
 * Hashes and compares the keys of joins and groups as stored bytes.
 *
 * typed-keys/canonical. Two keys are equal exactly if their bytes are, apart from the padding of `char(n)`. Types with
 *     several encodings of one value, such as 1.0 and 1.00, are converted to a canonical one first.
 * typed-keys/bounded-probes. No lookup visits more than `PROBES_MAX` slots. An index rejects a key that would need
 *     more, so keys that were chosen to collide only cause a fallback to the row operators.
 */

import { resolveFunction } from "../../functions/function-resolution.ts";
import type { ResolvedCall } from "../../functions/resolved-call.ts";
import { isNondeterministic } from "../../values/collation.ts";
import type { SqlType } from "../../values/sql-type.ts";
import type { SqlValue } from "../../values/sql-value.ts";
import { textType } from "../../values/text-types.ts";
import { builtinTypes } from "../../values/type-registry.ts";
import type { Expression } from "../bound/bound-tree.ts";
import { workOf } from "../run/runtime.ts";
import { isEqual, unpadded } from "./loop-helpers.ts";
import { ProjectionLoop } from "./projection-loop.ts";
import type { LoopInput } from "./row-loop.ts";
import { type Column, columnAt, type KeyColumn, type TypedBatch, type Values } from "./typed-batch.ts";

const CANONICAL: ReadonlySet<SqlType["representation"]> = new Set([
  "boolean",
  "integer",
  "bigint",
  "text",
  "padded-text",
  "bytes",
  "uuid",
  "enum",
]);

/** Whether equal values of the type have equal bytes, apart from padding. */
export const isCanonical = (type: SqlType): boolean => CANONICAL.has(type.representation) && !isNondeterministic(type);

/** typed-keys/canonical */
function canonical(key: Expression): Expression {
  const type = key.dataType;
  if (isCanonical(type)) return key;
  const trim = type.representation === "numeric" ? resolveFunction("trim_scale", [type], builtinTypes) : undefined;
  const call: ResolvedCall =
    trim?.type === "scalar"
      ? trim.call
      : {
          name: "key",
          casts: [undefined],
          argumentTypes: [type],
          resultType: textType,
          isStrict: true,
          volatility: "immutable",
          evaluate: ({ budget }, value: SqlValue) => {
            budget.spendOnKey(workOf(value));
            return String(type.keyOf(value));
          },
        };
  return { type: "call", call, args: [key], dataType: call.resultType, typmod: -1 };
}

/** Where the keys of an input are, after the computed ones have been appended to its columns. */
export class KeyLayout {
  readonly keys: readonly KeyColumn[];
  /** Undefined if all keys are columns of the input. */
  readonly projection: ProjectionLoop | undefined;
  readonly width: number;

  constructor(keys: readonly Expression[], input: LoopInput) {
    const expressions = keys.map(canonical);
    const { sources } = new ProjectionLoop(expressions, input);
    const computed = expressions.filter((_, at) => sources[at] === undefined);
    let width = input.variables.length;
    this.keys = expressions.map(({ dataType }, at) => ({
      position: sources[at] ?? width++,
      isPadded: dataType.representation === "padded-text",
    }));
    this.width = width;
    this.projection =
      computed.length === 0 ? undefined : new ProjectionLoop([...input.variables.keys(), ...computed], input);
  }
}

/** Writes the hash of each row's key, and returns the number of bytes that it has read. */
export function hashKeys(batch: TypedBatch, keys: readonly KeyColumn[], hashes: Int32Array): number {
  hashes.fill(0, 0, batch.length);
  let size = 0;
  for (const { position, isPadded } of keys)
    size += hashColumn(columnAt(batch, position), batch.length, isPadded, hashes);
  return size;
}

/** FNV-1a, then the finalizer of MurmurHash3. Key filters rely on every node computing the same. */
function hashColumn({ bytes, spans, rows }: Column, count: number, isPadded: boolean, hashes: Int32Array): number {
  let size = 0;
  for (let i = 0; i < count; i++) {
    const at = (rows[i] as number) << 1; // in bounds, here and below
    let start = spans[at] as number;
    let end = spans[at + 1] as number;
    size += end - start;
    let hash = (hashes[i] as number) ^ (start < 0 ? 0x5bd1_e995 : 0x011c_9dc5);
    if (isPadded) end = unpadded(bytes, start, end);
    while (start < end) hash = Math.imul(hash ^ (bytes[start++] as number), 0x0100_0193);
    hash = Math.imul(hash ^ (hash >>> 16), 0x85eb_ca6b | 0);
    hash = Math.imul(hash ^ (hash >>> 13), 0xc2b2_ae35 | 0);
    hashes[i] = hash ^ (hash >>> 16);
  }
  return size;
}

/** One column of a key: the values of the index's entries, and those of a batch. */
export interface KeyPair {
  readonly stored: Values;
  readonly column: Column;
  readonly isPadded: boolean;
}

/** NULL equals NULL here. */
function isSameKey(pairs: readonly KeyPair[], entry: number, i: number): boolean {
  for (let k = 0; k < pairs.length; k++) {
    const { stored, column, isPadded } = pairs[k] as KeyPair; // in bounds, here and below
    const at = (column.rows[i] as number) << 1;
    const start = column.spans[at] as number;
    let end = column.spans[at + 1] as number;
    const from = stored.spans[2 * entry] as number;
    let to = stored.spans[2 * entry + 1] as number;
    if (start < 0 !== from < 0) return false;
    if (isPadded && end - start !== to - from) {
      end = unpadded(column.bytes, start, end);
      to = unpadded(stored.bytes, from, to);
    }
    if (!isEqual(column.bytes, start, end, stored.bytes, from, to)) return false;
  }
  return true;
}

/** typed-keys/bounded-probes. At half load, a run of this many slots does not occur by chance. */
const PROBES_MAX = 256;

export const NO_ENTRY = -1;
export const NO_SLOT = -1;

/** An open-addressing hash table from keys to entry numbers. Its owner stores the keys. */
export class KeyIndex {
  count = 0;
  /** For each slot the hash, and the entry plus 1. */
  #slots: Int32Array;
  /** The highest bits of a hash select its slot, so growing writes sequentially. */
  #shift: number;

  constructor(expectedKeys: number) {
    const bits = Math.max(3, 33 - Math.clz32(expectedKeys));
    this.#slots = new Int32Array(2 << bits);
    this.#shift = 32 - bits;
  }

  /** The maximum size of an index that is created for this many keys. */
  static bytesFor(keys: number): number {
    return 8 * 2 ** Math.max(3, 33 - Math.clz32(keys));
  }

  get allocatedBytes(): number {
    return this.#slots.byteLength;
  }

  /** The slot that has the key of row `i`, or the free one where it belongs, or `NO_SLOT`. */
  slotOf(pairs: readonly KeyPair[], i: number, hash: number): number {
    const slots = this.#slots;
    const mask = slots.length - 1;
    let slot = (hash >>> this.#shift) << 1;
    for (let probes = 0; probes < PROBES_MAX; probes++, slot = (slot + 2) & mask) {
      const entry = (slots[slot + 1] as number) - 1; // in bounds
      if (entry === NO_ENTRY || (slots[slot] === hash && isSameKey(pairs, entry, i))) return slot;
    }
    return NO_SLOT;
  }

  entryAt(slot: number): number {
    return slot === NO_SLOT ? NO_ENTRY : (this.#slots[slot + 1] as number) - 1;
  }

  /** Sets the entry of a slot from `slotOf`. Other slots may move. */
  set(slot: number, hash: number, entry: number): void {
    const slots = this.#slots;
    if (slots[slot + 1] === 0) this.count++;
    slots[slot] = hash;
    slots[slot + 1] = entry + 1;
    if (4 * this.count > slots.length) this.#grow();
  }

  /** Starts after a free slot, so keys keep their order, and none ends up further from its home slot than it was. */
  #grow(): void {
    const old = this.#slots;
    const slots = new Int32Array(2 * old.length);
    const [shift, mask] = [--this.#shift, slots.length - 1];
    let first = 0;
    while (old[first + 1] !== 0) first += 2;
    for (let n = 0; n < old.length; n += 2) {
      const from = (first + n) & (old.length - 1);
      if (old[from + 1] === 0) continue;
      const hash = old[from] as number; // in bounds, here and below
      let slot = (hash >>> shift) << 1;
      while (slots[slot + 1] !== 0) slot = (slot + 2) & mask;
      slots[slot] = hash;
      slots[slot + 1] = old[from + 1] as number;
    }
    this.#slots = slots;
  }
}
