/**
 * The wire format of a batch of fresh reads (`fresh-read-client.ts`), and of its response. Decoding throws
 * `BytesError`.
 * Source  the requests and responses of `txn/tablet-wire.ts`, one after the other.
 */
import * as c from "../../base/codec.ts";
import type { GroupId } from "../../base/ids.ts";
import type { Timestamp } from "../../base/timestamp.ts";
import { CallService } from "../../group/peers/node-calls.ts";
import { defineCall, type TypedCall } from "../../group/peers/typed-call.ts";
import type { ReadRequest, TabletResponse } from "../../txn/tablet-protocol.ts";
import { tabletRequest, tabletResponse } from "../../txn/tablet-wire.ts";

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

const isConsecutive = (requests: readonly BatchedRequest[]): boolean =>
  requests.every(({ read }, i) => [0, 1].includes(read - (requests[i - 1]?.read ?? -1)));

export const freshReadBatch: c.Codec<FreshReadBatch> = c.struct({
  terms: c.mapOf(c.list(c.pair(c.groupId, c.varint))),
  requests: c
    .repeated(
      c.struct<BatchedRequest>({
        read: c.varint,
        tablet: c.groupId,
        request: tabletRequest.check(
          (request) => request.type === "read" || request.type === "scan",
          "a request of a batch is no read",
        ),
      }),
    )
    .check(isConsecutive, "the reads of a batch are not consecutive"),
});

/** Undefined: the node cannot issue timestamps. */
export const batchResult: c.Codec<BatchResult | undefined> = c.trailing(
  c.struct<BatchResult>({ first: c.timestamp, responses: c.repeated(c.optional(tabletResponse)) }),
);

export const freshReadsCall: TypedCall<FreshReadBatch, BatchResult | undefined> = defineCall(
  CallService.freshReads,
  freshReadBatch,
  batchResult,
);
