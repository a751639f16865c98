/**
 * A data file of a backup: frames (`frames.ts`), and a last frame with their index. A reader fetches the index, and
 * then only the frames that it needs.
 *
 *     index: for each frame: varint length · bytes label
 *
 * | File  | Content of a frame                             | Label                          |
 * |-------|------------------------------------------------|--------------------------------|
 * | rows  | a segment (`keyspace/runs/segment-writer.ts`)  | the positions that it covers   |
 * | blobs | a part of a blob; the parts are consecutive    | the id of the blob             |
 * | meta  | a part of the snapshot of the meta group       | empty                          |
 *
 * Buffers are freed right after their use. V8 would run a full garbage collection for every 64 MiB of them, which costs
 * more than the compression.
 */
import { ByteReader, ByteWriter } from "../../base/bytes.ts";
import { freeIfLarge } from "../../base/exclusive-memory.ts";
import { timestamp } from "../../base/timestamp.ts";
import type { VersionPosition } from "../../keyspace/version-export.ts";
import type { BlobId } from "../../storage/blobs/blob-id.ts";
import { type BackupCodec, damaged, FileFrames } from "./frames.ts";
import { type DataFile, dataFolder } from "./manifest.ts";
import type { BackupTarget } from "./target.ts";

export interface TargetAccess {
  readonly target: BackupTarget;
  readonly codec: BackupCodec;
  /** The encryption key, of 32 bytes. */
  readonly key?: Uint8Array | undefined;
}

export interface FrameEntry {
  readonly offset: number;
  readonly length: number;
  readonly label: Uint8Array;
}

/** The versions in [from, to). `to` undefined: up to the last key. */
export interface VersionSpan {
  readonly from: VersionPosition;
  readonly to: VersionPosition | undefined;
}

/** backup-target/bounded-reads. A file of 32 MiB has fewer, unless its blobs have only a few bytes each. */
const FRAMES_MAX = 2 ** 21;
/** Consecutive frames are fetched with one request, up to this size. */
const READ_BYTES = 4 * 1024 * 1024;

/** Collects a file in memory. Calls must not overlap. */
export class DataFileWriter {
  /** The size of the contents so far. */
  rawBytes = 0;
  readonly #target: BackupTarget;
  readonly #name: string;
  readonly #path: string;
  readonly #frames: FileFrames;
  readonly #parts: Uint8Array[] = [];
  readonly #index = new ByteWriter();
  #bytes = 0;

  constructor({ target, codec, key }: TargetAccess, backup: string, type: "rows" | "blobs" | "meta") {
    this.#target = target;
    this.#name = `${type}-${(codec.randomBytes(8)).toHex()}`;
    this.#path = `${dataFolder(backup)}${this.#name}`;
    this.#frames = new FileFrames(codec, this.#path, key);
  }

  async add(label: Uint8Array, content: Uint8Array): Promise<void> {
    this.#index.varint(await this.#append(content)).bytes(label);
    this.rawBytes += content.length;
  }

  /** Writes the file, which has `count` rows or blobs. Fails as the target does. */
  async finish(count: number): Promise<DataFile> {
    const indexBytes = await this.#append(this.#index.finish());
    await this.#target.put(this.#path, ...this.#parts);
    for (const part of this.#parts) freeIfLarge(part);
    return { name: this.#name, bytes: this.#bytes, indexBytes, rawBytes: this.rawBytes, count };
  }

  async #append(content: Uint8Array): Promise<number> {
    const offset = this.#bytes;
    for (const part of await this.#frames.encode(content, offset)) {
      this.#parts.push(part);
      this.#bytes += part.length;
    }
    return this.#bytes - offset;
  }
}

/** Methods fail with DATA_CORRUPT, and as the target does. */
export class DataFileReader {
  readonly #target: BackupTarget;
  readonly #file: DataFile;
  readonly #path: string;
  readonly #frames: FileFrames;

  constructor({ target, codec, key }: TargetAccess, backup: string, file: DataFile) {
    this.#target = target;
    this.#file = file;
    this.#path = `${dataFolder(backup)}${file.name}`;
    this.#frames = new FileFrames(codec, this.#path, key);
  }

  async index(): Promise<readonly FrameEntry[]> {
    const { bytes, indexBytes } = this.#file;
    const at = bytes - indexBytes;
    const input = new ByteReader(await this.#frames.decode(await this.#read(at, indexBytes), at));
    const entries: FrameEntry[] = [];
    for (let offset = 0; input.remaining > 0;) {
      if (entries.length >= FRAMES_MAX) throw damaged(`the backup file ${this.#path}`, "it has too many frames");
      const length = input.varint();
      entries.push({ offset, length, label: input.bytes() });
      offset += length;
    }
    return entries;
  }

  /** Yields the content of each of these frames, which must be consecutive. */
  async *contents<Entry extends FrameEntry>(
    entries: readonly Entry[],
  ): AsyncGenerator<readonly [entry: Entry, content: Uint8Array], void, undefined> {
    const last = entries.at(-1);
    const end = last === undefined ? 0 : last.offset + last.length;
    let fetched: { readonly offset: number; readonly bytes: Uint8Array } = { offset: 0, bytes: new Uint8Array(0) };
    for (const entry of entries) {
      const { offset, length } = entry;
      if (offset + length > fetched.offset + fetched.bytes.length) {
        freeIfLarge(fetched.bytes);
        fetched = { offset, bytes: await this.#read(offset, Math.max(length, Math.min(READ_BYTES, end - offset))) };
      }
      const start = offset - fetched.offset;
      yield [entry, await this.#frames.decode(fetched.bytes.subarray(start, start + length), offset)];
    }
    freeIfLarge(fetched.bytes);
  }

  async #read(offset: number, length: number): Promise<Uint8Array> {
    const bytes = await this.#target.get(this.#path, { offset, length });
    if (bytes?.length === length) return bytes;
    throw damaged(`the backup file ${this.#path}`, bytes === undefined ? "it is missing" : "it is truncated");
  }
}

export function spanLabel({ from, to }: VersionSpan): Uint8Array {
  const out = new ByteWriter().bytes(from.key).u53(from.upTo);
  return (to === undefined ? out : out.bytes(to.key).u53(to.upTo)).finish();
}

export function spanIn(label: Uint8Array): VersionSpan {
  const input = new ByteReader(label);
  const position = (): VersionPosition => ({ key: input.bytes(), upTo: timestamp(input.u53()) });
  return { from: position(), to: input.remaining > 0 ? position() : undefined };
}

export const blobLabel = ({ session, counter }: BlobId): Uint8Array =>
  new ByteWriter(16).varint(session).varint(counter).finish();

export function blobIn(label: Uint8Array): BlobId {
  const input = new ByteReader(label);
  return { session: input.varint(), counter: input.varint() };
}
