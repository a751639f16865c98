/**
 * The first reads of a statement travel with the request for its timestamp (`TabletLink.readFresh`), so the statement
 * needs one round trip instead of two.
 * Owns    predicting these requests, and matching their responses to what the statement then sends.
 * Leaves  the statement to `statement-machine.ts`, which does not know about any of this.
 * Source  read-only requests without a log entry: Ongaro 2014, section 6.4; design/transactions.md#reads.
 *
 * first-reads/same-request. A prefetched response is used only for an identical request, at the same timestamp. So a
 *     wrong prediction costs a round trip and changes no result.
 */
import { EMPTY_BYTES, equalBytes } from "../../base/bytes.ts";
import { TIMESTAMP_ZERO } from "../../base/timestamp.ts";
import { keyName } from "../key-name.ts";
import { keysByTablet } from "../retried-request.ts";
import type { FreshRead, Routing } from "../tablet-link.ts";
import type { ReadRequest, TabletRequest, TabletResponse, TransactionId } from "../tablet-protocol.ts";
import { tabletRequest } from "../tablet-wire.ts";
import type { IsolationLevel, TransactionStep } from "../transaction-service.ts";
import { pieceOf } from "./read-now.ts";
import type { WriteBuffer } from "./write-buffer.ts";

/** The transaction that reads. Before its first timestamp it has neither an id nor writes. */
export interface Reader {
  readonly id: TransactionId | undefined;
  readonly buffer: WriteBuffer | undefined;
  /** Set if the transaction has flushed. Its reads name its runs, and are not predicted. */
  readonly runs?: unknown;
  readonly routing: Routing;
  readonly options: { readonly pageRowsMax: number; readonly level: IsolationLevel };
}

/** Larger reads are not prefetched, because they would delay the other reads of their batch. */
const KEYS_MAX = 256;

/** The requests that `step` sends first, without their timestamp. Empty: it does not begin with a plain read. */
export function firstReads(
  step: TransactionStep,
  { id, buffer, runs, routing, options }: Reader,
): readonly ReadRequest[] {
  if (runs !== undefined) return [];
  if (step.type === "read" && step.lock !== undefined && step.at === undefined && options.level === "read-committed")
    return step.lock === "key-share" ? [] : proofFor(step.keys, id);
  if ((step.type !== "read" && step.type !== "scan") || step.lock !== undefined || step.at !== undefined) return [];
  if (step.type === "read") {
    if (step.keys.length > KEYS_MAX) return [];
    const distinct =
      step.keys.length < 2 ? step.keys : [...new Map(step.keys.map((key) => [keyName(key), key])).values()];
    const unwritten = distinct.filter((key) => buffer?.get(key, step.written) === undefined);
    return keysByTablet(unwritten, routing).map((keys) => ({
      type: "read",
      at: TIMESTAMP_ZERO,
      keys,
      transaction: id,
    }));
  }
  const range = step.limit < 1 ? undefined : pieceOf(routing, step.range, step.reverse);
  if (range === undefined) return [];
  const limit = Math.min(step.limit + (buffer?.within(range, step.written).length ?? 0), options.pageRowsMax);
  return [{ type: "scan", at: TIMESTAMP_ZERO, range, limit, reverse: step.reverse, transaction: id }];
}

/** tablet-server/proved-grant: a scan of no keys makes the first tablet prove its leadership with the oracle's. */
function proofFor([key]: readonly Uint8Array[], transaction: TransactionId | undefined): readonly ReadRequest[] {
  if (key === undefined) return [];
  return [{ type: "scan", at: TIMESTAMP_ZERO, range: { from: key, to: key }, limit: 1, reverse: false, transaction }];
}

/** The key by which a read is routed. */
export function firstKeyOf(request: ReadRequest): Uint8Array {
  if (request.type === "scan") return request.range.from;
  return (request.type === "read" ? request.keys[0] : request.scans[0]?.range.from) ?? EMPTY_BYTES;
}

export class PrefetchedReads {
  readonly #requests: readonly ReadRequest[];
  readonly #read: FreshRead;

  constructor(requests: readonly ReadRequest[], read: FreshRead) {
    this.#requests = requests;
    this.#read = read;
  }

  /** first-reads/same-request. Undefined: the request has to be sent. */
  responseTo(request: TabletRequest): TabletResponse | undefined {
    const { at, responses } = this.#read;
    if (request.type !== "read" && request.type !== "scan") return undefined;
    const key = firstKeyOf(request);
    const index = this.#requests.findIndex((each) => equalBytes(firstKeyOf(each), key));
    const [predicted, response] = [this.#requests[index], responses[index]];
    if (predicted === undefined || response === undefined) return undefined;
    // A transaction that had no id yet had no writes at the tablet either.
    const sent = { ...predicted, at, transaction: predicted.transaction ?? request.transaction };
    return equalBytes(tabletRequest.encode(sent), tabletRequest.encode({ ...request, wait: undefined }))
      ? response
      : undefined;
  }
}
