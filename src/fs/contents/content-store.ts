/**
 * The contract for file contents: the interface through which the name and object layer uses blobs, nodes and disks.
 * Types only.
 *
 * Small contents are kept inline in the metadata. Larger ones are split into blobs of 8 MiB, and each blob is
 * replicated on several nodes. The metadata reference the blobs, not the nodes: a blob's id determines its slot, and
 * the slot table maps the slot to nodes. So moving blobs changes no metadata.
 *
 * Example: a file of 20 MiB, written by session 7 as its blobs 40, 41 and 42:
 *     { type: "blobs", byteCount: 20971520, extents: [{ session: 7, first: 40, byteCount: 20971520 }] }
 */

import type { BlobId } from "../../storage/blobs/blob-id.ts";
import type { ErasureLayout } from "../erasure/shard-layout.ts";
import type { FilesReport } from "../upkeep/upkeep-nodes.ts";

/** A part of a content, from `from` up to `to`, and the nodes that should have it by the slot table. */
export interface LocatedRange {
  readonly from: number;
  readonly to: number;
  /** Empty: every node gets the bytes from the metadata. */
  readonly nodes: readonly number[];
}

/** Contents up to this size are stored inline in the metadata. */
export const INLINE_BYTES_MAX: number = 4 * 1024;

export type Content =
  | { readonly type: "inline"; readonly bytes: Uint8Array }
  | { readonly type: "blobs"; readonly byteCount: number; readonly extents: readonly Extent[] };

export type Blobs = Extract<Content, { readonly type: "blobs" }>;

/** Blobs `first`, `first + 1`, … of a session, each with 8 MiB but the last one. Session 0 is a hole. */
export interface Extent {
  readonly session: number;
  readonly first: number;
  /** Bytes at the start of the first blob that do not belong to the content. Default 0. Set by range copies. */
  readonly skip?: number;
  readonly byteCount: number;
  /** How the bytes are encrypted (`encryption/extent-cipher.ts`). It stays the same when the extent is cut. */
  readonly cipher?: string;
}

/** `bucket` is the name of the bucket whose quota counts the content until it is deleted. */
export type ReleasedContent = Content & { readonly bucket?: string | undefined };

/** What buckets tell erasure coding. Otherwise it is invisible above the `ContentStore`. */
export interface ErasureControl {
  /** A branch has the policies of `main`, and cannot change them. */
  readonly isInherited?: boolean;
  /** Undefined: the cluster can place the layout. */
  whyRejected(layout: ErasureLayout): string | undefined;
  policyChanged(): void;
  /** Call after a commit that has changed the objects of a bucket, or copied some. */
  bucketChanged(bucket: string): void;
}

export interface ContentStore {
  /** Undefined: the store has no nodes for shards. */
  readonly erasure?: ErasureControl | undefined;
  /** Starts a new content. `inline: false`: even a small one becomes a blob, to be part of a larger content. */
  write(options?: { readonly inline?: boolean }): ContentWriter;
  /**
   * Yields the bytes from `from` up to `to`, in parts of at most 1 MiB, with some read-ahead. Each part has passed its
   * checksum. Fails with DATA_CORRUPT (no replica is intact), NOT_FOUND (deleted concurrently), UNREACHABLE, TIMEOUT.
   */
  read(content: Content, from: number, to: number): AsyncIterable<Uint8Array>;
  /**
   * For bulk readers: releases a part that `read` has returned and that is no longer used. The next read overwrites its
   * memory. Parts that are not released are garbage collected as usual.
   */
  recycle?(part: Uint8Array): void;
  /** Reports whether all replicas exist, for operators. */
  health(): Promise<FilesReport>;
  /** Returns the location of a content, for work that needs data locality. The ranges cover the content in order. */
  locate(content: Content): readonly LocatedRange[];
  /**
   * A committed transaction has removed the only reference to these contents. Their blobs are deleted when no read uses
   * them any more. If this node stops before that, the next audit finds them.
   */
  release(contents: readonly ReleasedContent[]): void;
  /** Deletes new contents that no row has ever referenced, immediately: no reader or backup can need them. */
  discard(contents: readonly Content[]): void;
  /** By bucket, the bytes that this node released at least `ageMs` ago and has not deleted yet. */
  pendingBytes(ageMs: number): ReadonlyMap<string, number>;
  /**
   * Call when the last transaction that may reference these new contents has ended. Every finished content is settled,
   * discarded or abandoned; until then audits leave its blobs alone. After `unknown`, an audit deletes them unless a
   * row references them.
   */
  settle(contents: readonly Content[], outcome: "committed" | "unknown"): void;
  /** A transaction with an unknown outcome may have removed the last reference to some blobs. */
  requestAudit(): void;
}

/** Returns the bytes to store for those of one blob, which begins at `position` of its content. They may be longer. */
export type EncodeBlob = (parts: readonly Uint8Array[], position: number) => readonly Uint8Array[];

/** A range of the stored bytes of a blob. It may reach beyond their end. */
export interface StoredPart {
  readonly id: BlobId;
  readonly from: number;
  readonly to: number;
  /** Returns the bytes of the content, and may overwrite `stored`. After DATA_CORRUPT another replica is tried. */
  readonly decode?: (stored: Uint8Array) => Uint8Array;
}

/** Cuts a range of some extents into parts of at most 1 MiB, each in one blob or hole. */
export type PlanParts = (
  extents: readonly Extent[],
  range: { readonly from: number; readonly to: number },
) => Iterator<StoredPart, void, undefined>;

/** A store in which encryption can keep other bytes than those of a content. Extents count those of the content. */
export interface EncodingStore extends ContentStore {
  /** As `write`, for a content that is never inline. */
  writeEncoded(encode: EncodeBlob): ContentWriter;
  /** As `read`, for a content in blobs. */
  readEncoded(content: Content, from: number, to: number, plan: PlanParts): AsyncIterable<Uint8Array>;
  /** Stores these bytes as one blob. Fails as a writer does. Its content must be settled or discarded. */
  writeBlob(stored: Uint8Array): Promise<BlobId>;
}

export interface ContentWriter {
  /**
   * Writes the next bytes, which must not change until it resolves. Resolves when more can be written, so a slow disk
   * applies backpressure. Fails with DISK_FULL, UNREACHABLE (too few nodes can take a replica), GROUP_OVERLOADED,
   * CLOSED; the writer is then abandoned.
   */
  write(bytes: Uint8Array): Promise<void>;
  /** Resolves when all bytes are durable on a quorum; only then may rows reference them. Fails like `write`. */
  finish(): Promise<Content>;
  /** Aborts, and deletes what was written. Also valid after `finish`, if no metadata will reference the content. */
  abandon(): void;
}
