/** Bugs in starts, signals and steps that commit with a SQL transaction. */
import type { Mutant } from "./mutant.ts";

const functions = "src/server/sql-sagas.test.ts";
const steps = "src/server/sql-steps.test.ts";
const bridge = "src/services/sql-sagas.ts";

const mutant = (
  [name, invariant, test]: readonly [string, string, string],
  [file, find, replace]: readonly [string, string, string],
  why: string,
): Mutant => ({ name, engine: "unit", invariant, test, edits: [{ file, find, replace }], why });

export const sqlSagaMutants: readonly Mutant[] = [
  mutant(
    ["start-survives-its-savepoint", "sql-sagas/with-commit", functions],
    ["src/sql/state/deferred-writes.ts", "this.#list.splice(this.#length)", "this.#list.slice(this.#length)"],
    "a run starts although its savepoint was rolled back",
  ),
  mutant(
    ["restarted-statement-starts-twice", "sql-sagas/retry-discards", functions],
    ["src/sql/execution/statement-attempts.ts", '"sagaWrites", ', ""],
    "a statement that restarts at READ COMMITTED starts a run in each attempt",
  ),
  mutant(
    ["start-does-not-reserve-its-id", "sql-sagas/reserved-id", functions],
    [bridge, "call.reserve(keys));\n  return await headerIn", "call.read(keys));\n  return await headerIn"],
    "of two concurrent starts with one id, the second overwrites the run of the first",
  ),
  mutant(
    ["definer-starts-as-its-caller", "sql-sagas/both-users", functions],
    ["src/sql/execution/saga-writes.ts", "role: isOther ? roles.user : undefined", "role: undefined"],
    "a SECURITY DEFINER function uses the saga permissions of the administrator who calls it",
  ),
  mutant(
    ["any-grant-starts-any-saga", "sql-sagas/granted-start", "src/server/saga-grants.test.ts"],
    [bridge, "some((name) => names.includes(name))", "some(() => true)"],
    "a role that may start one saga starts all others",
  ),
  mutant(
    ["superuser-grants-sagas", "saga-grant/by-administrator", "src/server/saga-grants.test.ts"],
    ["src/sql/ddl/privileges/saga-grants.ts", " || !(roles.client.managesUsers || roles.client.isGuest)", ""],
    "a superuser of SQL gives itself a permission of the cluster",
  ),
  mutant(
    ["debounced-event-is-lost", "event-debounce/last-event-runs", "src/server/event-flow.test.ts"],
    ["src/saga/journals/run-writes.ts", "if ((await rows.get(delayRow(old))) === undefined) return false;", ""],
    "an event replaces the input of a run that has begun, so no run sees it",
  ),
  mutant(
    ["unchecked-input-reaches-the-saga", "saga-input/checked-first", functions],
    ["src/saga/run/unchecked-input.ts", '? "due" : "given"', '? "given" : "given"'],
    "a saga receives an input from SQL that its schema rejects",
  ),
  mutant(
    ["sql-step-ignores-its-record", "sql-sagas/step-once", steps],
    [bridge, "if (first !== undefined) return await getText", 'if (first === "never") return await getText'],
    "a SQL step takes effect again after the response to its commit was lost",
  ),
  mutant(
    ["sql-step-retried-without-its-record", "saga-sql/record-first", steps],
    [
      "src/saga/run/live-run.ts",
      "?.mayHaveBegun === false;",
      '?.type === "step" && this.#machine.record.operations.get(path)?.outcome === undefined;',
    ],
    "a SQL step that has committed fails on its own rows after the response was lost",
  ),
  mutant(
    ["sql-step-commits-without-its-entry", "saga-sql/entries-with-step", steps],
    [bridge, "if (row === undefined) return Promise.resolve();", "if (row?.from !== -1) return Promise.resolve();"],
    "a SQL step takes effect, and the journal has no entry by which to compensate it",
  ),
  mutant(
    ["sql-step-trusts-its-record", "sql-sagas/step-once", "src/services/sql-sagas.test.ts"],
    [bridge, "expected : await read(false);", "expected : await read(true);"],
    "a SQL step is skipped for a record that never commits",
  ),
  mutant(
    ["plain-outcome-waits-for-a-sql-step", "saga-sql/entries-with-step", steps],
    ["src/saga/run/live-run.ts", "return this.#calls.get(entry.path)?.isSql === true;", "return true;"],
    "a step begins before the outcome of the step before it is durable",
  ),
  mutant(
    ["recalled-entries-share-a-row", "saga-batch/same-row", steps],
    ["src/saga/engine/batch-writer.ts", "if (wasLent === true) ofRun.delete(run);", ""],
    "the commit of a SQL step overwrites later entries of its run",
  ),
  mutant(
    ["later-entries-overtake-lent-ones", "saga-batch/same-row", steps],
    ["src/saga/engine/batch-writer.ts", "this.#recall(run.run); // saga-batch/same-row", ""],
    "the journal has a gap while a SQL step executes",
  ),
  mutant(
    ["failed-begin-is-forgotten", "sql-pool/begin-first", "src/server/late-begin.test.ts"],
    ["src/client/sql/sql-sessions.ts", "if (connection.inTransaction) before.length = 0;", "before.length = 0;"],
    "after a BEGIN that has failed or was not sent, the statements of a step commit on their own",
  ),
  mutant(
    ["sql-step-of-an-ended-worker", "sql-sagas/step-once", steps],
    [bridge, 'if (fence !== "live") throw', "if (fence === undefined) throw"],
    "a worker that has lost its run still commits a SQL step",
  ),
];
