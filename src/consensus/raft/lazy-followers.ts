/**
 * Decides which followers get each entry at once. The *eager* ones complete the quorum. The other voters are *lazy*:
 * they get their entries in batches, which saves them and the leader most messages and syncs.
 * Source  the thrifty variant of Paxos: Moraru et al. 2013 (EPaxos), section 6.2.
 * Owns    `Progress.isLazy`, and the index up to which entries are released to all. Leaves sending to `replicator.ts`.
 *
 * Raft is safe under any delay of messages, so these rules concern only latency:
 * lazy/hedged. If nothing is committed for `HEDGE_MS`, all followers get everything. A lazy follower that then
 *     acknowledges an entry before an eager one takes its place.
 * lazy/bounded-lag. A batch is released with the first entry after `lazyMs`, or with the commit notice if none follows.
 * lazy/waiting-clients. Nothing is withheld that a follower's clients wait for, nor a configuration, nor anything
 *     during a transfer, nor the entry that ends a rest (`rest.ts`).
 */
import { type LogRecord, RecordKind } from "../contract/record.ts";
import type { Progress } from "./progress.ts";
import type { Replica } from "./replica.ts";
import type { Leader } from "./roles.ts";

/** The extra latency of a write if an eager follower has stopped. */
const HEDGE_MS = 5;
/** A larger batch would save nothing more. */
const BATCH_BYTES = 256 * 1024;

const isReplicatingVoter = (p: Progress): boolean => p.isVoter && p.state === "replicate";

/** True if the follower's next entry has to wait for a batch. */
export function isWithheld(state: Leader, p: Progress): boolean {
  return p.isLazy && p.next > state.releasedIndex && p.next > p.awaitedIndex && p.state === "replicate";
}

/** Called for each entry that the leader has appended, before it is sent. */
export function withholdOrRelease(replica: Replica, state: Leader, entry: LogRecord): void {
  const { lazyMs = 0 } = replica.options;
  const { nowMs } = replica;
  if (state.releasedIndex === entry.index - 1) state.batchDueMs = nowMs + lazyMs;
  state.batchBytes += entry.body.length;
  const mayWait = entry.kind === RecordKind.command && nowMs < state.batchDueMs && state.batchBytes < BATCH_BYTES;
  if (mayWait && chooseLazy(replica, state))
    state.hedgeDueMs = Math.min(state.hedgeDueMs, nowMs + HEDGE_MS); // lazy/hedged
  else release(state, entry.index);
}

export function release(state: Leader, lastIndex: number): void {
  state.releasedIndex = lastIndex;
  state.batchBytes = 0;
  state.hedgeDueMs = Number.POSITIVE_INFINITY;
}

/** lazy/hedged: the commit index has advanced. */
export function restartHedge({ log, commit, nowMs }: Replica, state: Leader): void {
  const isWaiting = Math.max(commit, state.releasedIndex) < log.lastIndex;
  state.hedgeDueMs = isWaiting ? nowMs + HEDGE_MS : Number.POSITIVE_INFINITY;
}

/** lazy/hedged: the lazy follower `p` has acknowledged entries. */
export function promoteIfAhead(state: Leader, p: Progress): void {
  for (const other of state.progress.values()) {
    if (other.isLazy || !isReplicatingVoter(other) || other.match >= p.match) continue;
    other.isLazy = true;
    p.isLazy = false;
    return;
  }
}

/** Brings the number of eager followers closer to what a quorum needs. Returns false if none is lazy. */
function chooseLazy({ voters }: Replica, state: Leader): boolean {
  const needed = voters.outgoing.length > 0 ? Number.POSITIVE_INFINITY : voters.incoming.length >> 1;
  let [eager, lazy] = [0, 0];
  let slowest: Progress | undefined;
  for (const p of state.progress.values()) {
    if (!isReplicatingVoter(p)) p.isLazy = false;
    else if (p.isLazy) lazy++;
    else {
      eager++;
      if (slowest === undefined || p.match <= slowest.match) slowest = p;
    }
  }
  if (eager > needed && slowest !== undefined) slowest.isLazy = true;
  if (eager < needed) for (const p of state.progress.values()) p.isLazy = false;
  return eager > needed || (eager === needed && lazy > 0);
}
