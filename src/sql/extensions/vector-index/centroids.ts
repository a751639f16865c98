/** Points with 16 bits for each dimension, whose dot products are exact and twice as fast as those of floats. */
import { FLOATS, kernel, PAGE, PLANES, SHORTS } from "./kernel.ts";
import { lowest } from "./lowest.ts";

/** The norm of the integers. A dot product then fits 31 bits. */
const NORM = 32_000;
/** The centroids that are nearest in the first dimensions, and are then compared in all. */
const SHORTLIST = 6;
const LANES = 16;
/** The words that the kernel's `shortlist` has for each point. */
const LANE_WORDS = 4 * LANES;
const BATCH_MAX = 32;
const laneScores = new Float32Array(LANES);

/** Leaves the integers of a point in the kernel's memory, after `n` others. Returns the factor that restores it. */
function loadShorts(point: Float32Array, n = 0): number {
  const { floats, exports } = kernel();
  floats.set(point, FLOATS / 4);
  return exports.shorts(FLOATS, FLOATS + point.byteLength, NORM, SHORTS + 2 * n * point.length) / NORM;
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
  /** The most points of one call. Together they cost far less than one by one. */
  readonly batchSize: number;
  /** The first dimensions. After the rotation they are a fair sample of all. */
  readonly #headWidth: number;
  #blocks: Int16Array | undefined;

  constructor(shorts: Int16Array, scales: Float32Array) {
    this.shorts = shorts;
    this.scales = scales;
    this.count = scales.length;
    this.width = shorts.length / scales.length;
    this.batchSize = Math.min(BATCH_MAX, 2 * Math.floor(PAGE / 4 / this.width));
    this.#headWidth = this.width <= 512 ? 128 : 256;
    this.squaredNorms = this.#squaredNorms(this.width);
  }

  /** Returns the dot product of a point with centroid c, as long as nothing else uses the kernel. */
  dotsOf(point: Float32Array): (c: number) => number {
    const scale = loadShorts(point);
    return (c) => this.#multiply(0, c) * scale * (this.scales[c] as number);
  }

  /** For each point, nearly always the nearest centroid, and always the same one. */
  nearest(points: readonly Float32Array[]): number[] {
    return this.#nearest(points.map(loadShorts));
  }

  /** For consecutive results of `toShorts`. */
  nearestToShorts(shorts: Int16Array, scales: Float32Array): number[] {
    kernel().shorts.set(shorts, SHORTS / 2);
    return this.#nearest([...scales]);
  }

  /** Leaves `point` minus centroid c in the kernel's floats. Returns the largest magnitude in it. */
  subtract(point: Float32Array, c: number): number {
    const memory = kernel();
    const centroid = memory.addressOf(this.shorts) + 2 * c * this.width;
    memory.floats.set(point, FLOATS / 4);
    return memory.exports.subtract(FLOATS, FLOATS + point.byteLength, centroid, this.scales[c] as number);
  }

  #nearest(scales: readonly number[]): number[] {
    if (scales.length === 0) return [];
    const memory = kernel();
    const blocks = memory.addressOf((this.#blocks ??= this.#toBlocks()));
    for (let n = 0, at = PLANES / 4; n < scales.length; n++, at += LANE_WORDS) {
      memory.floats.fill(Number.POSITIVE_INFINITY, at, at + LANES);
      memory.floats[at + 3 * LANES] = -2 * (scales[n] as number);
    }
    const end = PLANES + 4 * LANE_WORDS * scales.length;
    memory.exports.shortlist(SHORTS, 2 * this.width, 2 * this.#headWidth, blocks, this.count, PLANES, end);
    return scales.map((scale, n) => this.#bestOfLanes(n, scale));
  }

  #bestOfLanes(n: number, scale: number): number {
    const memory = kernel();
    const { scales, squaredNorms } = this;
    const at = PLANES / 4 + n * LANE_WORDS;
    for (let lane = 0; lane < LANES; lane++) laneScores[lane] = memory.floats[at + lane] as number;
    let best = 0;
    let least = Number.POSITIVE_INFINITY;
    for (const lane of lowest(laneScores, LANES, SHORTLIST)) {
      const c = (memory.ints[at + LANES + lane] as number) + lane;
      const product = this.#multiply(n, c);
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

  /** The integers of point n in the kernel's memory, times those of centroid c. */
  #multiply(n: number, c: number): number {
    const memory = kernel();
    const bytes = 2 * this.width;
    return memory.exports.dot(SHORTS + n * bytes, memory.addressOf(this.shorts) + c * bytes, bytes);
  }

  #squaredNorms(dimensions: number): Float32Array {
    const memory = kernel();
    const rows = memory.addressOf(this.shorts);
    return this.scales.map((scale, c) => {
      const row = rows + 2 * c * this.width;
      return memory.exports.dot(row, row, 2 * dimensions) * scale * scale;
    });
  }
}
