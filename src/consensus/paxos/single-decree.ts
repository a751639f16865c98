/**
 * Single-decree Paxos: several proposers agree on one value, although nodes crash and messages are lost, duplicated and
 * reordered. Multi-Paxos (`replica.ts`, `leadership.ts`) applies the same rules to every slot, and imports them from
 * here.
 * Source  Lamport 2001, "Paxos made simple", sections 2.2 (choosing) and 2.3 (learning).
 * Leaves  durability to the caller: an acceptor's state must be durable before its response is sent, a proposer's
 *         ballot before its prepare.
 *
 * synod/acceptor-rule. An acceptor grants a prepare or an accept only if it has not promised a higher ballot. The same
 *     rule guards both.
 * synod/proposer-rule. A proposer must propose the value with the highest ballot that a phase-1 quorum reports. It
 *     proposes its own value only if there is none.
 * synod/chosen-by-quorum. A value is chosen when a phase-2 quorum has accepted it under one ballot. Every phase-1
 *     quorum intersects every phase-2 quorum, so by synod/acceptor-rule and synod/proposer-rule every higher ballot
 *     proposes the same value.
 *
 * Example. Three acceptors; two are a quorum in both phases.
 *   Proposer X prepares ballot 1 at nodes 1 and 2. Both promise. It sends accept "x" to them; only node 1 gets it.
 *   Proposer Y prepares ballot 2 at nodes 2 and 3. Both promise and report nothing. It sends accept "y" to them.
 *   The late accept "x" reaches node 2, which rejects it, having promised ballot 2 (synod/acceptor-rule). So "x" is
 *   never chosen. Nodes 2 and 3 accept "y": it is chosen. Now X prepares ballot 3 at nodes 1 and 2. Node 1 reports "x"
 *   with ballot 1, node 2 reports "y" with ballot 2. X must propose "y" (synod/proposer-rule).
 */
import { assert } from "../../base/assert.ts";
import type { NodeId } from "../../base/ids.ts";
import { type Ballot, NO_BALLOT } from "./ballot.ts";

/** synod/acceptor-rule, the acceptor's rule. A duplicate message with the promised ballot is granted again. */
export const mayGrant = (promised: Ballot, requested: Ballot): boolean => requested >= promised;

export interface AcceptedValue<Value> {
  readonly ballot: Ballot;
  readonly value: Value;
}

/** synod/proposer-rule: of the values that acceptors report for one slot, the one with the highest ballot. */
export function highestAccepted<Accepted extends { readonly ballot: Ballot }>(
  reports: Iterable<Accepted>,
): Accepted | undefined {
  let best: Accepted | undefined;
  for (const report of reports) if (best === undefined || report.ballot > best.ballot) best = report;
  return best;
}

export type AcceptorResponse<Value> =
  | { readonly type: "promise"; readonly ballot: Ballot; readonly accepted: AcceptedValue<Value> | undefined }
  | { readonly type: "accepted"; readonly ballot: Ballot; readonly value: Value }
  | { readonly type: "rejected"; readonly ballot: Ballot; readonly promised: Ballot };

export class Acceptor<Value> {
  #promised: Ballot = NO_BALLOT;
  #accepted: AcceptedValue<Value> | undefined;

  get promised(): Ballot {
    return this.#promised;
  }

  get accepted(): AcceptedValue<Value> | undefined {
    return this.#accepted;
  }

  prepare(ballot: Ballot): AcceptorResponse<Value> {
    if (!mayGrant(this.#promised, ballot)) return { type: "rejected", ballot, promised: this.#promised };
    this.#promised = ballot;
    return { type: "promise", ballot, accepted: this.#accepted };
  }

  accept(ballot: Ballot, value: Value): AcceptorResponse<Value> {
    if (!mayGrant(this.#promised, ballot)) return { type: "rejected", ballot, promised: this.#promised };
    this.#promised = ballot;
    this.#accepted = { ballot, value };
    return { type: "accepted", ballot, value };
  }
}

/** One attempt of a proposer: a ballot, the promises for it, and the value that follows from them. */
export class Proposer<Value> {
  readonly ballot: Ballot;
  readonly #own: Value;
  readonly #isPhase1: (has: (id: NodeId) => boolean) => boolean;
  readonly #promises = new Map<NodeId, AcceptedValue<Value> | undefined>();
  #proposed: { readonly value: Value } | undefined;

  constructor(ballot: Ballot, own: Value, isPhase1: (has: (id: NodeId) => boolean) => boolean) {
    assert(ballot > NO_BALLOT, "a proposer has a ballot");
    this.ballot = ballot;
    this.#own = own;
    this.#isPhase1 = isPhase1;
  }

  /** Adds a promise. When there are enough, returns once the value that all acceptors are asked to accept. */
  promised(from: NodeId, response: AcceptorResponse<Value>): { readonly value: Value } | undefined {
    if (response.type !== "promise" || response.ballot !== this.ballot || this.#proposed !== undefined)
      return undefined;
    assert(
      response.accepted === undefined || response.accepted.ballot < this.ballot,
      "synod/acceptor-rule: accepted ahead of its proposer",
      {
        from,
      },
    );
    this.#promises.set(from, response.accepted);
    if (!this.#isPhase1((id) => this.#promises.has(id))) return undefined;
    const best = highestAccepted([...this.#promises.values()].filter((report) => report !== undefined));
    this.#proposed = { value: best === undefined ? this.#own : best.value };
    return this.#proposed;
  }
}

/** Objects that have crossed a network are copies, so they are compared by their contents. */
function isEqual(a: unknown, b: unknown): boolean {
  if (a === b || Object.is(a, b)) return true;
  if (typeof a !== "object" || typeof b !== "object" || a === null || b === null) return false;
  const [left, right] = [contentsOf(a), contentsOf(b)];
  return left.size === right.size && [...left].every(([key, one]) => right.has(key) && isEqual(one, right.get(key)));
}

function contentsOf(value: object): ReadonlyMap<string, unknown> {
  const primitive: unknown = typeof value.valueOf === "function" ? value.valueOf() : value; // as of a Date
  if (typeof primitive !== "object") return new Map([["", primitive]]);
  return new Map(Object.entries(value instanceof Map || value instanceof Set ? [...value] : value));
}

/** Learns which values were accepted, in any order, and knows the value when it is chosen. */
export class Learner<Value> {
  readonly #isPhase2: (has: (id: NodeId) => boolean) => boolean;
  readonly #votes = new Map<Ballot, { readonly value: Value; readonly by: Set<NodeId> }>();
  #chosen: { readonly value: Value } | undefined;

  constructor(isPhase2: (has: (id: NodeId) => boolean) => boolean) {
    this.#isPhase2 = isPhase2;
  }

  get chosen(): { readonly value: Value } | undefined {
    return this.#chosen;
  }

  accepted(from: NodeId, response: AcceptorResponse<Value>): void {
    if (response.type !== "accepted") return;
    let votes = this.#votes.get(response.ballot);
    if (votes === undefined) this.#votes.set(response.ballot, (votes = { value: response.value, by: new Set() }));
    assert(isEqual(votes.value, response.value), "one value a ballot", { ballot: response.ballot });
    votes.by.add(from);
    const { by, value } = votes;
    if (!this.#isPhase2((id) => by.has(id))) return;
    assert(
      this.#chosen === undefined || isEqual(this.#chosen.value, value),
      "synod/chosen-by-quorum: two values chosen",
      {
        from,
      },
    );
    this.#chosen = { value };
  }
}
