/** Finds the copy and the shards that this node has of a blob. */
import type { Clock } from "../../ports/clock.ts";
import { type BlobId, blobIdText } from "../../storage/blobs/blob-id.ts";
import type { StoredBlobs } from "../../storage/blobs/blob-store.ts";
import type { BlobRun } from "../contents/blob-nodes.ts";
import { COPY, pieceId, tagOfSlot } from "./shard-ids.ts";
import type { Piece } from "./shard-nodes.ts";

/** Blobs that are looked up in one event-loop iteration. */
const STEP = 500;

export class LocalPieces {
  /** erasure/delete-after-complete: the pieces that this node may be about to delete. */
  readonly leaving: Set<string> = new Set();
  readonly #clock: Pick<Clock, "laterIteration">;
  readonly #store: () => Promise<StoredBlobs | undefined>;
  #opened: StoredBlobs | undefined;
  /** The tags of all shards that this node has, and perhaps others. */
  #tags: readonly number[] = [];

  constructor(clock: Pick<Clock, "laterIteration">, store: () => Promise<StoredBlobs | undefined>) {
    this.#clock = clock;
    this.#store = store;
  }

  /** Undefined: this node has no blobs. The synchronous methods need an earlier call of this one. */
  async open(): Promise<StoredBlobs | undefined> {
    const store = await this.#store();
    if (store === this.#opened) return store;
    this.#opened = store;
    this.noteStoredTags();
    return store;
  }

  /** Call it when a disk has returned. An audit would take shards with an unknown tag for orphans. */
  noteStoredTags(): void {
    for (const slot of this.#opened?.slotCounts.keys() ?? []) this.noteTag(tagOfSlot(slot));
  }

  /** Call it before a shard is stored. */
  noteTag(tag: number): void {
    if (tag !== COPY && !this.#tags.includes(tag)) this.#tags = [...this.#tags, tag];
  }

  get shardCount(): number {
    if (this.#tags.length === 0) return 0;
    let sum = 0;
    for (const [slot, count] of this.#opened?.slotCounts ?? []) if (tagOfSlot(slot) !== COPY) sum += count;
    return sum;
  }

  async storedTags(): Promise<readonly number[]> {
    const store = await this.open();
    if (store === undefined || this.#tags.length === 0) return [];
    const tags = new Set([...store.slotCounts].map(([slot, count]) => (count > 0 ? tagOfSlot(slot) : COPY)));
    return [...tags].filter((tag) => tag !== COPY);
  }

  has(blob: BlobId, tag: number): boolean {
    return this.#opened?.find(pieceId(blob, tag)) !== undefined;
  }

  hasShard(blob: BlobId): boolean {
    return this.#tags.some((tag) => this.has(blob, tag));
  }

  async piecesOf(blobs: readonly BlobId[]): Promise<readonly (readonly Piece[])[]> {
    const store = await this.open();
    const tags = [COPY, ...this.#tags];
    return blobs.map((blob) =>
      tags.flatMap((tag): Piece[] => {
        const id = pieceId(blob, tag);
        const found = store?.find(id);
        if (store === undefined || found === undefined) return [];
        const state = !store.isIntact(id) ? "damaged" : this.leaving.has(blobIdText(id)) ? "leaving" : "kept";
        return [{ tag, bytes: found.bodyBytes, state }];
      }),
    );
  }

  /** Deletes the shards of released blobs. Fails as `BlobStore.delete` does. */
  async deleteShards(runs: readonly BlobRun[]): Promise<void> {
    const store = await this.open();
    if (store === undefined || this.#tags.length === 0) return;
    let step: BlobId[] = [];
    let seen = 0;
    for (const { session, first, count } of runs) {
      for (let counter = first; counter < first + count; counter++) {
        const blob = { session, counter };
        for (const tag of this.#tags) if (this.has(blob, tag)) step.push(pieceId(blob, tag));
        if (++seen % STEP !== 0) continue;
        await store.delete(step);
        step = [];
        await new Promise<void>((resolve) => this.#clock.laterIteration(resolve));
      }
    }
    if (step.length > 0) await store.delete(step);
  }
}
