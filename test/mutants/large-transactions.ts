/** Bugs of large transactions: provisional runs at the tablets, and flushes and commits at the gateway. */
import type { Edit, Mutant } from "./mutant.ts";

const runsTest = "src/txn/runs/runs.test.ts";
const databaseTest = "src/database/large-transactions.test.ts";
const edit = (file: string, find: string, replace: string): readonly Edit[] => [
  { file: `src/txn/${file}`, find, replace },
];

export const largeTransactionMutants: readonly Mutant[] = [
  {
    name: "sealed-run-not-seen-by-readers",
    engine: "txn",
    invariant: "run/sealed-blocks-reads",
    edits: edit("runs/run-records.ts", "|| at <= startOf(transaction)) continue;", "|| at > 0) continue;"),
    why: "a large transaction commits below a read that did not see it",
  },
  {
    name: "flush-passes-another-run",
    engine: "unit",
    test: runsTest,
    invariant: "flush/stops-at-busy",
    edits: edit("runs/flush-check.ts", "else others.push(cursor);", "else others.length = 0;"),
    why: "two large transactions hold the same row, and one update is lost",
  },
  {
    name: "changed-row-is-flushed",
    engine: "txn",
    invariant: "flush/unchanged",
    edits: edit(
      "runs/flush-check.ts",
      'if (reportsChanged) return "lock-only";',
      "if (reportsChanged) return undefined;",
    ),
    why: "a large UPDATE overwrites a row that changed after it was read",
  },
  {
    name: "sequence-reused-after-rollback",
    engine: "txn",
    invariant: "flushed-runs/fresh-sequence",
    edits: edit("runs/flushed-runs.ts", "Math.max(this.sequenceOf(writes), this.#sentEnd)", "this.sequenceOf(writes)"),
    why: "a write after a rollback to a savepoint is discarded with the rows before it",
  },
  {
    name: "flush-after-its-discard",
    engine: "unit",
    test: runsTest,
    invariant: "run/no-late-flush",
    edits: edit("runs/run-commands.ts", " || rejectedAttempt(state, transaction) >= attempt)", " || attempt < 0)"),
    why: "a delayed flush brings back a row that was rolled back",
  },
  {
    name: "lock-granted-over-a-flush-in-flight",
    engine: "unit",
    test: runsTest,
    invariant: "leader-runs/respects-locks",
    edits: edit(
      "runs/leader-runs.ts",
      "if (cursor?.isValid === true) holders",
      'if (cursor?.isValid === true && name === "") holders',
    ),
    why: "a lock and a run hold the same row",
  },
  {
    name: "own-run-lost-silently",
    engine: "unit",
    test: runsTest,
    invariant: "own-run/not-lost",
    edits: edit(
      "tablet/leader-reads.ts",
      'if (own === "lost") return FORBIDDEN;',
      'if (own === "lost") return evaluateRead(memory, { ...request, transaction: undefined });',
    ),
    why: "a transaction that recovery has aborted reads old values instead of its own writes",
  },
  {
    name: "horizon-passes-a-run",
    engine: "unit",
    test: runsTest,
    invariant: "participant/horizon-below",
    edits: edit(
      "tablet/tablet-merge.ts",
      "(oldestRunOf(state) ?? Number.POSITIVE_INFINITY) - 1",
      "Number.POSITIVE_INFINITY",
    ),
    why: "the record of a committed transaction is deleted before its run is resolved",
  },
  {
    name: "flushed-locks-not-validated",
    engine: "unit",
    test: databaseTest,
    invariant: "flush/locks-handed-over",
    edits: edit(
      "runs/flush-run.ts",
      "if (keys.length === 0) return this.#validated();",
      "if (keys.length >= 0) return this.#validated();",
    ),
    why: "a lock that was lost with its leader is taken again by the flush, and an update is lost",
  },
  {
    name: "commit-timestamp-before-the-seals",
    engine: "unit",
    test: databaseTest,
    invariant: "run-commit/timestamp-after-seals",
    edits: edit("gateway/gateway-transaction.ts", "if (machine.isLarge) this.#commitAt = undefined;", ""),
    why: "a transaction whose only call is its commit is placed below a read that did not see it",
  },
  {
    name: "old-proof-covers-own-run",
    engine: "unit",
    test: "src/txn/tablet/tablet-server.test.ts",
    invariant: "tablet-server/proved-timestamp",
    edits: edit("tablet/tablet-server.ts", "isRead(request) && request.sequence === undefined ?", "isRead(request) ?"),
    why: "a deposed leader serves a transaction's read without the rows that it flushed to the new leader",
  },
  {
    name: "flush-ignores-full-follower",
    engine: "unit",
    test: databaseTest,
    invariant: "gateway/no-flush-on-full-disk",
    edits: edit("gateway/gateway.ts", "=== true ? NO_SPACE : undefined", "=== true && false ? NO_SPACE : undefined"),
    why: "a running transaction fills a follower's disk until it cannot log the rollback",
  },
  {
    name: "scrub-reads-deleted-segment",
    engine: "unit",
    test: "src/keyspace/runs/tablet-compaction.test.ts",
    invariant: "segment-store/scrubs-used-only",
    edits: [{ file: "src/keyspace/runs/segment-store.ts", find: "isUsed(id) && first <", replace: "first <" }],
    why: "a node mistakes a deleted segment for damage, and discards all its replicas",
  },
  {
    name: "temporary-files-use-reserve",
    engine: "unit",
    test: "src/sql/query/run/spilling.test.ts",
    invariant: "temporary-files/leave-reserve",
    edits: [
      { file: "src/sql/query/run/temporary-files.ts", find: "- RESERVES_LEFT * this.#reserveBytes", replace: "" },
    ],
    why: "a sort fills the disk to the last byte, and the node cannot write its log",
  },
];
