/**
 * A write-once register with single-decree Paxos: three acceptors, a proposer and a learner. Each message here is a
 * function call that may be dropped. In a real system, messages cross a network, and an acceptor must persist its
 * promises and accepted values before it responds.
 */
import { Acceptor, ballot, Learner, nodeId, Proposer, quorumsOf } from "althing/paxos";

const NODES = [1, 2, 3] as const;
const { isPhase1, isPhase2 } = quorumsOf(NODES);

/** Returns whether a message between the proposer and an acceptor is delivered. */
export type Link = (node: number) => boolean;

export class Register {
  readonly #acceptors = new Map(NODES.map((node) => [node, new Acceptor<string>()]));
  readonly #learner = new Learner<string>(isPhase2);

  /** The value, once it is chosen. */
  get chosen(): string | undefined {
    return this.#learner.chosen?.value;
  }

  /** Runs one ballot. Returns the value proposed to the acceptors, or undefined if no quorum promised. */
  write(value: string, attempt: { readonly number: number; readonly by: number }, arrives: Link): string | undefined {
    const mine = ballot(attempt.number, attempt.by);
    const proposer = new Proposer(mine, value, isPhase1);
    let proposed: { readonly value: string } | undefined;
    for (const [node, acceptor] of this.#acceptors) {
      if (arrives(node)) proposed = proposer.promised(nodeId(node), acceptor.prepare(mine)) ?? proposed; // phase 1
    }
    if (proposed === undefined) return undefined;
    for (const [node, acceptor] of this.#acceptors) {
      if (arrives(node)) this.#learner.accepted(nodeId(node), acceptor.accept(mine, proposed.value)); // phase 2
    }
    return proposed.value;
  }
}
