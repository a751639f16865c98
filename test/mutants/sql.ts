/**
 * Bugs of SQL and of PostgreSQL's protocol: what transactions see of each other, foreign keys, indexes, the catalog,
 * and what clients receive.
 */
import type { Mutant } from "./mutant.ts";

const concurrency = "src/sql/session/concurrency.test.ts";
const advisory = "src/sql/services/advisory-locks.test.ts";
const alterOnline = "src/sql/schema-change/alter-table-online.test.ts";
const besideWriters = "src/sql/schema-change/online-change.test.ts";
const notifications = "src/sql/services/notifications.test.ts";
const connection = "src/protocols/pg/pg-connection.test.ts";
const deleted = "src/txn/tablet/deleted-ranges.test.ts";
const short = "src/sql/session/short-statements.test.ts";
const programs = "src/sql/query/programs/row-program.test.ts";

export const sqlMutants: readonly Mutant[] = [
  {
    name: "plan-of-another-search-path",
    engine: "unit",
    invariant: "statement-plan/same-context",
    test: short,
    edits: [
      {
        file: "src/sql/execution/statement-plans.ts",
        find: "!isSameList(known.path, roles.path)",
        replace: "false",
      },
    ],
    why: "a session reads the table of another session's schema",
  },
  {
    name: "template-ignores-fixed-literals",
    engine: "unit",
    invariant: "statement-template/same-meaning",
    test: short,
    edits: [
      { file: "src/sql/syntax/statement-template.ts", find: "literals[literal]?.value === value", replace: "true" },
    ],
    why: "a statement runs with the literals of an earlier one",
  },
  {
    name: "template-hides-partial-index",
    engine: "unit",
    invariant: "template-plan/same-access-path",
    test: short,
    edits: [{ file: "src/sql/session/template-plans.ts", find: "where !== undefined", replace: "false" }],
    why: "a statement with literals scans a table instead of its partial index",
  },
  {
    name: "deleted-range-survives-write",
    engine: "unit",
    invariant: "tablet-leader/deleted-ranges",
    test: deleted,
    edits: [
      {
        file: "src/txn/tablet/tablet-leader.ts",
        find: "for (const { key } of flight.writes) this.#deleted.willWrite(key);",
        replace: "",
      },
    ],
    why: "scans skip a row that was written between deleted ones",
  },
  {
    name: "deleted-range-ignores-writers",
    engine: "unit",
    invariant: "tablet-leader/deleted-ranges",
    test: deleted,
    edits: [
      {
        file: "src/txn/tablet/deleted-ranges.ts",
        find: "undefined).length > 0) return;",
        replace: "undefined).length < 0) return;",
      },
    ],
    why: "scans skip a row whose commit was in progress",
  },
  {
    name: "deleted-range-ignores-later-versions",
    engine: "unit",
    invariant: "tablet-leader/deleted-ranges",
    test: deleted,
    edits: [
      {
        file: "src/txn/tablet/deleted-ranges.ts",
        find: "if (this.#state.changed(range, at, TIMESTAMP_MAX) !== undefined) return;",
        replace: "",
      },
    ],
    why: "scans skip a row that an older snapshot did not have",
  },
  {
    name: "deleted-range-for-old-snapshots",
    engine: "unit",
    invariant: "tablet-leader/deleted-ranges",
    test: deleted,
    edits: [
      {
        file: "src/txn/tablet/deleted-ranges.ts",
        find: "if (since > at || ",
        replace: "if (",
      },
    ],
    why: "an old snapshot misses rows that were deleted after it",
  },
  {
    name: "program-without-own-writes",
    engine: "unit",
    invariant: "sql-txn/statement-snapshot",
    test: programs,
    edits: [
      {
        file: "src/txn/gateway/statement-machine.ts",
        find: "buffer.within(piece, written).length > 0",
        replace: "buffer.within(piece, written).length < 0",
      },
    ],
    why: "a large scan misses what its own transaction has written",
  },
  {
    name: "program-not-validated",
    engine: "unit",
    invariant: "isolation/reads-validated",
    test: programs,
    edits: [
      {
        file: "src/txn/gateway/statement-machine.ts",
        find: "this.#state.noteRead({ from: piece.from, to: more ?? piece.to });",
        replace: "",
      },
    ],
    why: "at SERIALIZABLE a row that a program has left out may change unnoticed",
  },
  {
    name: "program-leaves-no-read-stamp",
    engine: "unit",
    invariant: "tablet-leader/read-waits",
    test: programs,
    edits: [
      {
        file: "src/txn/tablet/leader-reads.ts",
        find: "timestampCache.raiseRange(range, at);\n  return DONE;",
        replace: "return DONE;",
      },
    ],
    why: "a slow write is placed below a snapshot that a program has read",
  },
  {
    name: "handed-range-below-the-horizon",
    engine: "unit",
    invariant: "handed-range/revalidated",
    test: "src/keyspace/tablet-store.test.ts",
    edits: [
      {
        file: "src/keyspace/tablet-store.ts",
        find: "(request.history?.after ?? request.at) >= this.#horizon &&",
        replace: "",
      },
    ],
    why: "a reader thread misses versions that were garbage collected meanwhile",
  },
  {
    name: "changed-row-written-over",
    engine: "unit",
    invariant: "sql-session/safe-retry",
    test: concurrency,
    edits: [
      {
        file: "src/sql/dml/lock-targets.ts",
        find: 'isOutdated ||= states.includes("changed")',
        replace: 'isOutdated ||= states.includes("busy")',
      },
    ],
    why: "an UPDATE that has waited for another one writes what it computed from the old row",
  },
  {
    name: "child-without-a-lock-of-its-parent",
    engine: "unit",
    invariant: "foreign-key/parent-exists",
    test: concurrency,
    edits: [
      {
        file: "src/sql/dml/references.ts",
        find: "lockParents(lookups, context.writes)",
        replace: "context.writes.get(keys)",
      },
    ],
    why: "a parent is deleted while a new child waits for its commit",
  },
  {
    name: "children-at-the-old-snapshot",
    engine: "unit",
    invariant: "foreign-key/parent-exists",
    test: "src/sql/session/isolation.test.ts",
    edits: [
      {
        file: "src/sql/dml/references.ts",
        find: "return await checkNoChildren(check, context, where, types, true);",
        replace: "return await checkNoChildren(check, context, where, types, false);",
      },
    ],
    why: "at REPEATABLE READ a parent is deleted although a newer child needs it",
  },
  {
    name: "deferred-keys-forgotten",
    engine: "unit",
    invariant: "foreign-key/parent-exists",
    test: concurrency,
    edits: [
      {
        file: "src/sql/session/statement-runner.ts",
        find: "if (block.hasDeferredWork) yield* awaited(this.constraints.beforeCommit(block));",
        replace: "",
      },
    ],
    why: "a deferred foreign key is never checked",
  },
  {
    name: "deferred-key-without-lock",
    engine: "unit",
    invariant: "deferrable-key/unique",
    test: "src/sql/session/isolation.test.ts",
    edits: [
      {
        file: "src/sql/dml/deferrable-keys.ts",
        find: 'states[i] !== "busy"',
        replace: "states[i] !== undefined",
      },
    ],
    why: "two transactions commit the same value of a deferred key",
  },
  {
    name: "old-index-entry-stays",
    engine: "unit",
    invariant: "index/one-entry-per-row",
    test: concurrency,
    edits: [
      {
        file: "src/sql/dml/table-indexes.ts",
        find: "this.#removeEntries([...old.values()], execution)",
        replace: "this.#removeEntries([...old.values()].slice(1), execution)",
      },
    ],
    why: "a row that has left a partial index is still found there",
  },
  {
    name: "plan-of-an-old-catalog",
    engine: "unit",
    invariant: "catalog/own-snapshot",
    test: concurrency,
    edits: [
      {
        file: "src/sql/execution/checked-statement.ts",
        find: "this.#header.versionIn(bytes) !== this.#version",
        replace: "this.#header.versionIn(bytes) < 0",
      },
    ],
    why: "a statement does not see a column that another node has just added",
  },
  {
    name: "ddl-beside-writers",
    engine: "unit",
    invariant: "catalog/table-lock",
    test: concurrency,
    edits: [
      {
        file: "src/sql/catalog/catalog-change.ts",
        find: "await this.revokeLeases();\n    await this.lockKey(key);",
        replace: "await this.revokeLeases();\n    await this.statement.get([key]);",
      },
    ],
    why: "a new index misses the row of a transaction that was writing",
  },
  {
    name: "draft-not-validated",
    engine: "unit",
    invariant: "catalog/validated-draft",
    test: "src/sql/session/lost-locks.test.ts",
    edits: [
      {
        file: "src/sql/catalog/catalog-draft.ts",
        find: "if (conflictOf(locks, ObjectLocks.of(base, newest)) !== undefined) throw concurrentUpdate();",
        replace: "void [locks, ObjectLocks];",
      },
    ],
    why: "after a leader change, a transaction commits a view of a table that another one has changed",
  },
  {
    name: "stored-sql-locks-no-names",
    engine: "unit",
    invariant: "object-locks/commute",
    test: "src/sql/session/concurrent-ddl.test.ts",
    edits: [
      { file: "src/sql/catalog/object-locks.ts", find: 'mention === "" || mention.includes(".")', replace: "false" },
    ],
    why: "a view reads a table that a concurrent transaction has created earlier in its search path",
  },
  {
    name: "failed-transaction-goes-on",
    engine: "unit",
    invariant: "txn-block/failed-state",
    test: concurrency,
    edits: [{ file: "src/sql/state/transaction-block.ts", find: "    this.isFailed = true;\n", replace: "" }],
    why: "the rest of a transaction is accepted after one of its statements has failed",
  },
  {
    name: "savepoint-without-its-settings",
    engine: "unit",
    invariant: "txn-block/savepoint-restores",
    test: concurrency,
    edits: [{ file: "src/sql/state/transaction-block.ts", find: "    this.state = savepoint.state;\n", replace: "" }],
    why: "a table that was rolled back to a savepoint is still in the catalog of its session",
  },
  {
    name: "duplicate-written",
    engine: "unit",
    invariant: "sql-txn/atomic-statement",
    test: concurrency,
    edits: [
      {
        file: "src/sql/dml/large-writes.ts",
        find: "if (key !== undefined) throw await duplicateError(key, execution);",
        replace: "",
      },
    ],
    why: "INSERT of an existing key succeeds",
  },
  {
    name: "sequence-values-taken-twice",
    engine: "unit",
    invariant: "sequence/unique-values",
    test: concurrency,
    edits: [
      {
        file: "src/sql/services/sequence-row.ts",
        find: "last: String(first + increment * (count - 1n))",
        replace: "last: String(first)",
      },
    ],
    why: "two nodes return the same values of a sequence",
  },
  {
    name: "notification-before-the-commit",
    engine: "unit",
    invariant: "notify/commit-order",
    test: notifications,
    edits: [
      {
        file: "src/sql/services/notifications.ts",
        find: 'const [bytes] = await statement.getLocked([headKey], "update");',
        replace: "const [bytes] = await statement.get([headKey]);",
      },
    ],
    why: "two transactions write the same place of the queue, and one notification is lost, or its transaction fails",
  },
  {
    name: "own-listen-hears-the-past",
    engine: "unit",
    invariant: "notify/no-loss",
    test: notifications,
    edits: [
      {
        file: "src/sql/services/notifications.ts",
        find: "position: head.last, reading",
        replace: "position: 0, reading",
      },
      {
        file: "src/sql/services/notifications.ts",
        find: "this.#before.set(session, head.last);",
        replace: "this.#before.set(session, 0);",
      },
    ],
    why: "a session receives notifications that are older than its LISTEN",
  },
  {
    name: "unseen-error-forgotten",
    engine: "unit",
    invariant: "pg-wire/error-fails-txn",
    test: connection,
    edits: [
      {
        file: "src/protocols/pg/pg-connection.ts",
        find: "    session.fail(); // pg-wire/error-fails-txn\n",
        replace: "",
      },
    ],
    why: "COMMIT keeps the first half of a transaction whose second half had a wrong parameter",
  },
  {
    name: "messages-after-an-error",
    engine: "unit",
    invariant: "pg-wire/skip-until-sync",
    test: connection,
    edits: [
      {
        file: "src/protocols/pg/pg-connection.ts",
        find: "      this.#skipsToSync = true;\n",
        replace: "",
      },
    ],
    why: "statements behind a failed one in the same pipeline are executed",
  },
  {
    name: "vanished-client-keeps-locks",
    engine: "unit",
    invariant: "pg-stream/detect-disconnect",
    test: connection,
    edits: [
      { file: "src/protocols/pg/pg-connection.ts", find: "    this.#stream.acceptsProbes = true;\n", replace: "" },
    ],
    why: "a client that disconnects with unread data is noticed when its statement ends, which may be never",
  },
  {
    name: "lost-lock-request-never-repeated",
    engine: "unit",
    invariant: "lock-table/retry-keeps-place",
    test: "src/txn/tablet/lock-table.test.ts",
    edits: [
      {
        file: "src/txn/tablet/lock-table.ts",
        find: "before.id = request.id;",
        replace:
          "before.id = request.id; const all = before.lock.waiters; all.push(...all.splice(all.indexOf(before), 1));",
      },
    ],
    why: "a transaction that requests a lock again goes to the end of the queue, behind those who wait for it",
  },
  {
    name: "advisory-lock-without-claim",
    engine: "unit",
    invariant: "advisory/exclusive-claim",
    test: advisory,
    edits: [
      {
        file: "src/sql/services/advisory-claims.ts",
        find: "  if (blockers.length > 0) return blockers;\n",
        replace: "",
      },
    ],
    why: "a new leader gives an advisory lock to a second session",
  },
  {
    name: "advisory-lock-without-fence",
    engine: "unit",
    invariant: "advisory/commit-fenced",
    test: advisory,
    edits: [
      {
        file: "src/sql/services/advisory-locks.ts",
        find: "if (transaction.hasWritten) return this.#verify(transaction, true);",
        replace: "if (transaction.hasWritten) return undefined;",
      },
    ],
    why: "a session on a paused node commits after another one has taken its advisory lock",
  },
  {
    name: "announced-not-null-not-kept",
    engine: "unit",
    invariant: "online-ddl/check-holds",
    test: alterOnline,
    edits: [
      {
        file: "src/sql/dml/row-rules.ts",
        find: " || announced?.notNull.includes(column.number) === true",
        replace: "",
      },
    ],
    why: "a null is written while SET NOT NULL checks the other rows",
  },
  {
    name: "moved-row-logged-once",
    engine: "unit",
    invariant: "rewrite-log/complete",
    test: besideWriters,
    edits: [{ file: "src/sql/dml/table-writer.ts", find: "if (isMoved) this.#log(newKey, execution);", replace: "" }],
    why: "a row whose key changes during a rewrite is lost",
  },
  {
    name: "lane-of-an-open-transaction",
    engine: "unit",
    invariant: "rewrite-log/lane-order",
    test: besideWriters,
    edits: [{ file: "src/sql/dml/rewrite-log.ts", find: "(one) => one.writer.hasEnded", replace: "() => true" }],
    why: "a rewrite misses the change of a writer that commits after a later one",
  },
  {
    name: "portion-replaced-at-once",
    engine: "unit",
    invariant: "catch-up/exact-snapshot",
    test: besideWriters,
    edits: [
      {
        file: "src/sql/schema-change/catch-up.ts",
        find: "await round.replace(keys, found);",
        replace: "await round.replace(keys, found).then(() => round.finish());",
      },
    ],
    why: "rows that swap unique values fail a rewrite with a duplicate that never was",
  },
  {
    name: "children-not-waited-for",
    engine: "unit",
    invariant: "foreign-key/parent-exists",
    test: besideWriters,
    edits: [
      {
        file: "src/sql/ddl/table-changes.ts",
        find: "movesKeys ? childrenOf(ddl, table) : []",
        replace: "childrenOf(ddl, table).slice(0, 0)",
      },
    ],
    why: "a parent is deleted after a rewrite, while its new child is not yet committed",
  },
  {
    name: "deparsed-text-not-compared",
    engine: "unit",
    invariant: "deparse/round-trip",
    test: "src/sql/syntax/deparse.test.ts",
    edits: [{ file: "src/sql/syntax/deparse.ts", find: " && isSameTree(node, reparsed)", replace: "" }],
    why: "a view is stored with another meaning",
  },
  {
    name: "locked-reads-of-two-leaders",
    engine: "unit",
    invariant: "locked-read/one-leader",
    test: "src/txn/gateway/locked-read.test.ts",
    edits: [{ file: "src/txn/tablet/row-locks.ts", find: "witness !== undefined && ", replace: "false && " }],
    why: "the proof of a new leader counts for what a deposed one has returned",
  },
  {
    name: "guard-under-an-intent",
    engine: "unit",
    invariant: "locked-read/one-leader",
    test: "src/txn/gateway/locked-read.test.ts",
    edits: [
      {
        file: "src/txn/tablet/row-locks.ts",
        find: "intentOn(state, key) !== undefined || inFlight",
        replace: "inFlight",
      },
    ],
    why: "a statement runs with the old catalog after DDL was acknowledged",
  },
  {
    name: "counters-reveal-hidden-rows",
    engine: "unit",
    invariant: "statistics-rows/no-hidden-counts",
    test: "src/sql/statistics/relation-counters.test.ts",
    edits: [{ file: "src/sql/system/statistics-rows.ts", find: "return isHidden || ", replace: "return " }],
    why: "a role under a policy learns from idx_tup_fetch whether a hidden row has a value",
  },
];
