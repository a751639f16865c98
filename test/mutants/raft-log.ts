/** Bugs of the log: what a response claims, what is counted, what is cut, what a snapshot replaces. */
import type { Mutant } from "./mutant.ts";

const leading = "src/consensus/raft/leader-replication.ts";
const following = "src/consensus/raft/follower-replication.ts";
const durability = "src/consensus/raft/durability.ts";
const replica = "src/consensus/raft/replica.ts";
const log = "src/consensus/raft/log.ts";
const recovery = "src/consensus/raft/recovery.ts";

export const raftLog: readonly Mutant[] = [
  {
    name: "earlier-term-committed-by-counting",
    engine: "raft",
    invariant: "raft/commit-own-term",
    edits: [
      {
        file: leading,
        find: "if (index <= commit || log.termAt(logIndex(index)) !== term) return; // raft/commit-own-term",
        replace: "if (index <= commit) return;",
      },
      {
        file: leading,
        find: 'assert(log.termAt(this.#replica.commit) === term, "raft/commit-own-term: only the own term is counted");',
        replace: "void term;",
      },
    ],
    why: "an entry of an earlier term on a majority of disks can still be replaced (paper, figure 8)",
  },
  {
    name: "own-copy-counted-before-durable",
    engine: "raft",
    invariant: "raft/durable-before-send",
    edits: [
      {
        file: leading,
        find: "voter === id ? durability.index :",
        replace: "voter === id && durability ? log.lastIndex :",
      },
    ],
    why: "a leader counts an entry that its own disk may lose",
  },
  {
    name: "entry-acknowledged-before-durable",
    engine: "raft",
    invariant: "raft/durable-before-send",
    edits: [
      {
        file: following,
        find: 'replica.effects.sendAfterDurable(to, {\n      type: "append-response",',
        replace: 'replica.effects.release(to, {\n      type: "append-response",',
      },
    ],
    why: "a follower acknowledges entries that a crash loses",
  },
  {
    name: "term-shown-before-durable",
    engine: "raft",
    invariant: "raft/durable-before-send",
    edits: [
      {
        file: following,
        find: "if (replica.durability.voteOpen || effects.writesVote) effects.sendAfterDurable(from, message);",
        replace: "if (replica.term < 0) effects.sendAfterDurable(from, message);",
      },
    ],
    why: "the response to a heartbeat carries a term that a crash loses, so the follower obeys an older leader again",
  },
  {
    name: "messages-overtake-open-writes",
    engine: "raft",
    invariant: "raft/tickets-in-order",
    edits: [
      {
        file: durability,
        find: "const newest = this.#open.at(-1);\n    if (newest === undefined) return false;",
        replace: "const newest = this.#open[0];\n    if (newest === undefined) return false;",
      },
    ],
    why: "a message that depends on the newest write is sent after the oldest one",
  },
  {
    name: "late-write-vouches-for-a-new-entry",
    engine: "raft",
    invariant: "raft/late-write-ignored",
    edits: [
      {
        file: durability,
        find: "for (const ticket of this.#open) if (ticket.last > last) ticket.last = last;",
        replace: "void this.#open;",
      },
    ],
    why: "the completion of a truncated write counts for the new entry at its index (the ABA race)",
  },
  {
    name: "cut-entry-stays-durable",
    engine: "raft",
    invariant: "raft/late-write-ignored",
    edits: [{ file: durability, find: "if (this.#index > last) this.#index = last;", replace: "" }],
    why: "the durable index does not decrease when the log is truncated",
  },
  {
    name: "applied-above-durable",
    engine: "raft",
    invariant: "raft/apply-durable",
    edits: [
      {
        file: replica,
        find: "const upTo = logIndex(Math.min(this.#commit, this.durability.index));",
        replace: "const upTo = this.#commit;",
      },
    ],
    why: "entries are applied that a crash removes from the local log",
  },
  {
    name: "append-cuts-what-follows",
    engine: "raft",
    invariant: "raft/keep-committed",
    edits: [
      {
        file: following,
        find: "const match = logIndex(previousIndex + entries.length);",
        replace:
          "const match = logIndex(previousIndex + entries.length);\n    if (log.lastIndex > match && match >= replica.commit) replica.truncate(logIndex(match + 1));",
      },
    ],
    why: "a delayed append truncates entries that were acknowledged since",
  },
  {
    name: "conflict-found-by-index-only",
    engine: "raft",
    invariant: "raft-log/hash-chain",
    edits: [
      {
        file: following,
        find: "if (log.termAt(previousIndex) !== previousTerm) {",
        replace: "if (previousIndex > log.lastIndex || previousTerm < 0) {",
      },
      {
        file: log,
        find: 'assert(\n      entry.chain === chainHash(this.lastChain, entry.term, entry.bodyCrc),\n      "raft-log/hash-chain: the chain holds",\n      {',
        replace: 'assert(entry.chain === entry.chain, "raft-log/hash-chain: the chain holds", {',
      },
    ],
    why: "entries are put on top of another log, and no chain hash detects it",
  },
  {
    name: "cut-below-the-commit-index",
    engine: "raft",
    invariant: "raft/keep-committed",
    edits: [
      {
        file: replica,
        find: 'assert(from > this.#commit, "raft/keep-committed: a committed entry is never truncated", {\n      index: from,\n      commit: this.#commit,\n    });',
        replace: "if (this.#commit >= from) this.#commit = logIndex(from - 1);",
      },
      {
        file: following,
        find: "if (held !== undefined && held.term === entry.term) {",
        replace: "if (held !== undefined && held.term === entry.term && entry.index % 7 !== 0) {",
      },
    ],
    why: "a duplicate entry truncates the log and lowers the commit index",
  },
  {
    name: "heartbeat-tells-the-whole-commit-index",
    engine: "raft",
    invariant: "raft/keep-committed",
    edits: [
      {
        file: "src/consensus/raft/replicator.ts",
        find: "const known = logIndex(Math.min(commit, p.match));",
        replace: "const known = logIndex(Math.max(commit, 0 * p.match));",
      },
    ],
    why: "a heartbeat commits entries that were never matched with the leader's log",
  },
  {
    name: "acknowledgement-of-an-older-term-counted",
    engine: "raft",
    invariant: "raft/commit-own-term",
    edits: [
      {
        file: leading,
        find: "if (isForeign || message.term < replica.term) return undefined;",
        replace: "if (isForeign) return undefined;",
      },
    ],
    why: "a follower's match index from an earlier term counts for the new leader",
  },
  {
    name: "repaired-too-early",
    engine: "raft",
    invariant: "raft/damaged-no-vote",
    edits: [
      {
        file: following,
        find: "if (damagedUpTo === undefined || match < leaderCommit || match < damagedUpTo) return;",
        replace: "if (damagedUpTo === undefined || match < 0 || leaderCommit < 0) return;",
      },
      {
        file: replica,
        find: "assert(\n      this.#damagedUpTo !== undefined && upTo >= this.#damagedUpTo,",
        replace: "assert(this.#damagedUpTo !== undefined,",
      },
    ],
    why: "a damaged node votes again before it has recovered what it acknowledged",
  },
  {
    name: "damaged-node-never-repaired",
    engine: "raft",
    invariant: "raft/damaged-no-vote",
    edits: [{ file: following, find: "this.#replica.repaired(match);", replace: "void match;" }],
    why: "a node that has recovered all its entries never votes again",
  },
  {
    name: "recovery-takes-a-broken-chain",
    engine: "raft",
    invariant: "raft-log/hash-chain",
    edits: [
      {
        file: recovery,
        find: "if (!isNext || entry.chain !== chainHash(log.lastChain, entry.term, entry.bodyCrc)) {",
        replace: "if (!isNext) {",
      },
      {
        file: log,
        find: 'assert(\n      entry.chain === chainHash(this.lastChain, entry.term, entry.bodyCrc),\n      "raft-log/hash-chain: the chain holds",\n      {',
        replace: 'assert(entry.chain === entry.chain, "raft-log/hash-chain: the chain holds", {',
      },
    ],
    why: "the rest of a log that a snapshot replaced is mistaken for its continuation",
  },
  {
    name: "snapshot-keeps-another-suffix",
    engine: "raft",
    invariant: "raft/keep-committed",
    edits: [
      {
        file: following,
        find: "if (log.chainAt(start.index) === start.chain) {",
        replace: "if (log.chainAt(start.index) !== undefined) {",
      },
      {
        file: log,
        find: 'assert(this.chainAt(start.index) === start.chain, "a trim point lies on this log", { index: start.index });',
        replace: "",
      },
    ],
    why: "a snapshot is followed by entries of another log",
  },
  {
    name: "snapshot-drops-an-acknowledged-suffix",
    engine: "raft",
    invariant: "raft/keep-committed",
    edits: [
      {
        file: following,
        find: "if (log.chainAt(start.index) === start.chain) {",
        replace: "if (start.index < 0) {",
      },
    ],
    why: "entries above a snapshot that were acknowledged are discarded with those below",
  },
  {
    name: "snapshot-start-not-recorded",
    engine: "raft",
    invariant: "raft/keep-committed",
    edits: [{ file: following, find: "this.#persistStart(start);", replace: "void this.#persistStart;" }],
    why: "after a restart the log that the snapshot replaced is there again",
  },
  {
    name: "hole-in-the-log-filled-by-nobody",
    engine: "raft",
    invariant: "raft/keep-committed",
    edits: [
      {
        file: "src/consensus/raft/progress.ts",
        find: "this.#next = logIndex(Math.max(Math.min(rejectedIndex, candidate + 1), this.#match + 1));",
        replace: "this.#next = logIndex(Math.max(rejectedIndex + 1, this.#match + 1));",
      },
    ],
    why: "a rejection does not move the leader back, so a follower that lags never catches up",
  },
  {
    name: "no-check-quorum",
    engine: "raft",
    invariant: "election/pre-vote-check-quorum",
    edits: [
      {
        file: leading,
        find: "const isConnected = this.#isConnected(state, nowMs);",
        replace: "const isConnected = this.#isConnected(state, nowMs) || dueMs >= 0;",
      },
    ],
    why: "a leader that receives no messages keeps its followers from electing another",
  },
];
