/** Bugs of commits over several tablets that one process leads. */
import type { Mutant } from "./mutant.ts";

const mutant = (name: string, invariant: string, [file, find, replace]: readonly string[], why: string): Mutant => ({
  name,
  engine: "unit",
  test: "src/txn/local/local-coordinator.test.ts",
  invariant,
  edits: [{ file: `src/txn/${file}`, find: find ?? "", replace: replace ?? "" }],
  why,
});

export const localCoordinatorMutants: readonly Mutant[] = [
  mutant(
    "local-commit-ignores-votes",
    "commit/commit-point",
    [
      "local/local-coordinator.ts",
      'parts.every(({ vote }) => vote?.type === "yes")',
      'parts.some(({ vote }) => vote?.type === "yes")',
    ],
    "a transaction is reported as committed although one tablet has not prepared it",
  ),
  mutant(
    "local-prepare-despite-failed-check",
    "local-coordinator/all-or-none",
    [
      "local/local-coordinator.ts",
      "parts.every((part) => part.check(at))",
      "parts.filter((part) => part.check(at)).length",
    ],
    "a transaction that has lost a lock commits",
  ),
  mutant(
    "local-resolve-before-decision",
    "commit/durable-decision",
    [
      "local/local-coordinator.ts",
      "if (part !== anchor) part.voted(this);",
      "if (part !== anchor) this.#decided(decision);",
    ],
    "an intent becomes a version although recovery may still abort its transaction",
  ),
  mutant(
    "prepare-follows-open-commit",
    "local-coordinator/follows-voted",
    ["local/unconfirmed-work.ts", "commit.isApplied ?? commit.voted !== undefined", "commit.isApplied ?? true"],
    "a transaction commits in several tablets what it has derived from a rejected commit",
  ),
  mutant(
    "unknown-vote-counts-as-rejected",
    "local-coordinator/one-term",
    [
      "local/local-participant.ts",
      "why: outcome.why } : outcome;",
      'why: outcome.why } : { type: "unavailable", why: "" };',
    ],
    "a second attempt begins while the first can still be applied",
  ),
  mutant(
    "unresolved-commit-leaves-flight",
    "voted/until-resolved",
    ["tablet/voted-commits.ts", "this.#unresolved.add(transaction);", "inFlight.remove(transaction);"],
    "an intent and the lock of its follower conflict, which stops the leader",
  ),
  mutant(
    "voted-intent-stays-pinned",
    "voted/locks-pass-on",
    ["tablet/voted-commits.ts", "for (const { name } of writes) locks.unpin(transaction, name);", ""],
    "a row stays locked after its transaction has committed",
  ),
  mutant(
    "deferred-command-overtaken",
    "proposals/deferred-first",
    ["tablet/tablet-proposals.ts", "if (this.#deferred.length > 0) this.flush();", ""],
    "a follower's entry precedes the decision that it depends on",
  ),
];
