/**
 * Serves batches of fresh reads (`fresh-read-client.ts`) on the node that leads the timestamp oracle.
 * Owns    the order of timestamp, proof and read; the limits of one batch.
 * Leaves  proofs to `leadership-proofs.ts`. A read that would have to wait is not served: its gateway sends it again as
 *         a regular request, at the same timestamp.
 * Source  design/transactions.md#reads.
 *
 * fresh-read/timestamp-first. The timestamps are allocated before the proofs begin. So the oracle and all tablets are
 *     proved concurrently, and every later leader of these tablets takes its low-water mark above the timestamps. No
 *     timestamp leaves this node without the oracle's proof, and no tablet is read without its own.
 *
 * The sender's terms count as proofs. That is complete only with its second check (fresh-read/still-following).
 */
import { AlthingError } from "../../base/errors.ts";
import { type GroupId, META_GROUP, type NodeId } from "../../base/ids.ts";
import { type Timestamp, timestamp } from "../../base/timestamp.ts";
import type { TimestampOracle } from "../../coordination/timestamps/timestamp-oracle.ts";
import { isCount } from "../../coordination/timestamps/timestamp-window.ts";
import type { NodeCalls } from "../../group/peers/node-calls.ts";
import type { ReadRequest, TabletResponse } from "../../txn/tablet-protocol.ts";
import { type BatchResult, type FreshReadBatch, freshReadsCall } from "./fresh-read-wire.ts";
import { type Claim, isConfirmed, type LeadershipProofs, type ProvableGroup } from "./leadership-proofs.ts";
import type { TabletService } from "./tablet-service.ts";

export interface ServedTablet extends Pick<TabletService, "readInTerm"> {
  readonly replica: { readonly group: ProvableGroup };
  readonly server: Pick<TabletService["server"], "recordProof">;
}

export interface FreshReadServerOptions {
  readonly calls: NodeCalls;
  readonly oracle: Pick<TimestampOracle, "takeUnproved">;
  readonly meta: ProvableGroup;
  readonly proofs: LeadershipProofs;
  readonly replicaOf: (tablet: GroupId) => ServedTablet | undefined;
  /** A batch serves no further request once its responses have this size. */
  readonly bytesMax: number;
}

interface TabletClaim extends Claim {
  readonly service: ServedTablet;
  /** The proof is the sender's term, so this node cannot rely on it. */
  readonly isBySender: boolean;
}

export const FRESH_READ_BYTES: number = 1024 * 1024;
/** Each row counts as this many bytes more, so that the limit also bounds the time of a batch: about 10 ms. */
const ROW_BYTES = 256;

export class FreshReadServer {
  readonly #options: FreshReadServerOptions;

  constructor(options: FreshReadServerOptions) {
    this.#options = options;
    freshReadsCall.handle(options.calls, (batch, from) => new Promise((resolve) => this.serve(batch, from, resolve)));
  }

  /** `from`: undefined for this node's own reads. `done` may be called synchronously; undefined: no timestamps. */
  serve(batch: FreshReadBatch, from: NodeId | undefined, done: (result: BatchResult | undefined) => void): void {
    const { oracle, meta, proofs, replicaOf } = this.#options;
    const { terms, requests } = batch;
    const count = (requests.at(-1)?.read ?? -1) + 1;
    const first = isCount(count) ? oracle.takeUnproved(count) : undefined; // fresh-read/timestamp-first
    if (first === undefined) return done(undefined);
    const claimOf = (id: GroupId, group: ProvableGroup): Claim => {
      const claim: Claim = { id, group, term: group.term, isProved: undefined };
      if (from !== undefined && isConfirmed(claim, from, terms.get(id) ?? 0)) claim.isProved = true;
      return claim;
    };
    const oracleClaim = claimOf(META_GROUP, meta);
    const tablets = new Map<GroupId, TabletClaim>();
    for (const { tablet } of requests) {
      const service = tablets.has(tablet) ? undefined : replicaOf(tablet);
      if (service?.replica.group.isReadyLeader !== true) continue;
      const { id, group, term, isProved } = claimOf(tablet, service.replica.group);
      tablets.set(tablet, { id, group, term, isProved, service, isBySender: isProved === true });
    }
    proofs.prove([oracleClaim, ...tablets.values()], () => {
      if (oracleClaim.isProved !== true) return done(undefined);
      const last = timestamp(first + count - 1);
      for (const { service, term, isProved, isBySender } of tablets.values())
        if (isProved === true && !isBySender) service.server.recordProof(term, last);
      done(this.#read(batch, tablets, timestamp(first), from));
    });
  }

  #read(
    { requests }: FreshReadBatch,
    tablets: ReadonlyMap<GroupId, TabletClaim>,
    first: Timestamp,
    from: NodeId | undefined,
  ): BatchResult {
    let bytesLeft = this.#options.bytesMax;
    const responses = requests.map(({ read, tablet, request }) => {
      const claim = tablets.get(tablet);
      if (claim?.isProved !== true || bytesLeft <= 0) return undefined;
      const response = tryRead(claim, { ...request, at: timestamp(first + read) }, from);
      if (response?.type !== "values" && response?.type !== "rows") return undefined;
      bytesLeft -= sizeOf(response);
      return response;
    });
    return { first, responses };
  }
}

/** An error of one tablet's store must not fail the batch. The regular request reports it. */
function tryRead(
  { service, term }: TabletClaim,
  request: ReadRequest,
  from: NodeId | undefined,
): TabletResponse | undefined {
  try {
    return service.readInTerm(request, term, from);
  } catch (error) {
    if (!(error instanceof AlthingError)) throw error;
    return undefined;
  }
}

function sizeOf(response: Extract<TabletResponse, { readonly type: "values" | "rows" }>): number {
  let bytes = 0;
  if (response.type === "values") for (const found of response.values) bytes += ROW_BYTES + (found?.value.length ?? 0);
  else for (const [key, { value }] of response.rows) bytes += ROW_BYTES + key.length + value.length;
  return bytes;
}
