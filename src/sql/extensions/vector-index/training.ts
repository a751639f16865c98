/**
 * Finds the centroids of an index: k-means on a sample of its vectors.
 * Source  Lloyd 1982, "Least squares quantization in PCM".
 */
import { Prng } from "../../../base/prng.ts";
import { addShorts, Centroids, toShorts } from "./centroids.ts";
import { Quantizer } from "./quantizer.ts";
import { type IndexMetric, normalizerOf, VectorSpace, widthOf } from "./vector-space.ts";

/** For fewer vectors, an exact scan takes a few milliseconds. */
export const INDEXED_VECTORS_MIN = 2_000;
const PARTITIONS_MAX = 4_096;
const SAMPLES_PER_PARTITION = 16;
/** If memory limits the sample, there are fewer partitions. */
const SAMPLES_PER_PARTITION_MIN = 4;
/** Enough for the mean and the radius. */
const MEAN_SAMPLES = 1_000;
const THINNING = 0.9;
const ROUNDS = 4;
/** The vectors between two pauses. */
const STEP = 32;

const partitionsFor = (vectors: number): number =>
  Math.round(Math.min(PARTITIONS_MAX, 4 * Math.sqrt(vectors), vectors / 32));

/** With the copy that training makes. */
const bytesOf = (items: Float32Array): number => 200 + items.byteLength + 2 * widthOf(items.length);

/** A uniform sample of an unknown number of vectors. Its rate falls as more arrive. */
export class VectorSample {
  readonly #metric: IndexMetric;
  readonly #bytesMax: number;
  readonly #random = new Prng(1);
  #vectors: Float32Array[] = [];
  #bytes = 0;
  #rate = 1;

  constructor(metric: IndexMetric, bytesMax: number) {
    this.#metric = metric;
    this.#bytesMax = bytesMax;
  }

  /** Chooses some of the rows. `vectorsOf` returns the vectors of those that have one. */
  async offer<T>(
    rows: readonly T[],
    vectorsOf: (rows: readonly T[]) => Promise<readonly Float32Array[]>,
  ): Promise<void> {
    for (const items of await vectorsOf(rows.filter(() => this.#random.chance(this.#rate)))) {
      if (!Number.isFinite(normalizerOf(this.#metric, items))) continue;
      this.#vectors.push(items);
      this.#bytes += bytesOf(items);
    }
    const wanted = (): number => SAMPLES_PER_PARTITION * partitionsFor(this.#vectors.length / this.#rate);
    while (this.#vectors.length > Math.max(2 * INDEXED_VECTORS_MIN, wanted()) || this.#bytes > this.#bytesMax) {
      this.#rate *= THINNING;
      this.#vectors = this.#vectors.filter(() => this.#random.chance(THINNING));
      this.#bytes = this.#vectors.reduce((sum, items) => sum + bytesOf(items), 0);
    }
  }

  /** Yields where the caller may pause. undefined: there are too few vectors. */
  *train(): Generator<void, Quantizer | undefined> {
    // A column without a type modifier may have other dimensions too.
    const [vectors = []] = [...Map.groupBy(this.#vectors, ({ length }) => length).values()].sort(
      (a, b) => b.length - a.length,
    );
    const total = vectors.length / this.#rate;
    if (total < INDEXED_VECTORS_MIN) return undefined;
    const space = yield* spaceOf(this.#metric, this.#random.shuffle(vectors).slice(0, MEAN_SAMPLES));
    const points = yield* pointsOf(space, vectors);
    const count = Math.min(partitionsFor(total), Math.floor(points.scales.length / SAMPLES_PER_PARTITION_MIN));
    if (count === 0) return undefined;
    let centroids = new Centroids(points.shorts.slice(0, count * space.width), points.scales.slice(0, count));
    for (let round = 0; round < ROUNDS; round++) centroids = yield* improved(centroids, points);
    return new Quantizer(space, centroids);
  }
}

function* spaceOf(metric: IndexMetric, vectors: readonly Float32Array[]): Generator<void, VectorSpace> {
  const sums = new Float64Array(vectors[0]?.length ?? 0);
  const squares = new Float64Array(sums.length);
  for (const [n, items] of vectors.entries()) {
    const factor = normalizerOf(metric, items);
    for (let i = 0; i < sums.length; i++) {
      const item = (items[i] as number) * factor;
      sums[i] = (sums[i] as number) + item;
      squares[i] = (squares[i] as number) + item * item;
    }
    if (n % STEP === 0) yield;
  }
  const mean = sums.map((sum) => sum / vectors.length);
  const variance = mean.reduce((sum, item, i) => sum + (squares[i] as number) / vectors.length - item * item, 0);
  const radius = Math.fround(Math.sqrt(variance));
  return new VectorSpace(metric, new Float32Array(mean), radius > 0 && Number.isFinite(radius) ? radius : 1);
}

type Points = Pick<Centroids, "shorts" | "scales">;

function* pointsOf(space: VectorSpace, vectors: readonly Float32Array[]): Generator<void, Points> {
  const [shorts, scales] = [new Int16Array(vectors.length * space.width), new Float32Array(vectors.length)];
  const point = new Float32Array(space.width);
  let count = 0;
  for (const items of vectors) {
    if (space.toPoint(items, point)) scales[count] = toShorts(point, shorts, count++ * space.width);
    if (count % STEP === 0) yield;
  }
  return { shorts, scales: scales.subarray(0, count) };
}

/** Moves each centroid to the mean of its points. */
function* improved(centroids: Centroids, points: Points): Generator<void, Centroids> {
  const { count, width, batchSize } = centroids;
  const [sums, sizes] = [new Float32Array(count * width), new Int32Array(count)];
  for (let first = 0; first < points.scales.length; first += batchSize) {
    const shorts = points.shorts.subarray(first * width, (first + batchSize) * width);
    const scales = points.scales.subarray(first, first + batchSize);
    for (const [n, c] of centroids.nearestToShorts(shorts, scales).entries()) {
      const point = shorts.subarray(n * width, (n + 1) * width);
      addShorts(sums.subarray(c * width, (c + 1) * width), point, scales[n] as number);
      sizes[c] = (sizes[c] as number) + 1;
    }
    yield;
  }
  const [shorts, scales] = [centroids.shorts.slice(), centroids.scales.slice()];
  for (const [c, size] of sizes.entries()) {
    if (size > 0) scales[c] = toShorts(sums.subarray(c * width, (c + 1) * width), shorts, c * width) / size;
    if (c % STEP === 0) yield;
  }
  return new Centroids(shorts, scales);
}
