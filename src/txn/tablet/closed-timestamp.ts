/**
 * Follower reads: a replica serves reads at or below its *closed timestamp* from its own state, without any message.
 * Owns    closing a timestamp for one replica.
 * Leaves  the choice of timestamps, and of the tablets to close, to `node/tablets/follower-snapshots.ts`.
 * Source  closed timestamps: Taft et al. 2020 (CockroachDB), section 3.5; here a follower requests them
 *         (design/transactions.md#leaders-and-follower-reads).
 *
 * closed-timestamp/settled. First the leader settles the range at the timestamp: it waits for all writes at or below
 *     it, and accepts no more (tablet-leader/read-waits). The content at that timestamp is then final.
 * closed-timestamp/applied. Then this replica waits until it has applied what was committed by then (ReadIndex). The
 *     timestamp is closed for the keys that were settled and that the replica owns at that moment. It stays closed
 *     through leader changes, splits and merges.
 *
 * Example for closed-timestamp/settled: T has the commit timestamp 90, and its request is slow. n2 closes 100 and reads
 * a=old. If the leader then accepted T, a read at 100 would return a=new there and a=old at n2.
 */
import { EMPTY_BYTES } from "../../base/bytes.ts";
import { term } from "../../base/ids.ts";
import { TIMESTAMP_ZERO, type Timestamp } from "../../base/timestamp.ts";
import type { GroupHandle } from "../../group/handle.ts";
import { containsRange } from "../../keyspace/key-range.ts";
import type { TabletState } from "../../keyspace/tablet-state.ts";
import type { Kernels } from "../../ports/kernels.ts";
import type { TabletLink } from "../tablet-link.ts";
import type { ComputeRequest, ReadRequest, TabletResponse } from "../tablet-protocol.ts";
import { startOf } from "../transaction-id.ts";
import type { TxnLimits } from "../txn-limits.ts";
import { TabletLeader } from "./tablet-leader.ts";

export interface ClosedTimestampOptions {
  readonly group: Pick<GroupHandle<never, never, unknown>, "whenReadable">;
  /** `isReady`: false while the replica is empty, or a snapshot replaces its state. */
  readonly store: TabletState & { readonly isReady: boolean };
  readonly link: Pick<TabletLink, "send">;
  readonly kernels: Pick<Kernels, "latin1">;
  readonly limits: TxnLimits;
}

export type SnapshotRequest = ReadRequest | ComputeRequest;

interface Closed {
  readonly at: Timestamp;
  readonly range: TabletState["range"];
  /**
   * Evaluates reads exactly as the leader does. It gets no other request, and serves nothing if the tablet was sealed.
   */
  readonly reader: TabletLeader;
}

/** The timeout of each of the two steps. Until a timestamp is closed, its reads go to the leader. */
const STEP_MS = 250;

export class ClosedTimestamp {
  readonly #options: ClosedTimestampOptions;
  #closed: Closed | undefined;
  #requested: Timestamp = TIMESTAMP_ZERO;

  constructor(options: ClosedTimestampOptions) {
    this.#options = options;
  }

  /** Undefined: the read has to go to the leader. For `compute`, the response `done` allows the program to run here. */
  readNow(request: SnapshotRequest): TabletResponse | undefined {
    const [closed, { store }] = [this.#closed, this.#options];
    if (closed === undefined || request.at > closed.at) return undefined;
    // Only the leader is sure to have a transaction's own writes. A snapshot from before its start includes none.
    if (request.transaction !== undefined && request.at >= startOf(request.transaction)) return undefined;
    if (request.sequence !== undefined) return undefined; // but its provisional run is seen at every snapshot
    return store.isReady && containsRange(closed.range, store.range) ? closed.reader.readNow(request) : undefined;
  }

  /** Tries once to close `at`, a timestamp of the oracle. Resolves when it has succeeded or failed. */
  advance(at: Timestamp): Promise<void> {
    const { group, store, link, kernels, limits } = this.#options;
    if (at <= this.#requested || !store.isReady) return Promise.resolve();
    this.#requested = at;
    const { range } = store;
    return new Promise((resolve) => {
      const applied = (error: unknown): void => {
        resolve();
        if (error !== undefined || !store.isReady || at <= (this.#closed?.at ?? TIMESTAMP_ZERO)) return;
        if (!containsRange(range, store.range)) return; // a merge has added keys that were not settled
        const latin1 = (bytes: Uint8Array): string => kernels.latin1(bytes);
        const reader = new TabletLeader({ state: store, term: term(0), low: at, limits, latin1 });
        this.#closed = { at, range: store.range, reader };
      };
      const settle = { type: "compute", at, range, limit: 1, program: EMPTY_BYTES, transaction: undefined } as const;
      link.send(range.from, settle, STEP_MS, (response) => {
        if (response.type !== "done") return resolve(); // closed-timestamp/settled
        group.whenReadable("linearizable", applied, { timeoutMs: STEP_MS }); // closed-timestamp/applied
      });
    });
  }
}
