/**
 * Restores the redundancy of unreferenced blobs while a backup holds them (`holds.ts`). They may be the contents of
 * deleted files, which the next increment needs. No row tells their owners about them, so the nodes that still have a
 * piece ask the owners to fetch theirs.
 * Leaves  when this runs, and the deletion of these blobs, to `upkeep.ts`. Its task calls `note` and `repair`.
 *
 * held-repair/adds-only. No piece is deleted here, and none is added while a blob has all its copies or all its shards
 *     on different nodes that stay. A blob keeps its form, unless the cluster has too few nodes for the layout.
 * held-repair/once-per-loss. A node repairs a blob once after each event that can lose pieces: a new slot table, the
 *     restart of a node, which may have a new disk, and a disk failure. Otherwise it does so only while it is drained.
 *     Nodes delete orphans at different times, so without this rule they would restore each other's forever.
 *
 * Example: a file of a 2+1 bucket is written after one increment, and deleted before the next.
 *     Node 1 dies, and the slot table omits it. Node 2 finds its shard unreferenced, and that no node has shard 0.
 *     It asks the new owner, node 4, which computes shard 0 from the other two.
 *     Node 2 dies too. The increment reads the file from nodes 3 and 4.
 */
import { AlthingError } from "../../base/errors.ts";
import type { NodeId } from "../../base/ids.ts";
import { type BlobId, blobIdText } from "../../storage/blobs/blob-id.ts";
import { BLOBS_PER_REQUEST, type BlobNodes, slotOfBlob } from "../contents/blob-nodes.ts";
import { type FetchResult, QUEUE_MAX } from "../contents/copy-fetcher.ts";
import type { LocalPieces } from "../erasure/local-pieces.ts";
import { type HeldPiece, isComplete, takeCensus } from "../erasure/piece-census.ts";
import { blobOfPiece, COPY, pieceId, shardOfTag, tagOf, tagOfPiece } from "../erasure/shard-ids.ts";
import { type ErasureLayout, shardCount } from "../erasure/shard-layout.ts";
import type { ShardNodes, ShardPlacement } from "../erasure/shard-nodes.ts";

export interface HeldRepairOptions {
  readonly nodes: Pick<BlobNodes, "self" | "fetch"> & Pick<ShardNodes, "pieces">;
  readonly placement: ShardPlacement;
  readonly pieces: Pick<LocalPieces, "open">;
  /** Stores a shard on this node. */
  readonly build: (id: BlobId) => Promise<FetchResult> | undefined;
}

/** The second audit finds the files that were deleted before their new owners had noticed them. */
const AUDITS_PER_EPOCH = 2;

export class HeldRepair {
  readonly #options: HeldRepairOptions;
  /** Pieces on this node whose blobs may lack redundancy. */
  readonly #pending = new Map<string, BlobId>();
  /** Shards that other nodes have asked this one to build. */
  readonly #requested = new Map<string, BlobId>();
  /** held-repair/once-per-loss */
  #epoch = { name: "", auditsLeft: 0, seen: new Set<string>() };
  /** Blobs of which an owner that responds lacked its piece at the last `repair`. */
  missing = 0;

  constructor(options: HeldRepairOptions) {
    this.#options = options;
  }

  get backlog(): number {
    return this.#pending.size + this.#requested.size;
  }

  /** Takes the unreferenced pieces of an audit. `epochOf` changes with each loss. Fails as `isHeld` does. */
  async note(pieces: readonly BlobId[], epochOf: () => Promise<string>, isHeld: () => Promise<boolean>): Promise<void> {
    // The epoch costs a call to each node, and most audits find no piece.
    const name = pieces.length === 0 ? this.#epoch.name : await epochOf();
    if (name !== this.#epoch.name) this.#epoch = { name, auditsLeft: AUDITS_PER_EPOCH, seen: new Set() };
    const epoch = this.#epoch;
    if (epoch.auditsLeft <= 0 && this.#staying().has(this.#options.nodes.self)) return;
    const unseen = pieces.filter((id) => !epoch.seen.has(blobIdText(id)));
    if (unseen.length > 0 && (await isHeld())) {
      for (const id of unseen) {
        epoch.seen.add(blobIdText(id));
        this.#pending.set(blobIdText(id), id);
      }
    }
    epoch.auditsLeft--;
  }

  /** Queues shards for `repair`. The sender repeats those that do not fit. */
  request(shards: readonly BlobId[]): void {
    for (const id of shards) if (this.#requested.size < QUEUE_MAX) this.#requested.set(blobIdText(id), id);
  }

  /** Asks the owners for the pieces that they lack, and builds the requested shards until `isLate`. */
  async repair(isOver: () => boolean, isLate: () => boolean): Promise<void> {
    let missing = 0;
    if (this.backlog === 0) return void (this.missing = 0);
    const store = await this.#options.pieces.open();
    for (const [text, id] of this.#pending) if (store?.find(id) === undefined) this.#pending.delete(text);
    const pending = [...this.#pending.values()];
    for (let from = 0; from < pending.length && !isOver(); from += BLOBS_PER_REQUEST)
      missing += await this.#askOwners(pending.slice(from, from + BLOBS_PER_REQUEST));
    this.missing = missing;
    for (const [text, id] of this.#requested) {
      if (isOver()) return;
      const result = store?.isIntact(id) === true ? "fetched" : await this.#options.build(id);
      this.#requested.delete(text);
      if (result === "retry" || isLate()) return; // a cause such as a full disk probably affects the others too
    }
  }

  #staying(): ReadonlySet<NodeId> {
    return new Set(this.#options.placement.eligible.map(({ id }) => id));
  }

  /** Returns their share of `missing`. */
  async #askOwners(ids: readonly BlobId[]): Promise<number> {
    const { nodes, placement } = this.#options;
    const silent = new Set<NodeId>();
    const census = await takeCensus(nodes, placement, ids.map(blobOfPiece), (node) => silent.add(node));
    const mayHaveMore = placement.eligible.some(({ id, isDead }) => !isDead && silent.has(id));
    const staying = this.#staying();
    const lacking = ids.flatMap((id, at) => {
      const held = census[at] ?? [];
      const kept = held.filter(({ node }) => staying.has(node));
      const wanted = isReadable(held) && !this.#isRedundant(blobOfPiece(id), kept) ? this.#lacking(id, held) : [];
      if (wanted.length === 0 && (isReadable(held) || !mayHaveMore)) this.#pending.delete(blobIdText(id));
      return wanted;
    });
    for (const [owner, some] of Map.groupBy(lacking, ({ node }) => node)) {
      const pieces = some.map(({ id }) => id);
      await nodes.fetch(owner, pieces).catch((error: unknown) => {
        if (!(error instanceof AlthingError)) throw error; // otherwise the next call asks again
      });
    }
    return new Set(lacking.flatMap(({ node, id }) => (silent.has(node) ? [] : [blobIdText(blobOfPiece(id))]))).size;
  }

  /** held-repair/adds-only */
  #isRedundant(blob: BlobId, held: readonly HeldPiece[]): boolean {
    const { placement } = this.#options;
    return [...byForm(held)].some(([layout, some]) => {
      if (layout === undefined) return some.length >= placement.owners(slotOfBlob(blob)).length;
      const alone = some.filter((piece) => some.every((other) => other === piece || other.node !== piece.node));
      return tagCount(alone) === shardCount(layout) || isComplete(placement, blob, layout, some);
    });
  }

  /** The owners that lack their piece of a blob, in the form of this node's piece `id` if it can be placed. */
  #lacking(id: BlobId, held: readonly HeldPiece[]): readonly { readonly node: NodeId; readonly id: BlobId }[] {
    const { placement } = this.#options;
    const blob = blobOfPiece(id);
    const slot = slotOfBlob(blob);
    const layout = shardOfTag(tagOfPiece(id))?.layout;
    const shards =
      layout === undefined
        ? []
        : placement.shardOwners(slot, layout).map((node, at) => ({ node, tag: tagOf(layout, at) }));
    const owners = shards.length > 0 ? shards : placement.owners(slot).map((node) => ({ node, tag: COPY }));
    return owners
      .filter(({ node, tag }) => !held.some((piece) => piece.node === node && piece.tag === tag))
      .map(({ node, tag }) => ({ node, id: pieceId(blob, tag) }));
  }
}

/** The key of copies is undefined. */
const byForm = (held: readonly HeldPiece[]): ReadonlyMap<ErasureLayout | undefined, readonly HeldPiece[]> =>
  Map.groupBy(held, ({ tag }) => shardOfTag(tag)?.layout);

const tagCount = (held: readonly HeldPiece[]): number => new Set(held.map(({ tag }) => tag)).size;

const isReadable = (held: readonly HeldPiece[]): boolean =>
  [...byForm(held)].some(([layout, some]) => tagCount(some) >= (layout?.dataShards ?? 1));
