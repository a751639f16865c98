/**
 * Assigns a vector to the partition of its nearest centroid, and reduces the rest to a *code*: one sign bit for each
 * dimension, and two floats. A code gives an unbiased estimate of the distance to any query.
 * Source  Gao & Long 2024, "RaBitQ", sections 3.2 and 3.3.
 *
 * With the point `c + r` of a row and the point `c + d` of a query, `⟨d, r⟩ ≈ ⟨d, signs⟩ · |r|² / Σ|rᵢ|`, and
 *
 *                     the partition's base      the code's offset      the rest
 *     distance²       |d|²                      |r|²                   −2⟨d, r⟩
 *     −inner product  −⟨query, center + c⟩      −⟨center + c, r⟩       −⟨d, r⟩
 */
import { ByteReader, ByteWriter } from "../../../base/bytes.ts";
import { dot } from "../vector-distances.ts";
import { Centroids } from "./centroids.ts";
import { CODES, CODES_BYTES, FLOATS, kernel, PLANES, RESULTS, SHORTS } from "./kernel.ts";
import { type IndexMetric, VectorSpace, widthOf } from "./vector-space.ts";

/** The error of `⟨d, r⟩` has a standard deviation of 0.77 `|d| |r| / √width` (section 3.2.2). This is 2.6 of them. */
const ERROR_MAX = 2;

const bytesOf = ({ buffer, byteOffset, byteLength }: Float32Array | Int16Array): Uint8Array =>
  new Uint8Array(buffer, byteOffset, byteLength);

export class Quantizer {
  readonly space: VectorSpace;
  readonly centroids: Centroids;
  readonly codeBytes: number;
  /** The result of `encode`. */
  readonly code: Uint8Array;
  readonly #floats: Float32Array;
  readonly #points: Float32Array[] = [];
  /** For the inner product: `⟨center, c⟩` for each centroid. */
  readonly #alongCenter: Float32Array | undefined;
  /** The code of each centroid, as a residual from the origin. */
  #centroidCodes: Int16Array | undefined;

  constructor(space: VectorSpace, centroids: Centroids) {
    this.space = space;
    this.centroids = centroids;
    this.codeBytes = space.width / 8 + 8;
    this.code = new Uint8Array(this.codeBytes);
    this.#floats = new Float32Array(this.code.buffer, space.width / 8);
    const along = space.metric === "<#>" ? centroids.dotsOf(space.center) : undefined;
    this.#alongCenter = along && centroids.scales.map((_, c) => along(c));
  }

  /** Numbers are little-endian, as in a stored vector. */
  toBytes(): Uint8Array {
    const { mean, radius } = this.space;
    const { count, scales, shorts } = this.centroids;
    const out = new ByteWriter(shorts.byteLength).varint(mean.length).varint(count);
    for (const part of [Float32Array.of(radius), mean, scales, shorts]) out.raw(bytesOf(part));
    return out.finish();
  }

  static fromBytes(bytes: Uint8Array, metric: IndexMetric): Quantizer {
    const input = new ByteReader(bytes);
    const [dimensions, count] = [input.varint(), input.varint()];
    const take = (length: number): ArrayBuffer => new Uint8Array(input.raw(length)).buffer;
    const [radius = 1] = new Float32Array(take(4));
    const space = new VectorSpace(metric, new Float32Array(take(4 * dimensions)), radius);
    const scales = new Float32Array(take(4 * count));
    return new Quantizer(space, new Centroids(new Int16Array(take(2 * count * widthOf(dimensions))), scales));
  }

  /** The work of `encode`, in the unit of `Budget`. */
  get encodingWork(): number {
    return 16 * this.centroids.count + 20 * this.space.width;
  }

  /** Sets `code`, and returns the partition. undefined: the vector has no point. */
  encode(items: Float32Array): number | undefined {
    let found: number | undefined;
    this.encodeAll([items], (_, partition) => (found = partition));
    return found;
  }

  /** Up to `centroids.batchSize` vectors. `take` gets the position of each with a point, and sees its `code`. */
  encodeAll(vectors: readonly (Float32Array | undefined)[], take: (i: number, partition: number) => void): void {
    const { space, centroids } = this;
    const points: Float32Array[] = [];
    const positions: number[] = [];
    for (const [i, items] of vectors.entries()) {
      const point = (this.#points[points.length] ??= new Float32Array(space.width));
      if (items === undefined || !space.toPoint(items, point)) continue;
      points.push(point);
      positions.push(i);
    }
    for (const [n, partition] of centroids.nearest(points).entries()) {
      const point = points[n] as Float32Array;
      this.#encodeResidual(point, partition);
      if (space.metric === "<#>") this.#floats[0] = this.#productOffset(point, partition);
      take(positions[n] as number, partition);
    }
  }

  /** Sets `code`, with the offset of a distance. */
  #encodeResidual(point: Float32Array, partition: number): void {
    this.centroids.subtract(point, partition);
    const { bytes, exports } = kernel();
    exports.signs(FLOATS, FLOATS + point.byteLength, RESULTS);
    this.code.set(bytes.subarray(RESULTS, RESULTS + this.codeBytes));
    const magnitudes = this.#floats[1] as number;
    const factor = magnitudes > 0 ? -(this.#floats[0] as number) / magnitudes : 0;
    this.#floats[1] = this.space.metric === "<#>" ? factor : 2 * factor;
  }

  #productOffset(point: Float32Array, partition: number): number {
    const { center, width } = this.space;
    const { shorts, scales } = this.centroids;
    let sum = 0;
    for (let i = 0; i < width; i++) {
      const centroid = (scales[partition] as number) * (shorts[partition * width + i] as number);
      sum -= ((center[i] as number) + centroid) * ((point[i] as number) - centroid);
    }
    return sum;
  }

  /**
   * Returns the base of a partition, which is the score of its centroid, as long as nothing else uses the kernel. For
   * the inner product it lacks a constant.
   */
  basesOf(query: Float32Array): (partition: number) => number {
    const { squaredNorms } = this.centroids;
    const [dotWith, along, squares] = [this.centroids.dotsOf(query), this.#alongCenter, dot(query, query)];
    return along === undefined
      ? (c) => squares + (squaredNorms[c] as number) - 2 * dotWith(c)
      : (c) => -dotWith(c) - (along[c] as number);
  }

  /** For each partition, a score that is nearly always below its base. It reads only the centroids' codes. */
  boundsOf(query: Float32Array): Float32Array {
    const { count, squaredNorms } = this.centroids;
    const memory = kernel();
    const [squares, isProduct] = [dot(query, query), this.space.metric === "<#>"];
    const codes = memory.addressOf((this.#centroidCodes ??= this.#encodeCentroids()));
    memory.floats.set(query, FLOATS / 4);
    const step = this.#loadPlanes(memory.exports.subtract(FLOATS, FLOATS + query.byteLength, SHORTS, 0));
    memory.exports.estimate(PLANES, codes, count, this.codeBytes - 8, isProduct ? 0 : squares, step, RESULTS);
    const bounds = memory.floats.slice(RESULTS / 4, RESULTS / 4 + count);
    const margin = (isProduct ? 1 : 2) * ERROR_MAX * Math.sqrt(squares / query.length);
    for (let c = 0; c < count; c++) bounds[c] = (bounds[c] as number) - margin * Math.sqrt(squaredNorms[c] as number);
    return bounds;
  }

  #encodeCentroids(): Int16Array {
    const codes = new Uint8Array(this.centroids.count * this.codeBytes);
    const [origin, along] = [new Float32Array(this.space.width), this.#alongCenter];
    for (let c = 0; c < this.centroids.count; c++) {
      this.#encodeResidual(origin, c);
      this.#floats[1] = -(this.#floats[1] as number); // the signs are those of −c
      if (along !== undefined) this.#floats[0] = -(along[c] as number);
      codes.set(this.code, c * this.codeBytes);
    }
    return new Int16Array(codes.buffer);
  }

  /** Rounds the kernel's floats, whose largest magnitude is given. Returns half the distance between two levels. */
  #loadPlanes(largest: number): number {
    const step = largest / 15;
    kernel().exports.planes(FLOATS, FLOATS + 4 * this.space.width, step > 0 ? 1 / step : 0, PLANES);
    return step;
  }

  /** Writes the estimated scores of consecutive codes of one partition at `at`. */
  estimate(
    query: Float32Array,
    partition: number,
    base: number,
    codes: Uint8Array,
    out: Float32Array,
    at: number,
  ): void {
    const step = this.#loadPlanes(this.centroids.subtract(query, partition));
    const { bytes, floats, exports } = kernel();
    const { codeBytes } = this;
    const partBytes = Math.floor(CODES_BYTES / codeBytes) * codeBytes;
    for (let from = 0; from < codes.length; from += partBytes) {
      const part = codes.subarray(from, from + partBytes);
      const count = part.length / codeBytes;
      bytes.set(part, CODES);
      exports.estimate(PLANES, CODES, count, codeBytes - 8, base, step, RESULTS);
      out.set(floats.subarray(RESULTS / 4, RESULTS / 4 + count), at + from / codeBytes);
    }
  }
}
