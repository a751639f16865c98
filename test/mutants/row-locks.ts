/** Bugs of row locks: their values, their share per user, and their drain. */
import type { Mutant } from "./mutant.ts";

export const rowLockMutants: readonly Mutant[] = [
  {
    name: "grant-without-proof",
    engine: "unit",
    invariant: "tablet-server/proved-grant",
    test: "test/sim/row-locks.test.ts",
    edits: [{ file: "src/txn/tablet/tablet-server.ts", find: "asOf === undefined || ", replace: "true || " }],
    why: "a leader that has been replaced returns a stale value under a lock",
  },
  {
    name: "follower-gets-general-grant",
    engine: "unit",
    invariant: "row-lock/current-value",
    test: "src/txn/tablet/row-locks.test.ts",
    edits: [{ file: "src/txn/tablet/row-locks.ts", find: "return isWritten && this", replace: "return false && this" }],
    why: "a statement that leaves the local path reads the value before a commit in flight, and overwrites that commit",
  },
  {
    name: "locks-not-charged",
    engine: "unit",
    invariant: "lock-table/user-share",
    test: "src/txn/tablet/row-locks.test.ts",
    edits: [{ file: "src/txn/tablet/lock-table.ts", find: "isWithinShare(ofUser, ", replace: "isWithinShare(0, " }],
    why: "the transactions of one user fill a tablet's lock table, and all others wait",
  },
  {
    name: "writers-pass-lock-gate",
    engine: "unit",
    invariant: "lock-gate/leases-pass",
    test: "test/sim/row-locks.test.ts",
    edits: [
      { file: "src/txn/tablet/lock-gate.ts", find: "closed.isLeaseKey?.(keyName(key)) === true", replace: "true" },
    ],
    why: "a busy tablet is never drained, so its split or move waits for a minute",
  },
];
