/**
 * The part of a node's upkeep that concerns erasure-coded blobs. Encoding, repair, rebalancing and a change of policy
 * are the same two steps: each node builds the shards that it owns and lacks, and deletes the pieces that it does not
 * own. There is no coordinator and no record of progress, so after a crash the next audit continues.
 * Leaves  when this runs, garbage, and blobs that should be copies to `upkeep/upkeep.ts`. Its task makes all calls, so
 *         no shard appears on this node during an audit.
 * Source  design/files.md#erasure-coding.
 *
 * erasure/delete-after-complete. A node deletes a piece of a referenced blob only after it has marked the piece as
 *     leaving, and has then seen all k+m shards, or all copies, on their owners: durable, intact and not leaving. So a
 *     complete form always exists, even if nodes disagree on the policy. The deletion with the latest mark relies on
 *     pieces that no other deletion had marked.
 * erasure/copies-until-coded. While a blob has copies and no complete form, missing copies are repaired too.
 * erasure/old-until-recoded. So are the shards of an earlier layout, while k of them exist. Their owner may have no
 *     role in the new layout and no shard left, so it asks all nodes which layouts exist.
 * erasure/honest-gaps. A shard that this node lacks counts as missing, unless the blob is complete in another form.
 * erasure/copies-if-unplaceable. While the cluster has fewer nodes than a layout has shards, its blobs become copies.
 *
 * Example for erasure/delete-after-complete: a policy is set and removed again. Node 1 still wants shards, and node 2
 * copies. Both forms are complete. Node 1 marks its copy, and node 2 its shard. Whichever asks later sees the other's
 * mark, or that the piece is gone, and deletes nothing.
 */
import { assert } from "../../base/assert.ts";
import type { NodeId } from "../../base/ids.ts";
import type { Clock } from "../../ports/clock.ts";
import { type BlobId, blobIdText } from "../../storage/blobs/blob-id.ts";
import { BLOBS_PER_REQUEST, slotOfBlob } from "../contents/blob-nodes.ts";
import type { FetchResult } from "../contents/copy-fetcher.ts";
import { pacer, type ShardAudit } from "../upkeep/audit.ts";
import { type VerifyingNodes, verified } from "../upkeep/verified-pieces.ts";
import { ErasurePlan, type PlannedBucket } from "./erasure-plan.ts";
import type { LocalPieces } from "./local-pieces.ts";
import { isComplete, storedLayouts, takeCensus } from "./piece-census.ts";
import { buildShard, type ShardBuilderOptions } from "./shard-builder.ts";
import { blobOfPiece, COPY, pieceId, shardOfTag, tagOf, tagOfPiece } from "./shard-ids.ts";
import { type ErasureLayout, layoutText, shardCount } from "./shard-layout.ts";
import type { BucketPolicy, ShardNodes, ShardPlacement } from "./shard-nodes.ts";

export interface ShardUpkeepOptions extends ShardBuilderOptions {
  readonly ports: ShardBuilderOptions["ports"] & { readonly clock: Pick<Clock, "monotonicMs"> };
  readonly nodes: Pick<ShardNodes, "self" | "read" | "pieces" | "shardTags"> & VerifyingNodes;
  readonly pieces: LocalPieces;
  readonly placement: ShardPlacement;
  /** Reads the current policies. */
  readonly policies: () => Promise<readonly BucketPolicy[]>;
  readonly withBuckets: <R>(work: (buckets: readonly PlannedBucket[]) => Promise<R>) => Promise<R>;
  /** erasure/main-decides. Default: there are no branches. */
  readonly branchBuckets?: (policies: readonly BucketPolicy[]) => Promise<readonly PlannedBucket[]>;
  /** A counter. A late hint can bring back the copy of a coded blob, and only an audit finds it. */
  readonly fetchedCopies: () => number;
  readonly blobBytes: number;
  readonly codedBytesMin: number;
}

/** What an audit has found to do. */
interface Work {
  /** Shards of blobs that are complete in another form. */
  readonly unbuilt: Set<BlobId>;
  /** Pieces that this node does not own, each with the layout that its blob should have. */
  readonly surplus: Map<BlobId, ErasureLayout | undefined>;
  /** erasure/old-until-recoded: shards that are surplus once they are repaired, with the layout as in `surplus`. */
  readonly outdated: Map<string, ErasureLayout>;
  /** For a shard that moves here, a node that has it. */
  readonly sources: Map<string, NodeId>;
}

/** Each build holds a whole blob in memory. */
const BUILDS = 2;

const noWork = (): Work => ({ unbuilt: new Set(), surplus: new Map(), outdated: new Map(), sources: new Map() });

export class ShardUpkeep {
  readonly #options: ShardUpkeepOptions;
  #policies: readonly BucketPolicy[] = [];
  #work: Work = noWork();
  /** The policies that `#work` follows, as text. */
  #plannedFor = "";
  /** The layouts at the last audit, and their nodes. Undefined: it had nothing to do with shards. */
  #audited: { readonly layouts: readonly ErasureLayout[]; readonly owners: string } | undefined;

  constructor(options: ShardUpkeepOptions) {
    this.#options = options;
  }

  get pieces(): LocalPieces {
    return this.#options.pieces;
  }

  /** Whether new work is likely, so that the node should check for it more often. */
  get isActive(): boolean {
    return this.#policies.length > 0 || this.converting > 0;
  }

  /** The pieces that this node has to build or delete, of blobs that lack no redundancy because of them. */
  get converting(): number {
    return this.#work.unbuilt.size + this.#work.surplus.size;
  }

  /** Whether this node has a copy that it retains until the blob's shards are complete. */
  get hasSurplusCopy(): boolean {
    for (const id of this.#work.surplus.keys()) if (tagOfPiece(id) === COPY) return true;
    return false;
  }

  /**
   * Draining or removing a dead node can change the owners of shards without changing the slot table. Other changes of
   * the members must not count: a removal drains its node, and then requires current audits.
   */
  get isAuditCurrent(): boolean {
    return this.#audited === undefined || this.#audited.owners === this.#ownersOf(this.#audited.layouts);
  }

  #ownersOf(layouts: readonly ErasureLayout[]): string {
    return layouts.map((layout) => this.#options.placement.shardNodes(layout).join()).join(" ");
  }

  get #members(): string {
    return this.#options.placement.eligible.map(({ id }) => id).join();
  }

  get #policiesText(): string {
    return this.#policies.map(({ bucket, layout }) => `${bucket}:${layoutText(layout)}`).join();
  }

  /** Reads the policies. The result changes whenever an audit could find other work for this class. */
  async situation(): Promise<string> {
    this.#policies = await this.#options.policies();
    if (this.#policies.length === 0 && this.#audited === undefined) return "";
    return ` ${this.#members} ${this.#options.fetchedCopies()} ${this.#policiesText}`;
  }

  /** Undefined: there are neither policies nor shards. Fails as database reads do. */
  async beginAudit(listMax: number, signal: AbortSignal): Promise<ShardAudit | undefined> {
    const { pieces, ports, nodes, placement } = this.#options;
    await pieces.open();
    if (this.#policies.length === 0 && pieces.shardCount === 0) {
      this.#work = noWork();
      this.#audited = undefined;
      return undefined;
    }
    const pace = pacer({ clock: ports.clock, signal });
    const stored = await storedLayouts(nodes, placement);
    const layouts = distinct([...stored, ...this.#policies.map(({ layout }) => layout)]);
    const [owners, policies] = [this.#ownersOf(layouts), this.#policiesText];
    const ofBranches = await this.#plan((await this.#options.branchBuckets?.(this.#policies)) ?? [], stored, pace);
    const plan = await this.#options.withBuckets((buckets) => this.#plan(buckets, stored, pace, ofBranches));
    const work = noWork();
    let hasMore = false;
    return {
      hasShard: (blob) => pieces.hasShard(blob),
      isCoded: (blob) => plan.layoutOf(blob) !== undefined,
      claims: (id) => {
        const blob = blobOfPiece(id);
        const layout = plan.layoutOf(blob);
        if (layout === undefined && tagOfPiece(id) === COPY) return false;
        if (layout !== undefined && this.#ownTag(blob, layout) === tagOfPiece(id)) return true;
        if (work.surplus.size < listMax) work.surplus.set(id, layout);
        else hasMore = true;
        return true;
      },
      finish: async (noteMissing) => {
        const noteUnbuilt = (id: BlobId): void => {
          if (work.unbuilt.size < listMax) work.unbuilt.add(id);
          else hasMore = true;
        };
        let lacking: (readonly [BlobId, ErasureLayout])[] = [];
        const review = (): Promise<void> => this.#review(lacking, stored, { noteMissing, noteUnbuilt, work, listMax });
        for (const entry of plan) {
          await pace(1);
          if (this.#lackedTags(...entry, stored).length === 0 || lacking.push(entry) < BLOBS_PER_REQUEST) continue;
          await review();
          lacking = [];
        }
        if (lacking.length > 0) await review();
        this.#work = work;
        this.#plannedFor = policies;
        this.#audited = { layouts, owners };
        return { hasMore };
      },
    };
  }

  /** Undefined: the id is not a shard's. */
  build(id: BlobId): Promise<FetchResult> | undefined {
    const shard = shardOfTag(tagOfPiece(id));
    if (shard === undefined) return undefined;
    const { sources, outdated, surplus } = this.#work;
    return buildShard(this.#options, id, shard, sources.get(blobIdText(id))).then((result) => {
      const layout = outdated.get(blobIdText(id));
      if (result === "fetched" && layout !== undefined) surplus.set(id, layout);
      return result;
    });
  }

  /** Builds shards for at most `forMs`, and deletes what is no longer needed. Returns true if it ran out of time. */
  async convert(forMs: number, isOver: () => boolean): Promise<boolean> {
    if (this.#plannedFor !== this.#policiesText) return false; // it would delete what the new policies need
    const { clock } = this.#options.ports;
    const { unbuilt, surplus } = this.#work;
    const untilMs = clock.monotonicMs() + forMs;
    const next = [...unbuilt].values();
    let isBlocked = false;
    const work = async (): Promise<void> => {
      for (const id of next) {
        if (isBlocked || isOver() || clock.monotonicMs() > untilMs) return;
        const result = await this.build(id);
        unbuilt.delete(id);
        if (result !== "retry") continue;
        unbuilt.add(id); // at the end. The cause, such as a full disk, probably affects the others too.
        isBlocked = true;
      }
    };
    await Promise.all(Array.from({ length: BUILDS }, work));
    const ids = [...surplus.keys()];
    for (let from = 0; from < ids.length && !isOver(); from += BLOBS_PER_REQUEST)
      await this.#deleteSurplus(ids.slice(from, from + BLOBS_PER_REQUEST));
    return unbuilt.size > 0 && !isBlocked && !isOver();
  }

  #plan(
    all: readonly PlannedBucket[],
    stored: readonly ErasureLayout[],
    pace: (blobs: number) => Promise<void>,
    base?: ErasurePlan,
  ): Promise<ErasurePlan> {
    const { placement, pieces, nodes, blobBytes, codedBytesMin } = this.#options;
    // erasure/copies-if-unplaceable
    const buckets = all.map(({ layout, rows }) => ({
      rows,
      layout: layout && placement.shardOwners(0, layout).length > 0 ? layout : undefined,
    }));
    const layouts = distinct([...stored, ...buckets.flatMap(({ layout }) => layout ?? [])]);
    const isRelevant = (id: BlobId): boolean =>
      placement.owners(slotOfBlob(id)).includes(nodes.self) ||
      layouts.some((layout) => this.#ownTag(id, layout) !== undefined) ||
      pieces.has(id, COPY) ||
      pieces.hasShard(id);
    const copiesSurvive = placement.owners(0).length - 1;
    return ErasurePlan.of(buckets, { copiesSurvive, isRelevant, blobBytes, codedBytesMin, pace }, base);
  }

  #ownTag(blob: BlobId, layout: ErasureLayout): number | undefined {
    const { placement, nodes } = this.#options;
    const index = placement.shardOwners(slotOfBlob(blob), layout).indexOf(nodes.self);
    return index < 0 ? undefined : tagOf(layout, index);
  }

  /** This node's copy of a blob and its shard in each layout, if it is their owner and does not have them. */
  #lackedTags(blob: BlobId, layout: ErasureLayout, stored: readonly ErasureLayout[]): readonly number[] {
    const { placement, nodes, pieces } = this.#options;
    const copy = placement.owners(slotOfBlob(blob)).includes(nodes.self) ? COPY : undefined;
    const shards = new Set([layout, ...stored].map((one) => this.#ownTag(blob, one)));
    return [...shards, copy].flatMap((tag) => (tag === undefined || pieces.has(blob, tag) ? [] : [tag]));
  }

  async #review(
    lacking: readonly (readonly [BlobId, ErasureLayout])[],
    stored: readonly ErasureLayout[],
    found: {
      readonly noteMissing: (id: BlobId) => void;
      readonly noteUnbuilt: (id: BlobId) => void;
      readonly work: Work;
      readonly listMax: number;
    },
  ): Promise<void> {
    const { nodes, placement } = this.#options;
    const blobs = lacking.map(([blob]) => blob);
    const census = await takeCensus(nodes, placement, blobs);
    lacking.forEach(([blob, layout], at) => {
      const held = census[at] ?? [];
      const forms = new Set(held.map(({ tag }) => shardOfTag(tag)?.layout));
      const isRedundant = [...forms].some((form) => isComplete(placement, blob, form, held));
      for (const tag of this.#lackedTags(blob, layout, stored)) {
        const id = pieceId(blob, tag);
        const source = held.find((piece) => piece.tag === tag)?.node;
        const form = shardOfTag(tag)?.layout;
        if (form === undefined) {
          if (!isRedundant && source !== undefined) found.noteMissing(id); // erasure/copies-until-coded
          continue;
        }
        const { sources, outdated } = found.work;
        if (tagOf(form, 0) !== tagOf(layout, 0)) {
          // erasure/old-until-recoded
          const left = new Set(held.flatMap((piece) => (shardOfTag(piece.tag)?.layout === form ? [piece.tag] : [])));
          if (isRedundant || left.size < form.dataShards) continue;
          if (outdated.size < found.listMax) outdated.set(blobIdText(id), layout);
        }
        if (source !== undefined && sources.size < found.listMax) sources.set(blobIdText(id), source);
        if (isRedundant) found.noteUnbuilt(id);
        else found.noteMissing(id); // erasure/honest-gaps
      }
    });
  }

  /** erasure/delete-after-complete */
  async #deleteSurplus(listed: readonly BlobId[]): Promise<void> {
    const { nodes, placement, pieces } = this.#options;
    const { surplus } = this.#work;
    const { version } = placement;
    const store = await pieces.open();
    for (const id of listed) if (store?.find(id) === undefined) surplus.delete(id); // it was released
    const ids = listed.filter((id) => surplus.has(id));
    if (store === undefined || ids.length === 0) return;
    for (const id of ids) pieces.leaving.add(blobIdText(id));
    try {
      const census = await takeCensus(nodes, placement, ids.map(blobOfPiece));
      const remaining = ids.map((id, at) => {
        const kept = (census[at] ?? []).filter((piece) => piece.state === "kept" && piece.version === version);
        const isOwn = kept.some(({ node, tag }) => node === nodes.self && tag === tagOfPiece(id));
        assert(!isOwn, "erasure/delete-after-complete: a deletion does not rely on the piece itself", { ...id });
        const [blob, layout] = [blobOfPiece(id), surplus.get(id)];
        const isOfForm = (tag: number): boolean =>
          layout === undefined ? tag === COPY : tag >= tagOf(layout, 0) && tag < tagOf(layout, 0) + shardCount(layout);
        const form = isComplete(placement, blob, layout, kept) ? kept.filter(({ tag }) => isOfForm(tag)) : [];
        return form.map((piece) => ({ ...piece, id: pieceId(blob, piece.tag) }));
      });
      const intact = await verified(nodes, remaining.flat()); // blob-upkeep/verify-before-delete
      if (placement.version !== version) return;
      const unneeded = ids.filter((id, at) => {
        const kept = (remaining[at] ?? []).filter((piece) => intact.has(piece));
        return isComplete(placement, blobOfPiece(id), surplus.get(id), kept);
      });
      if (unneeded.length > 0) await store.delete(unneeded);
      for (const id of unneeded) surplus.delete(id);
    } finally {
      for (const id of ids) pieces.leaving.delete(blobIdText(id));
    }
  }
}

function distinct(layouts: readonly ErasureLayout[]): readonly ErasureLayout[] {
  return [...new Map(layouts.map((layout) => [tagOf(layout, 0), layout])).values()];
}
