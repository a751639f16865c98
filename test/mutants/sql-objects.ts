/** Bugs in privileges, policies, GIN indexes, EXCLUDE, routines, partitions, domains and temporary tables. */
import type { Mutant } from "./mutant.ts";

const privileges = "src/sql/session/privileges.test.ts";
const gin = "src/sql/session/gin-indexes.test.ts";
const exclusion = "src/sql/session/exclusion-constraints.test.ts";
const retries = "src/sql/routines/retries.test.ts";
const partitions = "src/sql/session/partitions.test.ts";
const domains = "src/sql/session/domains.test.ts";
const temporary = "src/sql/session/temporary-tables.test.ts";

export const sqlObjectMutants: readonly Mutant[] = [
  {
    name: "condition-below-policy",
    engine: "unit",
    invariant: "barrier/leakproof-only",
    test: privileges,
    edits: [
      {
        file: "src/sql/query/plan/barriers.ts",
        find: "return isComparison(e) && childrenOf(e).every(isLeakproof);",
        replace: "return true;",
      },
    ],
    why: "an error of the user's condition reveals a hidden row",
  },
  {
    name: "hidden-row-computed",
    engine: "unit",
    invariant: "barrier/stored-columns",
    test: privileges,
    edits: [
      {
        file: "src/sql/query/plan/barriers.ts",
        find: "computed === undefined || readsAny(e, computed)",
        replace: "computed === undefined",
      },
    ],
    why: "the error of a view's column reveals a hidden value",
  },
  {
    name: "operand-evaluated-by-row",
    engine: "unit",
    invariant: "barrier/operands-first",
    test: privileges,
    edits: [
      {
        file: "src/sql/query/plan/barriers.ts",
        find: "operands.length === 0 ? barrier.input",
        replace: "operands.length >= 0 ? barrier.input",
      },
    ],
    why: "an operand's error reveals how a hidden value compares",
  },
  {
    name: "spilled-view-join-unordered",
    engine: "unit",
    invariant: "barrier/ordered-joins",
    test: privileges,
    edits: [
      {
        file: "src/sql/query/plan/join-plans.ts",
        find: '(planner.hasBarrierView && kind !== "right" && kind !== "full")',
        replace: "false",
      },
    ],
    why: "the order of a view's rows reveals how many hidden ones match",
  },
  {
    name: "former-database-owner-stays",
    engine: "unit",
    invariant: "session-roles/current-owner",
    test: "src/sql/session/activity.test.ts",
    edits: [
      {
        file: "src/sql/execution/cluster-activity.ts",
        find: "roles.followOwner(databases);",
        replace: "roles.followOwner([]);",
      },
    ],
    why: "an open session keeps the privileges of the database's owner",
  },
  {
    name: "dropped-column-readable",
    engine: "unit",
    invariant: "past-catalog/dropped-columns",
    test: "src/sql/session/as-of.test.ts",
    edits: [
      {
        file: "src/sql/catalog/past-catalog.ts",
        find: "if (past.columns.every(exists)) return past;",
        replace: "if (past.columns.some(exists)) return past;",
      },
    ],
    why: "a new grant shows a column that was dropped before it",
  },
  {
    name: "read-token-advances-slot",
    engine: "unit",
    invariant: "feed/own-acknowledgements",
    test: "src/server/access-limits.test.ts",
    edits: [
      {
        file: "src/sql/feed/session-slots.ts",
        find: "slot.creator !== budget.account",
        replace: "slot.creator === undefined",
      },
    ],
    why: "a read-only token discards another consumer's changes",
  },
  {
    name: "no-policy-admits-all",
    engine: "unit",
    invariant: "row-security/default-deny",
    test: privileges,
    edits: [
      {
        file: "src/sql/query/bind/row-security.ts",
        find: "condition: constantOf(false, dataType)",
        replace: "condition: constantOf(true, dataType)",
      },
    ],
    why: "a table without policies shows every row",
  },
  {
    name: "column-privilege-unchecked",
    engine: "unit",
    invariant: "privileges/guarded-columns",
    test: privileges,
    edits: [
      {
        file: "src/sql/query/bind/privileges.ts",
        find: '!authority.hasOnColumn(relation, relation.columns?.[i], "r")',
        replace: "false",
      },
    ],
    why: "a privilege on one column opens all of them",
  },
  {
    name: "plan-of-another-role",
    engine: "unit",
    invariant: "authority/in-plan-key",
    test: privileges,
    edits: [
      {
        file: "src/sql/execution/statement-plans.ts",
        find: "known.authority !== roles.authority.key",
        replace: "false",
      },
    ],
    why: "after SET ROLE, a prepared statement skips the policies",
  },
  {
    name: "gin-entries-left-behind",
    engine: "unit",
    invariant: "index/one-entry-per-row",
    test: gin,
    edits: [
      {
        file: "src/sql/dml/table-indexes.ts",
        find: "this.#removeEntries([...old.values()], execution)",
        replace: 'this.#removeEntries([...old.values()].filter(({ index }) => index.method !== "gin"), execution)',
      },
    ],
    why: "an update leaves the entries of a row's former terms",
  },
  {
    name: "exclusion-without-lock",
    engine: "unit",
    invariant: "exclusion/no-conflict",
    test: exclusion,
    edits: [
      {
        file: "src/sql/dml/exclusion-checks.ts",
        find: "if (isShared) await lockGroups(search, entries);",
        replace: "",
      },
    ],
    why: "two transactions commit overlapping rows",
  },
  {
    name: "trigger-effects-repeated",
    engine: "unit",
    invariant: "routines/effects-once",
    test: retries,
    edits: [{ file: "src/sql/execution/nested-effects.ts", find: "block.state = state;", replace: "" }],
    why: "a retried statement fires the deferred triggers of both attempts",
  },
  {
    name: "exception-keeps-writes",
    engine: "unit",
    invariant: "routines/lazy-savepoint",
    test: retries,
    edits: [
      {
        file: "src/sql/routines/subtransactions.ts",
        find: "yield* awaited(block.rollBackTo(savepoint));",
        replace: "",
      },
    ],
    why: "the writes of a failed block survive its EXCEPTION handler",
  },
  {
    name: "upper-bound-inclusive",
    engine: "unit",
    invariant: "partition/row-in-bounds",
    test: partitions,
    edits: [
      {
        file: "src/sql/catalog/partitions.ts",
        find: "(this.#ranges[middle] as RangePartition).to, key) > 0",
        replace: "(this.#ranges[middle] as RangePartition).to, key) >= 0",
      },
    ],
    why: "a row at a bound goes to the partition below it",
  },
  {
    name: "default-partition-pruned",
    engine: "unit",
    invariant: "partition/row-in-bounds",
    test: partitions,
    edits: [
      {
        file: "src/sql/query/plan/partition-pruning.ts",
        find: "(!isCovered || map.keyTypes.length > 1)",
        replace: "map.keyTypes.length > 1",
      },
    ],
    why: "a range scan misses the rows of the default partition",
  },
  {
    name: "drop-ignores-dependents",
    engine: "unit",
    invariant: "drop/no-dangling",
    test: domains,
    edits: [
      {
        file: "src/sql/ddl/drop-objects.ts",
        find: "stack.push({ object: dependent, cause: object });",
        replace: "if (silent.has(dependent)) stack.push({ object: dependent, cause: object });",
      },
    ],
    why: "a column outlives its type",
  },
  {
    name: "domain-check-skipped",
    engine: "unit",
    invariant: "domain/checked-on-entry",
    test: domains,
    edits: [
      {
        file: "src/sql/query/bind/domain-checks.ts",
        find: "!domain.isNotNull && domain.checks.length === 0",
        replace: "!domain.isNotNull",
      },
    ],
    why: "a domain accepts a value that violates its CHECK",
  },
  {
    name: "domain-validated-beside-writers",
    engine: "unit",
    invariant: "domain/validated-under-lock",
    test: domains,
    edits: [{ file: "src/sql/ddl/domains.ts", find: "await ddl.change.blockWriters(table.rows);", replace: "" }],
    why: "a concurrent insert escapes a new constraint of a domain",
  },
  {
    name: "view-searches-temporary-schema",
    engine: "unit",
    invariant: "temporary/private",
    test: temporary,
    edits: [
      {
        file: "src/sql/catalog/temporary-objects.ts",
        find: "value.filter((name) => name !== TEMPORARY_SCHEMA)",
        replace: "value",
      },
    ],
    why: "a shared view reads a session's temporary table",
  },
  {
    name: "unread-plan-not-verified",
    engine: "unit",
    invariant: "sql-session/verified-plan",
    test: "src/sql/session/stale-plans.test.ts",
    edits: [
      { file: "src/sql/session/statement-runner.ts", find: "plan.usesCatalog && !checked.mayWrite", replace: "false" },
    ],
    why: "a query misses a partition that another node has added",
  },
  {
    name: "snapshot-before-table-lock",
    engine: "unit",
    invariant: "table-lock/before-snapshot",
    test: "src/sql/session/table-locks.test.ts",
    edits: [
      { file: "src/sql/utility/lock-table.ts", find: "(block.isUsed || block.past !== undefined)", replace: "true" },
    ],
    why: "a query under LOCK TABLE misses the commit that the lock has waited for",
  },
  {
    name: "replaced-view-stays-granted",
    engine: "unit",
    invariant: "past-catalog/replaced-code",
    test: "src/sql/session/as-of.test.ts",
    edits: [{ file: "src/sql/catalog/past-catalog.ts", find: "codeOf(today) !== codeOf(object)", replace: "false" }],
    why: "a grant on a view opens its earlier definitions",
  },
  {
    name: "later-role-acts-as-owner",
    engine: "unit",
    invariant: "roles/owner-by-serial",
    test: "src/sql/session/former-owners.test.ts",
    edits: [{ file: "src/sql/ddl/privileges/ddl-checks.ts", find: "ownerSerial !== known", replace: "false" }],
    why: "a temporary SECURITY DEFINER function runs as the next role with the name of its owner",
  },
  {
    name: "new-user-inherits-privileges",
    engine: "unit",
    invariant: "users/no-inherited-privileges",
    test: "src/access/stored-users.test.ts",
    edits: [{ file: "src/access/stored-users.ts", find: "wasRemoved && database !== undefined", replace: "false" }],
    why: "a new user gets the SQL privileges of a deleted one",
  },
  {
    name: "role-change-not-awaited",
    engine: "unit",
    invariant: "session-roles/applied-everywhere",
    test: "src/server/sql-roles.test.ts",
    edits: [
      {
        file: "src/sql/execution/cluster-activity.ts",
        find: "Promise.allSettled([peers, ",
        replace: "Promise.allSettled([void peers, ",
      },
    ],
    why: "another node uses a membership after its REVOKE",
  },
  {
    name: "old-storage-without-policies",
    engine: "unit",
    invariant: "table-access/no-policies",
    test: "src/server/job-saga-access.test.ts",
    edits: [{ file: "src/sql/catalog/range-owners.ts", find: "!tables.has(storage)", replace: "false" }],
    why: "a job scans the hidden rows that a rewrite has left behind",
  },
];
