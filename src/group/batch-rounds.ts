/**
 * Runs the batches of a node's groups in rounds, so that their entries share one sync of the WAL, and one write to each
 * peer. A commit over several tablets then waits for one sync, like a commit in one.
 * Source  group commit: DeWitt et al. 1984, section 5.2.
 *
 * rounds/flush-last. No group of a round flushes before all have proposed. The first flush starts a sync, and later
 *     entries would have to wait for another one. The entries leave for the followers first, whose path is longer.
 * rounds/shared-pace. While an entry of a thrifty group is being synced, the small commands of the others wait too
 *     (entry-builder/paced). They could not be synced earlier, and begin the next round together.
 * rounds/one-sync. That wait ends with the sync, or earlier if the entry's followers commit it or its group closes. So
 *     it never depends on another group's quorum.
 */
import type { Clock } from "../ports/clock.ts";

export interface RoundMember {
  scheduleBatch(): void;
  runBatch(): void;
  /** Flushes what the batch has appended. */
  endBatch(): void;
}

export class BatchRounds {
  readonly #clock: Pick<Clock, "afterIteration" | "afterSends">;
  #due: RoundMember[] = [];
  /** rounds/shared-pace: the group whose entry is being synced, and those that wait for it. */
  #pacer: RoundMember | undefined;
  readonly #paced = new Set<RoundMember>();

  constructor(clock: Pick<Clock, "afterIteration" | "afterSends">) {
    this.#clock = clock;
  }

  /** At most once until its `runBatch` is called. */
  schedule(member: RoundMember): void {
    if (this.#due.push(member) === 1) this.#clock.afterIteration(this.#run);
  }

  readonly #run = (): void => {
    const due = this.#due;
    this.#due = [];
    for (const member of due) member.runBatch();
    const end = (): void => {
      for (const member of due) member.endBatch(); // rounds/flush-last
    };
    if (this.#clock.afterSends === undefined) end();
    else this.#clock.afterSends(end);
  };

  /** The member's new entry is being synced. It calls `release` later. */
  hold(member: RoundMember): void {
    this.#pacer ??= member;
  }

  /** rounds/shared-pace. If true, the member gets another batch when the wait is over. */
  paces(member: RoundMember): boolean {
    if (this.#pacer === undefined || this.#pacer === member) return false;
    this.#paced.add(member);
    return true;
  }

  /** rounds/one-sync */
  release(member: RoundMember): void {
    if (this.#pacer !== member) return;
    this.#pacer = undefined;
    for (const paced of this.#paced) paced.scheduleBatch();
    this.#paced.clear();
  }
}
