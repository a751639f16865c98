/**
 * The rules cited in the laboratory's event log, and the code that implements each. `build.ts` searches each file for
 * `find`, and fails unless it matches exactly one line.
 */

export interface Rule {
  readonly summary: string;
  readonly file: string;
  /** The start of the excerpt's first line. */
  readonly find: string;
  readonly lines: number;
}

export const rules = {
  "pre-vote": {
    summary:
      "Pre-vote: a node starts an election only after a majority has agreed to vote for it. A partitioned node therefore does not disrupt the cluster when it rejoins.",
    file: "src/consensus/raft/election.ts",
    find: "  #startPreVote(why: string): void {",
    lines: 10,
  },
  "one-vote": {
    summary: "A node casts one vote per term. Any two majorities overlap, so a term has at most one leader.",
    file: "src/consensus/raft/election.ts",
    find: "  #respondToVote(from: NodeId, request: VoteRequest): void {",
    lines: 19,
  },
  "newer-log": {
    summary:
      "A node votes only for a candidate whose log is at least as up to date as its own. A new leader therefore has every committed entry.",
    file: "src/consensus/raft/election.ts",
    find: "  #mayVoteFor(request: VoteRequest): boolean {",
    lines: 7,
  },
  majority: {
    summary:
      "A quorum is more than half of the voters. Any two quorums share a node, so each one learns what earlier quorums decided.",
    file: "src/consensus/quorum/quorum.ts",
    find: "export function jointVoteResult(",
    lines: 14,
  },
  "leader-starts": {
    summary: "A candidate with a majority of the votes becomes leader. It first appends a no-op entry in its own term.",
    file: "src/consensus/raft/election.ts",
    find: "  #becomeLeader(votes: number): void {",
    lines: 20,
  },
  "live-leader": {
    summary: "A node that received a message from the leader within the last election timeout rejects vote requests.",
    file: "src/consensus/raft/election.ts",
    find: "  #leaderForbids(): boolean {",
    lines: 5,
  },
  commit: {
    summary:
      "An entry from the leader's current term is committed once a majority has it on disk. A committed entry is never lost.",
    file: "src/consensus/raft/leader-replication.ts",
    find: "  advanceCommit(state: Leader): void {",
    lines: 17,
  },
  "check-quorum": {
    summary:
      "Check quorum: a leader without contact to a majority for an election timeout steps down, because the others may have elected a new leader.",
    file: "src/consensus/raft/leader-replication.ts",
    find: "  #isConnected(state: Leader, nowMs: number): boolean {",
    lines: 10,
  },
  "newer-term": {
    summary:
      "A node that sees a higher term adopts it and becomes a follower. A stale leader therefore steps down as soon as the new one reaches it.",
    file: "src/consensus/raft/replica.ts",
    find: "  becomeFollower(newTerm: Term, leader: NodeId | undefined, why: string): void {",
    lines: 8,
  },
  conflict: {
    summary: "A follower truncates entries that conflict with the leader's log. Such entries were never committed.",
    file: "src/consensus/raft/log.ts",
    find: "  truncate(from: LogIndex): void {",
    lines: 5,
  },
  "paxos-pre-vote": {
    summary:
      "Pre-vote: a proposer starts phase 1 only if a majority would support it. A partitioned node therefore does not disrupt the cluster when it rejoins.",
    file: "src/consensus/paxos/responder.ts",
    find: '  preVote(from: NodeId, message: Of<"pre-vote">, isForeign: boolean): void {',
    lines: 15,
  },
  "paxos-prepare": {
    summary: "Ballots are unique: no two proposers share one, and a proposer never reuses one.",
    file: "src/consensus/paxos/ballot.ts",
    find: "export function ballotAbove(",
    lines: 5,
  },
  "paxos-promise": {
    summary: "An acceptor rejects any ballot lower than the highest one it has promised.",
    file: "src/consensus/paxos/single-decree.ts",
    find: "export const mayGrant",
    lines: 1,
  },
  "paxos-highest": {
    summary:
      "For each slot, a proposer adopts the reported value with the highest ballot. It may propose its own value only if no acceptor reports one.",
    file: "src/consensus/paxos/single-decree.ts",
    find: "export function highestAccepted<",
    lines: 7,
  },
  "paxos-plan": {
    summary:
      "With promises from a majority, the proposer knows every value that may already be chosen, and proposes those first.",
    file: "src/consensus/paxos/phase-one.ts",
    find: "  conclude(chosen: LogIndex, own: Iterable<Report>): Conclusion {",
    lines: 23,
  },
  "paxos-chosen": {
    summary:
      "A value is chosen when a majority has accepted it under one ballot. Two majorities share an acceptor, so no other value can be chosen.",
    file: "src/consensus/paxos/leadership.ts",
    find: "  #advance",
    lines: 18,
  },
  "paxos-era": {
    summary:
      "A membership change is itself a value. It ends an era, and its proposer can skip phase 1 in the next era, because no other proposer can use that ballot.",
    file: "src/consensus/paxos/ballot.ts",
    find: "export const openingBallot",
    lines: 1,
  },
  "paxos-learn": {
    summary: "The leading proposer notifies the learners of the index up to which all slots are chosen.",
    file: "src/consensus/paxos/responder.ts",
    find: "  #acceptLeader(",
    lines: 24,
  },
  "at-most-once": {
    summary:
      "A node that loses its leader sends its writes again. Each has a number in that node's session, and the replicas apply a number only once.",
    file: "src/group/requests/sessions.ts",
    find: " * group-session/at-most-once.",
    lines: 4,
  },
  prepare: {
    summary:
      "A tablet votes yes only after the write is in its log on a majority of replicas. It cannot abort unilaterally afterwards.",
    file: "src/txn/tablet/participant.ts",
    find: " * participant/version-origin.",
    lines: 8,
  },
  "commit-point": {
    summary:
      "A transaction has a single commit point: the moment its decision is durable on the tablet of its first write.",
    file: "src/txn/gateway/coordinator.ts",
    find: " * commit/commit-point.",
    lines: 8,
  },
  resolve: {
    summary: "A prepared write is made visible or discarded only after the decision is durable.",
    file: "src/txn/gateway/coordinator.ts",
    find: " * commit/durable-decision.",
    lines: 2,
  },
  recovery: {
    summary:
      "Any node can finish a failed coordinator's transaction, because the votes and the decision are in replicated logs. Timeouts determine only when recovery starts.",
    file: "src/txn/recovery/recovery.ts",
    find: " * recovery/anchor-decides.",
    lines: 18,
  },
  "no-reply": {
    summary:
      "A call without a response times out. Either the request or only the response may be lost, so the caller retries only idempotent requests.",
    file: "src/group/peers/pending-calls.ts",
    find: "  expire(nowMs: number): number {",
    lines: 20,
  },
  ring: {
    summary: "A key belongs to the node that owns the next point on the ring. A node's points depend only on its name.",
    file: "src/ring/hash-ring.ts",
    find: "  locate(hash: number): number {",
    lines: 3,
  },
  split: {
    summary:
      "A tablet's leader splits it when it exceeds the size limit. Both halves start on the same nodes and can then move independently.",
    file: "src/node/tablets/tablet-controller.ts",
    find: "  async #splitIfLarge(",
    lines: 14,
  },
  routing: {
    summary: "A request is routed by its key to the current leader of that key's tablet.",
    file: "src/node/tablets/tablet-router.ts",
    find: "  send(key: Uint8Array, request: TabletRequest",
    lines: 16,
  },
  "saga-undo": {
    summary: "If a saga aborts, its completed steps are compensated in reverse order.",
    file: "src/saga/run/run-machine.ts",
    find: "  #unwindRun(failure: Failure): void {",
    lines: 12,
  },
  "saga-owner": {
    summary:
      "A worker whose lease expires loses its runs. Another worker replays the journal and resumes after the last recorded step.",
    file: "src/saga/engine/worker.ts",
    find: "  #takeOver(",
    lines: 19,
  },
  copies: {
    summary:
      "A blob is stored once a majority of its replicas has it on disk. The remaining replicas are repaired later.",
    file: "src/fs/contents/copy-writer.ts",
    find: " * blob-write/quorum.",
    lines: 3,
  },
  "dead-node": {
    summary:
      "A node that stays unreachable for the setting replication.dead_node_timeout counts as dead, and its replicas are rebuilt on other nodes.",
    file: "src/node/placement/node-liveness.ts",
    find: "    return { downMs, isDead: downMs >=",
    lines: 1,
  },
  home: {
    summary:
      "A blob's id determines its slot, and a table maps slots to nodes. Moving a blob therefore changes no file metadata.",
    file: "src/fs/contents/content-store.ts",
    find: " * Small contents are kept",
    lines: 6,
  },
  straggler: {
    summary:
      "Speculative execution: when no tasks are pending, the slowest task is also started elsewhere. The first attempt to finish wins.",
    file: "src/mapreduce/master/job-machine.ts",
    find: "  #straggler(node: string | undefined): Task | undefined {",
    lines: 17,
  },
  "lost-task": {
    summary: "When a worker's lease expires, another worker removes it, and its tasks are reassigned.",
    file: "src/mapreduce/cluster/job-worker.ts",
    find: " * A process on a node that runs tasks",
    lines: 2,
  },
} as const satisfies Readonly<Record<string, Rule>>;

export type RuleName = keyof typeof rules;

/** The code of a rule, as extracted by `build.ts`. */
export interface CodeExcerpt {
  readonly path: string;
  /** The number of the first line. */
  readonly line: number;
  readonly code: readonly string[];
}
