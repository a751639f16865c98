/**
 * FOR UPDATE, NO KEY UPDATE, SHARE, KEY SHARE.
 * Source  PostgreSQL 15, src/backend/parser/analyze.c, CheckSelectLocking() and transformLockingClause().
 */
import type { SelectStmt } from "@pgsql/types";
import type { RowLockStrength } from "../../../txn/tablet-protocol.ts";
import { notSupported, SqlError } from "../../sql-error.ts";
import { as } from "../../syntax/node-tag.ts";
import type { QueryNode, RowLock, Variable } from "../bound/bound-tree.ts";
import { passThrough } from "../bound/expression.ts";
import { variablesOf } from "../bound/query-node.ts";
import type { Binding } from "./binding.ts";
import type { NameScope } from "./scope.ts";

const strengths: Readonly<Record<string, readonly [RowLockStrength, string]>> = {
  LCS_FORKEYSHARE: ["key-share", "FOR KEY SHARE"],
  LCS_FORSHARE: ["share", "FOR SHARE"],
  LCS_FORNOKEYUPDATE: ["no-key-update", "FOR NO KEY UPDATE"],
  LCS_FORUPDATE: ["update", "FOR UPDATE"],
};

const order: readonly RowLockStrength[] = ["key-share", "share", "no-key-update", "update"];

type Scan = QueryNode & { readonly type: "scan" };

interface Clause extends Pick<RowLock, "strength" | "wait"> {
  reject(reason: string): never;
  /** Checks the privileges for locking, and applies the policies for UPDATE. */
  lockable(scan: Scan): QueryNode;
}

/** Constructs that a locked subquery must not contain. */
const unlockable: Partial<Readonly<Record<QueryNode["type"], string>>> = {
  distinct: "DISTINCT clause",
  window: "window functions",
  "project-set": "set-returning functions in the target list",
  "set-operation": "UNION/INTERSECT/EXCEPT",
};

/** `from` in the result is `sources` with the keys of the rows to lock added. */
export function lockedRows(
  binding: Binding,
  scope: NameScope,
  statement: SelectStmt,
  sources: QueryNode,
  isGrouped: boolean,
): { readonly from: QueryNode; readonly locks: readonly RowLock[] } {
  let locks: readonly RowLock[] = [];
  let from = sources;
  for (const node of statement.lockingClause ?? []) {
    const { strength = "LCS_FORUPDATE", waitPolicy, lockedRels } = as(node, "LockingClause") ?? {};
    const [requested, name] = strengths[strength] ?? ["update", "FOR UPDATE"];
    const wait = waitPolicy === "LockWaitSkip" ? "skip" : waitPolicy === "LockWaitError" ? "nowait" : "wait";
    const reject = (reason: string): never => {
      throw binding.error("0A000", `${name} ${reason}`);
    };
    if (statement.distinctClause !== undefined) reject("is not allowed with DISTINCT clause");
    if (statement.groupClause !== undefined) reject("is not allowed with GROUP BY clause");
    if (statement.havingClause !== undefined) reject("is not allowed with HAVING clause");
    if (isGrouped) reject("is not allowed with aggregate functions");
    if (scope.windows.length > 0) reject("is not allowed with window functions");
    if (scope.sets.length > 0) reject("is not allowed with set-returning functions in the target list");
    binding.isWriting = true;
    binding.locksRows = true;
    const lockable = (scan: Scan): QueryNode => binding.onLock.get(scan.identity.key.id)?.() ?? scan;
    const clause: Clause = { strength: requested, wait, reject, lockable };
    const found: Scan[] = [];
    if (lockedRels === undefined) from = withKeys(from, { clause, found, only: undefined, isNullable: false });
    for (const item of lockedRels ?? []) {
      const { relname = "", schemaname, location } = as(item, "RangeVar") ?? {};
      if (schemaname !== undefined) {
        throw binding.error("42601", `${name} must specify unqualified relation names`, location);
      }
      const table = scope.tables.find((one) => one.name === relname);
      if (table === undefined)
        throw binding.error("42P01", `relation "${relname}" in ${name} clause not found in FROM clause`, location);
      const only = table.presence;
      if (table.isScalar === true) reject("cannot be applied to a function");
      if (only === undefined) throw notSupported(`${name} of this FROM item`);
      from = withKeys(from, { clause, found, only, isNullable: false });
    }
    locks = merged(locks, locksOf(found, clause));
    for (const { table } of found) binding.targets.add(table);
  }
  return { from, locks };
}

/** A table that several clauses lock gets the strongest mode. NOWAIT takes precedence over SKIP LOCKED. */
function merged(existing: readonly RowLock[], added: readonly RowLock[]): readonly RowLock[] {
  const locks = new Map(existing.map((lock) => [lock.key.id, lock]));
  for (const lock of added) {
    const before = locks.get(lock.key.id) ?? lock;
    const { strength } = order.indexOf(before.strength) > order.indexOf(lock.strength) ? before : lock;
    const { wait } = before.wait === "wait" || lock.wait === "nowait" ? lock : before;
    locks.set(lock.key.id, { ...lock, strength, wait });
  }
  return [...locks.values()];
}

const locksOf = (scans: readonly Scan[], { strength, wait }: Pick<RowLock, "strength" | "wait">): readonly RowLock[] =>
  scans.map(({ identity, table }) => ({ key: identity.key, strength, wait, table }));

interface Search {
  readonly clause: Clause;
  /** Collects the scans whose keys the rewritten node outputs. */
  readonly found: Scan[];
  /** `OF …`: only the FROM item that produces this column. Undefined: all items. */
  readonly only: Variable | undefined;
  readonly isNullable: boolean;
}

/**
 * Makes subqueries and views output the keys of their tables. One with LIMIT locks its own rows, because SKIP LOCKED
 * applies before the limit. So does one with a locking clause, into which the outer clause is merged.
 */
function withKeys(node: QueryNode, search: Search): QueryNode {
  const { clause, found, only, isNullable } = search;
  if (only !== undefined && !variablesOf(node).some(({ id }) => id === only.id)) return node;
  const first = found.length;
  switch (node.type) {
    case "scan":
      if (isNullable) clause.reject("cannot be applied to the nullable side of an outer join");
      if (node.table.materialized !== undefined)
        throw new SqlError("42809", `cannot lock rows in materialized view "${node.table.name}"`);
      found.push(node);
      return clause.lockable(node);
    case "join": {
      const side = (input: QueryNode, kind: string): QueryNode =>
        withKeys(input, { ...search, isNullable: isNullable || node.kind === kind || node.kind === "full" });
      return { ...node, left: side(node.left, "right"), right: side(node.right, "left") };
    }
    case "project": {
      const isEntry = !variablesOf(node.input).some(({ id }) => id === only?.id);
      if (isEntry && only !== undefined && node.input.type === "cte-scan")
        clause.reject("cannot be applied to a WITH query");
      const input = withKeys(node.input, isEntry ? { ...search, only: undefined } : search);
      const keys = new Set(locksOf(found.slice(first), clause).map(({ key }) => key));
      for (const { variable } of node.outputs) keys.delete(variable);
      const outputs = [...node.outputs, ...[...keys].map(passThrough)];
      return { ...node, input, outputs };
    }
    case "limit": {
      const input = withKeys(node.input, search);
      if (node.isBarrier === true) return { ...node, input };
      const locks = locksOf(found.splice(first), clause);
      return { ...node, input: locks.length === 0 ? input : { type: "lock", input, locks } };
    }
    case "lock": {
      const input = withKeys(node.input, search);
      return { ...node, input, locks: merged(node.locks, locksOf(found.splice(first), clause)) };
    }
    case "filter":
    case "sort":
    case "with":
      return { ...node, input: withKeys(node.input, search) };
    case "aggregate":
      return clause.reject(`is not allowed with ${node.keys.length > 0 ? "GROUP BY clause" : "aggregate functions"}`);
    default: {
      const reason = unlockable[node.type];
      return reason === undefined ? node : clause.reject(`is not allowed with ${reason}`);
    }
  }
}
