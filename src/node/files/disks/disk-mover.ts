/**
 * Moves the blobs of draining disks to the node's other disks, and deletes the second copies that a returning disk
 * brings.
 *
 * disk-mover/verified-copy. A copy is deleted only after the copy on another disk, which is not draining, has been read
 *     and verified. One disk is handled at a time, so two copies never justify each other's deletion.
 *
 * Example: disk A fails, and the repair puts its blob b on disk B. A returns, and meanwhile B's copy has rotted.
 *     at A    reading b from B fails, so A's copy stays
 *     at B    reading b from A succeeds, so B's copy is deleted
 */
import { AlthingError, hasCode } from "../../../base/errors.ts";
import { BackgroundTask, type StepResult, type TaskPorts } from "../../../ports/background-task.ts";
import type { BlobId } from "../../../storage/blobs/blob-id.ts";
import { INDEX_PARTS, type IndexEntry } from "../../../storage/blobs/blob-index.ts";
import { isLost, type OpenDisk, type SpreadBlobs } from "./spread-blobs.ts";

/** The most that a step moves, and looks at. */
const BATCH_BYTES: number = 8 * 1024 * 1024;
const BATCH_BLOBS = 256;
/** Leaves a hard disk enough time for clients. */
const BYTES_PER_SECOND: number = 64 * 1024 * 1024;

type Batch = readonly [from: OpenDisk, blobs: readonly IndexEntry[]];

export class DiskMover {
  readonly #blobs: SpreadBlobs;
  readonly #task: BackgroundTask;
  #pass: Iterator<Batch, undefined> | undefined;
  #needsPass = false;
  #movedBytes = 0;

  /** `retryMs`: the pause before a pass that follows an incomplete one. */
  constructor(ports: TaskPorts, blobs: SpreadBlobs, retryMs: number) {
    this.#blobs = blobs;
    this.#task = new BackgroundTask(ports, {
      name: "blob-disk-moves",
      step: () => this.#step(),
      intervalMs: retryMs,
      busyDelayMs: () => (this.#movedBytes / BYTES_PER_SECOND) * 1_000,
      backlog: () => this.#backlog,
    });
  }

  /** Starts another pass over all disks. */
  wake(): void {
    this.#pass = undefined;
    this.#needsPass = true;
    this.#task.wake();
  }

  close(): Promise<void> {
    return this.#task.close();
  }

  get #backlog(): number {
    return this.#blobs.openDisks.reduce((sum, { disk, store }) => sum + (disk.isDraining ? store.stats.blobs : 0), 0);
  }

  async #step(): Promise<StepResult> {
    if (this.#pass === undefined) {
      if (!this.#needsPass && this.#backlog === 0) return "idle";
      this.#needsPass = false;
      this.#pass = this.#batches();
    }
    const { value } = this.#pass.next();
    if (value === undefined) {
      this.#pass = undefined;
      return "idle";
    }
    const [from, blobs] = value;
    this.#movedBytes = blobs.reduce((sum, { bodyBytes }) => sum + bodyBytes, 0);
    const results = await Promise.allSettled(blobs.map((blob) => this.#secure(from, blob)));
    const copies = results.flatMap((result) => (result.status === "fulfilled" ? (result.value ?? []) : []));
    // disk-mover/verified-copy: while the batch waited for a slow disk, a copy may have been deleted or found damaged.
    const ids = copies.filter(({ id, other }) => !isLost(other) && other.store.isIntact(id)).map(({ id }) => id);
    if (ids.length < copies.length) this.#needsPass = true;
    if (ids.length > 0) await this.#blobs.deleteFrom(from, ids);
    for (const result of results) {
      if (result.status === "fulfilled") continue;
      const error: unknown = result.reason;
      if (!(error instanceof AlthingError)) throw error;
      if (hasCode(error, "NOT_FOUND")) continue; // deleted meanwhile
      this.#needsPass = true;
      if (hasCode(error, "DISK_FULL")) throw error; // with backoff
    }
    return "busy";
  }

  /** disk-mover/verified-copy: returns the disk whose copy makes the one on `from` unnecessary. */
  async #secure(
    from: OpenDisk,
    blob: IndexEntry,
  ): Promise<{ readonly id: BlobId; readonly other: OpenDisk } | undefined> {
    const { id } = blob;
    const find = (): OpenDisk | undefined =>
      this.#blobs.holders(id).find(({ disk, store }) => disk !== from.disk && !disk.isDraining && store.isIntact(id));
    // A damaged blob is left to the repair, which puts it on another disk.
    if (find() === undefined && from.disk.isDraining && from.store.isIntact(id)) await this.#blobs.copy(from, blob);
    const other = find();
    if (other === undefined) return undefined;
    await this.#blobs.readFrom(other, id);
    return { id, other };
  }

  *#batches(): Generator<Batch, undefined> {
    for (const from of this.#blobs.openDisks) {
      let batch: IndexEntry[] = [];
      let [bytes, seen] = [0, 0];
      for (let part = 0; part < INDEX_PARTS && !isLost(from); part++) {
        for (const blob of from.store.blobsOf(part)) {
          if (from.disk.isDraining || this.#blobs.holders(blob.id).length > 1) {
            batch.push(blob);
            bytes += blob.bodyBytes;
          }
          if (++seen < BATCH_BLOBS && bytes < BATCH_BYTES) continue;
          yield [from, batch];
          [batch, bytes, seen] = [[], 0, 0];
        }
      }
      if (batch.length > 0) yield [from, batch];
    }
  }
}
