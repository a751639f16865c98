/**
 * Assigns keys to reduce tasks.
 *
 * shuffle/partition-by-group. All keys of a group have the same partition: only the group's bytes decide.
 */
import { AlthingError } from "../../base/errors.ts";
import { mix32 } from "../../base/murmur.ts";
import { compareRanges, prefixAt } from "./arena.ts";

export interface Partitioner {
  readonly count: number;
  /** Whether `key` matters. */
  readonly needsKey: boolean;
  /** `bytes[from, to)` are the key, or those of its elements that make a group. */
  partitionOf(bytes: Uint8Array, from: number, to: number, key: unknown): number;
}

export function hashPartitioner(count: number): Partitioner {
  return {
    count,
    needsKey: false,
    // Use the high bits: tables within a partition use the low bits, which would otherwise all be alike there.
    partitionOf: (bytes, from, to) => Math.floor(((hashOf(bytes, from, to) >>> 0) / 0x1_0000_0000) * count),
  };
}

/** Partition i has the keys in `[bounds[i - 1], bounds[i])`, so the concatenated outputs are sorted. */
export function rangePartitioner(bounds: readonly Uint8Array[]): Partitioner {
  const prefixes = Uint32Array.from(bounds, (bound) => prefixAt(bound, 0, bound.length));
  return {
    count: bounds.length + 1,
    needsKey: false,
    partitionOf(bytes, from, to) {
      const prefix = prefixAt(bytes, from, to);
      let low = 0;
      // A fixed number of steps, and a branchless prefix comparison: the CPU would mispredict half of the time.
      for (let left = bounds.length + 1; left > 1;) {
        const half = left >> 1;
        const bound = bounds[low + half - 1] as Uint8Array; // `low + left` is at most the number of partitions
        const theirs = prefixes[low + half - 1] as number;
        const isBehind =
          prefix === theirs
            ? Number(compareRanges(bytes, from, to, bound, 0, bound.length) >= 0)
            : Number(prefix > theirs);
        low += half * isBehind;
        left -= half;
      }
      return low;
    },
  };
}

export function userPartitioner(
  count: number,
  choose: (key: unknown, count: number) => number,
  groupBy: number | undefined,
): Partitioner {
  return {
    count,
    needsKey: true,
    partitionOf(_bytes, _from, _to, key) {
      // shuffle/partition-by-group: the function does not see what may differ within a group.
      const partition = choose(groupBy === undefined ? key : (key as readonly unknown[]).slice(0, groupBy), count);
      if (Number.isInteger(partition) && partition >= 0 && partition < count) return partition;
      throw new AlthingError(
        "REQUEST_INVALID",
        `Cannot send a record to partition ${partition}: the job has ${count}, from 0 on`,
      );
    },
  };
}

/** FNV-1a, and then `mix32`. The result is a signed 32-bit integer, because other numbers are heap-allocated. */
function hashOf(bytes: Uint8Array, from: number, to: number): number {
  let hash = 0x811c9dc5;
  // In range, as the caller guarantees
  for (let i = from; i < to; i++) hash = Math.imul(hash ^ (bytes[i] as number), 0x01000193);
  return mix32(hash);
}
