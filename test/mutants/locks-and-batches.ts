/**
 * Bugs of row locks at READ COMMITTED, and bugs at the boundaries of batches in transactions and in the writes of SQL.
 */
import type { Mutant } from "./mutant.ts";

const validation = "src/txn/tablet/validation.test.ts";
const fastPaths = "src/txn/gateway/statement-paths.test.ts";
const boundaries = "src/sql/dml/batch-boundaries.test.ts";
const readCommitted = "src/sql/session/read-committed.test.ts";

export const lockAndBatchMutants: readonly Mutant[] = [
  {
    name: "last-bulk-write-unchecked",
    engine: "unit",
    invariant: "validation/newest-write",
    test: validation,
    edits: [{ file: "src/txn/tablet/validation.ts", find: "to: successor(last.key) }", replace: "to: last.key }" }],
    why: "a bulk write overwrites a version or an intent of its last key",
  },
  {
    name: "last-row-of-a-slice-unchecked",
    engine: "unit",
    invariant: "validation/locked-version",
    test: "src/txn/tablet/tablet-machine.test.ts",
    edits: [
      {
        file: "src/txn/tablet/validation.ts",
        find: "list.slice(from, from + partRows)",
        replace: "list.slice(from, from + partRows - 1)",
      },
    ],
    why: "a conflict at the end of a slice is applied",
  },
  {
    name: "one-batch-of-locks-checked",
    engine: "unit",
    invariant: "isolation/key-exists",
    test: fastPaths,
    edits: [
      {
        file: "src/txn/gateway/lock-check.ts",
        find: "this.#left.splice(-BATCH_KEYS_MAX)",
        replace: "this.#left.splice(0).slice(-BATCH_KEYS_MAX)",
      },
    ],
    why: "a duplicate is reported although an early lock was lost",
  },
  {
    name: "sorted-writes-ignore-position",
    engine: "unit",
    invariant: "write-buffer/stable-position",
    test: "src/txn/gateway/write-buffer.test.ts",
    edits: [{ file: "src/txn/gateway/write-buffer.ts", find: "Math.min(end, position))", replace: "end)" }],
    why: "a cursor sees later writes of its transaction if their keys ascend",
  },
  {
    name: "grown-slots-forget-reads",
    engine: "unit",
    invariant: "timestamp-cache/never-forgets",
    test: "src/txn/tablet/timestamp-cache.test.ts",
    edits: [
      {
        file: "src/txn/tablet/timestamp-cache.ts",
        find: "before[i & (before.length - 1)] as number",
        replace: "before[i] ?? 0",
      },
    ],
    why: "half of the reads are forgotten when the timestamp cache grows",
  },
  {
    name: "last-child-of-a-batch-unchecked",
    engine: "unit",
    invariant: "foreign-key/parent-exists",
    test: boundaries,
    edits: [
      {
        file: "src/sql/dml/references.ts",
        find: "children.slice(at, at + size)",
        replace: "children.slice(at, at + size - 1)",
      },
    ],
    why: "the last child of each batch needs no parent",
  },
  {
    name: "large-skip-locked-waits",
    engine: "unit",
    invariant: "deferrable-key/unique",
    test: boundaries,
    edits: [
      {
        file: "src/sql/storage/sql-statement.ts",
        find: "this.lock(batch, strength, wait, ",
        replace: 'this.lock(batch, strength, "wait", ',
      },
    ],
    why: "NOWAIT and SKIP LOCKED wait if they have more than one batch of keys",
  },
  {
    name: "last-stored-row-skipped",
    engine: "unit",
    invariant: "index/one-entry-per-row",
    test: boundaries,
    edits: [
      {
        file: "src/sql/schema-change/stored-rows.ts",
        find: "yield* withLargeRowsAlone(page.take(count));",
        replace: "yield* withLargeRowsAlone(page.take(count).slice(0, -1));",
      },
    ],
    why: "DDL neither checks nor copies the last row of each batch",
  },
  {
    name: "truncated-scan-counts-entries",
    engine: "unit",
    invariant: "deferrable-key/unique",
    test: boundaries,
    edits: [
      { file: "src/sql/dml/deferrable-keys.ts", find: "entries.length >= limit", replace: "entries.length > limit" },
    ],
    why: "a duplicate of a deferrable key beyond the limit of a scan is missed",
  },
  {
    name: "rewrite-locks-one-child",
    engine: "unit",
    invariant: "foreign-key/parent-exists",
    test: readCommitted,
    edits: [
      {
        file: "src/sql/ddl/table-changes.ts",
        find: "movesKeys ? childrenOf(ddl, table) : []",
        replace: "movesKeys ? childrenOf(ddl, table).slice(0, 1) : []",
      },
    ],
    why: "after a rewrite, a parent is deleted while its child waits for its commit",
  },
  {
    name: "setval-beside-a-refill",
    engine: "unit",
    invariant: "sequence/unique-values",
    test: readCommitted,
    edits: [
      {
        file: "src/sql/services/sequence-values.ts",
        find: "while (this.#reserving.has(storage)) await this.#reserving.get(storage)?.catch(() => undefined);",
        replace: "",
      },
      // The expiry of the late block's lease would prevent it too.
      { file: "src/sql/services/sequence-values.ts", find: "if (calledMs > block.untilMs)", replace: "if (false)" },
    ],
    why: "values from before setval are handed out after it",
  },
  {
    name: "portion-rereads-first-row",
    engine: "unit",
    invariant: "backfill/complete",
    test: readCommitted,
    edits: [
      {
        file: "src/sql/schema-change/create-index-online.ts",
        find: 'await writes.getLocked(locked, "share");',
        replace: '[...(await writes.getLocked(locked.slice(0, 1), "share")), ...(await reads.get(locked.slice(1)))];',
      },
    ],
    why: "a row that changed after the scan gets the entry of its old value",
  },
  {
    name: "upgrade-keeps-first-version",
    engine: "unit",
    invariant: "isolation/no-retry",
    test: readCommitted,
    edits: [
      {
        file: "src/txn/gateway/held-locks.ts",
        find: "if (grant === before.grant && seen > before.seen) before.seen = seen;",
        replace: "",
      },
    ],
    why: "inserting a child and then updating its parent fails with 40001",
  },
  {
    name: "lost-lock-takes-later-version",
    engine: "unit",
    invariant: "held-locks/first-grant",
    test: "src/txn/gateway/held-locks.test.ts",
    edits: [
      {
        file: "src/txn/gateway/held-locks.ts",
        find: "if (grant === before.grant && seen > before.seen)",
        replace: "if (seen > before.seen)",
      },
    ],
    why: "a write during the loss of a lock is mistaken for one that has passed",
  },
  {
    name: "later-locks-kept-while-waiting",
    engine: "unit",
    invariant: "lock-order/no-later-locks",
    test: readCommitted,
    edits: [
      {
        file: "src/txn/gateway/statement-machine.ts",
        find: "...unlocks, ...(sequence.isDone",
        replace: "...unlocks.slice(0, 0), ...(sequence.isDone",
      },
    ],
    why: "transactions that lock in the same order deadlock",
  },
  {
    name: "late-unlock-releases-new-lock",
    engine: "unit",
    invariant: "lock-table/unlock-epoch",
    test: readCommitted,
    edits: [
      {
        file: "src/txn/tablet/lock-table.ts",
        find: "partial === undefined || epoch < partial.epoch;",
        replace: "epoch >= 0;",
      },
    ],
    why: "the unlock of ROLLBACK TO releases a lock that was taken after it",
  },
  {
    name: "queued-request-is-a-deadlock",
    engine: "unit",
    invariant: "deadlock/soft-edge",
    test: readCommitted,
    edits: [
      {
        file: "src/txn/deadlock.ts",
        find: "if (first === holder && queued !== undefined)",
        replace: "if (first === holder && queued === null)",
      },
    ],
    why: "a transaction is aborted although it only waits behind a queued request",
  },
  {
    name: "readers-starve-a-commit",
    engine: "unit",
    invariant: "tablet-leader/commit-priority",
    test: validation,
    edits: [{ file: "src/txn/tablet/tablet-leader.ts", find: "this.#priority.overtaken(request);", replace: "" }],
    why: "a commit of a frequently read key never gets a timestamp that is new enough",
  },
  {
    name: "restarts-are-limited",
    engine: "unit",
    invariant: "isolation/no-retry",
    test: readCommitted,
    edits: [
      {
        file: "src/sql/execution/statement-setup.ts",
        find: "if (error instanceof RowChanged) return true;",
        replace: "",
      },
    ],
    why: "a statement fails with 40001 after waiting for 50 other transactions",
  },
  {
    name: "ddl-waits-with-locks",
    engine: "unit",
    invariant: "catalog/no-hold-and-wait",
    test: readCommitted,
    edits: [
      {
        file: "src/sql/catalog/ddl-locks.ts",
        find: "!holdsOne || (lateAttempts > 0 && yielding === undefined)",
        replace: "holdsOne || count > 0",
      },
    ],
    why: "ADD FOREIGN KEY deadlocks with a transaction that uses both tables",
  },
  {
    name: "concurrently-blocks-writers",
    engine: "unit",
    invariant: "catalog/concurrently-yields",
    test: "src/sql/catalog/ddl-locks.test.ts",
    edits: [
      {
        file: "src/sql/catalog/ddl-locks.ts",
        find: "if (yielding === undefined) await",
        replace: "if (count > 0) await",
      },
    ],
    why: "CREATE INDEX CONCURRENTLY stops all writes to its table while pg_dump runs",
  },
  {
    name: "turn-never-begins",
    engine: "unit",
    invariant: "lock-table/yields",
    test: "src/sql/catalog/ddl-locks.test.ts",
    edits: [{ file: "src/txn/tablet/lock-table.ts", find: "waiter.yieldsTo = undefined;", replace: "void 0;" }],
    why: "CREATE INDEX CONCURRENTLY never gets the lock of a table whose transactions overlap",
  },
  {
    name: "own-lock-hides-a-change",
    engine: "unit",
    invariant: "sql-session/safe-retry",
    test: readCommitted,
    edits: [
      {
        file: "src/txn/gateway/statement-machine.ts",
        find: "this.#mayRestart && locks.hasSeenAfter(key, this.#snapshot)",
        replace: "key.length < 0",
      },
    ],
    why: "an update is lost if the statement has locked the row after its snapshot",
  },
  {
    name: "interrupted-statement-keeps-granted-values",
    engine: "unit",
    invariant: "statement/flush-when-full",
    test: "src/sql/session/full-lock-table.test.ts",
    edits: [
      {
        file: "src/txn/gateway/statement-machine.ts",
        find: "readonly StatementEffect[] {\n    this.#found.clear();\n    this.#foundBytes = 0;\n    this.#lockTimeouts",
        replace: "readonly StatementEffect[] {\n    this.#foundBytes = 0;\n    this.#lockTimeouts",
      },
    ],
    why: "a locking read returns the committed value of a key that its transaction has written",
  },
  {
    name: "promotion-drops-locks",
    engine: "unit",
    invariant: "tablet-control/locks-across-eras",
    test: "test/sim/lock-handover.test.ts",
    edits: [
      {
        file: "src/node/tablets/tablet-controller.ts",
        find: "while (mayWait() && group.members",
        replace: "while (!mayWait() && group.members",
      },
    ],
    why: "under Paxos, the move of a replica fails the transactions that hold locks",
  },
];
