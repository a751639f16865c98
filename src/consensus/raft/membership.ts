/**
 * Membership changes, one at a time.
 * Source  Ongaro 2014, sections 4.1 (a configuration takes effect on append), 4.3 (joint consensus), 4.2.1 (catching up
 *         as a learner) and 4.2.2 (a leader that removes itself).
 * Owns    when a change may begin, what follows when it is committed, and the promotion of learners.
 * Leaves  joint configurations to `configuration-change.ts`, the encoding to `contract/configuration.ts`.
 *
 * raft/one-change-at-a-time. A configuration takes effect as soon as it is appended. The next change waits until this
 *     one is committed.
 */
import { assert } from "../../base/assert.ts";
import type { LogIndex } from "../../base/ids.ts";
import { type Configuration, encodeConfiguration, isJoint, isVoter, type Member } from "../contract/configuration.ts";
import { isAtVoterLimit } from "../contract/learners.ts";
import { type LogRecord, RecordKind } from "../contract/record.ts";
import type { QuorumSpec } from "../quorum/quorum-spec.ts";
import { planChange } from "./configuration-change.ts";
import type { LeadershipTransfer } from "./leadership-transfer.ts";
import type { Progress } from "./progress.ts";
import type { Replica } from "./replica.ts";
import type { Replicator } from "./replicator.ts";
import type { Leader } from "./roles.ts";

export class Membership {
  readonly #replica: Replica;
  readonly #replicator: Replicator;
  readonly #transfer: LeadershipTransfer;
  #announced: LogIndex;
  #announcedConfiguration: Configuration;

  constructor(replica: Replica, replicator: Replicator, transfer: LeadershipTransfer) {
    this.#replica = replica;
    this.#replicator = replicator;
    this.#transfer = transfer;
    this.#announced = replica.log.start.index;
    this.#announcedConfiguration = replica.log.start.configuration;
  }

  change(members: readonly Member[], quorums: QuorumSpec | undefined): void {
    const { state, commit, configuration, effects, leader } = this.#replica;
    if (state.type !== "leader") {
      effects.reject("not-leader", leader);
      return;
    }
    if (commit < state.readyIndex) {
      effects.reject("not-ready", leader); // a change before that could split the quorum (raft-dev, 2015)
      return;
    }
    if (state.transfer !== undefined) {
      effects.reject("transferring", leader);
      return;
    }
    if (isJoint(configuration) || this.#isOpen) {
      effects.reject("change-pending", leader); // raft/one-change-at-a-time
      return;
    }
    if (quorums !== undefined && quorums.type !== "majority") {
      effects.reject("invalid-members", leader, "quorums other than majorities need Paxos");
      return;
    }
    const next = planChange(configuration, members);
    if (next === undefined) {
      effects.reject("invalid-members", leader);
      return;
    }
    effects.accept(this.#append(state, next));
  }

  /** After the commit index advances: leaves a committed joint configuration; resigns if no longer a voter. */
  committed(state: Leader): void {
    if (this.#isOpen) return;
    const { configuration, id } = this.#replica;
    if (isJoint(configuration)) this.#append(state, { members: configuration.members, outgoing: [] });
    else if (!isVoter(configuration, id)) this.#transfer.resign(state, "no longer a voter");
  }

  /** Reports each configuration once, when it is known to be committed here. */
  announce(): void {
    const { log, commit, configuration, effects } = this.#replica;
    const index = log.configurationIndex;
    if (index < this.#announced) this.#announced = index; // rolled back
    if (index <= this.#announced || index > commit) return;
    this.#announced = index;
    if (configuration === this.#announcedConfiguration) return; // trimming the log has raised its index
    this.#announcedConfiguration = configuration;
    effects.emit({ type: "configuration", configuration, index, committed: true });
  }

  /** Promotes a learner with `promote` to voter, once its last catch-up round took less than an election timeout. */
  promoteLearners(state: Leader): void {
    const { configuration, commit, options } = this.#replica;
    if (isJoint(configuration) || this.#isOpen || commit < state.readyIndex || state.transfer !== undefined) return;
    if (isAtVoterLimit(configuration, options.votersMax)) return;
    for (const member of configuration.members) {
      const p = state.progress.get(member.id);
      if (member.role === "voter" || !member.promote || p === undefined || p.state === "snapshot") continue;
      if (member.incarnation === 0) continue; // the log must name its data directory before it votes
      if (!this.#hasCaughtUp(member, p)) continue;
      const members = configuration.members.map((m) =>
        m.id === member.id ? { ...m, role: "voter" as const, promote: false } : m,
      );
      const next = planChange(configuration, members);
      assert(next !== undefined, "a promotion is a valid change", { member });
      this.#append(state, next);
      // The next seat may become free much later
      if (isAtVoterLimit(next, options.votersMax)) for (const each of state.progress.values()) each.catchUp = undefined;
      return; // one change at a time
    }
  }

  /** Ongaro 2014, section 4.2.1: a round ends when the learner has all that the leader had at its start. */
  #hasCaughtUp(member: Member, p: Progress): boolean {
    const { log, nowMs, options, effects } = this.#replica;
    const round = p.catchUp;
    if (round !== undefined) {
      if (p.match < round.target) return false;
      if (nowMs - round.startedMs < options.electionMs) return true;
      const why = "a round of catching up took longer than an election timeout";
      effects.emit({ type: "stuck", peer: member.id, why });
    }
    p.catchUp = { target: log.lastIndex, startedMs: nowMs };
    return false;
  }

  /** True while the newest configuration is not known to be committed. */
  get #isOpen(): boolean {
    return this.#replica.log.configurationIndex > this.#replica.commit;
  }

  #append(state: Leader, configuration: Configuration): LogRecord {
    assert(!this.#isOpen, "raft/one-change-at-a-time: one change at a time", {
      index: this.#replica.log.configurationIndex,
    });
    assert(
      this.#replica.commit >= state.readyIndex,
      "raft/one-change-at-a-time: no change before the own term's first commit",
    );
    const body = encodeConfiguration(configuration);
    return this.#replicator.appendOwn(state, RecordKind.configuration, body, this.#replica.options.crc32(body));
  }
}
