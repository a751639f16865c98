/**
 * Reads a range of a blob from its shards. No row says that a blob is erasure-coded, so the reader asks all nodes for
 * their shards of it, and caches the result.
 *
 * erasure/direct-read. While the data shards of a range respond, only they are read, and nothing is decoded.
 * erasure/degraded-read. Otherwise the rows of the range are read from any k shards of one layout, and the missing
 *     cells are decoded. Each node verifies checksums, so a damaged shard counts as a missing one.
 */
import { assert } from "../../base/assert.ts";
import type { BufferPool } from "../../base/buffer-pool.ts";
import { Deferred } from "../../base/deferred.ts";
import { AlthingError, hasCode } from "../../base/errors.ts";
import type { NodeId } from "../../base/ids.ts";
import type { Clock, Timer } from "../../ports/clock.ts";
import type { Observer } from "../../ports/observer.ts";
import { type BlobId, blobIdText } from "../../storage/blobs/blob-id.ts";
import { type BlobPart, runOf } from "../contents/content-blobs.ts";
import { hedgedCall, TooFewNodes } from "../contents/hedged-calls.ts";
import { type Combine, decodingFactors } from "./reed-solomon.ts";
import { type Cell, cellsOf, paddedBytes } from "./shard-format.ts";
import { pieceId, shardOfTag, tagOf } from "./shard-ids.ts";
import { type ErasureLayout, shardCount } from "./shard-layout.ts";
import type { ShardNodes, ShardPlacement } from "./shard-nodes.ts";

export interface ShardReaderOptions {
  readonly clock: Pick<Clock, "timer" | "monotonicMs">;
  readonly observer: Observer;
  readonly nodes: Pick<ShardNodes, "read" | "pieces">;
  readonly placement: Pick<ShardPlacement, "allNodes">;
  readonly combine: Combine;
  readonly buffers: BufferPool;
}

/** The shards of one blob in one layout. */
interface Stripe {
  readonly layout: ErasureLayout;
  readonly shardBytes: number;
  /** A node with an intact shard, by index. Late responses add to it. */
  readonly holders: Map<number, NodeId>;
  /** Shards whose last read has failed or was slow. They are tried last. */
  readonly suspects: Set<number>;
}

/** The bytes of a shard from `from` on. */
interface ShardRange {
  readonly index: number;
  readonly from: number;
  readonly bytes: Uint8Array;
}

const HEDGE_MS = 500;
/** How long a read that could start with parity shards waits for the nodes with the other data shards. */
const GRACE_MS = 20;
const CACHE_MS = 10_000;
const CACHE_MAX = 4_096;

export class ShardReader {
  readonly #options: ShardReaderOptions;
  readonly #stripes = new Map<string, { readonly stripe: Promise<Stripe>; readonly atMs: number }>();
  /** Runs of blobs in which the last lookup has found shards. */
  readonly #codedRuns = new Set<string>();
  /** Consecutive degraded reads usually have the same shards. */
  #decoding = { key: "", factors: decodingFactors([]) };

  constructor(options: ShardReaderOptions) {
    this.#options = options;
  }

  /** Whether shards should be tried before copies. */
  isLikelyCoded(id: BlobId): boolean {
    return this.#codedRuns.size > 0 && this.#codedRuns.has(runOf(id));
  }

  /** At most 1 MiB; less at the end of the blob. Fails with NOT_FOUND, DATA_CORRUPT, and as calls to nodes do. */
  async read(part: BlobPart): Promise<Uint8Array> {
    for (let isRetry = false; ; isRetry = true) {
      const stripe = await this.#stripeOf(part.id);
      try {
        return await this.#read(stripe, part);
      } catch (error) {
        if (!(error instanceof TooFewNodes)) throw error;
        this.#stripes.delete(blobIdText(part.id)); // the shards may have moved
        if (isRetry) throw errorOf(part.id, error.reasons);
      }
    }
  }

  #stripeOf(id: BlobId): Promise<Stripe> {
    const key = blobIdText(id);
    const atMs = this.#options.clock.monotonicMs();
    const known = this.#stripes.get(key);
    if (known !== undefined && atMs - known.atMs < CACHE_MS) return known.stripe;
    const stripe = this.#locate(id);
    this.#stripes.set(key, { stripe, atMs });
    stripe.then(
      () => this.#codedRuns.add(runOf(id)),
      () => this.#stripes.delete(key) && this.#codedRuns.delete(runOf(id)),
    );
    for (const cache of [this.#stripes, this.#codedRuns]) {
      const [oldest = ""] = cache.keys();
      if (cache.size > CACHE_MAX) cache.delete(oldest);
    }
    return stripe;
  }

  /** Resolves as soon as the blob is readable, so a node that hangs does not delay it. */
  async #locate(id: BlobId): Promise<Stripe> {
    const { clock, nodes, placement } = this.#options;
    const stripes = new Map<ErasureLayout, Stripe>();
    const reasons: unknown[] = [];
    const found = new Deferred<Stripe | undefined>();
    let readable: Stripe | undefined;
    let grace: Timer | undefined;
    const ask = async (node: NodeId): Promise<void> => {
      for (const { tag, bytes, state } of (await nodes.pieces(node, [id])).pieces[0] ?? []) {
        const shard = shardOfTag(tag);
        if (shard === undefined) continue;
        if (state === "damaged") {
          reasons.push(new AlthingError("DATA_CORRUPT", `Cannot read a shard: it is damaged on node ${node}`));
          continue;
        }
        const { layout, index } = shard;
        const stripe = stripes.get(layout) ?? { layout, shardBytes: bytes, holders: new Map(), suspects: new Set() };
        stripes.set(layout, stripe);
        stripe.holders.set(index, node);
        if (stripe.holders.size < layout.dataShards) continue;
        const dataCount = [...stripe.holders.keys()].filter((one) => one < layout.dataShards).length;
        if (dataCount === layout.dataShards) found.resolve(stripe);
        else if (readable === undefined) grace = clock.timer(GRACE_MS, () => found.resolve(stripe));
        readable = stripe;
      }
    };
    const responses = placement.allNodes.map((node) => ask(node).catch((error: unknown) => reasons.push(error)));
    void Promise.all(responses).then(() => found.resolve(readable));
    const stripe = await found.promise;
    grace?.cancel();
    if (stripe === undefined) throw errorOf(id, reasons);
    return stripe;
  }

  async #read(stripe: Stripe, { id, from, to }: BlobPart): Promise<Uint8Array> {
    const { clock, buffers } = this.#options;
    const { layout, shardBytes, holders, suspects } = stripe;
    const padded = paddedBytes(layout.dataShards, shardBytes);
    const end = Math.min(to, padded);
    const cells = cellsOf(layout.dataShards, shardBytes, from, end);
    if (cells.length === 0) return new Uint8Array(0);
    const mayHavePadding = end > padded - layout.dataShards;
    const inFlight = new Set<number>();
    /** Reads the part of a shard that is in the rows of these cells. */
    const readShard = async (index: number, some: readonly Cell[]): Promise<ShardRange> => {
      const start = Math.min(...some.map(({ shardFrom }) => shardFrom));
      const stop = mayHavePadding ? shardBytes : Math.max(...some.map((cell) => cell.shardFrom + cell.length));
      const node = holders.get(index);
      assert(node !== undefined, "only located shards are read", { index });
      inFlight.add(index);
      const bytes = await this.#options.nodes.read(node, pieceId(id, tagOf(layout, index)), start, stop);
      if (bytes.length !== stop - start)
        throw new AlthingError("DATA_CORRUPT", `Cannot read a shard: it is too short on node ${node}`);
      inFlight.delete(index);
      suspects.delete(index);
      return { index, from: start, bytes };
    };
    const byShard = [...Map.groupBy(cells, ({ index }) => index)];
    const direct = (): Promise<readonly ShardRange[]> =>
      Promise.all(byShard.map(([index, some]) => readShard(index, some))); // erasure/direct-read
    const degraded = (): Promise<readonly ShardRange[]> => {
      for (const index of inFlight) suspects.add(index);
      const rank = (index: number): number => (suspects.has(index) ? shardCount(layout) : 0) + index;
      const order = [...holders.keys()].sort((a, b) => rank(a) - rank(b));
      const needed = layout.dataShards; // erasure/degraded-read
      const call = (index: number): Promise<ShardRange> => readShard(index, cells);
      return hedgedCall({ clock, nodes: order, concurrency: needed, needed, hedgeMs: HEDGE_MS, call });
    };
    const isWhole = byShard.every(([index]) => holders.has(index) && !suspects.has(index));
    const ways = isWhole ? [direct, degraded] : [degraded];
    const calls = { clock, nodes: ways, concurrency: 1, needed: 1, hedgeMs: HEDGE_MS };
    const [ranges = []] = await hedgedCall({ ...calls, call: (way) => way() });
    const target = buffers.acquire(end - from);
    this.#assemble(cells, ranges, target, from);
    const padding = mayHavePadding ? (ranges[0]?.bytes.at(-1) ?? 0) : 0;
    for (const { bytes } of ranges) buffers.release(bytes);
    return target.subarray(0, Math.max(0, padded - padding - from));
  }

  #assemble(cells: readonly Cell[], unsorted: readonly ShardRange[], target: Uint8Array, from: number): void {
    const { combine, observer } = this.#options;
    const ranges = unsorted.toSorted((a, b) => a.index - b.index);
    let decodedBytes = 0;
    for (const { index, blobFrom, shardFrom, length } of cells) {
      const cellIn = (range: ShardRange): Uint8Array =>
        range.bytes.subarray(shardFrom - range.from, shardFrom - range.from + length);
      const into = target.subarray(blobFrom - from, blobFrom - from + length);
      const own = ranges.find((range) => range.index === index);
      if (own !== undefined) into.set(cellIn(own));
      else {
        combine(this.#factorsOf(ranges)[index] ?? [], ranges.map(cellIn), into);
        decodedBytes += length;
      }
    }
    if (decodedBytes > 0) observer.observe({ type: "shards-decoded", bytes: decodedBytes });
  }

  #factorsOf(ranges: readonly ShardRange[]): readonly (readonly number[])[] {
    const present = ranges.map(({ index }) => index);
    const key = present.join();
    if (this.#decoding.key !== key) this.#decoding = { key, factors: decodingFactors(present) };
    return this.#decoding.factors;
  }
}

/** A node that did not respond may have another shard, so its error comes first. */
function errorOf(id: BlobId, nested: readonly unknown[]): unknown {
  const reasons = nested.flatMap((reason) => (reason instanceof TooFewNodes ? reason.reasons : [reason]));
  return (
    reasons.find((reason) => !hasCode(reason, "NOT_FOUND") && !hasCode(reason, "DATA_CORRUPT")) ??
    reasons.find((reason) => hasCode(reason, "DATA_CORRUPT")) ??
    new AlthingError("NOT_FOUND", `Cannot read blob ${blobIdText(id)}: too few shards exist`)
  );
}
