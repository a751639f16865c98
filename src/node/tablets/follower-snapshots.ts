/**
 * The snapshot that this node offers to readers that accept stale data. Its replicas close that timestamp on demand
 * (`txn/tablet/closed-timestamp.ts`), and then serve it without a message.
 * Owns    the age of the snapshot, and which replicas close the next one.
 * Source  bounded staleness: Terry 2013, "Replicated Data Consistency Explained Through Baseball";
 *         design/transactions.md#leaders-and-follower-reads.
 *
 * follower-snapshot/bounded-age. A snapshot is offered only within the reader's limit, counted from before its
 *     timestamp was requested. So it includes every commit that was acknowledged longer ago. Only this bound depends on
 *     a clock: the snapshot itself is as consistent as any other.
 * follower-snapshot/on-demand. There is no timer. A reader that finds the snapshot at half of its limit starts the
 *     next one, and only the replicas that were read since the last one close it. So idle tablets stay quiescent.
 */
import { AlthingError } from "../../base/errors.ts";
import type { Timestamp } from "../../base/timestamp.ts";
import type { Timestamps } from "../../coordination/timestamps/timestamps.ts";
import type { Clock } from "../../ports/clock.ts";
import type { ClosedTimestamp, SnapshotRequest } from "../../txn/tablet/closed-timestamp.ts";
import type { TabletResponse } from "../../txn/tablet-protocol.ts";

export interface FollowerSnapshotsOptions {
  readonly clock: Pick<Clock, "monotonicMs">;
  readonly timestamps: Pick<Timestamps, "next">;
}

type Replica = Pick<ClosedTimestamp, "readNow" | "advance">;

/** The shortest interval between two snapshots. Each one makes the commits in flight take a new timestamp. */
const INTERVAL_MS_MIN = 20;
/** The interval while a reader needs a newer snapshot, because it has written. */
const CATCH_UP_MS = 100;

export class FollowerSnapshots {
  readonly #options: FollowerSnapshotsOptions;
  #current: { readonly at: Timestamp; readonly requestedMs: number } | undefined;
  /** When the last refresh began. Infinity: it is in progress. */
  #refreshedMs = Number.NEGATIVE_INFINITY;
  /** follower-snapshot/on-demand */
  #read = new Set<Replica>();
  /** For metrics: reads that a replica of this node served, and reads at the snapshot that it could not serve yet. */
  readonly counts: Record<"local" | "missed", number> = { local: 0, missed: 0 };

  constructor(options: FollowerSnapshotsOptions) {
    this.#options = options;
  }

  /** follower-snapshot/bounded-age. Undefined: there is no snapshot within `maxAgeMs` at the moment. */
  within(maxAgeMs: number, notBefore: Timestamp): Timestamp | undefined {
    const [current, nowMs] = [this.#current, this.#options.clock.monotonicMs()];
    const isBehind = current === undefined || current.at < notBefore;
    const intervalMs = Math.max(INTERVAL_MS_MIN, isBehind ? Math.min(CATCH_UP_MS, maxAgeMs / 2) : maxAgeMs / 2);
    if (nowMs - this.#refreshedMs >= intervalMs) void this.#refresh(nowMs);
    if (current === undefined || nowMs - current.requestedMs > maxAgeMs) return undefined;
    return isBehind ? notBefore : current.at;
  }

  /** Serves a read from the replica if its timestamp is closed there. `isLastTry`: otherwise it goes to the leader. */
  readNow(replica: Replica, request: SnapshotRequest, isLastTry: boolean): TabletResponse | undefined {
    const current = this.#current;
    if (current === undefined || request.at > current.at) return undefined;
    const found = replica.readNow(request);
    const response = found?.type === "wrong-tablet" ? undefined : found; // only a leader knows the current range
    if (response !== undefined) this.counts.local++;
    if (request.at !== current.at) return response;
    this.#read.add(replica);
    if (response !== undefined) return response;
    if (isLastTry) this.counts.missed++;
    void replica.advance(current.at);
    return undefined;
  }

  /** The replica is being closed. */
  forget(replica: Replica): void {
    this.#read.delete(replica);
  }

  /** The new snapshot is offered after its replicas have closed it, so that readers keep reading locally. */
  async #refresh(requestedMs: number): Promise<void> {
    this.#refreshedMs = Number.POSITIVE_INFINITY;
    try {
      const at = await this.#options.timestamps.next();
      await Promise.all([...this.#read].map((replica) => replica.advance(at)));
      this.#read = new Set();
      this.#current = { at, requestedMs };
    } catch (error) {
      if (!(error instanceof AlthingError)) throw error; // readers fall back to the oracle, and get its error
    } finally {
      this.#refreshedMs = requestedMs;
    }
  }
}
