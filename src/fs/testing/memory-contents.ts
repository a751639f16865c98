/**
 * In-memory contents, for tests of the layers above a `ContentStore`. A released blob is deleted immediately, so the
 * next read detects a row that still references it.
 */
import { concatBytes } from "../../base/bytes.ts";
import { AlthingError } from "../../base/errors.ts";
import type { BlobId } from "../../storage/blobs/blob-id.ts";
import { blobCount, isHole } from "../contents/content-blobs.ts";
import type {
  Content,
  ContentWriter,
  EncodeBlob,
  EncodingStore,
  Extent,
  LocatedRange,
  PlanParts,
  ReleasedContent,
} from "../contents/content-store.ts";
import type { FilesReport } from "../upkeep/upkeep-nodes.ts";

export interface MemoryContentsOptions {
  readonly session?: number;
  /** Contents up to this size are stored inline in the metadata. */
  readonly inlineMax?: number;
  /** Tests make it tiny, so that small contents have many blobs. */
  readonly blobBytes?: number;
  /** The counter of the first blob. */
  readonly first?: number;
}

export class MemoryContents implements EncodingStore {
  /** By `session/number`. */
  readonly blobs: Map<string, Uint8Array>;
  /** The blobs of this store's session that are neither settled nor released. */
  readonly unsettled: Set<string> = new Set();
  /** Unreferenced blobs may be left, because a transaction had an unknown outcome. */
  needsAudit = false;
  /** While it is set, released contents wait here, as during a backup. */
  held: ReleasedContent[] | undefined;
  readonly #options: Required<MemoryContentsOptions>;
  #next: number;

  /** `blobs`: the blobs of a cluster that several stores use. */
  constructor(options: MemoryContentsOptions = {}, blobs: Map<string, Uint8Array> = new Map()) {
    this.#options = { session: 1, inlineMax: 4, blobBytes: 4, first: 1, ...options };
    this.#next = this.#options.first;
    this.blobs = blobs;
  }

  write({ inline = true }: { readonly inline?: boolean } = {}): ContentWriter {
    return this.#writer((bytes) => this.store(bytes, inline));
  }

  #writer(store: (bytes: Uint8Array) => Content): ContentWriter {
    const parts: Uint8Array[] = [];
    let written: Content | undefined;
    return {
      write: (bytes) => {
        parts.push(new Uint8Array(bytes));
        return Promise.resolve();
      },
      finish: () => {
        written = store(concatBytes(parts));
        return Promise.resolve(written);
      },
      abandon: () => {
        if (written !== undefined) this.discard([written]);
      },
    };
  }

  writeEncoded(encode: EncodeBlob): ContentWriter {
    const { session, blobBytes } = this.#options;
    return this.#writer((bytes) => {
      const first = this.#next;
      for (let at = 0; at < bytes.length; at += blobBytes)
        void this.writeBlob(concatBytes(encode([bytes.subarray(at, at + blobBytes)], at)));
      return { type: "blobs", byteCount: bytes.length, extents: [{ session, first, byteCount: bytes.length }] };
    });
  }

  writeBlob(stored: Uint8Array): Promise<BlobId> {
    const id = { session: this.#options.session, counter: this.#next++ };
    this.unsettled.add(`${id.session}/${id.counter}`);
    this.blobs.set(`${id.session}/${id.counter}`, stored.slice());
    return Promise.resolve(id);
  }

  async *readEncoded(
    content: Content,
    from: number,
    to: number,
    plan: PlanParts,
  ): AsyncGenerator<Uint8Array, void, undefined> {
    const parts = plan(content.type === "blobs" ? content.extents : [], { from, to });
    for (let part = parts.next().value; part !== undefined; part = parts.next().value) {
      const { id, decode } = part;
      const stored = isHole(id)
        ? new Uint8Array(part.to - part.from)
        : this.#blob(`${id.session}/${id.counter}`).slice(part.from, part.to);
      yield await Promise.resolve(decode?.(stored) ?? stored);
    }
  }

  async health(): Promise<FilesReport> {
    return { healthy: true, nodes: [], erasure: [], problems: [] };
  }

  store(bytes: Uint8Array, inline = true): Content {
    const { session, inlineMax, blobBytes } = this.#options;
    if (inline && bytes.length <= inlineMax) return { type: "inline", bytes };
    const first = this.#next;
    for (let at = 0; at < bytes.length; at += blobBytes) {
      this.unsettled.add(`${session}/${this.#next}`);
      this.blobs.set(`${session}/${this.#next++}`, bytes.slice(at, at + blobBytes));
    }
    return { type: "blobs", byteCount: bytes.length, extents: [{ session, first, byteCount: bytes.length }] };
  }

  async *read(content: Content, from: number, to: number): AsyncGenerator<Uint8Array, void, undefined> {
    yield await Promise.resolve(this.bytesOf(content).subarray(from, to));
  }

  locate(content: Content): readonly LocatedRange[] {
    if (content.type === "inline") return [{ from: 0, to: content.bytes.length, nodes: [] }];
    return [{ from: 0, to: content.byteCount, nodes: [1] }];
  }

  bytesOf(content: Content): Uint8Array {
    if (content.type === "inline") return content.bytes;
    return concatBytes(content.extents.map((extent) => this.#bytesOf(extent)));
  }

  #bytesOf(extent: Extent): Uint8Array {
    const { skip = 0, byteCount } = extent;
    if (isHole(extent)) return new Uint8Array(byteCount);
    return concatBytes(this.namesOf(extent).map((name) => this.#blob(name))).subarray(skip, skip + byteCount);
  }

  #blob(name: string): Uint8Array {
    const blob = this.blobs.get(name);
    if (blob === undefined) throw new AlthingError("NOT_FOUND", `Cannot read the blob ${name}: it was deleted`);
    return blob;
  }

  namesOf(extent: Extent): readonly string[] {
    const { session, first } = extent;
    const count = blobCount(extent, this.#options.blobBytes);
    return Array.from({ length: count }, (_, i) => `${session}/${first + i}`);
  }

  settle(contents: readonly Content[], outcome: "committed" | "unknown"): void {
    for (const name of this.#namesIn(contents)) this.unsettled.delete(name);
    if (outcome === "unknown") this.requestAudit();
  }

  requestAudit(): void {
    this.needsAudit = true;
  }

  #namesIn(contents: readonly Content[]): readonly string[] {
    return contents
      .flatMap((content) => (content.type === "blobs" ? content.extents : []))
      .flatMap((extent) => this.namesOf(extent));
  }

  release(contents: readonly ReleasedContent[]): void {
    if (this.held === undefined) this.discard(contents);
    else this.held.push(...contents);
  }

  pendingBytes(): ReadonlyMap<string, number> {
    const sums = new Map<string, number>();
    for (const { bucket, ...content } of this.held ?? []) {
      if (bucket !== undefined) sums.set(bucket, (sums.get(bucket) ?? 0) + this.bytesOf(content).length);
    }
    return sums;
  }

  discard(contents: readonly Content[]): void {
    for (const name of this.#namesIn(contents)) {
      this.unsettled.delete(name);
      if (!this.blobs.delete(name)) throw new Error(`Cannot release the blob ${name}: it was released before`);
    }
  }
}
