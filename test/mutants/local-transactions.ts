/** Bugs of transactions that run at their tablet's leader. */
import type { Mutant } from "./mutant.ts";

const mutant = (name: string, invariant: string, [file, find, replace]: readonly string[], why: string): Mutant => ({
  name,
  engine: "unit",
  test: "src/txn/local/local-transaction.test.ts",
  invariant,
  edits: [{ file: `src/txn/${file}`, find: find ?? "", replace: replace ?? "" }],
  why,
});

export const localTransactionMutants: readonly Mutant[] = [
  mutant(
    "predecessor-not-checked",
    "local-commit/follows-predecessors",
    [
      "tablet/participant.ts",
      "for (const earlier of predecessors) {",
      "for (const earlier of predecessors.slice(99)) {",
    ],
    "a transaction commits a value that it has derived from a rejected commit",
  ),
  mutant(
    "released-commit-sent-again",
    "local-commit/no-second-attempt",
    ["local/local-transaction.ts", "const mayRetry = !commit.isReleased &&", "const mayRetry = true ||"],
    "a commit of unknown outcome is repeated after others have worked under its locks",
  ),
  mutant(
    "general-lock-passes-local-commit",
    "local-commit/early-release",
    ["tablet/row-locks.ts", " && (except === this.#calling || this.#following.has(except))) return", ") return"],
    "a remote transaction locks a row, and reads the value before the commit in flight",
  ),
  mutant(
    "lost-lock-trusted-locally",
    "local-tablet/held-locks",
    ["local/local-tablet.ts", "(lock) => !locks.isHeld(transaction, lock)", "() => false"],
    "an update that follows the loss of its lock overwrites another one",
  ),
  mutant(
    "local-write-ignores-locks",
    "local-tablet/validated-once",
    [
      "local/local-tablet.ts",
      "if (!trustsLocks || !locks.covers(transaction, name, strength)) {",
      "if (!trustsLocks) {",
    ],
    "a write without a lock changes a row that another transaction has locked",
  ),
  mutant(
    "local-commit-below-a-write",
    "local-tablet/newest-timestamp",
    ["tablet/tablet-leader.ts", "return at > this.#newestWrite && this", "return at > 0 && this"],
    "an acknowledged write is hidden behind an earlier one",
  ),
  mutant(
    "local-value-shown-unconfirmed",
    "local-txn/confirmed-before-visible",
    ["local/local-transaction.ts", "!(showsValues || unconfirmed.hasTickets ||", "!(unconfirmed.hasTickets ||"],
    "a client sees a value from a deposed leader, or of a commit that fails",
  ),
  mutant(
    "local-lock-is-no-witness",
    "local-txn/witnesses",
    ["local/unconfirmed-work.ts", "if (lock !== undefined) setWitness(lock, false, state);", "void lock;"],
    "a general read shows a value that was derived from a deposed leader's",
  ),
  mutant(
    "left-statement-keeps-writes",
    "local-txn/no-trace",
    ["local/local-transaction.ts", "this.#undo(state, false);", "this.#undo(undefined, false);"],
    "the general executor repeats a statement, whose writes then count twice",
  ),
  mutant(
    "snapshot-older-than-local-lock",
    "local-txn/snapshot-after-locks",
    ["local/local-transaction.ts", "isNewer || (isLate && grant > 0);", "isNewer;"],
    "a parent is deleted although it has just got a child",
  ),
  mutant(
    "newer-row-locked-locally",
    "local-txn/locked-snapshot",
    ["local/local-transaction.ts", 'return isNewer ? "general" : this.read(key);', "return this.read(key);"],
    "REPEATABLE READ loses an update",
  ),
  mutant(
    "wait-for-own-lost-lock",
    "row-lock/lost-lock",
    ["local/local-transaction.ts", 'found === "locked" && state.locks.covers(key, strength)', "key.length < 0"],
    "a statement restarts forever without yielding, which stops the node",
  ),
  ...[
    mutant(
      "new-leader-repeats-tickets",
      "tickets/one-leader",
      ["tablet/ticket-counters.ts", "next: isNew ? 0 : undefined", "next: 0"],
      "a sequence returns the same value before and after a leader change",
    ),
    mutant(
      "earlier-draw-returns-tickets",
      "tickets/last-draw",
      ["tablet/ticket-counters.ts", " && unused.draw === counter.draws", ""],
      "a sequence returns a value that another statement has taken",
    ),
  ].map((each) => ({ ...each, test: "src/sql/services/shared-blocks.test.ts" })),
];
