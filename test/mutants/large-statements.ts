/** Bugs of statements that sort and ingest their writes, and of the removal of dropped storages. */
import type { Mutant } from "./mutant.ts";

const largeWrites = "src/sql/dml/large-writes.test.ts";
const conflictBatch = "src/sql/dml/conflict-batch.test.ts";
const boundaries = "src/sql/dml/batch-boundaries.test.ts";

export const largeStatementMutants: readonly Mutant[] = [
  {
    name: "vacated-key-checked-for-absence",
    engine: "unit",
    invariant: "write-stream/order-independent",
    test: largeWrites,
    edits: [{ file: "src/sql/storage/write-stream.ts", find: "this.#hasRemoval = true;", replace: "" }],
    why: "a large statement fails with 23505 if one row takes the key that another vacates",
  },
  {
    name: "duplicate-in-sorted-writes-kept",
    engine: "unit",
    invariant: "write-stream/unique",
    test: boundaries,
    edits: [
      {
        file: "src/sql/storage/write-stream.ts",
        find: "this.#kind !== WriteKind.remove) return records.key;",
        replace: "this.#kind !== WriteKind.remove) continue;",
      },
    ],
    why: "a large statement loses one of two rows with the same key instead of failing",
  },
  {
    name: "entries-of-changed-row-written",
    engine: "unit",
    invariant: "target-stream/written-first",
    test: largeWrites,
    edits: [{ file: "src/sql/dml/target-stream.ts", find: "if (!isWritten(key)) continue;", replace: "" }],
    why: "a large UPDATE writes index entries for a version of a row that another transaction has replaced",
  },
  {
    name: "early-writes-not-undone",
    engine: "unit",
    invariant: "sql-session/safe-retry",
    test: largeWrites,
    edits: [
      { file: "src/sql/storage/write-set.ts", find: "this.#start = written;\n    return at;", replace: "return at;" },
    ],
    why: "a retried statement finds the rows of its first attempt",
  },
  {
    name: "spilled-checks-skipped",
    engine: "unit",
    invariant: "foreign-key/parent-exists",
    test: boundaries,
    edits: [
      {
        file: "src/sql/dml/constraint-check.ts",
        find: "for (const chunk of check.more.chunks)",
        replace: "for (const chunk of check.more.chunks.slice(1))",
      },
    ],
    why: "a large statement checks only the foreign keys that stayed in memory",
  },
  {
    name: "range-cleared-before-horizon",
    engine: "unit",
    invariant: "clear-range/after-horizon",
    test: "src/sql/catalog/dropped-storages.test.ts",
    edits: [
      { file: "src/txn/gateway/clear-range.ts", find: "part.range, horizon }", replace: "part.range, horizon: 0 }" },
    ],
    why: "a snapshot from before DROP TABLE reads an empty table",
  },
  {
    name: "recheck-finds-new-partner",
    engine: "unit",
    invariant: "target-stream/same-partner",
    test: "src/sql/dml/large-writes.test.ts",
    edits: [
      {
        file: "src/sql/dml/target-stream.ts",
        find: "if (await this.#hasOtherPartner(keys)) return true;",
        replace: "",
      },
    ],
    why: "a large DELETE removes a row because its new value matches a row that was deleted with that change",
  },
  {
    name: "table-locked-after-snapshot",
    engine: "unit",
    invariant: "table-lock/before-read",
    test: "src/sql/session/waiting-writers.test.ts",
    edits: [
      {
        file: "src/sql/execution/checked-statement.ts",
        find: "key === undefined || inner.hasSnapshot ||",
        replace: "key === undefined || !inner.hasSnapshot ||",
      },
    ],
    why: "a writer that has waited for LOCK TABLE writes to a table that was swapped out",
  },
  {
    name: "guard-survives-wait",
    engine: "unit",
    invariant: "table-lock/before-read",
    test: "src/sql/session/waiting-writers.test.ts",
    edits: [
      {
        file: "src/sql/execution/checked-statement.ts",
        find: "this.#guarded = undefined; // an earlier",
        replace: "// an earlier",
      },
    ],
    why: "an insert through a view is lost after a TRUNCATE",
  },
  {
    name: "moved-row-skipped",
    engine: "unit",
    invariant: "target-stream/moved-row",
    test: largeWrites,
    edits: [{ file: "src/sql/dml/table-writer.ts", find: "writes.remove(moveMarkerOf(key), true);", replace: "" }],
    why: "a large UPDATE misses a row whose primary key another transaction has changed",
  },
  {
    name: "partly-null-child-not-validated",
    engine: "unit",
    invariant: "orphan-rows/complete",
    test: largeWrites,
    edits: [{ file: "src/sql/schema-change/orphan-rows.ts", find: '? " OR " :', replace: '? " AND " :' }],
    why: "ADD FOREIGN KEY with MATCH FULL accepts a mix of nulls and values in a large table",
  },
  {
    name: "spilled-changed-rows-forgotten",
    engine: "unit",
    invariant: "changed-rows/once",
    test: largeWrites,
    edits: [
      {
        file: "src/sql/dml/changed-rows.ts",
        find: "lowerBound(part.chunks, successor(key))",
        replace: "lowerBound(part.chunks, key)",
      },
    ],
    why: "a statement changes a row that its WITH clause has already changed",
  },
  {
    name: "increasing-keys-cascade-in-ascending-order",
    engine: "unit",
    invariant: "cascade-order/vacated-first",
    test: largeWrites,
    edits: [
      { file: "src/sql/dml/cascade-order.ts", find: "from.map((byte) => ~byte)", replace: "from.map((byte) => byte)" },
    ],
    why: "after a large SET id = id + 1, children move several times and end at the wrong parent",
  },
  {
    name: "opposite-cascades-in-chunks",
    engine: "unit",
    invariant: "cascade-order/vacated-first",
    test: largeWrites,
    edits: [
      {
        file: "src/sql/dml/cascade-order.ts",
        find: "equalBytes(records.key, key)) return true;",
        replace: "equalBytes(records.key, key)) return false;",
      },
    ],
    why: "children move to a key whose own children move in the other direction, and later",
  },
  {
    name: "copy-skips-checks",
    engine: "unit",
    invariant: "copy-lines/same-rows",
    test: largeWrites,
    edits: [
      {
        file: "src/sql/dml/table-loader.ts",
        find: "if (result !== true && result !== null) return false;",
        replace: "",
      },
    ],
    why: "a large COPY stores rows that violate a CHECK constraint",
  },
  {
    name: "only-first-locks-validated",
    engine: "unit",
    invariant: "flush/locks-handed-over",
    test: "src/database/large-transactions.test.ts",
    edits: [{ file: "src/txn/runs/flush-run.ts", find: "this.#validate(stage.rest)", replace: "this.#validate([])" }],
    why: "a flush notices a lost lock only among its first ones",
  },
  {
    name: "merged-writes-in-one-segment",
    engine: "unit",
    invariant: "write-stream/bounded",
    test: largeWrites,
    edits: [
      {
        file: "src/sql/storage/write-stream.ts",
        find: "this.#workBeforeWait = work;",
        replace: "this.#workBeforeWait = 0 * work;",
      },
    ],
    why: "the sorted writes of a large statement are collected in memory, as one segment",
  },
  {
    name: "copied-rows-out-of-order",
    engine: "unit",
    invariant: "copy-lines/same-rows",
    test: largeWrites,
    edits: [
      {
        file: "src/sql/dml/table-loader.ts",
        find: "if (rows.length > 0) this.#packed?.discardNumbers();",
        replace: "",
      },
    ],
    why: "COPY reorders the rows of a table without a primary key, and has to sort them",
  },
  {
    name: "declined-upsert-keeps-locks",
    engine: "unit",
    invariant: "conflict-batch/all-or-none",
    test: conflictBatch,
    edits: [
      {
        file: "src/txn/gateway/statement-machine.ts",
        find: "[...unlocks, ...this.#state.dropLocks(this.#lockPosition), ...done(DECLINED)]",
        replace: "done(DECLINED)",
      },
    ],
    why: "an upsert waits for a row while it holds the keys of later rows, and can deadlock",
  },
  {
    name: "upsert-uses-changed-entry",
    engine: "unit",
    invariant: "conflict-batch/all-or-none",
    test: conflictBatch,
    edits: [{ file: "src/sql/dml/conflict-batch.ts", find: " && (await this.#areUnchanged(found))", replace: "" }],
    why: "an upsert is restarted or fails because a unique value has moved to another row",
  },
  {
    name: "upsert-uses-values-after-flush",
    engine: "unit",
    invariant: "conflict-batch/current",
    test: conflictBatch,
    edits: [
      {
        file: "src/sql/dml/conflict-batch.ts",
        find: "this.#statement.writes.sendCount === this.#sendCount && ",
        replace: "",
      },
    ],
    why: "an upsert does not find the rows that it has sent",
  },
  {
    name: "skipped-row-keeps-lock",
    engine: "unit",
    invariant: "conflict-batch/same-locks",
    test: conflictBatch,
    edits: [
      { file: "src/sql/dml/on-conflict.ts", find: "names.some((name) => owners.get(name) !== owner) || ", replace: "" },
    ],
    why: "DO NOTHING blocks the inserters of a key that it has not inserted",
  },
  {
    name: "large-upsert-uses-changed-row",
    engine: "unit",
    invariant: "conflict-batch/unchanged",
    test: conflictBatch,
    edits: [
      { file: "src/sql/dml/conflict-batch.ts", find: "{ strength, isUnchanged: true }", replace: "{ strength }" },
    ],
    why: "a large upsert overwrites an update that has committed between its read and its locks",
  },
  {
    name: "sample-counts-hidden-versions",
    engine: "unit",
    invariant: "sample/uniform",
    test: "src/txn/tablet/core-programs.test.ts",
    edits: [
      {
        file: "src/txn/tablet/sample-program.ts",
        find: "if (!isPlain && !isVisible(",
        replace: "if (false && !isVisible(",
      },
    ],
    why: "statistics include rows that were deleted or replaced",
  },
  {
    name: "declined-ingest-keeps-locks",
    engine: "unit",
    invariant: "flush/if-free",
    test: conflictBatch,
    edits: [
      { file: "src/txn/runs/flush-run.ts", find: "locks: Number.POSITIVE_INFINITY }", replace: "locks: undefined }" },
    ],
    why: "a large upsert waits for a key while it holds those of later rows",
  },
];
