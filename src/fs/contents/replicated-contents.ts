/**
 * File contents replicated on several nodes. Wires together the components of this directory.
 *
 * Write:  `content-writer.ts` splits it into blobs → `copy-writer.ts` puts each on its owners → a majority is durable
 * Read:   `content-reader.ts` tries this node, then the owners, then all other nodes
 * Later:  `hinted-handoff.ts` and `copy-fetcher.ts` add missing replicas; `releases.ts` deletes unreferenced blobs
 */
import type { Ports } from "../../ports/ports.ts";
import { BLOB_BYTES_MAX, BLOCK_BYTES } from "../../storage/blobs/blob-format.ts";
import type { BlobId } from "../../storage/blobs/blob-id.ts";
import type { NewBlob } from "../../storage/blobs/blob-store.ts";
import type { FilesReport } from "../upkeep/upkeep-nodes.ts";
import type { BlobIds } from "./blob-ids.ts";
import { type BlobNodes, type BlobPlacement, READ_BYTES_MAX, slotOfBlob } from "./blob-nodes.ts";
import type { BodyBuffers } from "./body-buffers.ts";
import { BodyMemory } from "./body-memory.ts";
import { blobRun, isHole, slotRanges } from "./content-blobs.ts";
import { ContentReader, type ContentReaderOptions } from "./content-reader.ts";
import type {
  Content,
  ContentStore,
  ContentWriter,
  EncodeBlob,
  EncodingStore,
  Extent,
  LocatedRange,
  PlanParts,
  ReleasedContent,
} from "./content-store.ts";
import { BlobContentWriter, inlineLimit } from "./content-writer.ts";
import { CopyFetcher } from "./copy-fetcher.ts";
import { CopyWriter } from "./copy-writer.ts";
import { STEP_EXTENTS } from "./extent-steps.ts";
import { HintedHandoff } from "./hinted-handoff.ts";
import { OpenReads } from "./open-reads.ts";
import { Releases, type SharedWithBranches } from "./releases.ts";

export interface ReplicatedContentsOptions {
  readonly ports: Pick<Ports, "clock" | "observer" | "kernels" | "tasks">;
  readonly nodes: BlobNodes;
  readonly placement: BlobPlacement;
  readonly ids: Pick<BlobIds, "newId" | "settle" | "requestAudit">;
  readonly bodies: BodyBuffers;
  readonly report: () => Promise<FilesReport>;
  /** blob-release/not-while-held. */
  readonly holds: () => Promise<readonly string[]>;
  readonly branches?: SharedWithBranches;
  /** Puts a blob on this node's disk. */
  readonly putLocal: (blob: NewBlob) => Promise<void>;
  readonly recycle?: (part: Uint8Array) => void;
  readonly erasure?: ContentStore["erasure"];
  readonly shards?: ContentReaderOptions["shards"];
  /** The size of blobs. It belongs to the format of metadata, so only tests change it. Default 8 MiB. */
  readonly blobBytes?: number;
  /** Default 128 MiB. */
  readonly uploadBytesMax?: number;
}

/** Memory limit for the uploads that a node is receiving or storing. */
const UPLOAD_BYTES_MAX: number = 128 * 1024 * 1024;

export class ReplicatedContents implements EncodingStore {
  readonly openReads: OpenReads = new OpenReads();
  readonly erasure: ContentStore["erasure"];
  readonly fetcher: CopyFetcher;
  readonly releases: Releases;
  readonly #options: ReplicatedContentsOptions;
  readonly #copies: CopyWriter;
  readonly #reader: ContentReader;
  readonly #handoff: HintedHandoff;
  readonly #blobBytes: number;
  readonly #memory: BodyMemory;

  constructor(options: ReplicatedContentsOptions) {
    this.#options = options;
    const { ports, nodes, placement, putLocal: put, blobBytes = BLOB_BYTES_MAX } = options;
    this.erasure = options.erasure;
    this.#blobBytes = blobBytes;
    this.#memory = new BodyMemory(options.bodies, options.uploadBytesMax ?? UPLOAD_BYTES_MAX);
    const { clock, observer, tasks } = ports;
    const handoff = new HintedHandoff(ports, nodes, placement);
    const addHint: HintedHandoff["add"] = (node, id) => handoff.add(node, id);
    this.#handoff = handoff;
    this.#copies = new CopyWriter({ clock, nodes, placement, addHint });
    const { openReads } = this;
    const reader = new ContentReader({
      clock,
      nodes,
      placement,
      openReads,
      addHint,
      blobBytes,
      shards: options.shards,
    });
    this.#reader = reader;
    const { holds, branches } = options;
    this.releases = new Releases({ clock, observer, tasks, nodes, placement, blobBytes, holds, branches });
    const readPart: ContentReader["readPart"] = (part, except) => reader.readPart(part, except);
    this.fetcher = new CopyFetcher({ clock, observer, tasks, self: nodes.self, placement, readPart, put });
  }

  write(options: { readonly inline?: boolean } = {}): ContentWriter {
    return this.#writer(options);
  }

  writeEncoded(encode: EncodeBlob): ContentWriter {
    return this.#writer({ inline: false }, encode);
  }

  async writeBlob(stored: Uint8Array): Promise<BlobId> {
    const id = await this.#options.ids.newId("single");
    const { owners, durable, settled } = this.#copies.store({ id, slot: slotOfBlob(id), parts: [stored] });
    try {
      await durable;
      await this.#copies.completeCopies([{ id, owners }]);
      return id;
    } catch (error) {
      // blob-write/delete-after-puts
      void settled.then(() => this.#discard([{ session: id.session, first: id.counter, byteCount: 1 }]));
      throw error;
    }
  }

  #writer(options: { readonly inline?: boolean }, encode?: EncodeBlob): ContentWriter {
    const { bodies, ports } = this.#options;
    return new BlobContentWriter({
      copies: this.#copies,
      memory: this.#memory,
      crc32: bodies.pageBytes === BLOCK_BYTES ? (bytes, seed) => ports.kernels.crc32(bytes, seed) : undefined,
      newId: (size) => this.#options.ids.newId(size),
      discard: (extents) => this.#discard(extents),
      inlineBytesMax: inlineLimit(options),
      blobBytes: this.#blobBytes,
      encode,
    });
  }

  read(content: Content, from: number, to: number): AsyncIterable<Uint8Array> {
    return this.#reader.read(content, from, to);
  }

  readEncoded(content: Content, from: number, to: number, plan: PlanParts): AsyncIterable<Uint8Array> {
    return this.#reader.read(content, from, to, plan);
  }

  recycle(part: Uint8Array): void {
    this.#options.recycle?.(part);
  }

  /** A whole blob in parts. Fails as `read` does. */
  async *readBlob(id: BlobId): AsyncGenerator<Uint8Array, void, undefined> {
    for (let from = 0; ; from += READ_BYTES_MAX) {
      const part = await this.#reader.readPart({ id, from, to: from + READ_BYTES_MAX });
      if (part.length > 0) yield part;
      if (part.length < READ_BYTES_MAX) return;
    }
  }

  health(): Promise<FilesReport> {
    return this.#options.report();
  }

  locate(content: Content): readonly LocatedRange[] {
    if (content.type === "inline") return [{ from: 0, to: content.bytes.length, nodes: [] }];
    // extent-steps/bounded-step. No node has a large part of such a file.
    if (content.extents.length > 4 * STEP_EXTENTS) return [{ from: 0, to: content.byteCount, nodes: [] }];
    const { placement } = this.#options;
    return slotRanges(content.extents, this.#blobBytes).map(({ from, to, slot }) => ({
      from,
      to,
      nodes: slot === undefined ? [] : placement.owners(slot),
    }));
  }

  release(contents: readonly ReleasedContent[]): void {
    for (const [bucket, some] of Map.groupBy(contents, (content) => content.bucket)) {
      const extents = extentsOf(some);
      this.#settle(extents, "certain");
      this.releases.add(extents, { bucket });
    }
  }

  discard(contents: readonly Content[]): void {
    this.#discard(extentsOf(contents));
  }

  #discard(extents: readonly Extent[]): void {
    this.#settle(extents, "certain");
    this.releases.add(extents, { wasReferenced: false });
  }

  pendingBytes(ageMs: number): ReadonlyMap<string, number> {
    return this.releases.pendingBytes(ageMs);
  }

  settle(contents: readonly Content[], outcome: "committed" | "unknown"): void {
    for (const content of contents) {
      if (content.type === "blobs") this.#settle(content.extents, outcome === "unknown" ? outcome : "certain");
    }
  }

  requestAudit(): void {
    this.#options.ids.requestAudit();
  }

  #settle(extents: readonly Extent[], outcome: "certain" | "unknown"): void {
    for (const extent of extents) this.#options.ids.settle(blobRun(extent, this.#blobBytes), outcome);
  }

  close(): void {
    this.#handoff.close();
    this.fetcher.close();
    this.releases.close();
  }
}

const extentsOf = (contents: readonly Content[]): readonly Extent[] =>
  contents.flatMap((content) => (content.type === "blobs" ? content.extents.filter((extent) => !isHole(extent)) : []));
