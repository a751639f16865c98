/**
 * The stored state of a sequence, and its arithmetic.
 * Source  PostgreSQL's documentation, section 9.17 (sequence functions) and CREATE SEQUENCE (cycles); SEQ_LOG_VALS in
 *         sequence.c, which skips up to 32 values after a crash.
 */
import { decodeCatalogValue, encodeCatalogValue } from "../catalog/catalog-store.ts";
import type { Sequence } from "../catalog/relation.ts";
import { SqlError } from "../sql-error.ts";
import { storagePrefix } from "../storage/row-keys.ts";

/** The smallest block: the most values that PostgreSQL skips after a crash. */
export const BLOCK_SIZE = 32n;

/** What a block was reserved with. ALTER SEQUENCE may change it. */
export type BlockParameters = Pick<Sequence, "increment" | "min" | "max">;

export interface Position {
  readonly last: string;
  /** If false, `last` itself is the next value. */
  readonly isCalled: boolean;
}

/** Values that the tablet's leader hands out to all nodes (`shared-blocks.ts`). */
export interface SharedBlock extends BlockParameters {
  /** The position before the block. */
  readonly before: Position;
  readonly first: string;
  readonly count: number;
}

/** The stored state: the last value that may have been handed out. */
export interface StoredValue extends Position {
  /** The number of calls of setval. */
  readonly sets?: number;
  /** The number of blocks that nodes have reserved since the last one, and those that it still waits for. */
  readonly blocks?: number;
  /** The block that ends at `last`. It belongs to this version of the row alone. */
  readonly shared?: SharedBlock;
}

export const keyOf = ({ storage }: Sequence): Uint8Array => Uint8Array.of(...storagePrefix(storage), 1);

/** The key and the value with which a new sequence starts in this state. */
export const sequenceRow = (
  sequence: Sequence,
  { last, isCalled }: { readonly last: bigint; readonly isCalled: boolean },
): readonly [Uint8Array, Uint8Array] => [
  keyOf(sequence),
  encodeCatalogValue({ last: String(last), isCalled } satisfies StoredValue),
];

export const initialValue = ({ start, restartAt }: Sequence): StoredValue => ({
  last: restartAt ?? start,
  isCalled: false,
});

export const storedValueOf = (bytes: Uint8Array | undefined, sequence: Sequence): StoredValue =>
  bytes === undefined ? initialValue(sequence) : decodeCatalogValue<StoredValue>(bytes);

export const hasSameParameters = (a: BlockParameters, b: BlockParameters): boolean =>
  a.increment === b.increment && a.min === b.min && a.max === b.max;

/** 2200H at the end of a sequence that is not cycled. */
export function valueAfter({ last, isCalled }: Position, sequence: Sequence): bigint {
  const [increment, min, max] = [BigInt(sequence.increment), BigInt(sequence.min), BigInt(sequence.max)];
  const next = isCalled ? BigInt(last) + increment : BigInt(last);
  if (next >= min && next <= max) return next;
  if (sequence.isCycled) return increment > 0n ? min : max;
  const [bound, value] = increment > 0n ? ["maximum", max] : ["minimum", min];
  throw new SqlError("2200H", `nextval: reached ${bound} value of sequence "${sequence.name}" (${value})`);
}

/** The next `size` values, or those up to the bound. Fails as `valueAfter` does. */
export function blockAfter(
  position: Position,
  sequence: Sequence,
  size: bigint,
): { readonly first: bigint; readonly count: bigint; readonly last: string } {
  const [increment, min, max] = [BigInt(sequence.increment), BigInt(sequence.min), BigInt(sequence.max)];
  const first = valueAfter(position, sequence);
  const available = (increment > 0n ? max - first : first - min) / (increment > 0n ? increment : -increment) + 1n;
  const count = available < size ? available : size;
  return { first, count, last: String(first + increment * (count - 1n)) };
}
