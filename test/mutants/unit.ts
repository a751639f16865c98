/**
 * Bugs that show only where a list outgrows what holds it, between two steps that usually follow each other
 * immediately, or after something that seldom comes together. The test next to the code has to see them: a simulated
 * run may need hours.
 */
import type { Mutant } from "./mutant.ts";

const checkpoint = "src/coordination/store/checkpoint.ts";

export const unitMutants: readonly Mutant[] = [
  // Consensus
  {
    name: "promises-mixed",
    engine: "unit",
    invariant: "paxos/highest-ballot-wins",
    test: "src/consensus/paxos/phase-one.test.ts",
    edits: [
      {
        file: "src/consensus/paxos/phase-one.ts",
        find: "const isPart = message.chosen === promised.chosen && message.parts === promised.parts;",
        replace: "const isPart = message.parts > 0;",
      },
    ],
    why: "parts of two promises of one acceptor are combined into one, which misses what it has accepted",
  },
  {
    name: "ring-copied-wrongly-when-it-grows",
    engine: "unit",
    invariant: "paxos/chosen-by-quorum",
    test: "src/consensus/paxos/ack-ring.test.ts",
    edits: [
      {
        file: "src/consensus/paxos/ack-ring.ts",
        find: "for (let slot = this.#first; slot < this.#end; slot++) masks[slot & (masks.length - 1)] = this.at(slot);",
        replace: "masks.set(this.#masks);",
      },
    ],
    why: "with more than 64 open slots, acknowledgements count for other slots",
  },
  {
    name: "quorum-without-the-last-chosen-slot",
    engine: "unit",
    invariant: "paxos/stop-entry-keeps-state",
    test: "src/consensus/paxos/acceptor-trim.test.ts",
    edits: [
      {
        file: "src/consensus/paxos/acceptor-trim.ts",
        find: "holds(id) < chosen) unknown",
        replace: "holds(id) < chosen - 1) unknown",
      },
    ],
    why: "after a change of members, a quorum may not know the newest chosen value",
  },
  // The scrub
  {
    name: "scrub-trusts-any-digest",
    engine: "unit",
    invariant: "scrub/majority-decides",
    edits: [
      {
        file: "src/node/scrub/scrub-verdict.ts",
        find: "2 * votesFor(digest) > voters.length",
        replace: "votesFor(digest) > 0",
      },
    ],
    test: "src/node/scrub/scrub-verdict.test.ts",
    why: "the only intact replica of a tablet may be replaced by a damaged one",
  },
  // Groups
  {
    name: "lease-checked-before-the-pause",
    engine: "unit",
    invariant: "raft/read-index",
    test: "src/group/requests/reads.test.ts",
    edits: [
      {
        file: "src/group/requests/reads.ts",
        find: "clock.afterIteration(() => (this.mayReadNow() ? ready(undefined) : this.#confirm(reader)));",
        replace: "clock.afterIteration(() => ready(undefined));",
      },
    ],
    why: "a process that is suspended between the check of its lease and the response gives a stale one",
  },
  {
    name: "queue-of-commands-cut-wrongly",
    engine: "unit",
    invariant: "proposer/go-back-n",
    test: "src/group/requests/proposer.test.ts",
    edits: [
      {
        file: "src/group/requests/proposer.ts",
        find: "this.#queue = this.#queue.slice(this.#head);\n      this.#head = 0;",
        replace: "this.#queue = this.#queue.slice(this.#head);\n      this.#head = 1;",
      },
    ],
    why: "after a thousand commands one is never sent, and its caller waits forever",
  },
  {
    name: "one-result-too-many-dropped",
    engine: "unit",
    invariant: "group-session/results-retained",
    test: "src/group/requests/sessions.test.ts",
    edits: [
      {
        file: "src/group/requests/sessions.ts",
        find: "Math.min(resultsBelow, session.last + 1)",
        replace: "Math.min(resultsBelow + 1, session.last + 1)",
      },
    ],
    why: "a node that gets a snapshot does not learn what became of its oldest command",
  },
  {
    name: "end-noted-before-it-is-durable",
    engine: "unit",
    invariant: "checkpoint/only-applied",
    test: "src/group/damaged-log.test.ts",
    edits: [
      {
        file: "src/group/snapshots/checkpoints.ts",
        find: "    settings.wal.flush().then(\n      () => settings.wal.trim(settings.group, last),",
        replace: "    settings.wal.trim(settings.group, last);\n    settings.wal.flush().then(\n      () => undefined,",
      },
    ],
    why: "a crash leaves an empty log, and the node votes as if it had never acknowledged anything",
  },
  // etcd's data model
  {
    name: "checkpoint-on-its-way-not-withdrawn",
    engine: "unit",
    invariant: "lessor/never-early",
    test: "src/coordination/lessor.test.ts",
    edits: [
      {
        file: "src/coordination/lessor.ts",
        find: "if (deadline.checkpoints > deadline.withdrawn) await",
        replace: "if (lease.remainingTtl > 0) await",
      },
    ],
    why: "a lease that was renewed while its remaining time was on the way to the log ends too early under the next leader",
  },
  {
    name: "lease-ends-with-its-predecessor",
    engine: "unit",
    invariant: "lessor/never-early",
    test: "src/coordination/lessor.test.ts",
    edits: [
      {
        file: "src/coordination/lessor.ts",
        find: "if (state.deadlines.get(deadline.id) !== deadline) continue;",
        replace: "if (state.deadlines.get(deadline.id) === undefined) continue;",
      },
    ],
    why: "a lease that is granted under the id of a revoked one ends when that one would have ended",
  },
  {
    name: "half-a-compaction-saved-as-finished",
    engine: "unit",
    invariant: "kv-mvcc/lazy-compaction",
    test: "src/coordination/store/store.test.ts",
    edits: [
      {
        file: checkpoint,
        find: "utf8(String(data.mvcc.compactedRevision))",
        replace: "utf8(String(data.mvcc.compactRevision))",
      },
    ],
    why: "after a restart the remaining old records are never deleted",
  },
  {
    name: "leases-of-a-failed-checkpoint-lost",
    engine: "unit",
    invariant: "kv-store/exact-checkpoint",
    test: "src/coordination/store/store.test.ts",
    edits: [{ file: checkpoint, find: "      leases.returnChanges(changedLeases);\n", replace: "" }],
    why: "leases that changed before a checkpoint failed are in no later one",
  },
  {
    name: "revision-between-two-slices-skipped",
    engine: "unit",
    invariant: "watch/in-order-once",
    test: "src/coordination/watch/watch-hub.test.ts",
    edits: [
      {
        file: "src/coordination/watch/watch-hub.ts",
        find: "return modRevision - 1;",
        replace: "return modRevision;",
      },
    ],
    why: "a watcher that reads a long history misses one revision in 500",
  },
  // Transactions
  {
    name: "lock-taken-twice-hides-its-loss",
    engine: "unit",
    invariant: "held-locks/first-grant",
    test: "src/txn/gateway/held-locks.test.ts",
    edits: [
      {
        file: "src/txn/gateway/held-locks.ts",
        find: "    return seen > before.seen;",
        replace: "    Object.assign(before, { seen, grant });\n    return false;",
      },
    ],
    why: "a lock that was lost and taken again is mistaken for one that was held, and an update is lost",
  },
  {
    name: "last-range-of-a-long-read-set-lost",
    engine: "unit",
    invariant: "read-set/covers-all",
    test: "src/txn/gateway/read-set.test.ts",
    edits: [
      {
        file: "src/txn/gateway/read-set.ts",
        find: "if (last !== undefined && merged.has(at)) joined[joined.length - 1] = joinOf(last, span);",
        replace: "if (last !== undefined && merged.has(at)) continue;",
      },
    ],
    why: "a transaction with many reads does not validate all of them",
  },
  {
    name: "reads-forgotten-when-the-cache-grows",
    engine: "unit",
    invariant: "timestamp-cache/never-forgets",
    test: "src/txn/tablet/timestamp-cache.test.ts",
    edits: [
      {
        file: "src/txn/tablet/timestamp-cache.ts",
        find: "before.length > 0 && i < this.#slots.length; i++",
        replace: "i < before.length; i++",
      },
    ],
    why: "a write is placed below a read, once 256 keys were read",
  },
  {
    name: "answered-at-once-without-a-lease",
    engine: "unit",
    invariant: "tablet-server/read-then-proof",
    test: "src/txn/tablet/tablet-server.test.ts",
    edits: [
      { file: "src/txn/tablet/tablet-server.ts", find: "if (!group.mayReadNow()) return undefined;", replace: "" },
      {
        file: "src/txn/tablet/tablet-server.ts",
        find: "if (response === undefined || !this.#options.group.mayReadNow()) return undefined;",
        replace: "if (response === undefined) return undefined;",
      },
    ],
    why: "a leader that was replaced and does not know it serves point selects with old rows",
  },
  {
    name: "no-search-after-a-merge",
    engine: "unit",
    invariant: "stuck-txn/intents-checked",
    test: "src/txn/tablet/state-entry.test.ts",
    edits: [
      {
        file: "src/txn/tablet/tablet-server.ts",
        find: 'if (command.type !== "prepare" && command.type !== "commit-merge") return;',
        replace: 'if (command.type !== "prepare") return;',
      },
    ],
    why: "an abandoned intent that came with a merge stays until a request runs into it, and holds back garbage collection",
  },
  {
    name: "search-ends-after-its-first-page",
    engine: "unit",
    invariant: "stuck-txn/intents-checked",
    test: "src/txn/tablet/stuck-transactions.test.ts",
    edits: [
      {
        file: "src/txn/tablet/stuck-transactions.ts",
        find: "if (last !== undefined && found.length === STEP_ROWS) {",
        replace: "if (last !== undefined && found.length > STEP_ROWS) {",
      },
    ],
    why: "of more than 256 abandoned intents, only the first are found",
  },
  {
    name: "seal-forgotten-by-a-snapshot",
    engine: "unit",
    invariant: "tablet-merge/sealed",
    test: "src/txn/tablet/tablet-merge.test.ts",
    edits: [
      {
        file: "src/txn/tablet/tablet-merge.ts",
        find: "  restored(): void {\n    this.#right = rightMergeOf(this.#state);",
        replace: "  restored(): void {\n    rightMergeOf(this.#state);",
      },
    ],
    why: "a replica that got a snapshot keeps serving keys that its neighbour takes over",
  },
];
