/**
 * Fresh reads: a new timestamp and the first reads at it, in one round trip and without a clock. All fresh reads of one
 * event-loop iteration go to the node that leads the timestamp oracle in one call (`fresh-read-server.ts`).
 * Owns    batching; this node's part of the proof of leadership.
 * Leaves  every retry to the gateway, which falls back to separate requests for the timestamp and the reads.
 * Source  ReadIndex (Ongaro 2014, section 6.4), with the response to the reader as the heartbeat;
 *         design/transactions.md#reads.
 *
 * fresh-read/still-following. A tablet's responses are used only if this node's term in the tablet is the same when
 *     they arrive as when the batch was sent. If the two nodes are a quorum, no later leader was then elected before
 *     the timestamp was allocated, so the responses are the tablet's content at that timestamp.
 *
 * Example: n1 leads the oracle and the tablets A and B. n2 sends a read of a and b with its terms, and the message is
 * slow. Meanwhile n2 votes for n3 in A. A transaction writes a at n3 and b at n1, and commits at 20. Now n1 gets the
 * batch, allocates 25, and reads the new b and the old a. n2 has a newer term in A by then, so it discards a and reads
 * it at 25 from n3.
 */
import { BytesError } from "../../base/bytes.ts";
import { AlthingError } from "../../base/errors.ts";
import { type GroupId, META_GROUP, type NodeId } from "../../base/ids.ts";
import { timestamp } from "../../base/timestamp.ts";
import type { NodeCalls } from "../../group/peers/node-calls.ts";
import type { Clock } from "../../ports/clock.ts";
import type { FreshRead } from "../../txn/tablet-link.ts";
import type { ReadRequest } from "../../txn/tablet-protocol.ts";
import type { FreshReadServer } from "./fresh-read-server.ts";
import { type BatchedRequest, type BatchResult, freshReadsCall } from "./fresh-read-wire.ts";
import { PROOF_TIMEOUT_MS, type ProvableGroup, termUnder } from "./leadership-proofs.ts";

export interface FreshReadClientOptions {
  readonly nodeId: NodeId;
  readonly clock: Clock;
  readonly calls: NodeCalls;
  readonly meta: Pick<ProvableGroup, "term" | "leader"> & { onChange(listener: () => void): () => void };
  readonly server: Pick<FreshReadServer, "serve">;
  readonly replicaOf: (tablet: GroupId) => { termUnder(leader: NodeId): number } | undefined;
}

export interface PendingRead {
  readonly requests: readonly ReadRequest[];
  /** For each request its tablet, if the oracle's node leads it. At least one is set. */
  readonly tablets: readonly (GroupId | undefined)[];
  readonly done: (read: FreshRead | undefined) => void;
}

interface SentBatch {
  readonly node: NodeId;
  readonly reads: readonly PendingRead[];
  readonly terms: ReadonlyMap<GroupId, number>;
}

/** Keeps a call far below its size limit, and its timestamps within one reservation of the oracle. */
const READS_MAX = 64;
/** Further reads wait for a response unless they fill a batch, because a call costs more CPU than several reads. */
const IN_FLIGHT_MAX = 2;

export class FreshReadClient {
  readonly #options: FreshReadClientOptions;
  readonly #stopListening: () => void;
  readonly #waiting: PendingRead[] = [];
  readonly #inFlight = new Set<SentBatch>();
  #isScheduled = false;
  #isClosed = false;
  /** For metrics: requests that were served with their timestamp, and requests that had to be sent separately. */
  readonly counts: Record<"served" | "declined", number> = { served: 0, declined: 0 };

  constructor(options: FreshReadClientOptions) {
    this.#options = options;
    this.#stopListening = options.meta.onChange(() => this.#abandonStale());
  }

  /** The node that leads the oracle, as far as this node knows. */
  get oracleNode(): NodeId | undefined {
    return this.#isClosed ? undefined : this.#options.meta.leader;
  }

  read(read: PendingRead): void {
    this.#waiting.push(read);
    this.#schedule();
  }

  close(): void {
    this.#isClosed = true;
    this.#stopListening();
    this.#abandonStale();
  }

  /** A former leader may never respond. */
  #abandonStale(): void {
    for (const batch of [...this.#inFlight]) if (batch.node !== this.oracleNode) this.#finish(batch, undefined);
  }

  get #maySend(): boolean {
    return this.#waiting.length >= (this.#inFlight.size < IN_FLIGHT_MAX ? 1 : READS_MAX);
  }

  #schedule(): void {
    if (this.#isScheduled || !this.#maySend) return;
    this.#isScheduled = true;
    this.#options.clock.afterIteration(() => {
      this.#isScheduled = false;
      while (this.#maySend) this.#send(this.#waiting.splice(0, READS_MAX));
    });
  }

  #send(reads: readonly PendingRead[]): void {
    const { nodeId, calls, meta, server } = this.#options;
    const node = this.oracleNode;
    if (node === undefined) {
      for (const { done } of reads) done(undefined);
      return;
    }
    const terms = new Map([[META_GROUP, termUnder(meta, node)]]);
    const requests: BatchedRequest[] = [];
    for (const [read, pending] of reads.entries()) {
      for (const [i, request] of pending.requests.entries()) {
        const tablet = pending.tablets[i];
        if (tablet === undefined) continue;
        if (!terms.has(tablet)) terms.set(tablet, this.#termOf(tablet, node));
        requests.push({ read, tablet, request });
      }
    }
    const batch: SentBatch = { node, reads, terms };
    this.#inFlight.add(batch);
    if (node === nodeId) {
      // In a microtask, because a proof may end in the middle of a step of its group.
      server.serve({ terms, requests }, undefined, (result) => queueMicrotask(() => this.#finish(batch, result)));
      return;
    }
    freshReadsCall.call(calls, node, { terms, requests }, { timeoutMs: 2 * PROOF_TIMEOUT_MS }).then(
      (result) => this.#finish(batch, result),
      (error: unknown) => {
        if (!(error instanceof AlthingError) && !(error instanceof BytesError)) throw error;
        this.#finish(batch, undefined);
      },
    );
  }

  #termOf(tablet: GroupId, leader: NodeId): number {
    return this.#options.replicaOf(tablet)?.termUnder(leader) ?? 0;
  }

  #finish(batch: SentBatch, result: BatchResult | undefined): void {
    if (!this.#inFlight.delete(batch)) return;
    this.#schedule();
    const { node, reads, terms } = batch;
    let next = 0;
    for (const [read, { tablets, done }] of reads.entries()) {
      const responses = tablets.map((tablet) => {
        if (tablet === undefined) return undefined;
        const response = result?.responses[next++];
        const isFollowing = this.#termOf(tablet, node) === terms.get(tablet); // fresh-read/still-following
        this.counts[isFollowing && response !== undefined ? "served" : "declined"]++;
        return isFollowing ? response : undefined;
      });
      done(result && { at: timestamp(result.first + read), responses });
    }
  }
}
