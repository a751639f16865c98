/**
 * CREATE, ALTER and DROP POLICY, and the row security options of ALTER TABLE. `query/bind/row-security.ts` applies
 * the policies.
 * Source  PostgreSQL 15, src/backend/commands/policy.c, for the messages.
 */
import type { AlterPolicyStmt, AlterTableCmd, CreatePolicyStmt, Node, RangeVar } from "@pgsql/types";
import { PUBLIC } from "../../catalog/acl.ts";
import type { Policy, StoredExpression, Table } from "../../catalog/relation.ts";
import { binders } from "../../query/bind/binders.ts";
import { Binding } from "../../query/bind/binding.ts";
import { scanOf } from "../../query/bind/from.ts";
import { bindPolicy } from "../../query/bind/row-security.ts";
import { withinSteps } from "../../query/bound/planning-steps.ts";
import type { StarColumn } from "../../query/query-plan.ts";
import { SqlError } from "../../sql-error.ts";
import { as, nodesOf, visit } from "../../syntax/node-tag.ts";
import type { DdlContext } from "../ddl-context.ts";
import type { NamedKind, ObjectKind } from "../object-kind.ts";
import { dependenciesOf } from "../stored-bindings.ts";
import { tablePartKind } from "../table-parts.ts";
import { withoutStars } from "../views.ts";

export const policyKind: ObjectKind & NamedKind = tablePartKind<Policy>({
  catalog: "pg_policy",
  noun: "policy",
  partsOf: (relation) => (relation.kind === "table" ? relation.policies : undefined),
  withParts: (relation, policies) => (relation.kind === "table" ? { ...relation, policies } : relation),
  dependencies: ({ using, check }, table, context) =>
    [using, check].flatMap((stored) =>
      table.kind === "table" ? dependenciesOf(context, stored, { table, part: "policy" }) : [],
    ),
});

/** Undefined: the command is not about row security. */
export function alterRowSecurity(table: Table, { subtype }: AlterTableCmd): Table | undefined {
  if (subtype === "AT_EnableRowSecurity" || subtype === "AT_DisableRowSecurity")
    return { ...table, hasRowSecurity: subtype === "AT_EnableRowSecurity" };
  if (subtype === "AT_ForceRowSecurity" || subtype === "AT_NoForceRowSecurity")
    return { ...table, forcesRowSecurity: subtype === "AT_ForceRowSecurity" };
  return undefined;
}

function checkClauses(command: string, { qual, with_check: check }: AlterPolicyStmt, isNew: boolean): void {
  if ((command === "select" || command === "delete") && check !== undefined) {
    const message = isNew
      ? "WITH CHECK cannot be applied to SELECT or DELETE"
      : "only USING expression allowed for SELECT, DELETE";
    throw new SqlError("42601", message);
  }
  if (command === "insert" && qual !== undefined)
    throw new SqlError("42601", "only WITH CHECK expression allowed for INSERT");
}

function rolesOf(ddl: DdlContext, nodes: readonly Node[] | undefined): readonly string[] {
  const specs = nodesOf(nodes, "RoleSpec");
  const roles = specs.map((spec) => ddl.roles.grantee(spec, ddl.change.catalog));
  if (!roles.includes(PUBLIC)) return roles;
  if (roles.length > 1) ddl.warn("22023", "ignoring specified roles other than PUBLIC");
  return [PUBLIC];
}

async function tableOf(ddl: DdlContext, { location: _, ...range }: RangeVar = {}): Promise<Table> {
  const table = ddl.table(range);
  await ddl.change.lockTable(table.rows);
  return table;
}

export async function createPolicy(ddl: DdlContext, statement: CreatePolicyStmt): Promise<string> {
  const { policy_name: name = "", cmd_name: command = "all", qual, with_check: check } = statement;
  checkClauses(command, statement, true);
  const roles = rolesOf(ddl, statement.roles);
  const table = await tableOf(ddl, statement.table);
  const policy: Policy = {
    oid: ddl.change.newOid(),
    name,
    command: command as Policy["command"], // the grammar has no others
    isPermissive: statement.permissive === true,
    roles,
    using: qual && stored(ddl, table, qual),
    check: check && stored(ddl, table, check),
  };
  const { policies = [] } = table;
  if (policies.some((other) => other.name === name))
    throw new SqlError("42710", `policy "${name}" for table "${table.name}" already exists`);
  ddl.change.put({ ...table, policies: [...policies, policy] });
  return "CREATE POLICY";
}

export async function alterPolicy(ddl: DdlContext, statement: AlterPolicyStmt): Promise<string> {
  const { policy_name: name = "", qual, with_check: check } = statement;
  const roles = statement.roles && rolesOf(ddl, statement.roles);
  const table = await tableOf(ddl, statement.table);
  const { policies = [] } = table;
  const before = policies.find((policy) => policy.name === name);
  if (before === undefined) throw new SqlError("42704", `policy "${name}" for table "${table.name}" does not exist`);
  checkClauses(before.command, statement, false);
  const policy: Policy = {
    ...before,
    roles: roles ?? before.roles,
    using: qual === undefined ? before.using : stored(ddl, table, qual),
    check: check === undefined ? before.check : stored(ddl, table, check),
  };
  ddl.change.put({ ...table, policies: policies.map((other) => (other === before ? policy : other)) });
  return "ALTER POLICY";
}

/** Checks the expression. As in a view, `*` stands for the present columns. */
function stored(ddl: DdlContext, table: Table, written: Node): StoredExpression {
  const stars = new Map<object, readonly StarColumn[]>();
  const onStar = (star: object, found: readonly StarColumn[]): void => void stars.set(star, found);
  const binding = new Binding({ ...ddl.plan, onStar, hasParameters: false }, ddl.text, binders);
  withinSteps(() => bindPolicy(binding, table, scanOf(binding, table, table.name).columns, written));
  // EXISTS ignores its select list, which then need not depend on any column.
  visit(written, (inner) => {
    const { subLinkType, subselect } = as(inner, "SubLink") ?? {};
    if (subLinkType !== "EXISTS_SUBLINK") return;
    for (const { val } of nodesOf(as(subselect, "SelectStmt")?.targetList, "ResTarget"))
      stars.delete(as(val, "ColumnRef") ?? {});
  });
  return ddl.stored(withoutStars(written, stars));
}
