/**
 * Reads the data of one backup, and of a chain of backups at one timestamp. Methods fail with DATA_CORRUPT, and as the
 * target does.
 *
 * backup-chain/one-segment-per-key. A key with very many versions continues in the next segment. At a given timestamp
 *     it belongs to only one of them: the first that has a version at or below that timestamp.
 *
 * Example: one segment ends with a@30 and a@20, and the next begins with a@10. The position between them is (a, 19). At
 * 25 the first segment's range includes a, and at 15 the second one's does.
 */
import { fromBase64 } from "../../base/base64.ts";
import { concatBytes, EMPTY_BYTES } from "../../base/bytes.ts";
import { freeIfLarge } from "../../base/exclusive-memory.ts";
import type { Timestamp } from "../../base/timestamp.ts";
import { intersectRanges, type KeyRange, rangesOverlap, successor } from "../../keyspace/key-range.ts";
import { openSegment, type Segment } from "../../keyspace/runs/segment.ts";
import type { VersionPosition } from "../../keyspace/version-export.ts";
import { type BlobId, blobIdText } from "../../storage/blobs/blob-id.ts";
import { BlobTable } from "./blob-table.ts";
import { blobIn, DataFileReader, type FrameEntry, spanIn, type TargetAccess, type VersionSpan } from "./data-file.ts";
import { damaged } from "./frames.ts";
import { type Contents, type DataFile, type Manifest, positionOf, type RowsFile } from "./manifest.ts";

const SKEW_MAX_MS = 10_000;

export interface BackupSegment {
  /** Rows of the segment outside this range must be ignored. */
  readonly range: KeyRange;
  /** The stamp of a row is its commit timestamp. A value is as in `txn/tablet/stored-value.ts`. */
  readonly segment: Segment;
}

export const spanOf = ({ from, to }: Pick<RowsFile, "from" | "to">): VersionSpan => ({
  from: positionOf(from),
  to: to === null ? undefined : positionOf(to),
});

/** backup-chain/one-segment-per-key */
function rangeAt({ from, to }: VersionSpan, at: Timestamp): KeyRange {
  const bound = ({ key, upTo }: VersionPosition): Uint8Array => (at > upTo ? successor(key) : key);
  return { from: bound(from), to: to && bound(to) };
}

interface RecentFile {
  readonly name: string;
  readonly index: readonly FrameEntry[];
  /** The last frame of the previous range. It is never freed, because several ranges may be reading it. */
  frame?: { readonly offset: number; readonly bytes: Uint8Array } | undefined;
}

/** The data files of one backup. */
export class BackupData {
  readonly id: string;
  readonly contents: Contents;
  readonly #access: TargetAccess;
  #rowFiles: readonly (readonly [RowsFile, VersionSpan])[] | undefined;
  /** A restore reads one range for each table and index, and thousands of small ones can share a segment. */
  #recent: RecentFile | undefined;

  constructor(access: TargetAccess, id: string, contents: Contents) {
    this.#access = access;
    this.id = id;
    this.contents = contents;
  }

  /** The files that can have rows of `range`, in key order, each with its keys at `at`. */
  filesIn(range: KeyRange, at: Timestamp): readonly (RowsFile & { readonly range: KeyRange })[] {
    this.#rowFiles ??= this.contents.rows.map((file) => [file, spanOf(file)]);
    return this.#rowFiles.flatMap(([file, span]) => {
      const keys = rangeAt(span, at);
      return rangesOverlap(keys, range) ? [{ ...file, range: keys }] : [];
    });
  }

  /**
   * The segments that have this backup's newest version at or below `at` of each key in `range`. Their ranges are
   * disjoint, ascending and within `range`. They also contain versions after `at`. A segment is valid until the next
   * one is requested.
   */
  async *segments(range: KeyRange, at: Timestamp): AsyncGenerator<BackupSegment, void, undefined> {
    for (const file of this.filesIn(range, at)) {
      const reader = this.reader(file);
      if (this.#recent?.name !== file.name) this.#recent = { name: file.name, index: await reader.index() };
      const recent = this.#recent;
      const entries = recent.index.map((entry) => ({
        ...entry,
        range: intersectRanges(rangeAt(spanIn(entry.label), at), range),
      }));
      const first = entries.findIndex((entry) => entry.range !== undefined);
      const last = entries.findLastIndex((entry) => entry.range !== undefined);
      const unread = entries.slice(Math.max(first, 0), last + 1);
      const [head] = unread;
      if (head?.range !== undefined && head.offset === recent.frame?.offset) {
        unread.shift();
        yield { range: head.range, segment: this.segment(recent.frame.bytes) };
      }
      for await (const [entry, bytes] of reader.contents(unread)) {
        const isLast = entry === unread.at(-1);
        recent.frame = isLast ? { offset: entry.offset, bytes } : undefined;
        if (entry.range !== undefined) yield { range: entry.range, segment: this.segment(bytes) };
        if (!isLast) freeIfLarge(bytes);
      }
    }
  }

  reader(file: DataFile): DataFileReader {
    return new DataFileReader(this.#access, this.id, file);
  }

  segment(content: Uint8Array): Segment {
    return openSegment(content, this.#access.codec.kernels);
  }

  /** A file of `coordination/snapshot-file.ts`. It was taken after the backup's `to`. */
  async *metaSnapshot(): AsyncGenerator<Uint8Array, void, undefined> {
    for (const file of this.contents.meta) {
      const reader = this.reader(file);
      for await (const [, content] of reader.contents(await reader.index())) yield content;
    }
  }
}

export class OpenBackup extends BackupData {
  readonly manifest: Manifest;

  constructor(access: TargetAccess, manifest: Manifest, contents: Contents) {
    super(access, manifest.id, contents);
    this.manifest = manifest;
  }
}

/** Reads the index of each file with blobs. The frames of a blob are consecutive. */
export async function* blobFilesOf(
  backups: readonly BackupData[],
): AsyncGenerator<{ readonly reader: DataFileReader; readonly frames: readonly FrameEntry[] }, void, undefined> {
  for (const backup of backups) {
    for (const file of backup.contents.blobs) {
      const reader = backup.reader(file);
      yield { reader, frames: await reader.index() };
    }
  }
}

interface StoredBlobs {
  /** `ends`: the offset after each frame. */
  readonly files: readonly { readonly reader: DataFileReader; readonly ends: readonly number[] }[];
  /** The number of a blob's file, of its first frame there, and of the frame after its last. */
  readonly places: BlobTable;
}

async function storedBlobsOf(backups: readonly BackupData[]): Promise<StoredBlobs> {
  const files: StoredBlobs["files"][number][] = [];
  const places = new BlobTable();
  for await (const { reader, frames } of blobFilesOf(backups)) {
    for (const [at, { label }] of frames.entries()) {
      const id = blobIn(label);
      const known = places.get(id);
      places.set(id, files.length, known?.[0] === files.length ? known[1] : at, at + 1);
    }
    files.push({ reader, ends: frames.map(({ offset, length }) => offset + length) });
  }
  return { files, places };
}

export class BackupChain {
  readonly at: Timestamp;
  /** The full backup, and then its increments up to the one that covers `at`. */
  readonly backups: readonly OpenBackup[];
  readonly last: OpenBackup;
  #blobs: Promise<StoredBlobs> | undefined;

  constructor(at: Timestamp, ancestors: readonly OpenBackup[], last: OpenBackup) {
    this.at = at;
    this.backups = [...ancestors, last];
    this.last = last;
  }

  /**
   * A time of day is used as a timestamp (design/transactions.md#reads-at-a-past-time), so it selects other rows than
   * intended if the two differed.
   */
  warnings(): readonly string[] {
    const { to, takenAtMs } = this.last.manifest;
    const aheadMs = to / 1_000 - takenAtMs;
    if (this.at === to || Math.abs(aheadMs) <= SKEW_MAX_MS) return [];
    const skew = `${Math.round(Math.abs(aheadMs) / 1_000)} s ${aheadMs > 0 ? "ahead of" : "behind"} its clocks`;
    return [
      `At backup ${this.last.id} the cluster's timestamps were ${skew}, so the point in time may be off by as much`,
    ];
  }

  /** The ranges that are empty at `at`, although the backups have rows in them: the storages of dropped tables. */
  dropped(): readonly KeyRange[] {
    return this.backups
      .flatMap(({ contents }) => contents.dropped)
      .filter(({ at }) => at <= this.at)
      .map(({ from, to }) => ({ from: fromBase64(from), to: fromBase64(to) }));
  }

  /** The first call reads the indexes of all files with blobs. */
  async readBlob(id: BlobId): Promise<Uint8Array> {
    this.#blobs ??= storedBlobsOf(this.backups).catch((error: unknown) => {
      this.#blobs = undefined;
      throw error;
    });
    const { files, places } = await this.#blobs;
    const [number = -1, from = 0, to = 0] = places.get(id) ?? [];
    const file = files[number];
    if (file === undefined) throw damaged(`backup ${this.last.id}`, `it lacks blob ${blobIdText(id)}`);
    const frames = file.ends.slice(from, to).map((end, i) => {
      const offset = file.ends[from + i - 1] ?? 0;
      return { offset, length: end - offset, label: EMPTY_BYTES };
    });
    const parts: Uint8Array[] = [];
    for await (const [, content] of file.reader.contents(frames)) parts.push(content);
    return concatBytes(parts);
  }

  metaSnapshot(): AsyncGenerator<Uint8Array, void, undefined> {
    return this.last.metaSnapshot();
  }
}
