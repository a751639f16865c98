/** Bugs of point programs, and of the statements that a session runs with one call. */
import type { Mutant } from "./mutant.ts";

const mutant = (name: string, invariant: string, [file, find, replace]: readonly string[], why: string): Mutant => ({
  name,
  engine: "unit",
  test: "src/sql/session/point-runner.test.ts",
  invariant,
  edits: [{ file: `src/sql/session/${file}`, find: find ?? "", replace: replace ?? "" }],
  why,
});

const nested = (...parts: Parameters<typeof mutant>): Mutant => ({
  ...mutant(...parts),
  test: "src/sql/session/point-changes.test.ts",
});

export const pointProgramMutants: readonly Mutant[] = [
  nested(
    "stable-function-sees-later-writes",
    "point/own-writes",
    ["point-changes.ts", "(isInExpression || running?.bytes === this.bytes)", "true"],
    "a stable function sees what a volatile one has written in the same statement",
  ),
  nested(
    "trigger-misses-earlier-rows",
    "point/own-writes",
    ["point-changes.ts", "return !this.#frame.statement.writes.hasBuffered;", "return true;"],
    "a BEFORE trigger does not see the earlier rows of its statement",
  ),
  nested(
    "function-writes-inside-a-reader",
    "point/own-writes",
    ["point-changes.ts", 'each.kind !== "calling" &&', "false &&"],
    "a statement reads the rows that its own function has written",
  ),
  nested(
    "nested-program-locks-no-table",
    "catalog/table-lock",
    ["point-changes.ts", 'this.#frame.lockTable(target.kind === "table" ? target : stopProgram());', "void target;"],
    "DDL changes a table while a trigger's rows in it are not committed",
  ),
  mutant(
    "stopped-program-keeps-notices",
    "point/all-or-nothing",
    ["point-runner.ts", "runner.notices.discard(this.#noticeMark);", ""],
    "a client gets the notice of a trigger twice",
  ),
  mutant(
    "stopped-program-loses-values",
    "point/values-once",
    ["point-runner.ts", "drawnValues.rewind();", ""],
    "each lock wait leaves a gap in a sequence",
  ),
  mutant(
    "program-calls-any-function",
    "point/no-effects",
    ["point-runner.ts", "isPointFunction(callee) ? undefined : stopProgram()", "undefined"],
    "a function with an effect runs twice for one row",
  ),
  mutant(
    "program-of-an-old-catalog",
    "point/verified-catalog",
    ["point-runner.ts", " || header.versionIn(bytes) !== catalog.version", ""],
    "a row gets no entry in a new index",
  ),
  mutant(
    "program-ignores-children",
    "foreign-key/parent-exists",
    ["point-references.ts", "runner);\n    else if (!isChildless(check, execution)) stopProgram();", "runner);"],
    "a parent is deleted, and its children stay",
  ),
  mutant(
    "ready-after-a-role-change",
    "ready-statement/same-epoch",
    ["ready-statements.ts", "version !== this.#rolesVersion ||", ""],
    "a prepared statement keeps a revoked privilege",
  ),
  mutant(
    "ready-after-a-setting-change",
    "ready-statement/same-epoch",
    ["ready-statements.ts", "settings !== this.#settings ||", ""],
    "a prepared statement reads the table of the former search path",
  ),
];
