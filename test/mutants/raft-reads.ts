/** Bugs of reads: what confirms a read index, and how long a lease holds. */
import type { Mutant } from "./mutant.ts";

const reading = "src/consensus/raft/linearizable-reads.ts";
const reads = "src/consensus/contract/waiting-reads.ts";

export const raftReads: readonly Mutant[] = [
  {
    name: "read-index-before-the-own-commit",
    engine: "raft",
    invariant: "raft/read-index",
    edits: [
      {
        file: reading,
        find: "if (commit < state.readyIndex) {\n      state.reads.hold(context);",
        replace: "if (commit < 0) {\n      state.reads.hold(context);",
      },
      {
        file: reading,
        find: "grant.index === undefined || (state.readyIndex <= grant.index && grant.index <= commit),",
        replace: "grant.index === undefined || grant.index <= commit,",
      },
    ],
    why: "a new leader does not know yet all that was committed before it",
  },
  {
    name: "read-without-a-quorum",
    engine: "raft",
    invariant: "raft/read-index",
    edits: [
      {
        file: reading,
        find: "return hasQuorum(voters, (voter) => voter === id || (state.progress.get(voter)?.round ?? 0) >= round);",
        replace: "return hasQuorum(voters, (voter) => voter === id || state.progress.size >= 0 * round);",
      },
    ],
    why: "a leader that was replaced still responds",
  },
  {
    name: "read-rides-on-a-round-under-way",
    engine: "raft",
    invariant: "raft/fresh-read-round",
    edits: [
      {
        file: reads,
        find: "this.#pending.push({ context, index, round: this.#round + 1 });",
        replace: "this.#pending.push({ context, index, round: this.#round });",
      },
    ],
    why: "responses that came before the read confirm it",
  },
  {
    name: "old-answer-confirms-a-new-round",
    engine: "raft",
    invariant: "raft/fresh-read-round",
    edits: [
      {
        file: reading,
        find: "if (round > p.round) {\n      p.round = round;",
        replace: "if (round >= 0) {\n      p.round = state.reads.round;",
      },
    ],
    why: "any response counts for the newest round, whatever it was a response to",
  },
  {
    name: "round-of-another-term-counts",
    engine: "raft",
    invariant: "raft/fresh-read-round",
    edits: [
      {
        file: "src/consensus/raft/leader-replication.ts",
        find: "const state = this.#leadershipFor(response, isForeign);\n    const p = state?.progress.get(from);\n    if (state === undefined || p === undefined) return;\n    const { nowMs, options } = this.#replica;",
        replace:
          'const state = this.#replica.state.type === "leader" && !isForeign ? this.#replica.state : undefined;\n    const p = state?.progress.get(from);\n    if (state === undefined || p === undefined) return;\n    const { nowMs, options } = this.#replica;',
      },
    ],
    why: "the response to a heartbeat of another term confirms a read of this one",
  },
  {
    name: "reads-of-a-fallen-leader-forgotten",
    engine: "raft",
    invariant: "raft/read-index",
    edits: [
      {
        file: "src/consensus/raft/replica.ts",
        find: "for (const context of this.#state.reads.drain()) this.effects.grant({ context, index: undefined });",
        replace: "this.#state.reads.drain();",
      },
    ],
    why: "reads that waited at a leader that stepped down are never served",
  },
  {
    name: "lease-kept-over-a-transfer",
    engine: "raft",
    invariant: "raft/read-index",
    edits: [
      {
        file: reading,
        find: "if (options.leaseMs === 0 || state.transfer !== undefined || state.campaignRequested) return false;",
        replace: "if (options.leaseMs === 0) return false;",
      },
    ],
    why: "the target of a leadership transfer does not wait for the lease to end",
  },
  {
    name: "lease-kept-over-a-given-up-transfer",
    engine: "raft",
    invariant: "raft/read-index",
    edits: [
      {
        file: reading,
        find: "if (options.leaseMs === 0 || state.transfer !== undefined || state.campaignRequested) return false;",
        replace: "if (options.leaseMs === 0 || state.transfer !== undefined) return false;",
      },
    ],
    why: "an abandoned transfer may still arrive, and its target campaigns without waiting",
  },
  {
    name: "lease-kept-over-a-pause",
    engine: "raft",
    invariant: "raft/read-index",
    edits: [
      {
        file: reading,
        find: "return confirmedMs !== undefined && nowMs < confirmedMs + options.leaseMs;",
        replace: "return confirmedMs !== undefined && nowMs < nowMs + options.leaseMs;",
      },
    ],
    why: "a process that was suspended beyond its lease still responds",
  },
  {
    name: "lease-counted-from-the-answer",
    engine: "raft",
    invariant: "raft/read-index",
    edits: [
      {
        file: reading,
        find: "return confirmedMs !== undefined && nowMs < confirmedMs + options.leaseMs;",
        replace:
          "const contacts = [...state.progress.values()].map((p) => p.lastContactMs).sort((a, b) => b - a);\n    const contactMs = contacts[(contacts.length >> 1) - 1] ?? nowMs;\n    return confirmedMs !== undefined && nowMs < contactMs + options.leaseMs;",
      },
    ],
    why: "the lease is counted from the responses instead of from the request",
  },
  {
    name: "lease-before-the-own-commit",
    engine: "raft",
    invariant: "raft/read-index",
    edits: [
      {
        file: reading,
        find: 'if (state.type !== "leader" || commit < state.readyIndex) return false; // raft/read-index',
        replace: 'if (state.type !== "leader") return false;',
      },
    ],
    why: "a lease of a new leader shows a state that misses what was committed before it",
  },
];
