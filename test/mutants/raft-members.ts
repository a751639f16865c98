/** Bugs of changes of members: from when a configuration counts, what is enough meanwhile, who counts. */
import type { Mutant } from "./mutant.ts";

const membership = "src/consensus/raft/membership.ts";
const configuration = "src/consensus/contract/configuration.ts";

export const raftMembers: readonly Mutant[] = [
  {
    name: "configuration-counts-from-commit",
    engine: "raft",
    invariant: "raft/one-change-at-a-time",
    edits: [
      {
        file: "src/consensus/raft/replica.ts",
        find: "return this.log.configuration;",
        replace: "return this.log.configurationAt(this.#commit);",
      },
    ],
    why: "nodes decide by a configuration that another may have left already (thesis, 4.1)",
  },
  {
    name: "joint-left-before-committed",
    engine: "raft",
    invariant: "raft/one-change-at-a-time",
    edits: [
      {
        file: membership,
        find: "committed(state: Leader): void {\n    if (this.#isOpen) return;",
        replace: "committed(state: Leader): void {",
      },
      {
        file: membership,
        find: 'assert(!this.#isOpen, "raft/one-change-at-a-time: one change at a time", {\n      index: this.#replica.log.configurationIndex,\n    });',
        replace: "",
      },
    ],
    why: "the new half decides alone while the old one does not know of it",
  },
  {
    name: "change-during-a-change",
    engine: "raft",
    invariant: "raft/one-change-at-a-time",
    edits: [
      {
        file: membership,
        find: "if (isJoint(configuration) || this.#isOpen) {\n      effects.reject",
        replace: "if (commit < 0) {\n      effects.reject",
      },
      {
        file: membership,
        find: 'assert(!this.#isOpen, "raft/one-change-at-a-time: one change at a time", {\n      index: this.#replica.log.configurationIndex,\n    });',
        replace: "",
      },
    ],
    why: "a second change drops the old voters while the first one still needs their quorum",
  },
  {
    name: "configuration-not-rolled-back",
    engine: "raft",
    invariant: "raft/one-change-at-a-time",
    edits: [
      {
        file: "src/consensus/raft/log.ts",
        find: "while ((this.#configurations.at(-1)?.index ?? 0) >= from) this.#configurations.pop();",
        replace: "",
      },
    ],
    why: "a configuration whose entry was truncated stays in effect",
  },
  {
    name: "change-without-joint-consensus",
    engine: "raft",
    invariant: "raft/one-change-at-a-time",
    edits: [
      {
        file: "src/consensus/raft/configuration-change.ts",
        find: "return { members, outgoing: sameIds(before, after) ? [] : before };",
        replace: "return { members, outgoing: sameIds(before, after) ? before.slice(0, 0) : [] };",
      },
    ],
    why: "two disjoint sets of voters decide independently",
  },
  {
    name: "commit-by-the-new-half",
    engine: "raft",
    invariant: "quorum/majorities-intersect",
    edits: [
      {
        file: "src/consensus/quorum/quorum.ts",
        find: "return Math.min(committedIndex(voters.incoming, match), committedIndex(voters.outgoing, match));",
        replace: "return committedIndex(voters.incoming, match);",
      },
    ],
    why: "in a joint configuration copies of the new half are enough",
  },
  {
    name: "commit-by-the-old-half",
    engine: "raft",
    invariant: "quorum/majorities-intersect",
    edits: [
      {
        file: "src/consensus/quorum/quorum.ts",
        find: "return Math.min(committedIndex(voters.incoming, match), committedIndex(voters.outgoing, match));",
        replace: "return committedIndex(voters.outgoing.length > 0 ? voters.outgoing : voters.incoming, match);",
      },
    ],
    why: "in a joint configuration copies of the old half are enough",
  },
  {
    name: "learner-counted-in-a-commit",
    engine: "raft",
    invariant: "quorum/majorities-intersect",
    edits: [
      {
        file: "src/consensus/raft/leader-replication.ts",
        find: "const index = isSoleVoter ? durability.index : jointCommittedIndex(voters, match);",
        replace:
          "const incoming = this.#replica.configuration.members.map((m) => m.id);\n    const index = jointCommittedIndex({ incoming, outgoing: voters.outgoing }, match);",
      },
    ],
    why: "copies at nodes that have no vote make an entry committed",
  },
  {
    name: "old-half-not-sent-to",
    engine: "raft",
    invariant: "raft/one-change-at-a-time",
    edits: [
      {
        file: configuration,
        find: "const ids = new Set<NodeId>(configuration.outgoing);",
        replace: "const ids = new Set<NodeId>(configuration.outgoing.slice(0, 0));",
      },
    ],
    why: "outgoing voters are needed for the quorum, but receive no entries",
  },
  {
    name: "removed-leader-stays",
    engine: "raft",
    invariant: "raft/one-change-at-a-time",
    edits: [
      {
        file: membership,
        find: 'else if (!isVoter(configuration, id)) this.#transfer.resign(state, "no longer a voter");',
        replace: "else void [isVoter, id];",
      },
    ],
    why: "a leader that removed itself keeps leading a group that it no longer belongs to",
  },
  {
    name: "learner-never-promoted",
    engine: "raft",
    invariant: "raft/one-change-at-a-time",
    edits: [
      {
        file: membership,
        find: "if (nowMs - round.startedMs < options.electionMs) return true;",
        replace: "if (nowMs - round.startedMs < 0 * options.electionMs) return true;",
      },
    ],
    why: "a learner that has caught up and is to vote never does",
  },
];
