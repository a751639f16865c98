/**
 * How the bytes of a blob are divided among its shards. Pure functions.
 *
 * The blob is padded with zeros to a multiple of k, and cut into rows of k cells. Data shard i has cell i of each row,
 * and a parity shard has one combination of the cells of each row. A cell has 64 KiB, the unit of a verified read,
 * except in the last row. The last byte of each shard is the length of the padding.
 *
 * Example, with k = 2 and cells of 4 bytes, for the blob `abcdefghijk`:
 *     shard 0     a b c d   i j   1
 *     shard 1     e f g h   k 0   1
 *
 * With rows, a large degraded read fetches as many bytes as a normal one. If each shard were one range of the blob, it
 * would fetch k times as many for the lost range.
 */
import { BLOCK_BYTES } from "../../storage/blobs/blob-format.ts";
import { type Combine, encodingFactors } from "./reed-solomon.ts";
import type { Shard } from "./shard-ids.ts";

export const CELL_BYTES: number = BLOCK_BYTES;

/** A part of one cell: `length` bytes from `blobFrom` in the blob, and from `shardFrom` in data shard `index`. */
export interface Cell {
  readonly index: number;
  readonly blobFrom: number;
  readonly shardFrom: number;
  readonly length: number;
}

/** The size of the blob with its padding. */
export const paddedBytes = (dataShards: number, shardBytes: number): number => dataShards * (shardBytes - 1);

/** The cells with the bytes from `from` up to `to`, which is at most `paddedBytes`. */
export function cellsOf(dataShards: number, shardBytes: number, from: number, to: number): readonly Cell[] {
  const cells: Cell[] = [];
  for (let at = from; at < to;) {
    const rowInShard = Math.floor(at / (dataShards * CELL_BYTES)) * CELL_BYTES;
    const cellBytes = Math.min(CELL_BYTES, shardBytes - 1 - rowInShard);
    const inRow = at - dataShards * rowInShard;
    const inCell = inRow % cellBytes;
    const length = Math.min(cellBytes - inCell, to - at);
    cells.push({ index: Math.floor(inRow / cellBytes), blobFrom: at, shardFrom: rowInShard + inCell, length });
    at += length;
  }
  return cells;
}

/** Computes one shard of a blob. It yields after each row, so that the caller can pause. */
export function* encodeShard(
  parts: readonly Uint8Array[],
  { layout: { dataShards }, index }: Shard,
  combine: Combine,
): Generator<undefined, Uint8Array, undefined> {
  const blobBytes = parts.reduce((sum, { length }) => sum + length, 0);
  const shard = new Uint8Array(Math.ceil(blobBytes / dataShards) + 1);
  shard[shard.length - 1] = paddedBytes(dataShards, shard.length) - blobBytes;
  const factors = encodingFactors(dataShards, index);
  for (let at = 0; at < shard.length - 1; at += CELL_BYTES) {
    const length = Math.min(CELL_BYTES, shard.length - 1 - at);
    const cell = (column: number): Uint8Array => rangeOf(parts, dataShards * at + column * length, length);
    if (index < dataShards) shard.set(cell(index), at);
    else combine(factors, [...factors.keys()].map(cell), shard.subarray(at, at + length));
    yield;
  }
  return shard;
}

/** Bytes of the concatenated parts, with zeros after their end. */
function rangeOf(parts: readonly Uint8Array[], from: number, length: number): Uint8Array {
  let joined: Uint8Array | undefined;
  let start = 0;
  for (const part of parts) {
    const some = part.subarray(Math.max(0, from - start), Math.max(0, from + length - start));
    if (some.length === length) return some;
    if (some.length > 0) {
      joined ??= new Uint8Array(length);
      joined.set(some, Math.max(0, start - from));
    }
    start += part.length;
  }
  return joined ?? new Uint8Array(length);
}
