/**
 * Fetches from other nodes the replicas that are missing or damaged on this node.
 *
 * blob-fetch/verified-source. A damaged replica is replaced only by bytes whose checksums another node has verified.
 * blob-fetch/bounded-retry. A fetch is retried until the blob is here, no node has it, or this node no longer owns it.
 *     At most `CONCURRENCY` blobs are fetched at a time, and `QUEUE_MAX` wait. The next audit finds the others. A blob
 *     is also left to an audit after `ATTEMPTS_MAX` failures: while a member is down, a deleted one looks unreachable.
 */
import { AlthingError, hasCode } from "../../base/errors.ts";
import type { NodeId } from "../../base/ids.ts";
import { BackgroundTask, type TaskPorts } from "../../ports/background-task.ts";
import { type BlobId, blobIdText } from "../../storage/blobs/blob-id.ts";
import type { NewBlob } from "../../storage/blobs/blob-store.ts";
import { type BlobPlacement, READ_BYTES_MAX, slotOfBlob } from "./blob-nodes.ts";
import type { BlobPart } from "./content-blobs.ts";

export interface CopyFetcherOptions extends TaskPorts {
  readonly self: NodeId;
  readonly placement: Pick<BlobPlacement, "owners">;
  /** Reads from any node but `except`. */
  readonly readPart: (part: BlobPart, except: NodeId) => Promise<Uint8Array>;
  /** Puts a blob on this node's disk. */
  readonly put: (blob: NewBlob) => Promise<void>;
}

/** `not-found`: no node has it. `retry`: a node that may have it does not respond, or this disk cannot take it now. */
export type FetchResult = "fetched" | "not-found" | "damaged" | "retry";

const CONCURRENCY = 4;
const RETRY_MS = 5_000;
const ATTEMPTS_MAX = 60;
export const QUEUE_MAX = 10_000;

interface Wanted {
  readonly id: BlobId;
  readonly attempts: number;
}

export class CopyFetcher {
  readonly #options: CopyFetcherOptions;
  readonly #waiting = new Map<string, Wanted>();
  /** Blobs whose fetch has failed. The task queues them again. */
  readonly #failed: Wanted[] = [];
  readonly #task: BackgroundTask;
  #working = 0;
  /** A fetch has failed since the backlog was last empty. */
  #hasFailed = false;
  /** The number of replicas fetched since the start. */
  fetchedCount = 0;
  /** The number of replicas that were left to an audit after too many attempts, or because the queue was full. */
  abandonedCount = 0;

  constructor(options: CopyFetcherOptions) {
    this.#options = options;
    this.#task = new BackgroundTask(options, {
      name: "blob-fetch-retry",
      step: () => {
        this.#queue(
          this.#failed.splice(0).filter(({ id }) => options.placement.owners(slotOfBlob(id)).includes(options.self)),
        );
        return "idle";
      },
      backlog: () => this.#waiting.size + this.#failed.length,
    });
  }

  /** This node has been informed of replicas that it lacks, and does not have them yet. */
  get hasBacklog(): boolean {
    return this.#working + this.#failed.length > 0;
  }

  /** The size of the backlog if a fetch of it has failed, otherwise 0: first attempts are normal under write load. */
  get overdueCount(): number {
    return this.#hasFailed ? this.#working + this.#waiting.size + this.#failed.length : 0;
  }

  add(ids: readonly BlobId[]): void {
    this.#hasFailed &&= this.hasBacklog;
    this.#queue(ids.map((id) => ({ id, attempts: 0 })));
  }

  #queue(all: readonly Wanted[]): void {
    if (this.#task.signal.aborted) return; // no worker would take them, and the loop below would never end
    for (const wanted of all) {
      if (this.#waiting.size + this.#failed.length < QUEUE_MAX) this.#waiting.set(blobIdText(wanted.id), wanted);
      else this.abandonedCount++; // blob-fetch/bounded-retry
    }
    while (this.#working < CONCURRENCY && this.#waiting.size > 0) void this.#work();
  }

  async fetch(id: BlobId): Promise<FetchResult> {
    const { observer, put, readPart, self } = this.#options;
    const parts: Uint8Array[] = [];
    try {
      for (let from = 0; ; from += READ_BYTES_MAX) {
        const part = await readPart({ id, from, to: from + READ_BYTES_MAX }, self);
        parts.push(part);
        if (part.length < READ_BYTES_MAX) break;
      }
      await put({ id, slot: slotOfBlob(id), parts, replaces: true });
      this.fetchedCount++;
      observer.observe({ type: "blob-copied", blob: blobIdText(id) });
      return "fetched";
    } catch (error) {
      if (!(error instanceof AlthingError)) throw error;
      observer.observe({ type: "blob-not-copied", blob: blobIdText(id), why: error.message });
      if (hasCode(error, "NOT_FOUND")) return "not-found";
      return hasCode(error, "DATA_CORRUPT") ? "damaged" : "retry";
    }
  }

  close(): void {
    this.#task.stop();
    this.#waiting.clear();
  }

  async #work(): Promise<void> {
    this.#working++;
    try {
      for (const [text, { id, attempts }] of this.#waiting) {
        if (this.#task.signal.aborted) return;
        this.#waiting.delete(text);
        if ((await this.fetch(id)) !== "retry") continue;
        this.#hasFailed = true;
        if (attempts + 1 < ATTEMPTS_MAX) this.#failed.push({ id, attempts: attempts + 1 });
        else this.abandonedCount++;
        this.#task.wake(RETRY_MS);
      }
    } finally {
      this.#working--;
    }
  }
}
