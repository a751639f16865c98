/**
 * Binds WITH: plain, recursive and data-modifying CTEs.
 * Source  PostgreSQL 15, src/backend/parser/parse_cte.c.
 */
import type { CommonTableExpr, Node, SelectStmt, WithClause } from "@pgsql/types";
import { notSupported, type SqlError } from "../../sql-error.ts";
import { as, namesOf } from "../../syntax/node-tag.ts";
import { hasIcuOrder } from "../../values/collation.ts";
import type { Cte, QueryNode, Variable, WithChange } from "../bound/bound-tree.ts";
import { spend } from "../bound/planning-steps.ts";
import type { Binding, BoundQuery } from "./binding.ts";
import type { CteEntry, NameScope } from "./scope.ts";
import { expressionsOf, matchColumns } from "./set-operations.ts";

/** Adds the CTEs to the scope, and returns a wrapper for the main query. `isShared`: other plans read them too. */
export function bindWith(
  binding: Binding,
  scope: NameScope,
  clause: WithClause,
  isShared = false,
): (node: QueryNode) => QueryNode {
  const nodes = (clause.ctes ?? []).flatMap((node) => as(node, "CommonTableExpr") ?? []);
  const names = new Set<string>();
  for (const { ctename = "", location } of nodes) {
    if (names.has(ctename))
      throw binding.error("42712", `WITH query name "${ctename}" specified more than once`, location);
    names.add(ctename);
  }
  const ctes: Cte[] = [];
  const changes: WithChange[] = [];
  const ordered = clause.recursive === true ? byDependency(binding, nodes) : nodes;
  const known = new Map(scope.ctes);
  spend(known.size);
  scope.ctes = known;
  for (const node of ordered) {
    const entry = bindCte(binding, scope, node, clause.recursive === true);
    known.set(entry.cte.name, entry);
    if (entry.change === undefined) ctes.push(entry.cte);
    else changes.push(entry.change);
  }
  return (input) => ({ type: "with", isStatementLevel: isShared || changes.length > 0, ctes, changes, input });
}

function bindCte(binding: Binding, scope: NameScope, node: CommonTableExpr, isRecursive: boolean): CteEntry {
  const { ctename: name = "", ctequery, aliascolnames, location } = node;
  if (node.search_clause !== undefined) throw notSupported("SEARCH in WITH");
  if (node.cycle_clause !== undefined) throw notSupported("CYCLE in WITH");
  const select = as(ctequery, "SelectStmt");
  if (select === undefined) return bindChange(binding, scope, node);
  const isSelfReferencing = isRecursive && referencesName(select, name);
  const query = isSelfReferencing
    ? bindRecursive(binding, scope, node, select)
    : binding.binders.query(binding, scope, select);
  const columns = named(binding, name, query.columns, namesOf(aliascolnames), location);
  const isMaterialized = node.ctematerialized === "CTEMaterializeAlways";
  const cte: Cte = {
    name,
    variables: query.columns,
    query: query.node,
    isRecursive: isSelfReferencing,
    isMaterialized,
  };
  return entryOf(cte, columns);
}

const entryOf = (cte: Cte, columns: readonly string[]): CteEntry => ({
  cte: { ...cte, variables: cte.variables.map((variable, i) => ({ ...variable, name: columns[i] ?? variable.name })) },
  isWorkTable: false,
  references: 0,
});

function named(
  binding: Binding,
  name: string,
  variables: readonly Variable[],
  aliases: readonly string[],
  location: number | undefined,
): readonly string[] {
  if (aliases.length > variables.length) {
    const message = `WITH query "${name}" has ${variables.length} columns available but ${aliases.length} columns specified`;
    throw binding.error("42P10", message, location);
  }
  return variables.map((variable, i) => aliases[i] ?? variable.name);
}

function bindChange(
  binding: Binding,
  scope: NameScope,
  { ctename: name = "", ctequery, aliascolnames, location }: CommonTableExpr,
): CteEntry {
  if (scope.parent !== undefined) {
    const message = "WITH clause containing a data-modifying statement must be at the top level";
    throw binding.error("0A000", message, location);
  }
  const { changes } = binding.context;
  if (changes === undefined) throw notSupported("INSERT, UPDATE or DELETE in WITH here");
  binding.isWriting = true;
  binding.locksRows = true;
  const plan = changes.plan(ctequery as object, { binding, scope });
  const variables = (plan.columns ?? []).map((column) => binding.variable(column.name, column.type, column.typmod));
  const cte: Cte = { name, variables, query: undefined, isRecursive: false, isMaterialized: true };
  const entry = entryOf(cte, named(binding, name, variables, namesOf(aliascolnames), location));
  return { ...entry, change: { cte: entry.cte, plan } };
}

/** Binds `non-recursive term UNION [ALL] recursive term`. */
function bindRecursive(binding: Binding, scope: NameScope, node: CommonTableExpr, select: SelectStmt): BoundQuery {
  const { ctename: name = "", location, aliascolnames } = node;
  const invalid = (message: string): SqlError => binding.error("42P19", message, location);
  if (select.op !== "SETOP_UNION" || select.larg === undefined || select.rarg === undefined) {
    throw invalid(`recursive query "${name}" does not have the form non-recursive-term UNION [ALL] recursive-term`);
  }
  if (referencesName(select.larg, name)) {
    throw invalid(`recursive reference to query "${name}" must not appear within its non-recursive term`);
  }
  if (select.sortClause !== undefined) throw notSupported("ORDER BY in a recursive query");
  if (select.limitCount !== undefined || select.limitOffset !== undefined)
    throw notSupported("LIMIT in a recursive query");
  if (select.lockingClause !== undefined) throw notSupported("FOR UPDATE/SHARE in a recursive query");
  if (select.withClause !== undefined) throw notSupported("WITH in a recursive query");
  const start = binding.binders.query(binding, scope, select.larg);
  const names = named(binding, name, start.columns, namesOf(aliascolnames), location);
  const work: Cte = { name, variables: start.columns, query: undefined, isRecursive: true, isMaterialized: true };
  const entry: CteEntry = { ...entryOf(work, names), isWorkTable: true };
  const outerCtes = scope.ctes;
  scope.ctes = new Map([...outerCtes, [name, entry]]);
  const step = binding.binders.query(binding, scope, select.rarg, { keepUnknown: true });
  scope.ctes = outerCtes;
  if (entry.references > 1) throw invalid(`recursive reference to query "${name}" must not appear more than once`);
  const isAll = select.all === true;
  const { left, right, columns: pairs } = matchColumns(binding, "UNION", start, step, !isAll);
  const columns = pairs.map(({ variable }) => variable);
  const changed = columns.findIndex(
    (column, i) => column.type.oid !== start.columns[i]?.type.oid || column.typmod !== start.columns[i].typmod,
  );
  const [first, overall] = [start.columns[changed], columns[changed]];
  if (first !== undefined && overall !== undefined) {
    const types = `type ${first.type.nameWith(first.typmod)} in non-recursive term but type ${overall.type.nameWith(overall.typmod)} overall`;
    const at = expressionsOf(start)[changed]?.location;
    throw binding.error("42804", `recursive query "${name}" column ${changed + 1} has ${types}`, at, {
      hint: "Cast the output of the non-recursive term to the correct type.",
    });
  }
  for (const [i, { type }] of columns.entries()) {
    const types = [start.columns[i]?.type ?? type, type];
    const [before, after] = types.map(({ collationUse }) => collationUse?.collation.name ?? "default");
    if (before === after || !types.some(hasIcuOrder)) continue;
    const collations = `collation "${before}" in non-recursive term but collation "${after}" overall`;
    const at = expressionsOf(start)[i]?.location;
    throw binding.error("42P21", `recursive query "${name}" column ${i + 1} has ${collations}`, at, {
      hint: "Use the COLLATE clause to set the collation of the non-recursive term.",
    });
  }
  return {
    node: { type: "recursive-union", cte: entry.cte, isAll, start: left, step: right, columns: pairs },
    columns,
  };
}

/** Sorts CTEs by dependency, because WITH RECURSIVE allows forward references. */
function byDependency(binding: Binding, nodes: readonly CommonTableExpr[]): readonly CommonTableExpr[] {
  const ordered = new Set<CommonTableExpr>();
  const open = new Set<CommonTableExpr>();
  const add = (node: CommonTableExpr): void => {
    if (ordered.has(node)) return;
    if (open.has(node)) {
      throw binding.error("0A000", "mutual recursion between WITH items is not implemented", node.location);
    }
    open.add(node);
    const names = new Set(referencedNames(node.ctequery));
    spend(nodes.length >> 2);
    for (const other of nodes) {
      if (other !== node && names.has(other.ctename)) add(other);
    }
    ordered.add(node);
  };
  for (const node of nodes) add(node);
  return [...ordered];
}

/** Whether any FROM clause references this name. An inner CTE of the same name shadows it. */
export const referencesName = (node: unknown, name: string): boolean => referencedNames(node).includes(name);

function referencedNames(node: unknown): readonly unknown[] {
  if (typeof node !== "object" || node === null) return [];
  const { relname, schemaname, withClause } = node as {
    readonly relname?: unknown;
    readonly schemaname?: unknown;
    readonly withClause?: { readonly ctes?: readonly Node[] };
  };
  if (relname !== undefined && schemaname === undefined) return [relname];
  const names = Object.values(node).flatMap(referencedNames);
  spend(4 + names.length);
  if (withClause === undefined) return names;
  const shadowed = new Set<unknown>(withClause.ctes?.map((cte) => as(cte, "CommonTableExpr")?.ctename));
  return names.filter((name) => !shadowed.has(name));
}
