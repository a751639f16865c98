/** Bugs that would show data to those who may only monitor. */
import type { Mutant } from "./mutant.ts";

export const monitoringMutants: readonly Mutant[] = [
  {
    name: "statement-comments-do-not-nest",
    invariant: "statement-text/no-constants",
    why: "a quote in a nested comment starts a string, so the contents of the next string are logged",
    engine: "unit",
    test: "src/sql/syntax/statement-text.test.ts",
    edits: [{ file: "src/sql/syntax/statement-text.ts", find: 'found[0] === "/*" ? 1 : -1', replace: "-1" }],
  },
  {
    name: "slow-log-keeps-comments",
    invariant: "slow-log/no-data",
    why: "the comments of a statement are written to the log",
    engine: "unit",
    test: "src/sql/execution/slow-statements.test.ts",
    edits: [{ file: "src/sql/execution/slow-statements.ts", find: "redactedStatement(query)", replace: "query" }],
  },
];
