/**
 * Applies row-level security policies to the tables of a statement (design/security.md#privileges-and-policies).
 * Source  PostgreSQL's documentation: section 5.8, and CREATE POLICY with its table of the policies for each command.
 *
 * row-security/default-deny. Without a permissive policy for the role and the command, no row is visible or accepted.
 * row-security/main-thread. A plan with a policy does not move to a query thread, which would plan it without one.
 */

import type { Node } from "@pgsql/types";
import { PUBLIC } from "../../catalog/acl.ts";
import type { Authority } from "../../catalog/authority.ts";
import type { Policy, Table, View } from "../../catalog/relation.ts";
import type { ResolvedCall } from "../../functions/resolved-call.ts";
import { SqlError } from "../../sql-error.ts";
import { parseStored } from "../../syntax/stored-text.ts";
import type { SqlValue } from "../../values/sql-value.ts";
import type { Expression, QueryNode, Variable } from "../bound/bound-tree.ts";
import { conjunction, constantOf, mapChildren, mapSubqueries } from "../bound/expression.ts";
import { mapTree } from "../bound/query-node.ts";
import type { Binding } from "./binding.ts";
import { toBoolean } from "./coercion.ts";
import { isOn, requireOnColumns } from "./privileges.ts";
import { NameScope } from "./scope.ts";
import { ownRow } from "./stored-names.ts";

export type PolicyCommand = Exclude<Policy["command"], "all">;
type Scan = QueryNode & { readonly type: "scan" };

/** One condition that a row must meet: any of the permissive policies, or the restrictive policy `name`. */
export interface PolicyCondition {
  readonly name: string | undefined;
  readonly condition: Expression;
}

/** Whether policies restrict the role in this table. Fails with 42501 if they do, and `row_security` is off. */
export function isRestricted(authority: Authority | undefined, table: Table): authority is Authority {
  if (authority?.isSubjectToPolicies(table) !== true) return false;
  if (authority.scope.appliesPolicies) return true;
  throw new SqlError("42501", `query would be affected by row-level security policy for table "${table.name}"`, {
    hint: authority.owns(table)
      ? "To disable the policy for the table's owner, use ALTER TABLE NO FORCE ROW LEVEL SECURITY."
      : undefined,
  });
}

/** `row`: a variable for each column of the table. */
export function bindPolicy(binding: Binding, table: Table, row: readonly Variable[], node: Node): Expression {
  const scope = new NameScope(undefined);
  scope.tables = [{ ...ownRow(binding, table, row), relation: table }];
  scope.clause = "policy expressions";
  return toBoolean(binding, binding.binders.expression(binding, scope, node), "POLICY");
}

/** `clause`: USING, or WITH CHECK where a policy has one. The role must be subject to the table's policies. */
export function policyConditions(
  binding: Binding,
  table: Table,
  row: readonly Variable[],
  command: PolicyCommand,
  clause: "using" | "check",
): readonly PolicyCondition[] {
  binding.usesSession = true; // row-security/main-thread
  const applies = (role: string): boolean => role === PUBLIC || binding.authority?.hasPrivilegesOf(role) === true;
  const policies = (table.policies ?? [])
    .filter((policy) => (policy.command === "all" || policy.command === command) && policy.roles.some(applies))
    .sort((a, b) => (a.name < b.name ? -1 : 1));
  const conditionsOf = (isPermissive: boolean): readonly PolicyCondition[] =>
    policies.flatMap((policy) => {
      const stored = clause === "check" ? (policy.check ?? policy.using) : policy.using;
      if (stored === undefined || policy.isPermissive !== isPermissive) return [];
      return { name: policy.name, condition: bindStoredPolicy(binding, table, row, stored) };
    });
  const dataType = binding.type("bool");
  const args = conditionsOf(true).map(({ condition }) => condition);
  const [first, second] = args;
  // row-security/default-deny
  if (first === undefined) return [{ name: undefined, condition: constantOf(false, dataType) }];
  const any: Expression = second === undefined ? first : { type: "or", args, dataType, typmod: -1 };
  return [{ name: undefined, condition: any }, ...conditionsOf(false)];
}

function bindStoredPolicy(
  binding: Binding,
  table: Table,
  row: readonly Variable[],
  stored: NonNullable<Policy["using"]>,
): Expression {
  const isEntered = binding.enclosing.some(({ relation }) => relation.oid === table.oid);
  const { node, text } = parseStored(stored.sql);
  if (isEntered && JSON.stringify(node).includes('"SelectStmt":'))
    throw new SqlError("42P17", `infinite recursion detected in policy for relation "${table.name}"`);
  binding.enclosing.push({ relation: table, authority: undefined });
  try {
    const bind = (): Expression => bindPolicy(binding, table, row, node);
    return withStableCalls(
      binding,
      binding.unguarded(() => binding.within(text, stored, bind)),
    );
  } finally {
    binding.enclosing.pop();
  }
}

/**
 * The planner treats every call of a session function as volatile. Most policies compare a column with the current
 * user or a setting, and must be able to use an index.
 */
function withStableCalls(binding: Binding, original: Expression): Expression {
  const replace = (given: Expression): Expression => {
    const e = given.type === "subquery" ? given : mapChildren(given, replace);
    if (e.type === "subquery") return mapSubqueries(e, (query) => mapTree(query, replace));
    if (e.type !== "session-call" || e.call.routine !== undefined) return e;
    const { name, argumentTypes, resultType } = e.call;
    const { user } = binding.context;
    if (/^(current_user|current_role|user)$/.test(name) && user !== undefined) return constantOf(user, resultType);
    if (name !== "current_setting") return e;
    const evaluate: ResolvedCall["evaluate"] = ({ setting }, key: string, isOptional?: SqlValue) =>
      setting?.(key, isOptional === true) ?? null;
    const call: ResolvedCall = {
      name,
      casts: [],
      argumentTypes,
      resultType,
      isStrict: true,
      volatility: "stable",
      evaluate,
    };
    return { ...e, type: "call", call };
  };
  return replace(original);
}

/** No condition that could reveal a row is evaluated before those of `input` (`plan/barriers.ts`). */
function barrier(binding: Binding, input: QueryNode): QueryNode {
  binding.hasBarrier = true;
  return { type: "limit", input, count: undefined, offset: undefined, ties: undefined, isBarrier: true };
}

/** The rows of a view, behind a barrier if it has `security_barrier`. */
export function viewRows(binding: Binding, view: Pick<View, "parameters">, rows: QueryNode): QueryNode {
  if (!isOn(view, "security_barrier")) return rows;
  if (binding.context.authority?.ownsAll === false) {
    binding.hasBarrierView = true;
    binding.usesSession = true; // row-security/main-thread
    binding.context.onHiddenRows?.();
  }
  return barrier(binding, rows);
}

/** The rows of the scan that the USING clauses for all of these commands admit. */
export function visibleRows(binding: Binding, scan: Scan, table: Table, commands: readonly PolicyCommand[]): QueryNode {
  if (!isRestricted(binding.authority, table)) return scan;
  binding.context.onHiddenRows?.();
  const conditions = commands.flatMap((command) =>
    policyConditions(binding, table, scan.columns, command, "using").toReversed(),
  );
  const condition = conjunction(conditions.map((one) => one.condition));
  return barrier(binding, condition === undefined ? scan : { type: "filter", input: scan, condition });
}

/** The rows that a query may read. Also prepares for a locking clause, which is bound later. */
export function readableRows(binding: Binding, scan: Scan): QueryNode {
  const { authority, enclosing } = binding;
  if (authority === undefined || (authority.isSuperuser && enclosing.length === 0)) return scan;
  const views = [...enclosing];
  binding.onLock.set(scan.identity.key.id, () => {
    for (const view of views) requireOnColumns(view.authority, view.relation, "w");
    requireOnColumns(authority, scan.table, "w");
    return binding.as(authority, () => visibleRows(binding, scan, scan.table, ["update"]));
  });
  return visibleRows(binding, scan, scan.table, ["select"]);
}
