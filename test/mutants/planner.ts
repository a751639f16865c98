/** Bugs of requests with many ranges or locks, of the planner's rewrite rules, and of table statistics. */
import type { Mutant } from "./mutant.ts";

const batchedReads = "src/sql/session/batched-reads.test.ts";
const rewrites = "src/sql/query/plan/rewrites.test.ts";
const analyzer = "src/sql/statistics/analyzer.test.ts";
const rescan = "src/sql/query/run/hashed-rescan.ts";

export const plannerMutants: readonly Mutant[] = [
  {
    name: "batched-ranges-not-validated",
    engine: "unit",
    invariant: "isolation/reads-validated",
    test: batchedReads,
    edits: [{ file: "src/txn/gateway/range-batch.ts", find: "this.#state.noteRead(covered);", replace: "" }],
    why: "a serializable transaction commits although a row was inserted into one of its batched ranges",
  },
  {
    name: "batched-ranges-without-own-writes",
    engine: "unit",
    invariant: "range-batch/prefix",
    test: batchedReads,
    edits: [
      { file: "src/txn/gateway/range-batch.ts", find: "own.length === 0 ? rows", replace: "own.length < 2 ? rows" },
    ],
    why: "a correlated subquery misses a row that its transaction has written",
  },
  {
    name: "only-first-range-in-timestamp-cache",
    engine: "unit",
    invariant: "tablet-leader/read-waits",
    test: batchedReads,
    edits: [
      { file: "src/txn/tablet/leader-reads.ts", find: "[covered.reduce(spanning)]", replace: "covered.slice(0, 1)" },
    ],
    why: "a commit is placed below a read of many ranges",
  },
  {
    name: "read-ahead-raises-errors",
    engine: "unit",
    invariant: "batched-reads/invisible",
    test: batchedReads,
    edits: [
      {
        file: "src/sql/query/run/batched-reads.ts",
        find: "if (!isDeferrable(error, runtime)) throw error;",
        replace: "throw error;",
      },
    ],
    why: "a division by zero in a subquery fails the statement although CASE guards it",
  },
  {
    name: "lost-grants-stay-locked",
    engine: "unit",
    invariant: "lock-order/no-later-locks",
    test: batchedReads,
    edits: [
      { file: "src/txn/gateway/lock-sequence.ts", find: "lock.isInDoubt = true", replace: "lock.isInDoubt = false" },
    ],
    why: "after a lost response a statement waits for a lock while it holds later ones",
  },
  {
    name: "decorrelated-count-is-null",
    engine: "unit",
    invariant: "hashed-rescan/same-result",
    test: rewrites,
    edits: [{ file: rescan, find: "if (unmatched === undefined) return found;", replace: "return found;" }],
    why: "a correlated count of no rows is null instead of 0",
  },
  {
    name: "decorrelation-raises-errors",
    engine: "unit",
    invariant: "hashed-rescan/same-result",
    test: rewrites,
    edits: [{ file: rescan, find: 'state.rows = "failed";', replace: "throw error;" }],
    why: "a row that no outer row matches fails the statement",
  },
  {
    name: "filtered-rescan-serves-all-keys",
    engine: "unit",
    invariant: "hashed-rescan/known-keys",
    test: rewrites,
    edits: [{ file: rescan, find: "keys?.has(key) === false", replace: "keys?.size === -1" }],
    why: "a correlated subquery finds no rows after the first round of a recursive query",
  },
  {
    name: "rescan-filters-numeric-keys",
    engine: "unit",
    invariant: "typed-keys/canonical",
    test: rewrites,
    edits: [
      { file: "src/sql/query/loops/key-filter.ts", find: "if (!isCanonical(type)) return undefined;", replace: "" },
    ],
    why: "a correlated subquery does not match 1.0 with 1.00",
  },
  {
    name: "left-join-before-its-inputs",
    engine: "unit",
    invariant: "join-graph/after-its-inputs",
    test: rewrites,
    edits: [
      { file: "src/sql/query/plan/join-order.ts", find: "if (!next.after.every(has)) return undefined;", replace: "" },
    ],
    why: "a left join is planned before the table that its condition reads",
  },
  {
    name: "analysis-forgets-concurrent-changes",
    engine: "unit",
    invariant: "auto-analyze/changes-kept",
    test: analyzer,
    edits: [{ file: "src/sql/statistics/analyzer.ts", find: "(before?.changed ?? 0) - claim.changed", replace: "0" }],
    why: "a table that is loaded during its analysis keeps the statistics of its first rows",
  },
  {
    name: "analysis-uses-older-catalog",
    engine: "unit",
    invariant: "auto-analyze/own-catalog",
    test: analyzer,
    edits: [
      {
        file: "src/sql/statistics/analyzer.ts",
        find: "this.#analyzeIfClaimed(database, table)",
        replace: "this.#analyzeIfClaimed(database, Object.assign({ catalog }, table))",
      },
      {
        file: "src/sql/statistics/analyzer.ts",
        find: "await this.#options.store.load(database, reads)",
        replace: "Object(table).catalog",
      },
    ],
    why: "an analysis fails on a new enum value, and the table stays claimed",
  },
  {
    name: "cached-plan-ignores-statistics",
    engine: "unit",
    invariant: "statement-plan/same-context",
    test: analyzer,
    edits: [
      { file: "src/sql/execution/statement-plans.ts", find: "known.statistics !== this.statistics", replace: "false" },
    ],
    why: "a statement keeps the plan from before ANALYZE",
  },
  {
    name: "mixed-actions-are-batched",
    engine: "unit",
    invariant: "parent-batch/same-outcome",
    test: "src/sql/dml/parent-batches.test.ts",
    edits: [{ file: "src/sql/dml/parent-batches.ts", find: '? kind : "mixed"', replace: "? kind : known" }],
    why: "NO ACTION finds a child that an earlier parent's cascade would have deleted",
  },
];
