/**
 * The wire format of blob requests between nodes. Small blobs are sent in a call, larger ones as a stream, whose header
 * is defined here too.
 * Never change a number, because nodes of different versions call each other.
 */
import { BytesError } from "../../base/bytes.ts";
import * as c from "../../base/codec.ts";
import { BLOBS_PER_REQUEST, type BlobRun, READ_BYTES_MAX, type SessionProgress } from "../../fs/contents/blob-nodes.ts";
import type { NodePieces, Piece } from "../../fs/erasure/shard-nodes.ts";
import type { UpkeepState } from "../../fs/upkeep/upkeep-nodes.ts";
import { CallService } from "../../group/peers/node-calls.ts";
import { type CallFamily, defineCalls } from "../../group/peers/typed-call.ts";
import { BODY_BYTES_MAX, blockCount } from "../../storage/blobs/blob-format.ts";
import type { BlobId } from "../../storage/blobs/blob-id.ts";

export interface BlobHeader {
  readonly id: BlobId;
  readonly slot: number;
  readonly replaces: boolean;
  readonly bodyBytes: number;
  /** For a stream: as in `NewBlob`. Absent: the receiver computes them. */
  readonly checksums?: readonly number[] | undefined;
}

export type BlobRequest =
  | { readonly type: "put"; readonly header: BlobHeader; readonly body: readonly Uint8Array[] }
  | { readonly type: "read"; readonly id: BlobId; readonly from: number; readonly to: number }
  | { readonly type: "delete"; readonly runs: readonly BlobRun[] }
  | { readonly type: "being-read"; readonly ids: readonly BlobId[] }
  | { readonly type: "fetch"; readonly ids: readonly BlobId[] }
  | { readonly type: "keeps"; readonly version: number; readonly ids: readonly BlobId[] }
  | { readonly type: "pieces"; readonly ids: readonly BlobId[] }
  | { readonly type: "verify"; readonly ids: readonly BlobId[] }
  | { readonly type: "recheck" }
  | { readonly type: "shard-tags" }
  | { readonly type: "state" }
  | { readonly type: "progress" };

function checkCount(count: number): void {
  if (count > BLOBS_PER_REQUEST) throw new BytesError("a list of blobs that is too long");
}

const id = c.struct<BlobId>({ session: c.varint, counter: c.varint });
const ids = c.list(id, checkCount);
const header = {
  id,
  slot: c.varint,
  replaces: c.flag,
  bodyBytes: c.varint.check((bytes) => bytes <= BODY_BYTES_MAX, "a blob that is too long"),
};

/** A decoded body has one part, which is a view of the message. */
const body = new c.Codec<readonly Uint8Array[]>(c.repeated(c.rest).write, (input) => [c.rest.read(input)]);

export const blobRequest: c.Codec<BlobRequest> = c
  .union<BlobRequest>(
    {
      put: { header: c.struct({ ...header, ...c.unsent("checksums") }), body },
      read: { id, from: c.varint, to: c.varint },
      delete: { runs: c.list(c.struct<BlobRun>({ session: c.varint, first: c.varint, count: c.varint }), checkCount) },
      "being-read": { ids },
      fetch: { ids },
      keeps: { version: c.varint, ids },
      state: {},
      progress: {},
      pieces: { ids },
      recheck: {},
      "shard-tags": {},
      verify: { ids }, // from cluster version 3
    },
    1,
  )
  .check(
    (put) => put.type !== "put" || put.header.bodyBytes === (put.body[0]?.length ?? 0),
    "a blob of another length than its header says",
  )
  .check(
    (read) => read.type !== "read" || (read.to >= read.from && read.to - read.from <= READ_BYTES_MAX),
    "a part of a blob that is too long",
  );

/** At most 564 bytes. */
export const streamHeader: c.Codec<BlobHeader> = c
  .struct<BlobHeader>({ ...header, checksums: c.trailing<readonly number[]>(c.repeated(c.u32)) })
  .check(
    ({ checksums, bodyBytes }) => checksums === undefined || checksums.length === blockCount(bodyBytes),
    "not one checksum for each block",
  );

// Responses

/** The first byte of a response to `read`. A node's other errors have codes that calls pass on. */
export const ReadStatus = { bytes: 0, damaged: 1 } as const;

export interface BlobResponses
  extends Record<"put" | "delete" | "fetch" | "recheck", void>,
    Record<"being-read" | "keeps" | "verify" | "shard-tags", readonly number[]> {
  /** A `ReadStatus`, and then the bytes. They are not copied again. */
  readonly read: Uint8Array;
  readonly state: UpkeepState;
  readonly progress: readonly SessionProgress[];
  readonly pieces: NodePieces;
}

const indexes = c.list(c.varint, checkCount);
const piece = c.struct<Piece>({ tag: c.varint, bytes: c.varint, state: c.oneOf(["kept", "leaving", "damaged"]) });

export const blobCalls: CallFamily<BlobRequest, BlobResponses> = defineCalls<BlobRequest, BlobResponses>(
  CallService.blobs,
  {
    encode: (request) => blobRequest.encodeSized(request, request.type === "put" ? request.header.bodyBytes + 64 : 64),
    decode: (bytes) => blobRequest.decode(bytes),
  },
  {
    put: c.nothing,
    read: { encode: (bytes) => bytes, decode: (bytes) => bytes },
    delete: c.nothing,
    "being-read": indexes,
    fetch: c.nothing,
    keeps: indexes,
    state: c.json<UpkeepState>(),
    progress: c.json<readonly SessionProgress[]>(),
    pieces: c.struct<NodePieces>({ version: c.varint, pieces: c.list(c.list(piece, checkCount), checkCount) }),
    recheck: c.nothing,
    "shard-tags": indexes,
    verify: indexes,
  },
);
