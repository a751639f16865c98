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
import { CODES, CODES_BYTES, FLOATS, kernel, PLANES, RESULTS } from "./kernel.ts";
import { type IndexMetric, VectorSpace, widthOf } from "./vector-space.ts";

const bytesOf = ({ buffer, byteOffset, byteLength }: Float32Array | Int16Array): Uint8Array =>
  new Uint8Array(buffer, byteOffset, byteLength);

export class Quantizer {
  readonly space: VectorSpace;
  readonly centroids: Centroids;
  readonly codeBytes: number;
  /** The result of `encode`. */
  readonly code: Uint8Array;
  readonly #floats: Float32Array;
  readonly #point: Float32Array;
  /** For the inner product: `⟨center, c⟩` for each centroid. */
  readonly #alongCenter: Float32Array | undefined;

  constructor(space: VectorSpace, centroids: Centroids) {
    this.space = space;
    this.centroids = centroids;
    this.codeBytes = space.width / 8 + 8;
    this.code = new Uint8Array(this.codeBytes);
    this.#floats = new Float32Array(this.code.buffer, space.width / 8);
    this.#point = new Float32Array(space.width);
    this.#alongCenter = space.metric === "<#>" ? centroids.dots(space.center) : undefined;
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
    const { space, centroids, code } = this;
    const point = this.#point;
    if (!space.toPoint(items, point)) return undefined;
    const partition = centroids.nearest(point);
    centroids.subtract(point, partition);
    const { bytes, exports } = kernel();
    exports.signs(FLOATS, FLOATS + point.byteLength, RESULTS);
    code.set(bytes.subarray(RESULTS, RESULTS + code.length));
    const squares = this.#floats[0] as number;
    const magnitudes = this.#floats[1] as number;
    const factor = magnitudes > 0 ? -squares / magnitudes : 0;
    const isProduct = space.metric === "<#>";
    this.#floats[0] = isProduct ? this.#productOffset(point, partition) : squares;
    this.#floats[1] = isProduct ? factor : 2 * factor;
    return partition;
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

  /** The base of each partition, which is the score of its centroid. For the inner product it lacks a constant. */
  basesOf(query: Float32Array): Float32Array {
    const { squaredNorms } = this.centroids;
    const [bases, along, squares] = [this.centroids.dots(query), this.#alongCenter, dot(query, query)];
    for (let c = 0; c < bases.length; c++) {
      const product = bases[c] as number;
      bases[c] =
        along === undefined ? squares + (squaredNorms[c] as number) - 2 * product : -product - (along[c] as number);
    }
    return bases;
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
    const step = this.centroids.subtract(query, partition) / 15;
    const { bytes, floats, exports } = kernel();
    const { codeBytes } = this;
    exports.planes(FLOATS, FLOATS + 4 * query.length, step > 0 ? 1 / step : 0, PLANES);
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
