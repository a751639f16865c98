/**
 * Chooses the snapshot of a session's queries if `althing.max_staleness` allows an old one. This node's replicas can
 * serve such a snapshot without a message.
 * Leaves  closing timestamps to the transaction service (`TransactionService.staleSnapshots`).
 * Source  the session guarantees of Terry et al. 1994: read your writes, monotonic reads.
 *
 * follower-reads/session-order. A query never reads below the session's commits or earlier snapshots. While the node's
 *     snapshot is older than those, the query reads at the newest of them, from the leaders.
 */
import { TIMESTAMP_ZERO, type Timestamp } from "../../base/timestamp.ts";
import type { TransactionService } from "../../txn/transaction-service.ts";
import type { SessionSettings } from "../state/settings.ts";

export class FollowerReads {
  readonly #snapshots: TransactionService["staleSnapshots"];
  /** follower-reads/session-order */
  #floor: Timestamp = TIMESTAMP_ZERO;
  /** A statement has taken its own snapshot since `#floor` was set. */
  #hasReadFresh = false;

  constructor(service: TransactionService) {
    this.#snapshots = service.staleSnapshots;
  }

  /**
   * Called for every statement. `mayBeStale`: a query outside a writing transaction. Undefined: take a new snapshot.
   */
  snapshot(settings: SessionSettings, mayBeStale: boolean): Timestamp | undefined {
    const maxAgeMs = mayBeStale ? settings.number("althing.max_staleness") : 0;
    if (maxAgeMs > 0 && this.#hasReadFresh) this.catchUp();
    const at = maxAgeMs === 0 ? undefined : this.#snapshots?.within(maxAgeMs, this.#floor);
    this.#hasReadFresh = at === undefined;
    return at;
  }

  /** Later queries see everything that this node has read or committed so far. */
  catchUp(): void {
    this.#floor = this.#snapshots?.newest() ?? TIMESTAMP_ZERO;
    this.#hasReadFresh = false;
  }
}
