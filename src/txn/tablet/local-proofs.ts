/**
 * Timestamps and proofs of leadership for a transaction that runs at the leader of its tablet. The transaction executes
 * first, and holds back its response until the leadership is confirmed (design/transactions.md#reads).
 * Source  ReadIndex: Ongaro 2014, section 6.4.
 */
import type { Timestamp } from "../../base/timestamp.ts";

export interface LocalProofs {
  /**
   * A snapshot timestamp without a proof: it may be lower than those of a later oracle. Until it is confirmed, neither
   * it nor anything read at it may leave the node. Undefined: the caller has to request a timestamp, and wait.
   */
  readTimestamp(): Timestamp | undefined;
  /**
   * A timestamp for a transaction that commits only if one entry of this tablet is applied in the current term. Then
   * the timestamp was valid. Undefined: the caller has to request a timestamp, and wait.
   */
  commitTimestamp(): Timestamp | undefined;
  /** Names the present. Call it after the reads, without yielding since `readTimestamp`. */
  moment(): number;
  /** True if no message is needed to confirm the present: this node leads the tablet, and the oracle if it led that. */
  isConfirmedNow(): boolean;
  /**
   * Confirms `moment`, together with all others that wait. `done` is called once, never
   * synchronously. False: a leadership has ended, or no quorum has responded in time.
   */
  whenConfirmed(moment: number, done: (isConfirmed: boolean) => void): void;
}
