/**
 * Reads that are waiting for the leader to be confirmed.
 * Source  Ongaro 2014, section 6.4 (ReadIndex), applied to ballots and two kinds of quorum.
 *
 * paxos/read-index. The index of a read is the leader's chosen watermark when the read arrived. The read waits until
 *     everything that phase 1 found is chosen, and until a phase-2 quorum has acknowledged a heartbeat round that began
 *     after the read arrived. Such a quorum intersects every phase-1 quorum, so no other leader had taken over when the
 *     round began. Rounds increase within a leadership, and responses name their ballot, so an old response never
 *     confirms a new read. A read that is still waiting when an era ends gets the last index of that era, because the
 *     new voters confirm nothing about the old era.
 */
import type { LogIndex } from "../../base/ids.ts";
import { WaitingReads } from "../contract/waiting-reads.ts";

export class PaxosReadQueue extends WaitingReads {
  begin(): void {
    this.nextRound();
  }

  /**
   * The era ended with `index`. The waiting reads get this index and wait for a new round. Their old index may be too
   * low: another leader may have found our last proposals of that era, and may have known that they are chosen, before
   * the read arrived.
   */
  renew(index: LogIndex): void {
    for (const context of this.takePending()) this.add(context, index);
  }
}
