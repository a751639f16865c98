/**
 * Writes one content: splits it into blobs, and sends the next one while the previous one is still being stored.
 * Owns    the ids and extents of the content, and what happens to its blobs when it is abandoned.
 * Leaves  replication to `copy-writer.ts`, memory to `body-memory.ts`, and deletion to `releases.ts`.
 *
 * blob-write/durable-on-finish. `finish` resolves only when every blob is durable on a quorum (blob-write/quorum).
 * blob-write/delete-after-puts. The blobs of an abandoned content are deleted after the last node has finished writing
 *     them. Otherwise a late replica would arrive after its deletion, and leak.
 */
import { concatBytes } from "../../base/bytes.ts";
import type { Crc32 } from "../../base/crc.ts";
import { AlthingError } from "../../base/errors.ts";
import { Slab } from "../../base/slab.ts";
import { BLOCK_BYTES } from "../../storage/blobs/blob-format.ts";
import type { BlobId } from "../../storage/blobs/blob-id.ts";
import { slotOfBlob } from "./blob-nodes.ts";
import { PagedBody } from "./body-buffers.ts";
import type { BodyMemory } from "./body-memory.ts";
import { RUN_BLOBS } from "./content-blobs.ts";
import { type Content, type ContentWriter, type EncodeBlob, type Extent, INLINE_BYTES_MAX } from "./content-store.ts";
import type { CopyWriter, WrittenBlob } from "./copy-writer.ts";

export interface ContentWriterParts {
  readonly copies: CopyWriter;
  readonly memory: BodyMemory;
  /** For the checksums of blobs. Undefined: each node computes them. */
  readonly crc32: Crc32 | undefined;
  /** Allocates this node's next id. `large`: `RUN_BLOBS` consecutive ids. */
  readonly newId: (size: "single" | "large") => Promise<BlobId>;
  /** Deletes blobs that no metadata references. */
  readonly discard: (extents: readonly Extent[]) => void;
  readonly inlineBytesMax: number;
  readonly blobBytes: number;
  readonly encode?: EncodeBlob | undefined;
}

/** One blob is written to disk while the next one is in transit. */
const IN_FLIGHT_MAX = 2;
/** A content small enough to be inline is buffered as copies of its chunks, if they are few: each has an overhead. */
const CHUNKS_MAX = 16;

/** Most small contents arrive in one chunk. The slab's blocks are small, because a slow client pins a whole one. */
const firstChunks = new Slab(8 * 1024);

export class BlobContentWriter implements ContentWriter {
  readonly #parts: ContentWriterParts;
  /** The first chunks, while the content may still be stored inline. */
  #chunks: Uint8Array[] = [];
  #chunkBytes = 0;
  /** Bytes that are not in a blob yet. */
  #body: PagedBody | undefined;
  #sentBytes = 0;
  /** The last call of `#sendBody`. The calls run sequentially. Never rejects. */
  #sending: Promise<void> = Promise.resolve();
  #next: BlobId | undefined;
  readonly #extents: Extent[] = [];
  /** blob-write/current-owners. */
  readonly #written: WrittenBlob[] = [];
  /** Blobs that have not reached a quorum yet. These promises never reject. */
  readonly #inFlight = new Set<Promise<void>>();
  /** Blobs that some node is still writing. */
  readonly #unsettled = new Set<Promise<void>>();
  #failure: { readonly error: unknown } | undefined;
  #state: "open" | "finished" | "abandoned" = "open";

  constructor(parts: ContentWriterParts) {
    this.#parts = parts;
  }

  async write(bytes: Uint8Array): Promise<void> {
    this.#requireOpen();
    const isFirst = this.#body === undefined && this.#sentBytes === 0;
    if (isFirst && this.#chunks.length < CHUNKS_MAX && this.#chunkBytes + bytes.length <= this.#parts.inlineBytesMax) {
      const chunk = this.#chunks.length === 0 ? firstChunks.allocate(bytes.length) : new Uint8Array(bytes.length);
      chunk.set(bytes);
      this.#chunks.push(chunk);
      this.#chunkBytes += bytes.length;
      return;
    }
    for (const chunk of this.#takeChunks()) await this.#add(chunk);
    await this.#add(bytes);
  }

  async finish(): Promise<Content> {
    this.#requireOpen();
    const byteCount = this.#sentBytes + this.#chunkBytes + (this.#body?.byteCount ?? 0);
    if (byteCount <= this.#parts.inlineBytesMax && this.#sentBytes === 0) {
      const [only, second] = this.#chunks;
      const bytes =
        only !== undefined && second === undefined ? only : concatBytes(this.#body?.parts() ?? this.#chunks);
      this.#state = "finished";
      this.#drop();
      return { type: "inline", bytes };
    }
    await this.#send("last");
    await Promise.all(this.#inFlight);
    this.#requireOpen(); // blob-write/durable-on-finish
    await this.#parts.copies.completeCopies(this.#written).catch((error: unknown) => {
      throw this.#abandonWith(error);
    });
    this.#requireOpen();
    this.#state = "finished";
    return { type: "blobs", byteCount, extents: this.#extents };
  }

  abandon(): void {
    if (this.#state === "abandoned") return;
    this.#state = "abandoned";
    this.#drop();
    void Promise.all(this.#unsettled).then(() => this.#parts.discard(this.#extents)); // blob-write/delete-after-puts
  }

  /** Discards the bytes that are not in a blob yet. */
  #drop(): void {
    this.#takeChunks();
    if (this.#body !== undefined) this.#parts.memory.free(this.#body);
    this.#body = undefined;
  }

  #takeChunks(): readonly Uint8Array[] {
    const chunks = this.#chunks;
    this.#chunks = [];
    this.#chunkBytes = 0;
    return chunks;
  }

  async #add(bytes: Uint8Array): Promise<void> {
    const { memory, blobBytes } = this.#parts;
    for (let at = 0; at < bytes.length;) {
      const body = this.#body; // may change at each `await`, under memory pressure
      if (body?.hasSpace !== true) {
        const page = memory.take();
        this.#extend(page instanceof Uint8Array ? page : await page);
        continue;
      }
      at += body.append(bytes.subarray(at, at + blobBytes - body.byteCount));
      if (body.byteCount === blobBytes) await this.#send();
    }
  }

  #extend(page: Uint8Array): void {
    const { memory } = this.#parts;
    if (this.#state !== "open" || this.#failure !== undefined) memory.release(page);
    this.#requireOpen();
    this.#body ??= new PagedBody({ crc32: this.#parts.encode === undefined ? this.#parts.crc32 : undefined });
    this.#body.extend(page);
    memory.hasGrown(this.#body, () => void this.#send().catch(() => undefined)); // the caller's next call fails
  }

  /** Sends the buffered bytes as a blob. `last`: nothing will follow. */
  #send(which?: "last"): Promise<void> {
    const sent = this.#sending.then(() => this.#sendBody(which === "last"));
    this.#sending = sent.catch(() => undefined);
    return sent;
  }

  async #sendBody(isLast: boolean): Promise<void> {
    const { copies, memory, blobBytes } = this.#parts;
    while (this.#inFlight.size >= IN_FLIGHT_MAX) await Promise.race(this.#inFlight);
    if (this.#body === undefined) return; // flushed early
    // A single blob has an id of its own. Else the content gets a run, because more will probably follow.
    const isSingle = isLast && this.#extents.length === 0 && this.#body.byteCount < blobBytes;
    const id = await this.#nextId(isSingle ? "single" : "large");
    this.#requireOpen();
    const body = this.#body;
    this.#body = undefined;
    const encoded = this.#encoded(body);
    this.#sentBytes += body.byteCount;
    memory.isStoring(body);
    this.#addToExtents(id, body.byteCount);
    const checksums = encoded.checksums();
    const blob = { id, slot: slotOfBlob(id), parts: encoded.parts(), ...(checksums !== undefined && { checksums }) };
    const { owners, durable, settled } = copies.store(blob);
    this.#written.push({ id, owners });
    const stored = durable
      .catch((error: unknown) => void (this.#failure ??= { error }))
      .finally(() => {
        this.#inFlight.delete(stored);
        memory.isStored(body);
      });
    this.#inFlight.add(stored);
    const ended = settled.then(() => {
      memory.free(body);
      this.#unsettled.delete(ended);
    });
    this.#unsettled.add(ended);
  }

  /** The encoded bytes overwrite the pages of the body. What does not fit gets a page that is not pooled. */
  #encoded(body: PagedBody): PagedBody {
    const { encode, crc32 } = this.#parts;
    if (encode === undefined) return body;
    const encoded = new PagedBody({ crc32 });
    for (const chunk of encode(body.parts(), this.#sentBytes)) {
      for (let at = 0; at < chunk.length; at += encoded.append(chunk.subarray(at))) {
        if (!encoded.hasSpace) encoded.extend(body.pages[encoded.pages.length] ?? new Uint8Array(BLOCK_BYTES));
      }
    }
    return encoded;
  }

  async #nextId(size: "single" | "large"): Promise<BlobId> {
    try {
      const id = this.#next ?? (await this.#parts.newId(size));
      const counter = id.counter + 1;
      this.#next = counter % RUN_BLOBS === 0 ? undefined : { ...id, counter };
      return id;
    } catch (error) {
      this.#failure ??= { error };
      throw this.#abandonWith(error);
    }
  }

  /** A blob that was flushed early is shorter than the others, so it is the last one of its extent. */
  #addToExtents(id: BlobId, bytes: number): void {
    const last = this.#extents.at(-1);
    const isNext = last?.session === id.session && last.first + last.byteCount / this.#parts.blobBytes === id.counter;
    if (last === undefined || !isNext) {
      this.#extents.push({ session: id.session, first: id.counter, byteCount: bytes });
    } else this.#extents[this.#extents.length - 1] = { ...last, byteCount: last.byteCount + bytes };
  }

  #requireOpen(): void {
    if (this.#failure !== undefined) throw this.#abandonWith(this.#failure.error);
    if (this.#state === "open") return;
    throw new AlthingError("CLOSED", `Cannot write the content: it is ${this.#state}`);
  }

  /** A writer that has failed is abandoned. */
  #abandonWith(error: unknown): unknown {
    this.abandon();
    return error;
  }
}

export const inlineLimit = (options: { readonly inline?: boolean }): number =>
  options.inline === false ? -1 : INLINE_BYTES_MAX;
