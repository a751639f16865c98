/**
 * The leader's half of replication: proposals, follower responses, the commit index, and timers.
 * Source  Ongaro & Ousterhout 2014, sections 5.3 and 5.4.2 (figure 8); Ongaro 2014, section 6.4 (a leader without a
 *         quorum steps down).
 * Owns    what a response updates, and in which order: reads, windows, commit index, and then whatever is waiting for
 *         the commit index.
 * Leaves  sending to `replicator.ts`, read confirmations to `linearizable-reads.ts`, members to `membership.ts`.
 *
 * raft/commit-own-term. The leader commits only entries of its own term by counting replicas (paper, figure 8). Earlier
 *     entries are committed with them.
 *
 * Example of raft/commit-own-term. Entry 2 of term 2 is on nodes 1 and 2 of five. Node 1 leads again in term 4 and
 * replicates it to node 3: a majority.
 *   If node 1 committed entry 2 now and crashed, node 5 with an entry 2 of term 3 could still win an election, because
 *   its last term is higher than that of nodes 2, 3 and 4. It would replace the committed entry.
 *   So node 1 waits until an entry of term 4 is on a majority. Then node 5 cannot win any more.
 */
import { assert } from "../../base/assert.ts";
import { type LogIndex, logIndex, type NodeId } from "../../base/ids.ts";
import { contactAfterPauseMs, isQuorumConnected, wasPaused } from "../contract/election.ts";
import { RecordKind } from "../contract/record.ts";
import { hasQuorum, jointCommittedIndex } from "../quorum/quorum.ts";
import { isWithheld, promoteIfAhead, restartHedge } from "./lazy-followers.ts";
import type { LeadershipTransfer } from "./leadership-transfer.ts";
import type { LinearizableReads } from "./linearizable-reads.ts";
import type { Membership } from "./membership.ts";
import type { AppendResponse, HeartbeatResponse } from "./messages.ts";
import type { Replica } from "./replica.ts";
import type { Replicator } from "./replicator.ts";
import { endRest, quorumGraceMs, scheduleHeartbeat } from "./rest.ts";
import type { Leader } from "./roles.ts";

/** How long the leader may wait before it notifies a follower of a commit, if no client is waiting there. */
const COMMIT_NOTICE_MS = 2;

const NO_NODES: readonly NodeId[] = [];

export interface LeaderReplicationParts {
  readonly replicator: Replicator;
  readonly reads: LinearizableReads;
  readonly membership: Membership;
  readonly transfer: LeadershipTransfer;
}

export class LeaderReplication {
  readonly #replica: Replica;
  readonly #replicator: Replicator;
  readonly #reads: LinearizableReads;
  readonly #membership: Membership;
  readonly #transfer: LeadershipTransfer;
  #sendingTo: readonly NodeId[] = NO_NODES;

  constructor(replica: Replica, parts: LeaderReplicationParts) {
    this.#replica = replica;
    this.#replicator = parts.replicator;
    this.#reads = parts.reads;
    this.#membership = parts.membership;
    this.#transfer = parts.transfer;
  }

  // ---------------------------------------------------------------- requests from the host

  propose(body: Uint8Array, bodyCrc: number, waiting: readonly NodeId[]): void {
    const { state, effects, log, commit, options } = this.#replica;
    if (state.type !== "leader") {
      effects.reject("not-leader", this.#replica.leader);
      return;
    }
    if (state.transfer !== undefined) {
      effects.reject("transferring", this.#replica.id);
      return;
    }
    // An entry that is larger than the limit is accepted when nothing else is uncommitted.
    const fits = state.uncommittedBytes === 0 || state.uncommittedBytes + body.length <= options.uncommittedBytesMax;
    const hasSpace = log.lastIndex - commit < options.uncommittedEntriesMax && fits;
    if (!hasSpace) {
      effects.reject("overloaded", this.#replica.id);
      return;
    }
    const entry = this.#replicator.appendOwn(state, RecordKind.command, body, bodyCrc);
    for (const peer of waiting) this.#replicator.awaited(state, peer, entry.index);
    if (this.#isCommitSent(state)) state.commitDueMs = Number.POSITIVE_INFINITY;
    effects.accept(entry);
  }

  /**
   * True if the entry carries the commit index to all followers, now or in their next batch. The commit timer must
   * then be cancelled: with sequential writes it would fire between two of them, and send messages that the next entry
   * makes redundant.
   */
  #isCommitSent(state: Leader): boolean {
    const { commit } = this.#replica;
    for (const p of state.progress.values())
      if (p.state === "replicate" && p.sentCommit < commit && !isWithheld(state, p)) return false;
    return true;
  }

  tick(state: Leader, dueMs: number): void {
    const replica = this.#replica;
    const { nowMs, options } = replica;
    if (wasPaused(options, { nowMs, dueMs })) {
      const minMs = contactAfterPauseMs(options, nowMs);
      for (const p of state.progress.values()) p.lastContactMs = Math.max(p.lastContactMs, minMs);
    }
    const isConnected = this.#isConnected(state, nowMs);
    if (!isConnected && !this.#isConnected(state, nowMs - quorumGraceMs(replica, state))) {
      replica.becomeFollower(replica.term, undefined, "check-quorum: no quorum responded within an election timeout");
      return;
    }
    this.#transfer.expire(state);
    if (nowMs >= Math.min(state.hedgeDueMs, state.commitDueMs)) this.#replicator.releaseBatch(state); // lazy/hedged
    if (nowMs >= state.commitDueMs) {
      state.commitDueMs = Number.POSITIVE_INFINITY;
      this.#replicator.sendCommitIndex(state, () => true);
    }
    if (nowMs < state.heartbeatDueMs) {
      if (nowMs >= state.requestAllMs) this.#reads.beginRound(state);
      return;
    }
    scheduleHeartbeat(replica, state);
    if (!isConnected) return; // rest/silent-before-stepping-down
    this.#reads.heartbeat(state);
    for (const [peer, p] of state.progress) {
      const sinceMs = p.pendingSinceMs;
      const timeoutMs = p.state === "probe" ? 2 * options.heartbeatMs : 2 * options.electionMs;
      if (sinceMs !== undefined && nowMs - sinceMs > timeoutMs) p.probe();
      this.#replicator.replicateTo(state, peer, p);
    }
    this.#membership.promoteLearners(state);
  }

  /** The connection to a follower broke. It may come back with fewer entries than it had. */
  peerLost(state: Leader, peer: NodeId): void {
    state.progress.get(peer)?.forget();
    endRest(this.#replica, state);
  }

  /** Messages with entries are in flight to these followers. For the others, the response timeout starts now. */
  sending(state: Leader, to: readonly NodeId[]): void {
    for (const peer of [...this.#sendingTo, ...to]) state.progress.get(peer)?.markInFlight(this.#replica.nowMs);
    this.#sendingTo = to;
  }

  snapshotSent(peer: NodeId, index: LogIndex, ok: boolean): void {
    const { state, log } = this.#replica;
    const p = state.type === "leader" ? state.progress.get(peer) : undefined;
    if (state.type !== "leader" || p === undefined) return;
    p.snapshotEnded(ok ? index : undefined, log.firstIndex);
    if (ok) this.#replicator.replicateTo(state, peer, p); // after a failure the next heartbeat retries
  }

  // ---------------------------------------------------------------- responses from followers

  appendResponse(from: NodeId, response: AppendResponse, isForeign: boolean): void {
    const state = this.#leadershipFor(response, isForeign);
    const p = state?.progress.get(from);
    if (state === undefined || p === undefined) return;
    const replica = this.#replica;
    const { log } = replica;
    this.#reads.onResponse(state, p, response.round);
    if (response.rejectedIndex > 0) {
      const candidate = log.lastIndexWithTermAtMost(response.hintIndex, response.hintTerm);
      const below = response.hintIndex < log.start.index ? response.hintIndex : candidate;
      if (p.rejected(response.rejectedIndex, below)) this.#replicator.replicateTo(state, from, p);
      return;
    }
    const { match } = response;
    assert(match <= log.lastIndex, "raft/keep-committed: a follower in our term holds no more than we do", {
      from,
      match,
    });
    p.accepted(match);
    if (p.isLazy) promoteIfAhead(state, p);
    this.advanceCommit(state);
    if (replica.state !== state) return; // we may have stepped down because a membership change was committed
    this.#replicator.replicateTo(state, from, p);
    // A heartbeat carries the commit index only up to `match`, so a follower outside the quorum has not been told yet.
    if (p.sentCommit < Math.min(replica.commit, p.match)) this.#announceCommit(state);
    this.#transfer.transferIfReady(state, from, p);
    this.#membership.promoteLearners(state);
  }

  heartbeatResponse(from: NodeId, response: HeartbeatResponse, isForeign: boolean): void {
    const state = this.#leadershipFor(response, isForeign);
    const p = state?.progress.get(from);
    if (state === undefined || p === undefined) return;
    const { nowMs, options } = this.#replica;
    this.#reads.onResponse(state, p, response.round);
    const sinceMs = p.pendingSinceMs;
    const lost = response.last < p.next - 1 && sinceMs !== undefined && nowMs - sinceMs > options.heartbeatMs;
    if (lost && p.state === "replicate") p.probe();
    if (response.last < p.match && p.state !== "snapshot") p.contradicted(response.last);
    this.#replicator.replicateTo(state, from, p);
  }

  /** Compares the term of a response with ours. Returns our leader state if the response belongs to it. */
  #leadershipFor(message: AppendResponse | HeartbeatResponse, isForeign: boolean): Leader | undefined {
    const replica = this.#replica;
    if (message.term > replica.term) {
      replica.becomeFollower(message.term, undefined, "received a newer term");
      return undefined;
    }
    if (isForeign || message.term < replica.term) return undefined;
    return replica.state.type === "leader" ? replica.state : undefined;
  }

  // ---------------------------------------------------------------- the commit index

  /** Called when more copies have become durable, here or on a follower. */
  advanceCommit(state: Leader): void {
    const { id, durability, voters, commit, log, term, isSoleVoter } = this.#replica;
    const match = (voter: NodeId): number =>
      voter === id ? durability.index : (state.progress.get(voter)?.match ?? 0);
    const index = isSoleVoter ? durability.index : jointCommittedIndex(voters, match);
    if (index <= commit || log.termAt(logIndex(index)) !== term) return; // raft/commit-own-term
    this.#replica.commitUpTo(logIndex(index));
    assert(log.termAt(this.#replica.commit) === term, "raft/commit-own-term: only the own term is counted");
    if (state.hedgeDueMs !== Number.POSITIVE_INFINITY) restartHedge(this.#replica, state);
    if (commit < state.readyIndex) this.#reads.ownTermCommitted(state);
    else if (state.progress.size > 0) this.#announceCommit(state);
    this.#membership.committed(state);
  }

  /** Notifies the followers whose clients wait. The others learn of the commit with the next entry, or by the timer. */
  #announceCommit(state: Leader): void {
    this.#replicator.sendCommitIndex(state, (p) => p.awaitedIndex > p.sentCommit);
    const { nowMs, options } = this.#replica;
    state.commitDueMs = Math.min(state.commitDueMs, nowMs + Math.max(COMMIT_NOTICE_MS, options.lazyMs ?? 0));
  }

  /** Check-quorum: true if a quorum responded within the election timeout before `nowMs`. */
  #isConnected(state: Leader, nowMs: number): boolean {
    const { id: self, options, voters } = this.#replica;
    return isQuorumConnected(options, {
      self,
      nowMs,
      lastContactMs: (id) => state.progress.get(id)?.lastContactMs,
      isQuorum: (has) => hasQuorum(voters, has),
    });
  }
}
