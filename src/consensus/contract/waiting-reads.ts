/**
 * Reads that wait for a heartbeat round to confirm their leader. Raft and Paxos each state why that suffices.
 * Source  Ongaro 2014, section 6.4 (ReadIndex).
 */
import type { LogIndex } from "../../base/ids.ts";
import type { ReadGrant } from "./core.ts";

interface PendingRead {
  readonly context: number;
  readonly index: LogIndex;
  readonly round: number;
}

export class WaitingReads {
  #round = 0;
  #pending: PendingRead[] = [];
  /** Reads that arrived before the leader knew what is committed. */
  #held: number[] = [];

  /** The newest round. */
  get round(): number {
    return this.#round;
  }

  /** True if a read is waiting for responses to a round. */
  get isWaiting(): boolean {
    return this.#pending.length > 0;
  }

  /** The read waits for the next round. */
  add(context: number, index: LogIndex): void {
    this.#pending.push({ context, index, round: this.#round + 1 });
  }

  hold(context: number): void {
    this.#held.push(context);
  }

  /** The held reads get their index. */
  release(index: LogIndex): void {
    for (const context of this.#held.splice(0)) this.add(context, index);
  }

  /** Removes and returns the reads whose round a quorum has acknowledged. */
  take(hasQuorum: (round: number) => boolean): readonly ReadGrant[] {
    const granted: ReadGrant[] = [];
    let lastRound = -1;
    while (this.#pending[0] !== undefined && this.#pending[0].round <= this.#round) {
      const { context, index, round } = this.#pending[0];
      if (round !== lastRound && !hasQuorum(round)) break;
      lastRound = round;
      this.#pending.shift();
      granted.push({ context, index });
    }
    return granted;
  }

  /** Removes and returns all contexts, for a leader that steps down. */
  drain(): readonly number[] {
    return [...this.takePending(), ...this.#held.splice(0)];
  }

  protected takePending(): readonly number[] {
    return this.#pending.splice(0).map(({ context }) => context);
  }

  protected nextRound(): number {
    return ++this.#round;
  }
}
