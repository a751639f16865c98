/**
 * Reads that are waiting for the leader to be confirmed (ReadIndex; Ongaro 2014, section 6.4).
 *
 * raft/fresh-read-round. Only a round that began after the read arrived confirms it. Rounds increase within a term, and
 *     a term has one leader. So a pair (term, round) is never reused, and an old response never confirms a new read.
 */
import { WaitingReads } from "../contract/waiting-reads.ts";

const ROUNDS_RETAINED = 64;

export class ReadQueue extends WaitingReads {
  /** When recent rounds were sent, oldest first. A lease counts from the send time. */
  #sent: { readonly round: number; readonly atMs: number }[] = [];

  begin(nowMs: number): void {
    this.#sent.push({ round: this.nextRound(), atMs: nowMs });
    if (this.#sent.length > ROUNDS_RETAINED) this.#sent.shift();
  }

  /** The send time of the newest round that a quorum has acknowledged. */
  confirmedSinceMs(hasQuorum: (round: number) => boolean): number | undefined {
    for (let i = this.#sent.length - 1; i >= 0; i--) {
      const sent = this.#sent[i];
      if (sent !== undefined && hasQuorum(sent.round)) return sent.atMs;
    }
    return undefined;
  }
}
