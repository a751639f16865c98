/**
 * Proves that this node still leads several groups, in one round trip for all of them.
 * Owns    the call that asks one other node for its terms, and the choice of that node.
 * Leaves  what a term proves to the groups (`GroupHandle.isConfirmedBy`).
 * Source  ReadIndex (Ongaro 2014, section 6.4), with one message for many groups; design/transactions.md#reads.
 *
 * leadership-proofs/same-term. A claim is proved by a lease, a response or a heartbeat round that began after `prove`
 *     was called, and only if this node then leads in the claim's term. A round alone is not enough: it also succeeds
 *     on a follower of the next leader.
 *
 * The call costs two frames however many groups there are, and wakes none of them. A group in which the two nodes are
 * no quorum uses a heartbeat round, concurrently. So do all groups if the other node is slow, and if leases are on,
 * because only a round renews a lease.
 */
import { BytesError } from "../../base/bytes.ts";
import * as c from "../../base/codec.ts";
import { AlthingError } from "../../base/errors.ts";
import type { GroupId, NodeId } from "../../base/ids.ts";
import type { GroupHandle } from "../../group/handle.ts";
import { CallService, type NodeCalls } from "../../group/peers/node-calls.ts";
import { defineCall } from "../../group/peers/typed-call.ts";
import type { Clock } from "../../ports/clock.ts";

export type ProvableGroup = Pick<
  GroupHandle<never, never, unknown>,
  "term" | "leader" | "members" | "isReadyLeader" | "mayReadNow" | "isConfirmedBy" | "whenReadable"
>;

/** The claim that this node leads a group in `term`. */
export interface Claim {
  readonly id: GroupId;
  readonly group: ProvableGroup;
  readonly term: number;
  /** Undefined until the proof has ended. */
  isProved: boolean | undefined;
}

export interface LeadershipProofsOptions {
  readonly nodeId: NodeId;
  readonly clock: Clock;
  readonly calls: NodeCalls;
  readonly groupOf: (id: GroupId) => ProvableGroup | undefined;
  readonly hasLeases: boolean;
}

/** The extra latency of a read if the other node has stopped responding. */
const HEDGE_MS = 10;
export const PROOF_TIMEOUT_MS = 500;

const termsCall = defineCall<readonly GroupId[], readonly number[]>(
  CallService.terms,
  c.repeated(c.groupId),
  c.repeated(c.varint),
);

/** A replica's term if it follows `leader`. Otherwise 0, which is no leader's term. */
export function termUnder(group: Pick<ProvableGroup, "term" | "leader"> | undefined, leader: NodeId): number {
  return group?.leader === leader ? group.term : 0;
}

export class LeadershipProofs {
  readonly #options: LeadershipProofsOptions;
  /** The node that was last slow or unreachable. The next one in the order of ids is asked. */
  #slowPeer = 0;
  /** For metrics: claims by the kind of proof that was started for them. */
  readonly counts: Record<"lease" | "call" | "round", number> = { lease: 0, call: 0, round: 0 };

  constructor(options: LeadershipProofsOptions) {
    this.#options = options;
    termsCall.handle(options.calls, (ids, from) => ids.map((id) => termUnder(options.groupOf(id), from)));
  }

  /** Sets `isProved` of all claims that do not have it yet. Then calls `done`, possibly synchronously. */
  prove(claims: readonly Claim[], done: () => void): void {
    for (const claim of claims) {
      if (claim.isProved !== undefined || !claim.group.mayReadNow()) continue;
      claim.isProved = leads(claim);
      this.counts.lease++;
    }
    const open = claims.filter(({ isProved }) => isProved === undefined);
    if (open.length === 0) return done();
    let left = open.length;
    const settle = (claim: Claim, isConfirmed: boolean): void => {
      if (claim.isProved !== undefined) return;
      claim.isProved = isConfirmed && leads(claim); // leadership-proofs/same-term
      if (--left === 0) done();
    };
    const peer = this.#options.hasLeases ? undefined : this.#peerFor(open);
    const asked = peer === undefined ? [] : open.filter((claim) => isConfirmed(claim, peer, claim.term));
    for (const claim of open) if (!asked.includes(claim)) this.#startRound(claim, settle);
    if (peer !== undefined) this.#ask(peer, asked, settle);
  }

  /** A node that can confirm one of the claims. */
  #peerFor(claims: readonly Claim[]): NodeId | undefined {
    for (const claim of claims) {
      const able = claim.group.members.filter(
        ({ id }) => id !== this.#options.nodeId && isConfirmed(claim, id, claim.term),
      );
      const member = able.find(({ id }) => id > this.#slowPeer) ?? able[0];
      if (member !== undefined) return member.id;
    }
    return undefined;
  }

  #ask(peer: NodeId, claims: readonly Claim[], settle: (claim: Claim, isConfirmed: boolean) => void): void {
    const { calls, clock } = this.#options;
    this.counts.call += claims.length;
    let hasRounds = false;
    const startRounds = (): void => {
      timer.cancel();
      if (hasRounds) return;
      hasRounds = true;
      for (const claim of claims) {
        if (claim.isProved !== undefined) continue;
        this.#slowPeer = peer;
        this.#startRound(claim, settle);
      }
    };
    const timer = clock.timer(HEDGE_MS, startRounds);
    const ids = claims.map(({ id }) => id);
    termsCall
      .call(calls, peer, ids, { timeoutMs: PROOF_TIMEOUT_MS })
      .then((terms) => {
        for (const [i, claim] of claims.entries()) if (isConfirmed(claim, peer, terms[i] ?? 0)) settle(claim, true);
        startRounds();
      })
      .catch((error: unknown) => {
        if (!(error instanceof AlthingError) && !(error instanceof BytesError)) throw error;
        startRounds();
      });
  }

  #startRound(claim: Claim, settle: (claim: Claim, isConfirmed: boolean) => void): void {
    this.counts.round++;
    claim.group.whenReadable("linearizable", (error) => settle(claim, error === undefined), {
      timeoutMs: PROOF_TIMEOUT_MS,
    });
  }
}

const leads = ({ group, term }: Claim): boolean => group.isReadyLeader && group.term === term;

/** True if the claim holds, given that `from` follows this node in `term`. */
export function isConfirmed(claim: Claim, from: NodeId, term: number): boolean {
  return term === claim.term && claim.group.isConfirmedBy?.({ from, term }) === true;
}
