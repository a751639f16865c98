/**
 * A non-voting replica may be the only one that knows who the voters are. That happens when an era begins while its new
 * voters are partitioned away: they do not know yet that they vote. So a non-voter with no leader contact sends its
 * chosen watermark to the voters, with backoff, until a leader contacts it. (Nodes that a change leaves behind: Ongaro
 * 2014, section 4.2.3.) So does an acceptor, which votes, but never campaigns and so never sends a pre-vote.
 */
import { electionTimeoutMs } from "../contract/election.ts";
import type { Replica } from "./replica.ts";

const DOUBLINGS_MAX = 4;

export class Announcer {
  readonly #replica: Replica;
  #doublings = 0;

  constructor(replica: Replica) {
    this.#replica = replica;
  }

  isNeeded(knowsLeader: boolean): boolean {
    const { isVoter, isAcceptor, log } = this.#replica;
    return !knowsLeader && (!isVoter || isAcceptor) && log.chosen > 0;
  }

  leaderContact(): void {
    this.#doublings = 0;
  }

  /** Sends the watermark to the voters. Returns the time of the next announcement. */
  announce(): number {
    const { log, nowMs, options, otherVoters, out } = this.#replica;
    const { chosen, start } = log;
    for (const peer of otherVoters) {
      out.send(peer, { type: "chosen-values", after: chosen, start: start.index, chosen, values: [] });
    }
    const timeouts = 2 ** this.#doublings;
    if (this.#doublings < DOUBLINGS_MAX) this.#doublings++;
    return nowMs + timeouts * electionTimeoutMs(options);
  }
}
