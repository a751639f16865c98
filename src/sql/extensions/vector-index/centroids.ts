/** Points with 16 bits for each dimension, whose dot products are exact and twice as fast as those of floats. */
import { FLOATS, kernel, RESULTS, SHORTS } from "./kernel.ts";
import { lowest } from "./lowest.ts";

/** The norm of the integers. A dot product then fits 31 bits. */
const NORM = 32_000;
/** The centroids that are nearest in the first dimensions, and are then compared in all. */
const SHORTLIST = 6;
const LANES = 16;
const [laneScores, laneCentroids] = [new Float32Array(LANES), new Int32Array(LANES)];

/** Leaves the integers of a point in the kernel's memory. Returns the factor that restores it. */
function loadShorts(point: Float32Array): number {
  const { floats, exports } = kernel();
  floats.set(point, FLOATS / 4);
  return exports.shorts(FLOATS, FLOATS + point.byteLength, NORM, SHORTS) / NORM;
}

/** Writes the integers of a point at `at`. Returns the factor that restores it. */
export function toShorts(point: Float32Array, out: Int16Array, at: number): number {
  const scale = loadShorts(point);
  out.set(kernel().shorts.subarray(SHORTS / 2, SHORTS / 2 + point.length), at);
  return scale;
}

/** Adds a point that `toShorts` has written to `sum`. */
export function addShorts(sum: Float32Array, shorts: Int16Array, scale: number): void {
  const memory = kernel();
  memory.floats.set(sum, FLOATS / 4);
  memory.shorts.set(shorts, SHORTS / 2);
  memory.exports.subtract(FLOATS, FLOATS + sum.byteLength, SHORTS, -scale);
  sum.set(memory.floats.subarray(FLOATS / 4, FLOATS / 4 + sum.length));
}

/** The centers of the partitions. Centroid c is `scales[c]` times row c of `shorts`. */
export class Centroids {
  readonly shorts: Int16Array;
  readonly scales: Float32Array;
  readonly count: number;
  readonly width: number;
  readonly squaredNorms: Float32Array;
  /** The first dimensions. After the rotation they are a fair sample of all. */
  readonly #headWidth: number;
  #blocks: Int16Array | undefined;

  constructor(shorts: Int16Array, scales: Float32Array) {
    this.shorts = shorts;
    this.scales = scales;
    this.count = scales.length;
    this.width = shorts.length / scales.length;
    this.#headWidth = this.width <= 512 ? 128 : 256;
    this.squaredNorms = this.#squaredNorms(this.width);
  }

  /** The dot product of a point with each centroid. */
  dots(point: Float32Array): Float32Array {
    const scale = loadShorts(point);
    const ints = this.#multiply(0, this.count);
    const { scales } = this;
    const dots = new Float32Array(this.count);
    for (let c = 0; c < dots.length; c++) dots[c] = (ints[RESULTS / 4 + c] as number) * scale * (scales[c] as number);
    return dots;
  }

  /** Nearly always the nearest centroid, and always the same one. */
  nearest(point: Float32Array): number {
    return this.#nearest(loadShorts(point));
  }

  /** For the result of `toShorts`. */
  nearestToShorts(shorts: Int16Array, scale: number): number {
    kernel().shorts.set(shorts, SHORTS / 2);
    return this.#nearest(scale);
  }

  /** Leaves `point` minus centroid c in the kernel's floats. Returns the largest magnitude in it. */
  subtract(point: Float32Array, c: number): number {
    const memory = kernel();
    const centroid = memory.addressOf(this.shorts) + 2 * c * this.width;
    memory.floats.set(point, FLOATS / 4);
    return memory.exports.subtract(FLOATS, FLOATS + point.byteLength, centroid, this.scales[c] as number);
  }

  #nearest(scale: number): number {
    const memory = kernel();
    const { scales, squaredNorms } = this;
    const blocks = memory.addressOf((this.#blocks ??= this.#toBlocks()));
    memory.floats.fill(Number.POSITIVE_INFINITY, RESULTS / 4, RESULTS / 4 + LANES);
    memory.exports.shortlist(SHORTS, SHORTS + 2 * this.#headWidth, blocks, this.count, -2 * scale, RESULTS);
    for (let lane = 0; lane < LANES; lane++) {
      laneScores[lane] = memory.floats[RESULTS / 4 + lane] as number;
      laneCentroids[lane] = (memory.ints[RESULTS / 4 + LANES + lane] as number) + lane;
    }
    let best = 0;
    let least = Number.POSITIVE_INFINITY;
    for (const lane of lowest(laneScores, LANES, SHORTLIST)) {
      const c = laneCentroids[lane] as number;
      const product = this.#multiply(c, 1)[RESULTS / 4] as number;
      const score = (squaredNorms[c] as number) - 2 * scale * (scales[c] as number) * product;
      if (score >= least) continue;
      best = c;
      least = score;
    }
    return best;
  }

  /** The first dimensions, in the layout of the kernel's `shortlist`. */
  #toBlocks(): Int16Array {
    const blockWords = LANES * (2 + this.#headWidth / 2);
    const words = new Int32Array(Math.ceil(this.count / LANES) * blockWords);
    const [floats, pairs] = [
      new Float32Array(words.buffer),
      new Int32Array(this.shorts.buffer, this.shorts.byteOffset),
    ];
    const norms = this.#squaredNorms(this.#headWidth);
    for (let c = 0; c < Math.ceil(this.count / LANES) * LANES; c++) {
      const at = Math.floor(c / LANES) * blockWords + (c % LANES);
      floats[at] = norms[c] ?? Number.POSITIVE_INFINITY;
      floats[at + LANES] = this.scales[c] ?? 0;
      for (let i = 0; c < this.count && i < this.#headWidth / 2; i++)
        words[at + LANES * (2 + i)] = pairs[(c * this.width) / 2 + i] as number;
    }
    return new Int16Array(words.buffer);
  }

  #multiply(first: number, count: number): Int32Array {
    const memory = kernel();
    const rows = memory.addressOf(this.shorts) + 2 * first * this.width;
    memory.exports.dots(SHORTS, rows, count, 2 * this.width, RESULTS);
    return memory.ints;
  }

  #squaredNorms(dimensions: number): Float32Array {
    const memory = kernel();
    const rows = memory.addressOf(this.shorts);
    return this.scales.map((scale, c) => {
      const row = rows + 2 * c * this.width;
      memory.exports.dots(row, row, 1, 2 * dimensions, RESULTS);
      return (memory.ints[RESULTS / 4] as number) * scale * scale;
    });
  }
}
