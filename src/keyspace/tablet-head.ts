/**
 * The head of a tablet: the row of the node's engine that says where the rows of this node's replica are. Every
 * checkpoint writes it in the same batch as the rows, so it always describes the last checkpoint.
 */
import { ByteReader, BytesError, ByteWriter } from "../base/bytes.ts";
import { AlthingError } from "../base/errors.ts";
import type { GroupId } from "../base/ids.ts";
import { type Timestamp, timestamp } from "../base/timestamp.ts";
import { decodeRange, encodeRange, type KeyRange } from "./key-range.ts";
import { encodeManifest, type Manifest, segmentsOf } from "./runs/manifest.ts";

/** Keys from `from` up to the next piece, or to the tablet's end, are stored under this storage id. */
export interface PieceHead {
  readonly from: Uint8Array;
  readonly storageId: number;
}

export interface TabletHead {
  readonly tablet: GroupId;
  /** The storage id of the first piece. */
  readonly storageId: number;
  /** The pieces that came with merges, in key order. */
  readonly more: readonly PieceHead[];
  readonly range: KeyRange;
  readonly horizon: Timestamp;
  /** No version of this tablet in the engine is later. */
  readonly newest: Timestamp;
  /** An estimate, without the segments. */
  readonly sizeBytes: number;
  /** The encoded manifest (`runs/manifest.ts`), and the ids of the segments in it. */
  readonly manifest: Uint8Array;
  readonly segments: readonly number[];
  /** Metadata owned by the group: it identifies the log entry after which the tablet had exactly this state. */
  readonly meta: Uint8Array;
}

const VERSION = 3;

/** The fields of a head that describe `manifest`. */
export function headSegments(manifest: Manifest): Pick<TabletHead, "manifest" | "segments"> {
  const out = new ByteWriter(16);
  encodeManifest(out, manifest);
  return { manifest: out.finish(), segments: [...segmentsOf(manifest)].map(({ id }) => id) };
}

export function encodeHead(head: Omit<TabletHead, "tablet">): Uint8Array {
  const { storageId, more, range, horizon, newest, sizeBytes, manifest, segments, meta } = head;
  const out = new ByteWriter(64 + manifest.length + meta.length).u8(VERSION).varint(storageId).varint(more.length);
  for (const piece of more) out.bytes(piece.from).varint(piece.storageId);
  encodeRange(out, range);
  out.u53(horizon).u53(newest).u53(sizeBytes).bytes(manifest).varint(segments.length);
  for (const id of segments) out.varint(id);
  return out.raw(meta).finish();
}

/** Throws DATA_CORRUPT or DATA_NEWER. */
export function decodeHead(tablet: GroupId, bytes: Uint8Array): TabletHead {
  try {
    const input = new ByteReader(bytes);
    const version = input.u8();
    if (version > VERSION)
      throw new AlthingError(
        "DATA_NEWER",
        `Cannot open tablet ${tablet}: a newer version of Althing wrote it; start that version`,
      );
    if (version < VERSION) throw new BytesError("an unknown version");
    const storageId = input.varint();
    const more: PieceHead[] = [];
    for (let left = input.varint(); left > 0; left--)
      more.push({ from: input.bytes().slice(), storageId: input.varint() });
    const range = decodeRange(input);
    const horizon = timestamp(input.u53());
    const newest = timestamp(input.u53());
    const sizeBytes = input.u53();
    const manifest = input.bytes().slice();
    const segments: number[] = [];
    for (let left = input.varint(); left > 0; left--) segments.push(input.varint());
    const meta = input.raw(input.remaining).slice();
    return { tablet, storageId, more, range, horizon, newest, sizeBytes, manifest, segments, meta };
  } catch (cause) {
    if (!(cause instanceof BytesError)) throw cause;
    throw new AlthingError("DATA_CORRUPT", `Cannot open tablet ${tablet}: its head row in the engine is damaged`, {
      cause,
    });
  }
}
