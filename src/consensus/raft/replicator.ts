/**
 * Sends to the followers: entries as far as their windows allow, heartbeats, and the commit index.
 * Source  Ongaro & Ousterhout 2014, section 5.3; Ongaro 2014, section 10.2.1 (pipelining, and sending before the
 *         leader's own disk write completes).
 * Owns    the leader's own appends, and the set of nodes to send to.
 * Leaves  the windows of one follower to `progress.ts`, handling responses to `leader-replication.ts`.
 *
 * The leader sends to the members of the newest configuration in its log, committed or not (raft/one-change-at-a-time).
 */
import { assert } from "../../base/assert.ts";
import { type LogIndex, logIndex, type NodeId, type Term } from "../../base/ids.ts";
import { isVoter, replicas } from "../contract/configuration.ts";
import { type LogRecord, RecordKind } from "../contract/record.ts";
import { isWithheld, release, withholdOrRelease } from "./lazy-followers.ts";
import { Progress } from "./progress.ts";
import type { Replica } from "./replica.ts";
import { endRest } from "./rest.ts";
import type { Leader } from "./roles.ts";

const NO_ENTRIES: readonly LogRecord[] = [];

export class Replicator {
  readonly #replica: Replica;

  constructor(replica: Replica) {
    this.#replica = replica;
  }

  /** Appends an entry on the leader, and concurrently writes it to disk and sends it to the followers. */
  appendOwn(state: Leader, kind: RecordKind, body: Uint8Array, bodyCrc: number): LogRecord {
    const replica = this.#replica;
    assert(replica.state === state, "only a leader appends of its own");
    const entry = replica.log.make({ kind, term: replica.term, body, bodyCrc });
    replica.effects.persist(entry);
    state.uncommittedBytes += body.length;
    const hasRested = endRest(replica, state);
    if (kind === RecordKind.configuration) {
      replica.emitConfiguration();
      this.updatePeers(state);
    }
    if (state.progress.size === 0) {
      state.releasedIndex = entry.index;
      return entry;
    }
    if (hasRested) release(state, entry.index);
    else withholdOrRelease(replica, state, entry);
    for (const [peer, p] of state.progress) this.replicateTo(state, peer, p);
    return entry;
  }

  /** Sends the lazy followers all entries. */
  releaseBatch(state: Leader): void {
    const { lastIndex } = this.#replica.log;
    if (state.releasedIndex === lastIndex) return;
    release(state, lastIndex);
    for (const [peer, p] of state.progress) this.replicateTo(state, peer, p);
  }

  /** lazy/waiting-clients: clients of `peer` wait for the entry at `index`. */
  awaited(state: Leader, peer: NodeId, index: LogIndex): void {
    const p = state.progress.get(peer);
    if (p === undefined || index <= p.awaitedIndex) return;
    p.awaitedIndex = index;
    if (p.isLazy) this.replicateTo(state, peer, p);
  }

  /** raft/one-change-at-a-time: sends to exactly the members of the active configuration. */
  updatePeers(state: Leader): void {
    const replica = this.#replica;
    const requested = new Set(replicas(replica.configuration));
    requested.delete(replica.id);
    for (const peer of state.progress.keys()) if (!requested.has(peer)) state.progress.delete(peer);
    for (const peer of requested) {
      if (state.progress.has(peer)) continue;
      const next = this.#firstToSend(state);
      state.progress.set(peer, new Progress(replica.options, { next, nowMs: replica.nowMs }));
    }
    for (const [peer, p] of state.progress) p.isVoter = isVoter(replica.configuration, peer);
  }

  /** Paper, figure 2: nextIndex begins after the leader's last entry; for a new member, at the log's first. */
  #firstToSend(state: Leader): LogIndex {
    const { log } = this.#replica;
    return log.lastIndex < state.readyIndex ? state.readyIndex : log.firstIndex;
  }

  /** Sends as many entries as the follower's windows allow. */
  replicateTo(state: Leader, peer: NodeId, p: Progress): void {
    const { log, options } = this.#replica;
    while (p.next <= log.lastIndex && !isWithheld(state, p) && p.open) {
      const previousTerm = this.#termBefore(peer, p);
      if (previousTerm === undefined) return;
      const previousIndex = logIndex(p.next - 1);
      const entries = log.slice(p.next, log.lastIndex, options.messageBytesMax);
      const last = entries.at(-1)?.index ?? previousIndex;
      let bytes = 0;
      for (const entry of entries) bytes += entry.body.length;
      p.sent(last, bytes, this.#replica.nowMs);
      p.sentCommit = this.#replica.commit;
      this.#append(state, peer, previousIndex, previousTerm, entries);
    }
    if (p.state === "probe" && p.open && p.next > log.lastIndex) this.#probe(state, peer, p);
  }

  /** Probes with an empty append if there is nothing new to send and it is unknown where the logs match. */
  #probe(state: Leader, peer: NodeId, p: Progress): void {
    const previousTerm = this.#termBefore(peer, p);
    if (previousTerm === undefined) return;
    const previousIndex = logIndex(p.next - 1);
    p.sent(previousIndex, 0, this.#replica.nowMs);
    this.#append(state, peer, previousIndex, previousTerm, NO_ENTRIES);
  }

  /** The term of the entry before the next one to send. Undefined: it was trimmed, so the follower needs a snapshot. */
  #termBefore(peer: NodeId, p: Progress): Term | undefined {
    const { log, effects } = this.#replica;
    const previousTerm = log.termAt(logIndex(p.next - 1));
    if (previousTerm === undefined) {
      p.snapshot();
      effects.emit({ type: "need-snapshot", peer });
    }
    return previousTerm;
  }

  #append(
    state: Leader,
    peer: NodeId,
    previousIndex: LogIndex,
    previousTerm: Term,
    entries: readonly LogRecord[],
  ): void {
    const { effects, term, commit } = this.#replica;
    const { round } = state.reads;
    effects.sendNow(peer, { type: "append", term, round, previousIndex, previousTerm, commit, entries });
  }

  /** Sends a heartbeat of the newest round to one follower, with the commit index. */
  sendHeartbeat(state: Leader, peer: NodeId, p: Progress): void {
    const { effects, term, commit, nowMs } = this.#replica;
    const known = logIndex(Math.min(commit, p.match));
    p.sentCommit = Math.max(p.sentCommit, known);
    const nextInMs = nowMs < state.rest.untilMs ? Math.ceil(state.rest.untilMs - nowMs) : undefined;
    effects.sendNow(peer, { type: "heartbeat", term, round: state.reads.round, commit: known, nextInMs });
  }

  /** Sends the commit index to the followers that do not have it yet and for which `due` returns true. */
  sendCommitIndex(state: Leader, due: (p: Progress) => boolean): void {
    const { commit } = this.#replica;
    for (const [peer, p] of state.progress) {
      const known = Math.min(commit, p.match);
      if (p.state === "replicate" && p.sentCommit < known && due(p)) this.sendHeartbeat(state, peer, p);
    }
  }
}
