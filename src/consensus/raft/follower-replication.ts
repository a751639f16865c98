/**
 * The follower's half of replication: what it accepts from a leader, and how it responds.
 * Source  Ongaro & Ousterhout 2014, section 5.3 and figure 2 (AppendEntries, receiver); Ongaro 2014, section 3.5 (a
 *         hint in a rejection) and 5.1 (InstallSnapshot).
 * Owns    the consistency check, conflicts with the leader's log, the end of a repair.
 *
 * It removes no committed entry (raft/keep-committed), and ends a repair only when all lost entries were resent
 * (raft/damaged-no-vote).
 */
import { assert } from "../../base/assert.ts";
import { type LogIndex, logIndex, type NodeId, term } from "../../base/ids.ts";
import type { LogStart } from "../contract/core.ts";
import { type LogRecord, RecordKind } from "../contract/record.ts";
import { startRecord } from "../contract/start-record.ts";
import type { AppendRequest, Heartbeat, HeartbeatResponse } from "./messages.ts";
import type { Replica } from "./replica.ts";

export class FollowerReplication {
  readonly #replica: Replica;

  constructor(replica: Replica) {
    this.#replica = replica;
  }

  append(from: NodeId, request: AppendRequest): void {
    if (!this.#acceptLeader(from, request)) return;
    const replica = this.#replica;
    const { log } = replica;
    let { previousIndex, previousTerm, entries } = request;
    const { start } = log;
    if (previousIndex < start.index) {
      // Everything up to our start is committed and in the state machine: skip it.
      const last = previousIndex + entries.length;
      if (last <= start.index) {
        this.#acceptUpTo(from, request.round, start.index);
        return;
      }
      entries = entries.slice(start.index - previousIndex);
      previousIndex = start.index;
      previousTerm = start.term;
    }
    if (log.termAt(previousIndex) !== previousTerm) {
      const highest = logIndex(Math.min(previousIndex, log.lastIndex));
      const hintIndex = log.lastIndexWithTermAtMost(highest, previousTerm);
      replica.effects.sendAfterDurable(from, {
        type: "append-response",
        term: replica.term,
        round: request.round,
        match: logIndex(0),
        rejectedIndex: previousIndex,
        hintIndex,
        hintTerm: log.termAt(hintIndex) ?? term(0),
      });
      return;
    }
    for (const entry of entries) this.#accept(entry);
    const match = logIndex(previousIndex + entries.length);
    replica.commitUpTo(logIndex(Math.min(request.commit, match)));
    this.#repairedAt(match, request.commit);
    this.#acceptUpTo(from, request.round, match);
  }

  heartbeat(from: NodeId, beat: Heartbeat): void {
    if (!this.#acceptLeader(from, beat)) return;
    const replica = this.#replica;
    // A leader never sends a commit index above what it knows we hold. But after a crash we may hold less.
    const commit = logIndex(Math.min(beat.commit, replica.log.lastIndex));
    replica.commitUpTo(commit);
    if (commit === beat.commit) this.#repairedAt(commit, commit);
    const message: HeartbeatResponse = {
      type: "heartbeat-response",
      term: replica.term,
      round: beat.round,
      last: replica.log.lastIndex,
    };
    // raft/durable-before-send: the response reveals our term but no entry, so it waits only for a vote write.
    const { effects } = replica;
    if (replica.durability.voteOpen || effects.writesVote) effects.sendAfterDurable(from, message);
    else effects.sendNow(from, message);
  }

  /** A snapshot from a peer, which ends at `start`, has replaced the state machine. */
  installed(start: LogStart): void {
    const replica = this.#replica;
    const { log } = replica;
    if (start.index <= replica.commit) {
      const chain = log.chainAt(start.index);
      assert(chain === undefined || chain === start.chain, "committed logs are equal", { index: start.index });
      replica.skipTo(start.index); // the state contains these entries, even if our disk has not written them yet
      return; // we have all of them already
    }
    if (start.term > replica.term) replica.becomeFollower(start.term, undefined, "a snapshot of a newer term");
    if (log.chainAt(start.index) === start.chain) {
      // Our log contains the snapshot's last entry. Keep the entries above it, because we may have acknowledged them.
      replica.commitUpTo(start.index);
      replica.skipTo(start.index);
      log.trim(start);
      return;
    }
    // raft/keep-committed: if this leader lacks a committed entry, a newer leader has committed it.
    if (replica.state.type === "leader") replica.becomeFollower(replica.term, undefined, "a snapshot of another log");
    replica.resetTo(start);
    this.#persistStart(start);
    replica.emitConfiguration();
    if (replica.state.type === "follower" && replica.state.leader !== undefined) {
      this.#acceptUpTo(replica.state.leader, 0, start.index);
    }
  }

  /** Compares the term of a leader's message with ours. Returns false if the sender is no longer the leader. */
  #acceptLeader(from: NodeId, message: AppendRequest | Heartbeat): boolean {
    const replica = this.#replica;
    const { state } = replica;
    if (message.term < replica.term) {
      // Respond anyway: pre-vote raises no terms, so a partitioned leader would never learn the newer one.
      const last = replica.log.lastIndex;
      replica.effects.sendAfterDurable(from, { type: "heartbeat-response", term: replica.term, round: 0, last });
      return false;
    }
    assert(state.type !== "leader" || message.term > replica.term, "raft/one-vote-per-term: one leader a term", {
      from,
      term: message.term,
    });
    if (message.term > replica.term || state.type !== "follower" || state.leader !== from) {
      replica.becomeFollower(message.term, from, "message from the leader");
    }
    const nextInMs = message.type === "heartbeat" ? message.nextInMs : undefined;
    if (replica.state.type === "follower") replica.state.deadlineMs = replica.nowMs + replica.drawTimeoutMs(nextInMs);
    replica.expectHeartbeat(nextInMs === undefined ? undefined : replica.nowMs + nextInMs);
    replica.leaderMonitor.recordContact(replica.nowMs);
    return true;
  }

  #accept(entry: LogRecord): void {
    const replica = this.#replica;
    const held = replica.log.entry(entry.index);
    if (held !== undefined && held.term === entry.term) {
      assert(held.chain === entry.chain, "log matching: same index and term, same log", { index: entry.index });
      return; // a duplicate append must not truncate the entries above it
    }
    if (held !== undefined) replica.truncate(entry.index);
    replica.append(entry);
    if (entry.kind === RecordKind.configuration) replica.emitConfiguration();
  }

  #acceptUpTo(to: NodeId, round: number, match: LogIndex): void {
    const replica = this.#replica;
    const none = logIndex(0);
    replica.effects.sendAfterDurable(to, {
      type: "append-response",
      term: replica.term,
      round,
      match,
      rejectedIndex: none,
      hintIndex: none,
      hintTerm: term(0),
    });
  }

  /**
   * raft/damaged-no-vote: ends the repair once the log reaches as far as before the damage and contains a committed
   * entry of the leader's own term. That leader has every entry that was ever committed, so this node has them again
   * too.
   */
  #repairedAt(match: LogIndex, leaderCommit: LogIndex): void {
    const { damagedUpTo, log, term: current } = this.#replica;
    if (damagedUpTo === undefined || match < leaderCommit || match < damagedUpTo) return;
    if (log.termAt(leaderCommit) !== current) return;
    this.#replica.repaired(match);
  }

  #persistStart(start: LogStart): void {
    const { effects, options } = this.#replica;
    effects.persist(startRecord(start, options.crc32));
  }
}
