/** Bugs of prepared transactions. */
import type { Edit, Mutant } from "./mutant.ts";

const records = "src/txn/tablet/transaction-records.ts";
const runs = "src/txn/runs/run-records.ts";
const stories = "test/sim/prepared-transactions.test.ts";
const statements = "src/sql/session/prepared-transactions.test.ts";

const mutant = (name: string, invariant: string, test: string, edit: Edit, why: string): Mutant => ({
  name,
  engine: "unit",
  invariant,
  test,
  edits: [edit],
  why,
});

export const preparedTransactionMutants: readonly Mutant[] = [
  mutant(
    "prepared-record-collected",
    "prepared/record-outlives-runs",
    stories,
    { file: records, find: 'state.type === "prepared" || (', replace: "(" },
    "an old prepared transaction is rolled back by recovery",
  ),
  mutant(
    "prepared-decision-collected",
    "prepared/record-outlives-runs",
    stories,
    { file: records, find: "state.at >= before", replace: "state.at < before" },
    "a prepared transaction is committed in only some of its tablets",
  ),
  mutant(
    "sealed-prepared-run-passed-by-the-horizon",
    "prepared/horizon-passes",
    stories,
    { file: runs, find: "!isPrepared(run) || isSealed(run)", replace: "!isPrepared(run)" },
    "the decision is deleted before every run has it",
  ),
  mutant(
    "interrupted-commit-left-alone",
    "prepared/commit-completes",
    stories,
    {
      file: "src/txn/recovery/recovery-queue.ts",
      find: 'isCommitting: run === "sealed"',
      replace: "isCommitting: !run",
    },
    "readers wait forever after a node dies during COMMIT PREPARED",
  ),
  mutant(
    "prepared-reads-not-held",
    "prepared/holds-reads",
    stories,
    {
      file: runs,
      find: "if (containsKey(range, key)) return SHARE;",
      replace: "if (containsKey(range, key)) return -1;",
    },
    "write skew with a prepared serializable transaction",
  ),
  mutant(
    "leased-locks-not-prepared",
    "run-commit/prepare-then-mark",
    statements,
    {
      file: "src/txn/runs/flush-run.ts",
      find: "lockRows(state, this.#locks)",
      replace: "lockRows(state, state.locks.records())",
    },
    "a table is dropped under a prepared transaction",
  ),
];
