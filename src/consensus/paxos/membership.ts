/**
 * A leader's membership tasks: membership changes, promotion of caught-up learners, and leadership transfers.
 * Source  Ongaro 2014, sections 3.10 (transfer) and 4.2.1 (catching up in rounds); stop entries:
 *         `configuration-change.ts` and paxos/stop-ends-era.
 *
 * paxos/one-change-at-a-time. There is one change at a time, and none before everything that phase 1 found is chosen.
 *     So every change is based on the configuration that it replaces.
 */
import type { NodeId } from "../../base/ids.ts";
import { type Configuration, encodeConfiguration, type Member, mayLead } from "../contract/configuration.ts";
import type { RejectionReason } from "../contract/core.ts";
import { isAtVoterLimit } from "../contract/learners.ts";
import type { QuorumSpec } from "../quorum/quorum-spec.ts";
import { ROUND_MAX, roundOf } from "./ballot.ts";
import { planChange, type ReconfigurationPlan } from "./configuration-change.ts";
import type { Leadership } from "./leadership.ts";
import type { Replica } from "./replica.ts";
import { ValueTag } from "./value.ts";

/** Above this round the leader begins a new era with the same members, so that the rounds of an era never run out. */
const ROUND_RENEWED = ROUND_MAX / 2;

export class Membership {
  readonly #replica: Replica;
  readonly #leadership: Leadership;

  constructor(replica: Replica, leadership: Leadership) {
    this.#replica = replica;
    this.#leadership = leadership;
  }

  /** paxos/one-change-at-a-time: the reason why no change may be proposed now; undefined: it may. */
  get rejection(): RejectionReason | undefined {
    const leadership = this.#leadership;
    if (!leadership.isReady) return "not-ready";
    if (leadership.transfer !== undefined) return "transferring";
    if (leadership.hasStopEntry) return "change-pending";
    return undefined;
  }

  change(members: readonly Member[], quorums: QuorumSpec | undefined): void {
    const { out, id } = this.#replica;
    const { rejection } = this;
    if (rejection !== undefined) {
      out.setOutcome({ type: "rejected", reason: rejection, leader: id });
      return;
    }
    const plan = this.#plan(members, quorums);
    if (plan.type === "rejected") {
      out.setOutcome({ type: "rejected", reason: "invalid-members", leader: id, why: plan.why });
      return;
    }
    const why = this.#leadership.waitsFor(plan.configuration);
    if (why !== undefined) {
      out.setOutcome({ type: "rejected", reason: "not-ready", leader: id, why });
      return;
    }
    const term = this.#leadership.ballot;
    out.setOutcome({ type: "accepted", index: this.#propose(plan.configuration), term });
  }

  /** The configuration for the requested members, or why there is none with safe quorums. */
  #plan(members: readonly Member[], quorums: QuorumSpec | undefined): ReconfigurationPlan {
    const { configuration, id, out } = this.#replica;
    const plan = planChange(configuration, members, quorums);
    const why = plan.type === "rejected" ? plan.why : this.#replica.rejectionOf(plan.configuration);
    if (why === undefined) return plan;
    out.emit({ type: "ignored", from: id, message: "change", why });
    return { type: "rejected", why };
  }

  #propose(planned: Configuration): ReturnType<Leadership["propose"]> {
    const body = encodeConfiguration(planned);
    return this.#leadership.propose(ValueTag.stop, body, this.#replica.options.crc32(body));
  }

  /** On each heartbeat: promotes a learner with `promote` once a catch-up round takes under an election timeout. */
  advance(): void {
    if (this.rejection !== undefined) return;
    const { configuration, log, nowMs, options, out } = this.#replica;
    if (roundOf(this.#leadership.ballot) > ROUND_RENEWED) {
      this.#propose(configuration);
      return;
    }
    if (isAtVoterLimit(configuration, options.votersMax)) {
      // The next seat may become free much later
      for (const peer of this.#leadership.peers.values()) peer.catchUp = undefined;
      return;
    }
    for (const member of configuration.members) {
      const peer = this.#leadership.peers.get(member.id);
      if (member.role === "voter" || !member.promote || peer === undefined) continue;
      if (member.incarnation === 0) continue; // the log must name its data directory before it votes
      const round = peer.catchUp;
      if (round !== undefined && peer.chosen < round.target) continue;
      const isLate = round !== undefined && nowMs - round.startedMs >= options.electionMs;
      if (isLate) {
        const why = "a round of catching up took longer than an election timeout";
        out.emit({ type: "stuck", peer: member.id, why });
      }
      if (round === undefined || isLate) {
        peer.catchUp = { target: log.chosen, startedMs: nowMs };
        continue;
      }
      const members = configuration.members.map((m) =>
        m.id === member.id ? { ...m, role: "voter" as const, promote: false } : m,
      );
      const plan = this.#plan(members, undefined);
      if (plan.type === "rejected") continue; // the quorums do not allow this set of voters
      if (this.#leadership.waitsFor(plan.configuration) !== undefined) continue; // paxos/stop-entry-keeps-state
      this.#propose(plan.configuration);
      return; // one change at a time
    }
  }

  transfer(to: NodeId): void {
    const { configuration, id, log, nowMs, options, out } = this.#replica;
    const leadership = this.#leadership;
    let reason: RejectionReason | undefined;
    if (to === id || !leadership.peers.has(to) || !mayLead(configuration, to)) reason = "invalid-members";
    else if (!leadership.isReady) reason = "not-ready";
    else if (leadership.hasStopEntry) reason = "change-pending";
    if (reason !== undefined) {
      out.setOutcome({ type: "rejected", reason, leader: id });
      return;
    }
    leadership.transfer = { to, deadlineMs: nowMs + options.electionMs };
    out.setOutcome({ type: "accepted", index: leadership.last, term: leadership.ballot });
    leadership.beginRound(); // the response shows the target's progress
    this.advanceTransfer(log.chosen);
  }

  /** Asks the target to campaign once it has everything that this leader has, and nothing is in progress. */
  advanceTransfer(chosen: number): void {
    const leadership = this.#leadership;
    const { transfer } = leadership;
    if (transfer === undefined || leadership.last !== chosen) return;
    if ((leadership.peers.get(transfer.to)?.chosen ?? -1) < chosen) return;
    this.#replica.out.send(transfer.to, { type: "timeout-now", ballot: leadership.ballot });
  }
}
