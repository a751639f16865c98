/**
 * Gets the copies that this node should have and does not, or that its disk has damaged, from other nodes.
 *
 * Y1. A damaged copy is replaced only by bytes whose checksums another node has compared.
 * Y2. A blob that cannot be fetched now is tried again until it is here or no node has it. At most `AT_ONCE` blobs are fetched at the same time, and `QUEUE_MAX` wait. The next audit finds what did not fit.
 */
import { AlthingError, hasCode } from "../../base/errors.ts";
import type { NodeId } from "../../base/ids.ts";
import type { Clock, Timer } from "../../ports/clock.ts";
import type { Observer } from "../../ports/observer.ts";
import { type BlobId, blobIdText } from "../../storage/blobs/blob-id.ts";
import type { NewBlob } from "../../storage/blobs/blob-store.ts";
import { READ_BYTES_MAX, slotOfBlob } from "./blob-nodes.ts";
import type { BlobPart } from "./content-blobs.ts";

export interface CopyFetcherOptions {
  readonly clock: Pick<Clock, "timer">;
  readonly observer: Observer;
  readonly self: NodeId;
  /** Reads from any node but `except`. */
  readonly readPart: (part: BlobPart, except: NodeId) => Promise<Uint8Array>;
  /** Puts a blob on this node's disk. */
  readonly put: (blob: NewBlob) => Promise<void>;
}

/** `gone`: no node has it. `later`: a node that may have it does not answer, or this disk cannot take it now. */
export type FetchResult = "here" | "gone" | "damaged" | "later";

const AT_ONCE = 4;
const RETRY_MS = 5_000;
export const QUEUE_MAX = 10_000;

export class CopyFetcher {
  readonly #options: CopyFetcherOptions;
  readonly #waiting = new Map<string, BlobId>();
  /** What could not be fetched. It waits for the timer. */
  #later: BlobId[] = [];
  #timer: Timer | undefined;
  #working = 0;
  #isClosed = false;

  constructor(options: CopyFetcherOptions) {
    this.#options = options;
  }

  /** Fetches the blobs when it is their turn. */
  add(ids: readonly BlobId[]): void {
    if (this.#isClosed) return; // no worker would take them, and the loop below would never end
    for (const id of ids) {
      if (this.#waiting.size + this.#later.length >= QUEUE_MAX) break; // Y2
      this.#waiting.set(blobIdText(id), id);
    }
    while (this.#working < AT_ONCE && this.#waiting.size > 0) void this.#work();
  }

  /** Fetches one blob now. */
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
      observer.observe({ type: "blob-copied", blob: blobIdText(id) });
      return "here";
    } catch (error) {
      if (!(error instanceof AlthingError)) throw error;
      observer.observe({ type: "blob-not-copied", blob: blobIdText(id), why: error.message });
      if (hasCode(error, "NOT_FOUND")) return "gone";
      return hasCode(error, "DATA_CORRUPT") ? "damaged" : "later";
    }
  }

  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
    this.#waiting.clear();
  }

  #tryLater(id: BlobId): void {
    this.#later.push(id);
    if (this.#isClosed) return;
    this.#timer ??= this.#options.clock.timer(RETRY_MS, () => {
      this.#timer = undefined;
      const ids = this.#later;
      this.#later = [];
      this.add(ids);
    });
  }

  async #work(): Promise<void> {
    this.#working++;
    try {
      for (const [text, id] of this.#waiting) {
        if (this.#isClosed) return;
        this.#waiting.delete(text);
        if ((await this.fetch(id)) === "later") this.#tryLater(id);
      }
    } finally {
      this.#working--;
    }
  }
}
