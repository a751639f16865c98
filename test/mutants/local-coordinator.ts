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

const shared = (...parts: Parameters<typeof mutant>): Mutant => ({
  ...mutant(...parts),
  test: "src/txn/local/shared-commits.test.ts",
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
  shared(
    "shared-member-unchecked",
    "shared-commit/each-checked",
    ["local/shared-commits.ts", "part.check(at) &&", "(part.check(at) || true) &&"],
    "a transaction commits although what it has read has changed",
  ),
  shared(
    "shared-member-with-locks",
    "shared-commit/each-checked",
    ["local/shared-commits.ts", "machine.state.locks.count + work.locks.length > 0 ||", ""],
    "the locks of a member outlive its commit",
  ),
  shared(
    "shared-members-write-one-key",
    "shared-commit/independent",
    ["local/local-participant.ts", "if (writes.some(({ name }) => this.#writes.has(name))) return false;", ""],
    "two transactions write a key at the same timestamp",
  ),
  shared(
    "shared-member-misses-a-write",
    "shared-commit/independent",
    ["local/local-participant.ts", "return !work.reads.some((range) => this.#hasWriteIn(range));", "return true;"],
    "a transaction commits at a timestamp at which its read is outdated",
  ),
  shared(
    "shared-member-overwrites-a-read",
    "shared-commit/independent",
    ["local/local-participant.ts", "part.recordReads(at);", ""],
    "a key is written at the timestamp up to which another transaction has read it",
  ),
  shared(
    "carrier-tries-again",
    "shared-commit/one-attempt",
    ["local/local-coordinator.ts", "at, mayRetry: false }", "at, mayRetry: true }"],
    "members commit at a later timestamp, without a validation of their reads",
  ),
  shared(
    "unknown-carrier-counts-as-failed",
    "shared-commit/one-attempt",
    ["local/shared-commits.ts", "else owner.fail(end);", 'else owner.fail({ type: "retry", why: "unavailable" });'],
    "a transaction that has committed is run again",
  ),
  shared(
    "shared-across-other-tablets",
    "shared-commit/same-tablets",
    ["local/shared-commits.ts", "isSame(each.tablets, tablets)", "each.tablets.length === tablets.length"],
    "a write is prepared in a tablet that does not have its key",
  ),
];
