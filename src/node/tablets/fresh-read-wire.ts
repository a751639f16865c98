/**
 * The wire format of a batch of fresh reads (`fresh-read-client.ts`), and of its response. Decoding throws
 * `BytesError`.
 * Source  the requests and responses of `txn/tablet-wire.ts`, one after the other.
 */
import { ByteReader, BytesError, ByteWriter } from "../../base/bytes.ts";
import type { GroupId } from "../../base/ids.ts";
import type { Timestamp } from "../../base/timestamp.ts";
import { readGroupId } from "../../base/wire-ids.ts";
import type { ReadRequest, TabletResponse } from "../../txn/tablet-protocol.ts";
import { putRequest, putResponse, takeRequest, takeResponse } from "../../txn/tablet-wire.ts";
import { readCount, readFlag, readTimestamp } from "../../txn/wire-parts.ts";

export interface BatchedRequest {
  /** The position of its read in the batch. All requests of a read have the same timestamp. */
  readonly read: number;
  readonly tablet: GroupId;
  readonly request: ReadRequest;
}

export interface FreshReadBatch {
  /** The sender's terms under the recipient, for the meta group and the tablets (`termUnder`). */
  readonly terms: ReadonlyMap<GroupId, number>;
  /** In the order of their reads. Every read has at least one. */
  readonly requests: readonly BatchedRequest[];
}

export interface BatchResult {
  /** The timestamp of the first read. The others have the following ones. */
  readonly first: Timestamp;
  /** One per request. Undefined: it was not served. */
  readonly responses: readonly (TabletResponse | undefined)[];
}

export function encodeBatch({ terms, requests }: FreshReadBatch): Uint8Array {
  const out = new ByteWriter(32 + 64 * requests.length).varint(terms.size);
  for (const [id, term] of terms) out.varint(id).varint(term);
  for (const { read, tablet, request } of requests) putRequest(out.varint(read).varint(tablet), request);
  return out.finish();
}

export function decodeBatch(bytes: Uint8Array): FreshReadBatch {
  const input = new ByteReader(bytes);
  const terms = new Map<GroupId, number>();
  for (let left = readCount(input, 2); left > 0; left--) terms.set(readGroupId(input), input.varint());
  const requests: BatchedRequest[] = [];
  for (let last = -1; input.remaining > 0; ) {
    const [read, tablet, request] = [input.varint(), readGroupId(input), takeRequest(input)];
    if (read !== last && read !== last + 1) throw new BytesError("the reads of a batch are not consecutive");
    if (request.type !== "read" && request.type !== "scan") throw new BytesError("a request of a batch is no read");
    requests.push({ read, tablet, request });
    last = read;
  }
  return { terms, requests };
}

/** Undefined: the node cannot issue timestamps. */
export function encodeBatchResult(result: BatchResult | undefined): Uint8Array {
  const out = new ByteWriter(16 + 192 * (result?.responses.length ?? 0));
  if (result === undefined) return out.finish();
  out.u53(result.first);
  for (const response of result.responses) {
    if (response === undefined) out.u8(0);
    else putResponse(out.u8(1), response);
  }
  return out.finish();
}

export function decodeBatchResult(bytes: Uint8Array): BatchResult | undefined {
  if (bytes.length === 0) return undefined;
  const input = new ByteReader(bytes);
  const first = readTimestamp(input);
  const responses: (TabletResponse | undefined)[] = [];
  while (input.remaining > 0) responses.push(readFlag(input) ? takeResponse(input) : undefined);
  return { first, responses };
}
