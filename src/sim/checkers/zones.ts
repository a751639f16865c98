/**
 * Quickly proves for some histories of objects with a single value that they are *not* linearizable, for any number of
 * clients.
 * Source  Gibbons & Korach 1997, "Testing shared memories", section 4: the operations that wrote and saw one value form
 *         a cluster; between the first end and the last call of a cluster (its forward zone) the object holds that
 *         value.
 *
 * zones/single-writer. Only a value with exactly one possible writer has a zone. The object holds such a value without
 *     interruption from its write to the last time that it is seen.
 * zones/conflict-is-proof. An operation inside a zone contradicts it if it needs another value. So does another zone
 *     that overlaps it. Both are proofs. If there is no conflict, nothing is proven, and the search decides.
 *
 * Example: "write a" ends at time 10, and a read that returns a begins at time 50. So the register holds a from 10 to
 * 50. A read that begins at 20, ends at 30 and returns b is therefore wrong.
 */
import { partitionPoint } from "../../base/partition-point.ts";
import type { Operation } from "./history.ts";

/** How one operation is related to the value of the object. */
export interface Access<Input, Output> {
  readonly operation: Operation<Input, Output>;
  /** The value that it certainly wrote or saw. */
  readonly value: string;
  /** True if it may be the writer of the value. */
  readonly isWriter: boolean;
  /** True if the object certainly held the value at some moment between the call and the end. */
  readonly isCertain: boolean;
}

interface Zone<Input, Output> {
  readonly value: string;
  /** The operation that ends first. */
  readonly first: Operation<Input, Output>;
  /** The operation that is called last, after `first` has ended. */
  readonly last: Operation<Input, Output>;
}

/**
 * The operations of the earliest conflict: two that fix one value for the time between them, and those that need
 * another value in that time. Undefined: there is none. O(n log n).
 */
export function findZoneConflict<Input, Output>(
  accesses: readonly Access<Input, Output>[],
): readonly Operation<Input, Output>[] | undefined {
  const zones = zonesOf(accesses).sort((a, b) => a.first.end - b.first.end);
  let best: { readonly at: number; readonly conflict: readonly Operation<Input, Output>[] } | undefined;
  const offer = (at: number, conflict: readonly Operation<Input, Output>[]): void => {
    if (best === undefined || at < best.at) best = { at, conflict };
  };
  // In order of start: if any two zones overlap, one also overlaps the zone that reaches furthest so far.
  let farthest: Zone<Input, Output> | undefined;
  // For each zone: the one that reaches furthest among those that start no later.
  const reach: Zone<Input, Output>[] = [];
  for (const zone of zones) {
    if (farthest !== undefined && zone.first.end < farthest.last.call) {
      const at = Math.max(farthest.last.end, zone.last.end);
      offer(at, [farthest.first, farthest.last, zone.first, zone.last]);
    }
    if (farthest === undefined || zone.last.call > farthest.last.call) farthest = zone;
    reach.push(farthest);
  }
  for (const { operation, value, isCertain } of accesses) {
    if (!isCertain) continue;
    const zone = reach[countBefore(zones, operation.call) - 1];
    if (zone === undefined || zone.value === value || operation.end >= zone.last.call) continue;
    offer(Math.max(zone.last.end, operation.end), [zone.first, zone.last, operation]);
  }
  return best?.conflict;
}

/** How many zones start before a moment. */
function countBefore(zones: readonly Zone<unknown, unknown>[], moment: number): number {
  return partitionPoint(0, zones.length, (i) => (zones[i]?.first.end ?? moment) < moment);
}

function zonesOf<Input, Output>(accesses: readonly Access<Input, Output>[]): Zone<Input, Output>[] {
  const writers = new Map<string, number>();
  const clusters = new Map<string, Zone<Input, Output>>();
  for (const { operation, value, isWriter, isCertain } of accesses) {
    if (isWriter) writers.set(value, (writers.get(value) ?? 0) + 1);
    if (!isCertain) continue;
    const cluster = clusters.get(value);
    clusters.set(value, {
      value,
      first: cluster === undefined || operation.end < cluster.first.end ? operation : cluster.first,
      last: cluster === undefined || operation.call > cluster.last.call ? operation : cluster.last,
    });
  }
  return [...clusters.values()].filter(({ value, first, last }) => writers.get(value) === 1 && first.end < last.call);
}
