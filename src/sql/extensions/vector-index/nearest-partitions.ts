/** The partitions of an index in the order of their bases for a query. It computes only the bases that can matter. */
import { lowest } from "./lowest.ts";
import type { Quantizer } from "./quantizer.ts";

export interface Probe {
  readonly partition: number;
  readonly base: number;
}

export class NearestPartitions {
  readonly #quantizer: Quantizer;
  readonly #query: Float32Array;
  /** A lower bound of each base. NaN once the base has been computed. */
  readonly #bounds: Float32Array;
  /** Every bound up to this one is NaN. */
  #limit = Number.NEGATIVE_INFINITY;
  /** Those with a base that have not been taken, the lowest first. */
  readonly #known: Probe[] = [];

  /** `query`: a point. */
  constructor(quantizer: Quantizer, query: Float32Array) {
    this.#quantizer = quantizer;
    this.#query = query;
    this.#bounds = quantizer.boundsOf(query);
  }

  /** Removes the nearest ones. */
  take(count: number): readonly Probe[] {
    const known = this.#known;
    if (known.length < count) this.#compute(lowest(this.#bounds, this.#bounds.length, 2 * count));
    this.#computeUpTo(known[count - 1]?.base ?? Number.NEGATIVE_INFINITY);
    return known.splice(0, count);
  }

  /** The number of those that have not been taken, and whose bases are at most `limit`. */
  countUpTo(limit: number): number {
    this.#computeUpTo(limit);
    return this.#known.findLastIndex(({ base }) => base <= limit) + 1;
  }

  #computeUpTo(limit: number): void {
    if (limit <= this.#limit) return;
    this.#limit = limit;
    const bounds = this.#bounds;
    const partitions: number[] = [];
    for (let c = 0; c < bounds.length; c++) if ((bounds[c] as number) <= limit) partitions.push(c);
    if (partitions.length > 0) this.#compute(partitions);
  }

  #compute(partitions: readonly number[]): void {
    const baseOf = this.#quantizer.basesOf(this.#query);
    for (const partition of partitions) {
      this.#bounds[partition] = Number.NaN;
      this.#known.push({ partition, base: baseOf(partition) });
    }
    this.#known.sort((a, b) => a.base - b.base);
  }
}
