/**
 * In-memory contents, for tests of the layers above a `ContentStore`. A released blob is deleted immediately, so the
 * next read detects a row that still references it.
 */
import { concatBytes } from "../../base/bytes.ts";
import { AlthingError } from "../../base/errors.ts";
import { blobCount, isHole } from "../contents/content-blobs.ts";
import type {
  Content,
  ContentStore,
  ContentWriter,
  Extent,
  LocatedRange,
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

export class MemoryContents implements ContentStore {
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
    const parts: Uint8Array[] = [];
    let written: Content | undefined;
    return {
      write: (bytes) => {
        parts.push(new Uint8Array(bytes));
        return Promise.resolve();
      },
      finish: () => {
        written = this.store(concatBytes(parts), inline);
        return Promise.resolve(written);
      },
      abandon: () => {
        if (written !== undefined) this.discard([written]);
      },
    };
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
    const found = this.namesOf(extent).map((name) => {
      const blob = this.blobs.get(name);
      if (blob === undefined) throw new AlthingError("NOT_FOUND", `Cannot read the blob ${name}: it was deleted`);
      return blob;
    });
    return concatBytes(found).subarray(skip, skip + byteCount);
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
