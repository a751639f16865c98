/**
 * The wire format of blob requests between nodes. Small blobs are sent in a call, larger ones as a stream, whose header
 * is defined here too.
 * Never change a number, because nodes of different versions call each other.
 */
import { ByteReader, BytesError, ByteWriter, fromUtf8, utf8 } from "../../base/bytes.ts";
import { BLOBS_PER_REQUEST, type BlobRun, READ_BYTES_MAX, type SessionProgress } from "../../fs/contents/blob-nodes.ts";
import type { NodePieces, Piece } from "../../fs/erasure/shard-nodes.ts";
import type { UpkeepState } from "../../fs/upkeep/upkeep-nodes.ts";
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

const codes = {
  put: 1,
  read: 2,
  delete: 3,
  "being-read": 4,
  fetch: 5,
  keeps: 6,
  state: 7,
  progress: 8,
  pieces: 9,
  recheck: 10,
  "shard-tags": 11,
  /** From cluster version 3. */
  verify: 12,
} as const satisfies Record<BlobRequest["type"], number>;

export function encodeRequest(request: BlobRequest): Uint8Array {
  const out = new ByteWriter(request.type === "put" ? request.header.bodyBytes + 64 : 64).u8(codes[request.type]);
  switch (request.type) {
    case "put":
      writeHeader(out, request.header);
      for (const part of request.body) out.raw(part);
      return out.finish();
    case "read":
      return writeId(out, request.id).varint(request.from).varint(request.to).finish();
    case "delete":
      out.varint(request.runs.length);
      for (const { session, first, count } of request.runs) out.varint(session).varint(first).varint(count);
      return out.finish();
    case "keeps":
      return writeIds(out.varint(request.version), request.ids).finish();
    case "being-read":
    case "fetch":
    case "pieces":
    case "verify":
      return writeIds(out, request.ids).finish();
    case "state":
    case "progress":
    case "recheck":
    case "shard-tags":
      return out.finish();
  }
}

/** Throws `BytesError`. The body of a blob is a view of `bytes`. */
export function decodeRequest(bytes: Uint8Array): BlobRequest {
  const input = new ByteReader(bytes);
  const code = input.u8();
  switch (code) {
    case codes.put: {
      const header = readHeader(input);
      if (header.bodyBytes !== input.remaining) throw new BytesError("a blob of another length than its header says");
      return { type: "put", header, body: [input.raw(input.remaining)] };
    }
    case codes.read: {
      const id = readId(input);
      const [from, to] = [input.varint(), input.varint()];
      if (to < from || to - from > READ_BYTES_MAX) throw new BytesError("a part of a blob that is too long");
      return { type: "read", id, from, to };
    }
    case codes.delete: {
      const read = (): BlobRun => ({ session: input.varint(), first: input.varint(), count: input.varint() });
      return { type: "delete", runs: readList(input, read) };
    }
    case codes["being-read"]:
      return { type: "being-read", ids: readList(input, () => readId(input)) };
    case codes.fetch:
      return { type: "fetch", ids: readList(input, () => readId(input)) };
    case codes.keeps:
      return { type: "keeps", version: input.varint(), ids: readList(input, () => readId(input)) };
    case codes.state:
      return { type: "state" };
    case codes.progress:
      return { type: "progress" };
    case codes.pieces:
      return { type: "pieces", ids: readList(input, () => readId(input)) };
    case codes.verify:
      return { type: "verify", ids: readList(input, () => readId(input)) };
    case codes.recheck:
      return { type: "recheck" };
    case codes["shard-tags"]:
      return { type: "shard-tags" };
    default:
      throw new BytesError(`an unknown request about blobs: ${code}`);
  }
}

/** At most 564 bytes. */
export function encodeBlobHeader(header: BlobHeader): Uint8Array {
  const { checksums = [] } = header;
  const out = writeHeader(new ByteWriter(64 + 4 * checksums.length), header);
  for (const crc of checksums) out.u32(crc);
  return out.finish();
}

/** Throws `BytesError`. */
export function decodeBlobHeader(bytes: Uint8Array): BlobHeader {
  const input = new ByteReader(bytes);
  const header = readHeader(input);
  if (input.remaining === 0) return header;
  const checksums = Array.from({ length: blockCount(header.bodyBytes) }, () => input.u32());
  input.end();
  return { ...header, checksums };
}

/** The first byte of a response to `read`. A node's other errors have codes that calls pass on. */
export const ReadStatus = { bytes: 0, damaged: 1 } as const;

export const encodeState = (state: UpkeepState): Uint8Array => utf8(JSON.stringify(state));
// From `encodeState`.
export const decodeState = (bytes: Uint8Array): UpkeepState => JSON.parse(fromUtf8(bytes)) as UpkeepState;

export const encodeProgress = (progress: readonly SessionProgress[]): Uint8Array => utf8(JSON.stringify(progress));
export const decodeProgress = (bytes: Uint8Array): readonly SessionProgress[] =>
  JSON.parse(fromUtf8(bytes)) as readonly SessionProgress[]; // from `encodeProgress`

export function encodeIndexes(indexes: readonly number[]): Uint8Array {
  const out = new ByteWriter(64).varint(indexes.length);
  for (const index of indexes) out.varint(index);
  return out.finish();
}

/** Throws `BytesError`. */
export function decodeIndexes(bytes: Uint8Array): readonly number[] {
  const input = new ByteReader(bytes);
  return readList(input, () => input.varint());
}

const pieceStates = ["kept", "leaving", "damaged"] as const;

export function encodePieces({ version, pieces }: NodePieces): Uint8Array {
  const out = new ByteWriter(64).varint(version).varint(pieces.length);
  for (const some of pieces) {
    out.varint(some.length);
    for (const { tag, bytes, state } of some) out.varint(tag).varint(bytes).u8(pieceStates.indexOf(state));
  }
  return out.finish();
}

/** Throws `BytesError`. */
export function decodePieces(bytes: Uint8Array): NodePieces {
  const input = new ByteReader(bytes);
  const read = (): Piece => ({
    tag: input.varint(),
    bytes: input.varint(),
    state: pieceStates[input.u8()] ?? "damaged",
  });
  return { version: input.varint(), pieces: readList(input, () => readList(input, read)) };
}

function writeHeader(out: ByteWriter, { id, slot, replaces, bodyBytes }: BlobHeader): ByteWriter {
  return writeId(out, id)
    .varint(slot)
    .u8(replaces ? 1 : 0)
    .varint(bodyBytes);
}

function readHeader(input: ByteReader): BlobHeader {
  const header = { id: readId(input), slot: input.varint(), replaces: input.u8() === 1, bodyBytes: input.varint() };
  if (header.bodyBytes > BODY_BYTES_MAX) throw new BytesError("a blob that is too long");
  return header;
}

function writeIds(out: ByteWriter, ids: readonly BlobId[]): ByteWriter {
  out.varint(ids.length);
  for (const id of ids) writeId(out, id);
  return out;
}

const writeId = (out: ByteWriter, id: BlobId): ByteWriter => out.varint(id.session).varint(id.counter);
const readId = (input: ByteReader): BlobId => ({ session: input.varint(), counter: input.varint() });

function readList<T>(input: ByteReader, read: () => T): readonly T[] {
  const count = input.varint();
  if (count > BLOBS_PER_REQUEST) throw new BytesError("a list of blobs that is too long");
  return Array.from({ length: count }, read);
}
