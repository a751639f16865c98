/**
 * Maps vectors to the *points* that an index works with: normalized for the cosine, centered, scaled to a norm of about
 * 1, padded to a multiple of 128 dimensions, and rotated so that each dimension has a similar share of the norm.
 *
 * The rotation is part of the stored format. In this directory, all indexes of typed arrays are in bounds.
 */
import { BoundedMap } from "../../../base/bounded-map.ts";
import { Prng } from "../../../base/prng.ts";
import { dot, type Metric } from "../vector-distances.ts";
import { FLOATS, kernel, RESULTS } from "./kernel.ts";

export type IndexMetric = Exclude<Metric, "<+>">;

const BLOCK = 128;
/** A point that is farther from the center would overflow the estimates. */
const SQUARED_NORM_MAX = 1e30;

/** Each of two rounds shuffles the dimensions, flips signs, and applies a Walsh-Hadamard transform to each block. */
type Rotation = readonly [Int16Array, Int16Array];

const rotations = new BoundedMap<Rotation, number>(16);

/** The tables of the kernel's `shuffle`. */
function rotationOf(width: number): Rotation {
  const random = new Prng(width);
  const round = (): Int16Array => {
    const table = new Int16Array(3 * width);
    const floats = new Float32Array(table.buffer);
    for (const [i, from] of random.shuffle(Array.from({ length: width }, (_, at) => at)).entries()) {
      table[12 * (i >> 2) + (i % 4)] = 4 * from;
      floats[6 * (i >> 2) + 2 + (i % 4)] = (random.chance(0.5) ? 1 : -1) / Math.sqrt(BLOCK);
    }
    return table;
  };
  return [round(), round()];
}

export const widthOf = (dimensions: number): number => Math.ceil(dimensions / BLOCK) * BLOCK;

/** The factor that normalizes a vector for the metric. Infinite: it has no distance. */
export const normalizerOf = (metric: IndexMetric, items: Float32Array): number =>
  metric === "<=>" ? 1 / Math.sqrt(dot(items, items)) : 1;

export class VectorSpace {
  readonly metric: IndexMetric;
  /** The mean of the normalized vectors. Its length is the number of dimensions. */
  readonly mean: Float32Array;
  /** Their typical distance from the mean. */
  readonly radius: number;
  /** The dimensions of a point. */
  readonly width: number;
  /** The mean, scaled and rotated. So a vector's direction is that of `center + point`. */
  readonly center: Float32Array;
  readonly #rotation: Rotation;

  constructor(metric: IndexMetric, mean: Float32Array, radius: number) {
    this.metric = metric;
    this.mean = mean;
    this.radius = radius;
    this.width = widthOf(mean.length);
    this.#rotation = rotations.get(this.width) ?? rotations.put(this.width, rotationOf(this.width));
    this.center = new Float32Array(this.width);
    this.center.set(mean.map((item) => item / radius));
    this.#rotate(this.center);
  }

  /** Writes the point of a vector to `out`. False: it has none, because of its dimensions or its norm. */
  toPoint(items: Float32Array, out: Float32Array, factor: number = normalizerOf(this.metric, items)): boolean {
    const { mean } = this;
    if (items.length !== mean.length) return false;
    const scale = 1 / this.radius;
    let squares = 0;
    for (let i = 0; i < mean.length; i++) {
      const item = ((items[i] as number) * factor - (mean[i] as number)) * scale;
      out[i] = item;
      squares += item * item;
    }
    if (!(squares < SQUARED_NORM_MAX)) return false;
    this.#rotate(out.fill(0, mean.length));
    return true;
  }

  /** The order of inner products does not depend on the norm of the query, which therefore gets a typical one. */
  queryPoint(items: Float32Array): Float32Array | undefined {
    const point = new Float32Array(this.width);
    const typical = Math.sqrt(dot(this.mean, this.mean) + this.radius * this.radius);
    const factor = this.metric === "<#>" ? typical / Math.sqrt(dot(items, items)) : undefined;
    return this.toPoint(items, point, factor) ? point : undefined;
  }

  #rotate(point: Float32Array): void {
    const memory = kernel();
    const { shuffle, hadamard } = memory.exports;
    memory.floats.set(point, FLOATS / 4);
    shuffle(FLOATS, memory.addressOf(this.#rotation[0]), RESULTS, RESULTS + point.byteLength);
    hadamard(RESULTS, RESULTS + point.byteLength);
    shuffle(RESULTS, memory.addressOf(this.#rotation[1]), FLOATS, FLOATS + point.byteLength);
    hadamard(FLOATS, FLOATS + point.byteLength);
    point.set(memory.floats.subarray(FLOATS / 4, FLOATS / 4 + point.length));
  }
}
