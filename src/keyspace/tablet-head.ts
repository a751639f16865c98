/**
 * The head of a tablet: what the node's engine records about the last checkpoint of this node's replica. It is written
 * in the same batch as the checkpoint's segment. The manifest is a row of its own, because it is large, and the
 * checkpoints of an idle tablet do not change it.
 */
import { ByteReader, BytesError, ByteWriter, EMPTY_BYTES, equalBytes } from "../base/bytes.ts";
import { AlthingError } from "../base/errors.ts";
import type { GroupId } from "../base/ids.ts";
import { type Timestamp, timestamp } from "../base/timestamp.ts";
import type { EngineReader, EngineWrite } from "../storage/engine/engine.ts";
import { decodeRange, encodeRange, type KeyRange } from "./key-range.ts";
import { encodeManifest, type Manifest, segmentsOf } from "./runs/manifest.ts";
import { headKey, manifestKey } from "./stored-keys.ts";

/** Keys from `from` up to the next piece, or to the tablet's end, are stored under this storage id. */
export interface PieceHead {
  readonly from: Uint8Array;
  readonly storageId: number;
}

export interface TabletHead {
  readonly tablet: GroupId;
  readonly storageId: number;
  /** Set if the tablet has format 14 (`format-14.ts`): its pieces after the first, in key order. */
  readonly pieces?: readonly PieceHead[];
  readonly range: KeyRange;
  readonly horizon: Timestamp;
  /** The encoded manifest (`runs/manifest.ts`), and the ids of the segments in it. */
  readonly manifest: Uint8Array;
  readonly segments: readonly number[];
  /** Metadata owned by the group: it identifies the log entry after which the tablet had exactly this state. */
  readonly meta: Uint8Array;
}

const VERSION = 4;
const VERSION_OF_FORMAT_14 = 3;

/** The fields of a head that describe `manifest`. */
export function headSegments(manifest: Manifest): Pick<TabletHead, "manifest" | "segments"> {
  const out = new ByteWriter(16);
  encodeManifest(out, manifest);
  return { manifest: out.finish(), segments: [...segmentsOf(manifest)].map(({ id }) => id) };
}

/** The writes that replace the durable head `before`, if it is known, by `head`. */
export function headWrites(head: Omit<TabletHead, "pieces">, before?: TabletHead): EngineWrite[] {
  const { tablet, storageId, range, horizon, manifest, segments, meta } = head;
  const out = new ByteWriter(64 + meta.length).u8(VERSION).varint(storageId);
  encodeRange(out, range);
  const write: EngineWrite = { type: "put", key: headKey(tablet), value: out.u53(horizon).raw(meta).finish() };
  if (before !== undefined && equalBytes(before.manifest, manifest)) return [write];
  const listed = new ByteWriter(16 + manifest.length + 4 * segments.length).bytes(manifest).varint(segments.length);
  for (const id of segments) listed.varint(id);
  return [write, { type: "put", key: manifestKey(tablet), value: listed.finish() }];
}

export const headRemoval = (tablet: GroupId): EngineWrite[] =>
  [headKey(tablet), manifestKey(tablet)].map((key) => ({ type: "delete", key }));

/** Reads the manifest from `engine`. Throws DATA_CORRUPT or DATA_NEWER. */
export function decodeHead(tablet: GroupId, bytes: Uint8Array, engine: Pick<EngineReader, "get">): TabletHead {
  try {
    const input = new ByteReader(bytes);
    const version = input.u8();
    if (version > VERSION)
      throw new AlthingError(
        "DATA_NEWER",
        `Cannot open tablet ${tablet}: a newer version of Althing wrote it; start that version`,
      );
    if (version < VERSION_OF_FORMAT_14) throw new BytesError("an unknown version");
    const storageId = input.varint();
    const isOld = version === VERSION_OF_FORMAT_14;
    const pieces: PieceHead[] = [];
    for (let left = isOld ? input.varint() : 0; left > 0; left--)
      pieces.push({ from: input.bytes().slice(), storageId: input.varint() });
    const range = decodeRange(input);
    const horizon = timestamp(input.u53());
    if (isOld) input.raw(16); // the newest timestamp and the size of the versions in the tree
    const listed = isOld ? input : new ByteReader(engine.get(manifestKey(tablet)) ?? EMPTY_BYTES);
    const manifest = listed.bytes().slice();
    const segments: number[] = [];
    for (let left = listed.varint(); left > 0; left--) segments.push(listed.varint());
    const meta = input.raw(input.remaining).slice();
    return { tablet, storageId, ...(isOld && { pieces }), range, horizon, manifest, segments, meta };
  } catch (cause) {
    if (!(cause instanceof BytesError)) throw cause;
    throw new AlthingError("DATA_CORRUPT", `Cannot open tablet ${tablet}: its head row in the engine is damaged`, {
      cause,
    });
  }
}
