/** Bugs of the transaction manager: branches with different outcomes, guesses, and effects that happen twice. */
import type { Edit, Mutant } from "./mutant.ts";

const edit = (file: string, find: string, replace: string): Edit => ({ file: `src/tm/${file}`, find, replace });

function mutant(name: string, invariant: string, why: string, ...edits: readonly Edit[]): Mutant {
  return { name: `tm-${name}`, engine: "unit", invariant, test: "test/sim/tm-matrix.test.ts", edits, why };
}

export const tmMutants: readonly Mutant[] = [
  {
    ...mutant("statement-after-a-failed-begin", "resource/begin-first", "a statement commits outside its branch", {
      file: "src/client/resources/late-begin.ts",
      find: 'connection.prependListener("errorMessage", failed);',
      replace: "",
    }),
    test: "src/server/late-begin.test.ts",
  },
  mutant(
    "decides-after-the-first-vote",
    "tm/all-prepared",
    "one branch commits although another one votes no",
    edit("coordinator.ts", "state.voting.size > 0 ? [] : this.#allVoted", "this.#allVoted"),
    edit("coordinator.ts", "assert(isPrepared, ", "assert(true, "),
  ),
  mutant(
    "decision-not-fenced",
    "tm/fenced-decision",
    "a zombie commits a transaction whose branches were rolled back",
    edit("log/decision-writer.ts", "if (row !== SESSION_ROW) throw", "if (false) throw"),
  ),
  mutant(
    "keyed-decision-not-fenced",
    "tm/fenced-decision",
    "a zombie takes an idempotency key for a transaction that was rolled back",
    edit("log/decision-writer.ts", "await rows.sessions.fence(tx, this.#epoch);", ""),
  ),
  mutant(
    "unknown-write-aborts",
    "tm/uncertain-write",
    "branches are rolled back although their commit decision is in the log",
    edit("log/decision-writer.ts", "(isUncertain ? [] : decisions.splice(0))", "decisions.splice(0)"),
  ),
  mutant(
    "fenced-means-aborted",
    "tm/uncertain-write",
    "a zombie reports an abort for a transaction that another manager has committed",
    edit("log/decision-writer.ts", "const verdict = isUncertain ?", "const verdict = false ?"),
  ),
  mutant(
    "abort-presumed-in-an-open-epoch",
    "tm/no-guess",
    "a scan rolls back the branches of a live manager that is about to decide",
    edit("verdict.ts", '{ verdict: "wait", basis: "undecided" }', '{ verdict: "abort", basis: "presumed" }'),
  ),
  mutant(
    "restore-keeps-sessions",
    "tm/restore-cuts-epochs",
    "after a restore, a branch is rolled back whose sibling has committed",
    edit("log/log-rows.ts", 'type === "session" || type === "sealed"', 'type === "sealed"'),
  ),
  mutant(
    "horizon-ignored",
    "tm/horizon-first",
    "a committed transaction is reported as aborted after its outcome was deleted",
    edit("verdict.ts", "facts.sequence < epoch.horizon", "false"),
  ),
  mutant(
    "unreachable-witness-means-abort",
    "tm/ask-witnesses",
    "a one-phase commit is reported as aborted by a manager that lacks its resource",
    edit(
      "outcome-inquiry.ts",
      "if (managed === undefined) return undefined;",
      'if (managed === undefined) return "rolled-back";',
    ),
  ),
  mutant(
    "resources-matched-by-name",
    "tm/same-database",
    "another database of the same name reports a prepared branch as rolled back",
    edit("managed-resource.ts", "resource.id === id", "resource.name === name"),
  ),
  mutant(
    "key-not-checked-at-the-decision",
    "tm/once-per-key",
    "two concurrent attempts with one key both commit",
    edit("log/idempotency-keys.ts", "if (texts[index] !== undefined || written.has(key)) continue;", ""),
  ),
  mutant(
    "vanished-branch-counts-as-committed",
    "tm/heuristic-kept",
    "a transaction that has lost a branch ends without a record",
    edit("log/branch-ends.ts", 'state !== (decision === "commit" ? "committed" : "rolled-back")', "false"),
  ),
  mutant(
    "no-scan-after-a-takeover",
    "tm/takeover-bound",
    "the locks of a dead manager are held until the next periodic scan",
    edit("recovery.ts", "if (members !== this.#members) {", 'if (this.#members === "") {'),
  ),
];
