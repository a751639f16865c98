/**
 * CREATE, ALTER and DROP POLICY, and the row security options of ALTER TABLE. `query/bind/row-security.ts` applies
 * the policies.
 * Source  PostgreSQL 15, src/backend/commands/policy.c, for the messages.
 *
 * policy/qualified-columns. A stored expression with a subquery qualifies its column references. Otherwise a column
 *     that is added to the subquery's table could capture a reference to the policy's table, and admit other rows.
 * policy/same-columns. Where a reference cannot be qualified, a statement that would change its column fails.
 */
import type { AlterPolicyStmt, AlterTableCmd, CreatePolicyStmt, Node, RangeVar } from "@pgsql/types";
import { PUBLIC } from "../../catalog/acl.ts";
import type { Catalog } from "../../catalog/catalog.ts";
import { affectedSince } from "../../catalog/name-mentions.ts";
import type { CatalogObject, Oid, Policy, StoredExpression, Table } from "../../catalog/relation.ts";
import { binders } from "../../query/bind/binders.ts";
import { Binding } from "../../query/bind/binding.ts";
import { scanOf } from "../../query/bind/from.ts";
import { bindPolicy } from "../../query/bind/row-security.ts";
import { parseStored } from "../../query/bind/stored-expressions.ts";
import type { Variable } from "../../query/bound/bound-tree.ts";
import { withinSteps } from "../../query/bound/planning-steps.ts";
import type { PlanContext, StarColumn } from "../../query/query-plan.ts";
import { notSupported, SqlError } from "../../sql-error.ts";
import { as, nameOf, nodesOf, visit } from "../../syntax/node-tag.ts";
import type { DdlContext } from "../ddl-context.ts";
import { expressionDependencies, typedRow } from "../expression-dependencies.ts";
import type { NamedKind, ObjectKind } from "../object-kind.ts";
import { type FollowRenames, followingRenames } from "../stored-names.ts";
import { withOwnNames } from "../stored-references.ts";
import { tablePartKind } from "../table-parts.ts";
import { withoutStars } from "../views.ts";

export const policyKind: ObjectKind & NamedKind = tablePartKind<Policy>({
  catalog: "pg_policy",
  noun: "policy",
  partsOf: (relation) => (relation.kind === "table" ? relation.policies : undefined),
  withParts: (relation, policies) => (relation.kind === "table" ? { ...relation, policies } : relation),
  dependencies: ({ using, check }, table, context) =>
    [using, check].flatMap((stored) =>
      stored === undefined ? [] : expressionDependencies(context, stored, typedRow(table)),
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

export interface Resolved {
  /** The columns, by the location of their references. `isOwn`: of the row to which the policy applies. */
  readonly columns: ReadonlyMap<number, { readonly variable: Variable; readonly isOwn: boolean }>;
  /** The locations of the references that name the table of that row, as in `t.a`, `t.*` and `t`. */
  readonly ownRows: ReadonlySet<number>;
  readonly relations: ReadonlyMap<object, Oid>;
}

export function resolvePolicy(context: PlanContext, table: Table, node: Node, text: string): Resolved {
  const columns = new Map<number, { readonly variable: Variable; readonly isOwn: boolean }>();
  const relations = new Map<object, Oid>();
  const onRelation = (range: object, oid: Oid): void => void relations.set(range, oid);
  const binding = new Binding({ ...context, onRelation, hasParameters: false }, text, binders);
  const row = scanOf(binding, table, table.name).columns;
  binding.onReference = (variable, location) => {
    if (binding.text === text) columns.set(location, { variable, isOwn: row.includes(variable) });
  };
  const own = { ...table }; // distinct from the same table in a subquery
  const ownRows = new Set<number>();
  binding.onTable = ({ relation }, location) => {
    if (relation === own) ownRows.add(location);
  };
  withinSteps(() => bindPolicy(binding, own, row, node));
  return { columns, ownRows, relations };
}

const namesToNodes = (...names: readonly string[]): Node[] => names.map((sval) => ({ String: { sval } }));

/** Checks the expression. As in a view, `*` stands for the present columns. */
function stored(ddl: DdlContext, table: Table, written: Node): StoredExpression {
  const stars = new Map<object, readonly StarColumn[]>();
  resolvePolicy({ ...ddl.plan, onStar: (star, found) => void stars.set(star, found) }, table, written, ddl.text);
  // EXISTS ignores its select list, which then need not depend on any column.
  visit(written, (inner) => {
    const { subLinkType, subselect } = as(inner, "SubLink") ?? {};
    if (subLinkType !== "EXISTS_SUBLINK") return;
    for (const { val } of nodesOf(as(subselect, "SelectStmt")?.targetList, "ResTarget"))
      stars.delete(as(val, "ColumnRef") ?? {});
  });
  if (stars.size === 0) return withQualifiedColumns(ddl, table, written, ddl.text);
  const { node, text } = parseStored(ddl.stored(withoutStars(written, stars)).sql);
  return withQualifiedColumns(ddl, table, node, text);
}

/** policy/qualified-columns. The locations in `given` refer to `text`. */
function withQualifiedColumns(ddl: DdlContext, table: Table, given: Node, text: string): StoredExpression {
  const node = JSON.parse(JSON.stringify(given)) as Node; // a copy, because trees are shared
  const { columns, relations } = resolvePolicy(ddl.plan, table, node, text);
  const aliases = new Set<string | undefined>();
  visit(node, (inner) => void aliases.add(as(inner, "RangeVar")?.alias?.aliasname ?? as(inner, "RangeVar")?.relname));
  visit(node, (inner) => {
    const reference = as(inner, "ColumnRef");
    const found = columns.get(reference?.location ?? -1);
    if (reference?.fields?.length !== 1 || found === undefined || relations.size === 0) return;
    const { tableName, tableOid } = found.variable;
    // A subquery's table with the same name would capture the qualified reference.
    if (tableName === undefined || tableOid === 0 || (found.isOwn && aliases.has(tableName))) return;
    reference.fields = [...namesToNodes(tableName), ...reference.fields];
  });
  const qualified = ddl.stored(node);
  // Any other item of an inner FROM may have the qualifier as its name too. Then policy/same-columns has to suffice.
  return relations.size > 0 && meaningOf(ddl.plan, table, qualified) === undefined ? ddl.stored(given) : qualified;
}

/** Rewrites the policies after a table or a column has been renamed, and rejects a new type for a column in them. */
export function followRenames(ddl: DdlContext, before: Catalog, changed: readonly CatalogObject[]): void {
  const isAltered = (object: CatalogObject): boolean => {
    const old = before.objectOf(object.oid);
    if ((object.kind !== "table" && object.kind !== "view") || old?.kind !== object.kind) return false;
    const differs = ({ number, name, type }: { number: number; name: string; type: Oid }): boolean =>
      old.columns.some((it) => it.number === number && (it.name !== name || it.type !== type));
    return old.name !== object.name || object.columns.some(differs);
  };
  /** Only a policy whose text has one of these names can be affected. Every text has the empty one. */
  const capturingNames = (object: CatalogObject): readonly string[] => {
    const old = before.objectOf(object.oid);
    if (object.kind === "schema") return old === undefined || old.name === object.name ? [] : [""];
    if ((object.kind !== "table" && object.kind !== "view") || old?.kind !== object.kind) return [];
    if (isAltered(object) || old.schema !== object.schema) return [""];
    const added = object.columns.filter(({ number }) => !old.columns.some((it) => it.number === number));
    return added.map(({ name }) => name.replaceAll('"', '""'));
  };
  if (changed.some(isAltered)) rewritePolicies(ddl, before);
  const names = changed.flatMap(capturingNames);
  if (names.length > 0) checkSameColumns(ddl, before, names);
}

const affectedTables = ({ change }: DdlContext, before: Catalog): readonly Table[] =>
  affectedSince(before, change.catalog).filter((it) => it.kind === "table");

function rewritePolicies(ddl: DdlContext, before: Catalog): void {
  const followNames = followingRenames(ddl, before);
  for (const table of affectedTables(ddl, before)) {
    const old = before.tableOf(table.oid);
    if (old?.policies === undefined || table.policies === undefined) continue;
    const policies = table.policies.map((policy) => {
      const { using, check } = old.policies?.find(({ oid }) => oid === policy.oid) ?? {};
      const follow = (it: StoredExpression | undefined) => it && renamed(ddl, before, old, policy, it, followNames);
      return { ...policy, using: follow(using), check: follow(check) };
    });
    if (JSON.stringify(policies) !== JSON.stringify(table.policies)) ddl.change.put({ ...table, policies });
  }
}

function renamed(
  ddl: DdlContext,
  before: Catalog,
  table: Table,
  policy: Policy,
  old: StoredExpression,
  follow: FollowRenames,
): StoredExpression {
  const after = ddl.change.catalog;
  const { node, text } = parseStored(old.sql);
  const context = { ...ddl.plan, catalog: before, searchPath: old.searchPath };
  const { columns, ownRows } = resolvePolicy(context, table, node, text);
  const ownName = after.tableOf(table.oid)?.name ?? table.name;
  return follow(old, { table, part: "policy" }, (reference) => {
    const { fields = [], location = -1 } = reference;
    const isWholeRow = fields.length === 1 || as(fields.at(-1), "A_Star") !== undefined;
    if (isWholeRow && ownRows.has(location) && ownName !== table.name) {
      reference.fields = [...namesToNodes(ownName), ...fields.slice(1).slice(-1)];
      return true;
    }
    const found = columns.get(reference.location ?? -1);
    const holder = after.relationOf(found?.variable.tableOid ?? 0);
    if (reference.fields === undefined || found === undefined || holder === undefined || holder.kind === "sequence")
      return false;
    const { columnNumber, name, type } = found.variable;
    const column = holder.columns.find(({ number }) => number === columnNumber);
    if (column === undefined || nameOf(reference.fields.at(-1)) !== name) return false;
    if (column.type !== type.oid) {
      throw new SqlError("0A000", "cannot alter type of a column used in a policy definition", {
        detail: `policy ${policy.name} on table ${table.name} depends on column "${name}"`,
      });
    }
    const qualifier = reference.fields.slice(-2, -1).map((it) => (found.isOwn ? holder.name : nameOf(it)));
    reference.fields = [...reference.fields.slice(0, -2), ...namesToNodes(...qualifier, column.name)];
    return true;
  });
}

/** policy/same-columns. A new column, or the alias that a renamed or moved table gets, may capture a reference. */
function checkSameColumns(ddl: DdlContext, before: Catalog, names: readonly string[]): void {
  for (const table of affectedTables(ddl, before)) {
    const old = before.tableOf(table.oid);
    for (const policy of table.policies ?? []) {
      const earlier = old?.policies?.find(({ oid }) => oid === policy.oid);
      for (const clause of ["using", "check"] as const) {
        const [was, now] = [earlier?.[clause], policy[clause]];
        if (old === undefined || was === undefined || now === undefined) continue;
        if (was.sql === now.sql && old.name === table.name && !/\b(select|table)\b/i.test(now.sql)) continue;
        if (!names.some((name) => now.sql.includes(name))) continue;
        const meaning = meaningOf({ ...ddl.plan, catalog: before }, old, was);
        if (meaning === undefined || meaning === meaningOf(ddl.plan, table, now)) continue;
        throw notSupported(`this change of a name that the policy ${policy.name} on ${table.name} uses`).with({
          hint: "Nothing was changed. Drop the policy, and create it again afterwards.",
        });
      }
    }
  }
}

/** The columns that the expression names. Undefined if it is invalid. */
function meaningOf(context: PlanContext, table: Table, { sql, searchPath }: StoredExpression): string | undefined {
  const { node, text } = parseStored(sql);
  const named: unknown[] = [];
  // The columns of subqueries and functions have no table or number, so only their depth tells them apart.
  const onDepth: PlanContext["onDepth"] = (depth, source) => {
    if (source === text) named.push(depth);
  };
  try {
    const { columns, ownRows } = resolvePolicy(withOwnNames({ ...context, searchPath, onDepth }), table, node, text);
    visit(node, (inner) => {
      const reference = as(inner, "ColumnRef");
      if (reference !== undefined) named.push(ownRows.has(reference.location ?? -1));
      const found = as(reference?.fields?.at(-1), "String") && columns.get(reference?.location ?? -1);
      if (found !== undefined) named.push([found.variable.tableOid, found.variable.columnNumber, found.isOwn]);
    });
    return JSON.stringify(named);
  } catch (error) {
    if (!(error instanceof SqlError) || !error.sqlState.startsWith("42")) throw error;
    return undefined;
  }
}
