/** Bugs in catalog leases, and in the locked reads that rely on them. */
import type { Edit, Mutant } from "./mutant.ts";

const lease = "src/sql/catalog/catalog-lease.ts";
const leases = "src/sql/catalog/catalog-leases.ts";
const checked = "src/sql/execution/checked-statement.ts";
const lockedRead = "src/txn/gateway/locked-read.ts";
const leaseTest = "src/sql/session/catalog-leases.test.ts";
const readTest = "src/txn/gateway/locked-read.test.ts";

/** Without `test`, the simulator has to find it. */
const mutant = (name: string, invariant: string, edit: Edit, why: string, test?: string): Mutant =>
  test === undefined
    ? { name, engine: "node", invariant, edits: [edit], why }
    : { name, engine: "unit", invariant, test, edits: [edit], why };

export const catalogLeaseMutants: readonly Mutant[] = [
  mutant(
    "commit-after-the-lease",
    "commit/within-lease",
    { file: "src/txn/gateway/coordinator.ts", find: "this.#work.lease?.check(at);", replace: '"valid" as string;' },
    "a node that was paused commits a row that is missing from a new index",
  ),
  mutant(
    "lease-returned-without-table-locks",
    "catalog-lease/transfer-before-return",
    { file: lease, find: "const isGranted = await this.#transfer();", replace: "const isGranted = true;" },
    "an index is built while a writer with the old catalog is still open",
  ),
  mutant(
    "ddl-ignores-other-leases",
    "catalog-lease/ends-first",
    { file: leases, find: "if (found.length === 0) return;", replace: "return;" },
    "a session does not see DDL that another node has acknowledged",
  ),
  mutant(
    "lease-granted-at-a-locked-gate",
    "catalog-lease/gate",
    {
      file: "src/sql/catalog/lease-rows.ts",
      find: "if (!isLast) await statement",
      replace: "if (false) await statement",
    },
    "writers pass a table lock, and a lease outlives its catalog version",
  ),
  mutant(
    "lock-table-keeps-leases",
    "catalog-lease/gate",
    {
      file: "src/sql/utility/lock-table.ts",
      find: 'if (strengthsConflict(strength, "key-share"))',
      replace: "if (false)",
    },
    "LOCK TABLE does not block the writers of a node with a lease",
    leaseTest,
  ),
  mutant(
    "lease-covers-later-timestamps",
    "catalog-lease/covers-timestamp",
    { file: lease, find: "if (at <= this.#grant.until) return true;", replace: "return true;" },
    "a node whose clock has stopped reads with a catalog that has been replaced",
    leaseTest,
  ),
  mutant(
    "lease-expired-by-the-clock-alone",
    "catalog-lease/ends-first",
    {
      file: leases,
      find: "isOverdue ? await this.#advanceOracle(at, until) : at",
      replace: "isOverdue ? until + 1 : at",
    },
    "while the oracle is stalled, DDL commits at a timestamp that a lease still covers",
    leaseTest,
  ),
  mutant(
    "transfer-after-expiry-counts",
    "catalog-lease/transfer-before-return",
    { file: lease, find: "if (exists !== undefined) return exists;", replace: "return true;" },
    "a writer gets its table lock after the DDL has committed, and commits a row for the old catalog",
    leaseTest,
  ),
  mutant(
    "locked-read-shown-under-an-expired-lease",
    "locked-read/precondition",
    { file: checked, find: "found.at !== undefined && lease?.covers(found.at) !== true", replace: "false" },
    "SELECT FOR UPDATE shows a row of a table that has been altered or truncated",
    leaseTest,
  ),
  mutant(
    "leased-read-never-validated",
    "isolation/reads-validated",
    { file: "src/txn/gateway/transaction.ts", find: "this.#state.transferRead();", replace: "" },
    "a SERIALIZABLE transaction commits although a table that it has read was truncated",
    leaseTest,
  ),
  mutant(
    "only-one-witness-validated",
    "locked-read/witness-validated",
    { file: lockedRead, find: " || (next < values.length && state.isUnproved)", replace: "" },
    "a query shows an own write that was computed from a deposed leader's row in another tablet",
    readTest,
  ),
  mutant(
    "witness-from-another-leader",
    "locked-read/one-leader",
    { file: lockedRead, find: " || lock.grant !== (response.shared ?? response.rows[0])?.grant", replace: "" },
    "a deposed leader's value is committed under a lock of the current leader",
    readTest,
  ),
  mutant(
    "key-is-a-witness-twice",
    "locked-read/one-witness",
    {
      file: lockedRead,
      find: "setWitness(lock, isProved, state);",
      replace: "state.witnesses.push({ lock, isProved });",
    },
    "after a wait for a stronger lock, the next query is retried until it times out",
    readTest,
  ),
  mutant(
    "failed-proof-counts-for-a-locked-read",
    "locked-read/witness-validated",
    {
      file: "src/txn/tablet/tablet-server.ts",
      find: "const isProved = error === undefined && this.#lifecycle.isCurrent(leader);",
      replace: "const isProved = true;",
    },
    "SELECT FOR SHARE shows a deposed leader's row",
  ),
  mutant(
    "ddl-passes-a-busy-local-lock",
    "local-steps/or-general",
    { file: "src/sql/storage/local-steps.ts", find: "local.leave();\n      return undefined;", replace: "continue;" },
    "two transactions give one name to two objects, and the second fails at its commit",
    "src/sql/storage/local-steps.test.ts",
  ),
];
