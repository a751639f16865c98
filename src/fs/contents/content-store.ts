/**
 * The contract for the bytes of files: what the layer of names and objects knows of blobs, nodes and disks. Types only.
 *
 * Small contents are kept in the metadata. Larger ones are cut into blobs of 8 MiB, and each blob is on several nodes. The metadata name
 * the blobs, not the nodes: a blob's id says its slot, and the slot table says which nodes have it. So moving blobs changes no metadata.
 *
 * Example: a file of 20 MiB, written by session 7 as its blobs 40, 41 and 42:
 *     { type: "blobs", byteCount: 20971520, extents: [{ session: 7, first: 40, byteCount: 20971520 }] }
 */

import type { FilesReport } from "../upkeep/upkeep-nodes.ts";

/** A part of a content, from `from` up to `to`, and the nodes that should have it by the slot table. */
export interface LocatedRange {
  readonly from: number;
  readonly to: number;
  /** Empty: every node gets the bytes from the metadata. */
  readonly nodes: readonly number[];
}

/** Contents up to this size are kept in the metadata. */
export const INLINE_BYTES_MAX: number = 4 * 1024;

export type Content =
  | { readonly type: "inline"; readonly bytes: Uint8Array }
  | { readonly type: "blobs"; readonly byteCount: number; readonly extents: readonly Extent[] };

/** Blobs `first`, `first + 1`, … of a session, each with 8 MiB but the last one. */
export interface Extent {
  readonly session: number;
  readonly first: number;
  /** Bytes at the beginning of the first blob that do not belong to the content. Default 0. Copies of a part of a file have it. */
  readonly skip?: number;
  readonly byteCount: number;
}

/** `bucket` is the name of the bucket whose quota counts the content until it is deleted. */
export type ReleasedContent = Content & { readonly bucket?: string | undefined };

export interface ContentStore {
  /** Begins a new content. `inline: false`: also a small one becomes a blob, because it will be a part of a larger content. */
  write(options?: { readonly inline?: boolean }): ContentWriter;
  /**
   * The bytes from `from` up to `to`, in parts of at most 1 MiB, fetched a little ahead of the caller. Each part has passed its checksum. Fails
   * with DATA_CORRUPT (no copy is intact), NOT_FOUND (deleted meanwhile), UNREACHABLE, TIMEOUT.
   */
  read(content: Content, from: number, to: number): AsyncIterable<Uint8Array>;
  /**
   * For those who read much: nobody uses this part, which `read` has returned, any more. Its memory serves the next read, so afterwards it has other
   * bytes. What is not given back is garbage as usual.
   */
  giveBack?(part: Uint8Array): void;
  /** Whether all copies are there, for operators. */
  health(): Promise<FilesReport>;
  /** Where a content is, for work that should run beside its data. The ranges cover the content in order. */
  locate(content: Content): readonly LocatedRange[];
  /**
   * A committed transaction has removed the only reference to these contents. Their blobs are deleted when no read uses them any more. If this
   * node stops before that, the next audit finds them.
   */
  release(contents: readonly ReleasedContent[]): void;
  /** Deletes new contents that no row has ever named. No reader or backup can need them, so nothing delays this. */
  discard(contents: readonly Content[]): void;
  /** By bucket, the bytes that this node released at least `ageMs` ago and has not deleted yet. */
  pendingBytes(ageMs: number): ReadonlyMap<string, number>;
  /**
   * The last transaction that may name these new contents has ended. Every finished content is settled, discarded or
   * abandoned; until then audits leave its blobs alone. After `unknown`, an audit deletes them unless a row names them.
   */
  settle(contents: readonly Content[], outcome: "committed" | "unknown"): void;
  /** A transaction with an unknown outcome may have removed the last reference to some blobs. */
  requestAudit(): void;
}

export interface ContentWriter {
  /**
   * Takes the next bytes, which must not change until it resolves. Resolves when more may come: a slow disk slows the writer down. Fails with DISK_FULL,
   * UNREACHABLE (too few nodes can take a copy), GROUP_OVERLOADED, CLOSED; the writer is then abandoned.
   */
  write(bytes: Uint8Array): Promise<void>;
  /** Resolves when every byte is durable on enough nodes. Only then may metadata name the content. Fails as `write` does. */
  finish(): Promise<Content>;
  /** Gives up. What was written is deleted. Also after `finish`, if no metadata will name the content. */
  abandon(): void;
}
