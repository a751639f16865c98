/**
 * The rules that the laboratory's log cite, and where the code keeps them. `build.ts` nodeViews each text up in its file, so a link
 * never points to the wrong line: a text that is gone, or that is there twice, stops the build.
 */

export interface Rule {
  readonly summary: string;
  readonly file: string;
  /** A text in the first line that a reader sees. */
  readonly find: string;
  readonly lines: number;
}

export const rules = {
  "pre-vote": {
    summary:
      "A node campaigns only after a majority has said that it would vote for it. So a node that was cut off disturbs nobody when it returns.",
    file: "src/consensus/raft/election.ts",
    find: "  #startPreVote(why: string): void {",
    lines: 10,
  },
  "one-vote": {
    summary: "A node gives one vote in a term. Two majorities share a node, so a term has at most one leader.",
    file: "src/consensus/raft/election.ts",
    find: "  #answerVote(from: NodeId, request: VoteRequest): void {",
    lines: 19,
  },
  "newer-log": {
    summary:
      "A node votes only for a candidate whose log is at least as new as its own. So a new leader has every committed entry.",
    file: "src/consensus/raft/election.ts",
    find: "  #mayVoteFor(request: VoteRequest): boolean {",
    lines: 7,
  },
  majority: {
    summary: "More than half of the voters must agree. Two majorities always share a node, and it remembers.",
    file: "src/consensus/quorum/quorum.ts",
    find: "export function jointVoteResult(",
    lines: 14,
  },
  "leader-starts": {
    summary: "A candidate with a majority of the votes leads. It first appends an empty entry of its own term.",
    file: "src/consensus/raft/election.ts",
    find: "  #becomeLeader(votes: number): void {",
    lines: 20,
  },
  "live-leader": {
    summary: "Who heard a leader within the last election timeout refuses to vote for another one.",
    file: "src/consensus/raft/election.ts",
    find: "  #leaderForbids(): boolean {",
    lines: 5,
  },
  commit: {
    summary:
      "An entry of the leader's own term is committed when a majority has it on disk. From then on it can never be lost.",
    file: "src/consensus/raft/leader-replication.ts",
    find: "  advanceCommit(state: Leader): void {",
    lines: 17,
  },
  "check-quorum": {
    summary:
      "A leader that has not heard a majority for an election timeout gives up, because the others may have elected another one.",
    file: "src/consensus/raft/leader-replication.ts",
    find: "  #isConnected(state: Leader): boolean {",
    lines: 10,
  },
  "newer-term": {
    summary:
      "Who sees a higher term than its own takes it over and follows. So an old leader stops as soon as it hears of the new one.",
    file: "src/consensus/raft/replica.ts",
    find: "  becomeFollower(newTerm: Term, leader: NodeId | undefined, why: string): void {",
    lines: 8,
  },
  conflict: {
    summary: "A follower replaces entries that differ from the leader's log. They were never committed.",
    file: "src/consensus/raft/log.ts",
    find: "  truncate(from: LogIndex): void {",
    lines: 5,
  },
  "paxos-pre-vote": {
    summary:
      "A proposer begins only if a majority would support it. So a node that was cut off disturbs nobody when it returns.",
    file: "src/consensus/paxos/responder.ts",
    find: '  preVote(from: NodeId, message: Of<"pre-vote">, isStranger: boolean): void {',
    lines: 15,
  },
  "paxos-prepare": {
    summary: "Ballots of different proposers differ, and a proposer uses each of its ballots once.",
    file: "src/consensus/paxos/ballot.ts",
    find: "export function ballotAbove(",
    lines: 5,
  },
  "paxos-promise": {
    summary: "An acceptor answers only the highest ballot that it has promised, and later ones.",
    file: "src/consensus/paxos/single-decree.ts",
    find: "export const mayAnswer",
    lines: 1,
  },
  "paxos-highest": {
    summary:
      "In each slot, a proposer takes the reported value with the highest ballot. Only where nobody reports one may it propose its own.",
    file: "src/consensus/paxos/single-decree.ts",
    find: "export function highestAccepted<",
    lines: 7,
  },
  "paxos-plan": {
    summary:
      "With promises of a majority, the proposer knows what may have been chosen before, and proposes that first.",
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
      "A change of members is a value too. It ends an era, and its proposer may go on without phase 1: nobody else can use that ballot.",
    file: "src/consensus/paxos/ballot.ts",
    find: "export const openingBallot",
    lines: 1,
  },
  "paxos-learn": {
    summary: "The leading proposer tells the others how far everything is chosen.",
    file: "src/consensus/paxos/responder.ts",
    find: "  #hearLeader(",
    lines: 24,
  },
  prepare: {
    summary: "A tablet that says yes has the write in its log, on a majority. It may not go back on its own.",
    file: "src/txn/tablet/participant.ts",
    find: " * T1.",
    lines: 8,
  },
  "commit-point": {
    summary: "A transaction is committed at one moment: when the decision is durable at the tablet of its first write.",
    file: "src/txn/gateway/coordinator.ts",
    find: " * C3.",
    lines: 8,
  },
  resolve: {
    summary: "What was prepared becomes visible, or goes, only by a decision that is durable.",
    file: "src/txn/gateway/coordinator.ts",
    find: " * C4.",
    lines: 2,
  },
  recovery: {
    summary:
      "Anyone may finish what a coordinator began, because the votes and the decision are in logs with copies. Clocks decide only when that begins.",
    file: "src/txn/recovery/recovery.ts",
    find: " * R1.",
    lines: 18,
  },
  "no-reply": {
    summary:
      "A call without a reply ends when its time is over. The request may be lost, or only the reply, so the caller repeats only what may be done twice.",
    file: "src/group/peers/pending-calls.ts",
    find: "  expire(nowMs: number): number {",
    lines: 20,
  },
  ring: {
    summary: "A key belongs to the node of the next point on the ring. The points of a node depend only on its name.",
    file: "src/ring/hash-ring.ts",
    find: "  locate(hash: number): number {",
    lines: 3,
  },
  split: {
    summary:
      "The leader of a tablet has it cut when it is too large. Both halves begin on the same nodes; from then on each goes its own way.",
    file: "src/node/tablets/tablet-controller.ts",
    find: "  async #splitIfLarge(",
    lines: 14,
  },
  routing: {
    summary: "A request names a key, and goes to whoever leads its tablet now.",
    file: "src/node/tablets/tablet-router.ts",
    find: "  send(key: Uint8Array, request: TabletRequest",
    lines: 16,
  },
  "saga-undo": {
    summary: "If a saga cannot go on, what it has done is undone in reverse order.",
    file: "src/saga/run/run-machine.ts",
    find: "  #unwindRun(failure: Failure): void {",
    lines: 12,
  },
  "saga-owner": {
    summary:
      "A process that was silent for a whole lease has lost its runs. Others read the journal and go on after the last step in it.",
    file: "src/saga/engine/worker.ts",
    find: "  async #takeOver(",
    lines: 19,
  },
  copies: {
    summary: "A blob counts as stored when a majority of its nodes has it on disk. Who has no copy gets it later.",
    file: "src/fs/contents/copy-writer.ts",
    find: " * D1.",
    lines: 4,
  },
  home: {
    summary:
      "The name of a blob says its slot, and a table says which nodes hold the slot. So moving a blob changes no file.",
    file: "src/fs/contents/content-store.ts",
    find: " * Small contents are kept",
    lines: 6,
  },
  straggler: {
    summary:
      "If nothing else is left to do, the task that will take longest is begun once more elsewhere. The first attempt that ends counts.",
    file: "src/mapreduce/master/job-machine.ts",
    find: "  #straggler(node: string | undefined): Task | undefined {",
    lines: 17,
  },
  "lost-task": {
    summary:
      "A worker that was silent for a whole lease is ended by whoever notices it, and its tasks are given to others.",
    file: "src/mapreduce/cluster/job-worker.ts",
    find: " * A process of a node that runs tasks",
    lines: 2,
  },
} as const satisfies Readonly<Record<string, Rule>>;

export type RuleName = keyof typeof rules;

/** The code of a rule, as `build.ts` finds it. */
export interface CodeExcerpt {
  readonly path: string;
  /** The number of the first line. */
  readonly line: number;
  readonly code: readonly string[];
}
