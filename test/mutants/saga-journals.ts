/**
 * Bugs in the journals of sagas, which a second process would find at the worst moment. The tests need a PostgreSQL on
 * the machine.
 */
import type { Mutant } from "./mutant.ts";

const keyspace = "src/saga/journals/database-journal.ts";
const postgres = "src/saga/journals/postgres/statements.ts";
const step = "src/saga/run/sql-step.ts";
const ofJournals = "src/saga/journals/journals.test.ts";
const ofHomes = "src/saga/journals/home.test.ts";
const ofSteps = "src/saga/run/sql-step.test.ts";

export const sagaJournalMutants: readonly Mutant[] = [
  {
    name: "awaited-child-is-deleted",
    engine: "unit",
    invariant: "saga-retention/awaited",
    test: "src/saga/engine/retention.test.ts",
    edits: [
      { file: "src/saga/engine/retention.ts", find: "return isAwaited ? recheckMs : undefined;", replace: "return;" },
    ],
    why: "a paused parent starts its deleted child again, which pays twice",
  },
  {
    name: "decision-answers-any-request",
    engine: "unit",
    invariant: "saga-approval/named-request",
    test: "src/saga/run/approval.test.ts",
    edits: [{ file: "src/saga/run/approval.ts", find: "(isFirst && id === idOf(name, undefined))", replace: "true" }],
    why: "an approval that arrives just after its timeout approves the next question",
  },
  {
    name: "ended-worker-writes-to-postgresql",
    engine: "unit",
    invariant: "saga-journal/fenced",
    test: ofJournals,
    edits: [
      {
        file: postgres,
        find: "select 1 from althing_saga.worker where id = $1 for key share",
        replace: "select 1 where $1::text is not null",
      },
    ],
    why: "a suspended process writes into runs that belong to others now",
  },
  {
    name: "worker-ended-although-it-woke-up",
    engine: "unit",
    invariant: "saga-journal/stable-owner",
    test: ofJournals,
    edits: [{ file: postgres, find: "or beat = $2)", replace: "or beat >= $2)" }],
    why: "two processes execute one run, because the first one trusts a late heartbeat",
  },
  {
    name: "worker-ended-although-it-woke-up-in-the-keyspace",
    engine: "unit",
    invariant: "saga-journal/stable-owner",
    test: ofJournals,
    edits: [{ file: keyspace, find: "beatIn(last) !== beat", replace: "beatIn(last) < beat" }],
    why: "two processes execute one run, on the other journal",
  },
  {
    name: "ended-worker-writes-in-its-home",
    engine: "unit",
    invariant: "saga-journal/fenced",
    test: ofHomes,
    edits: [{ file: keyspace, find: "tx.delete(homeFence(home, worker))", replace: "tx.delete(homeFence(0, worker))" }],
    why: "a suspended process adds steps to a run that another one executes",
  },
  {
    name: "claim-does-not-name-the-home",
    engine: "unit",
    invariant: "saga-home/speed-only",
    test: ofHomes,
    edits: [{ file: keyspace, find: ": [...run.homes, home]", replace: ": run.homes" }],
    why: "the third owner of a run does not find the steps of the second, and does them again",
  },
  {
    name: "repeated-write-takes-a-run-back",
    engine: "unit",
    invariant: "saga-journal/atomic-write",
    test: ofJournals,
    edits: [{ file: postgres, find: "($3::jsonb))) and owner = $1", replace: "($3::jsonb)))" }],
    why: "a run that an operator has resumed is parked again by the process that had parked it",
  },
  {
    name: "fence-not-checked-in-the-commit",
    engine: "unit",
    invariant: "guarded-write/row-unchanged",
    test: "src/database/guarded-writes.test.ts",
    edits: [
      {
        file: "src/txn/gateway/gateway.ts",
        find: "readBefore === undefined ? options : { ...options, readBefore };",
        replace: "options;",
      },
    ],
    why: "a process that was fenced while it was suspended writes into runs that belong to others now",
  },
  {
    name: "refused-run-leaves-entries",
    engine: "unit",
    invariant: "saga-journal/atomic-write",
    test: ofJournals,
    edits: [{ file: postgres, find: "where not is_new or run in (select id from started)", replace: "where true" }],
    why: "the steps of a run that was rejected remain in the journal of the run that has its id",
  },
  {
    name: "database-step-done-twice",
    engine: "unit",
    invariant: "saga-tx/result-row",
    test: ofSteps,
    edits: [{ file: step, find: "    if (rows.length === 0) {", replace: "    if (rows.length > 1) {" }],
    why: "a process that dies after the commit and before its record executes the step twice",
  },
  {
    name: "late-work-after-its-compensation",
    engine: "unit",
    invariant: "saga-tx/undo-once",
    test: ofSteps,
    edits: [
      { file: step, find: "values ($1, $2, $3, true) on conflict", replace: "values ($1, $2, $3, false) on conflict" },
    ],
    why: "the order was undone, and then a suspended process does its step",
  },
];
