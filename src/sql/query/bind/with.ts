/**
 * Binds WITH: plain, recursive and data-modifying CTEs.
 * Source  PostgreSQL 15, src/backend/parser/parse_cte.c.
 */
import type { CommonTableExpr, JoinExpr, Node, SelectStmt, SubLink, WithClause } from "@pgsql/types";
import { notSupported, type SqlError } from "../../sql-error.ts";
import { as, namesOf, nodesOf } from "../../syntax/node-tag.ts";
import { hasLocaleOrder } from "../../values/collation.ts";
import type { Cte, QueryNode, Variable, WithChange } from "../bound/bound-tree.ts";
import { variableOf } from "../bound/expression.ts";
import { spend } from "../bound/planning-steps.ts";
import type { Binding, BoundQuery } from "./binding.ts";
import { argumentType } from "./coercion.ts";
import { type CteEntry, NameScope } from "./scope.ts";
import { addedColumns, selectingPrevious, withAdded } from "./search-cycle.ts";
import { expressionsOf, matchColumns, withTypes } from "./set-operations.ts";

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
  const select = as(ctequery, "SelectStmt");
  const isSelfReferencing = isRecursive && referencesName(ctequery, name);
  if (!isSelfReferencing && (node.search_clause ?? node.cycle_clause) !== undefined)
    throw binding.error("42601", "WITH query is not recursive", location);
  if (select === undefined) {
    if (!isSelfReferencing) return bindChange(binding, scope, node);
    throw binding.error("42P19", `recursive query "${name}" must not contain data-modifying statements`, location);
  }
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
function bindRecursive(binding: Binding, outer: NameScope, node: CommonTableExpr, select: SelectStmt): BoundQuery {
  const { ctename: name = "", location, aliascolnames } = node;
  const invalid = (message: string): SqlError => binding.error("42P19", message, location);
  if (select.op !== "SETOP_UNION" || select.larg === undefined || select.rarg === undefined) {
    throw invalid(`recursive query "${name}" does not have the form non-recursive-term UNION [ALL] recursive-term`);
  }
  if (referencesName(select.withClause, name))
    throw invalid(`recursive reference to query "${name}" must not appear within a subquery`);
  if (referencesName(select.larg, name)) {
    throw invalid(`recursive reference to query "${name}" must not appear within its non-recursive term`);
  }
  if (select.sortClause !== undefined) throw notSupported("ORDER BY in a recursive query");
  if (select.limitCount !== undefined || select.limitOffset !== undefined)
    throw notSupported("LIMIT in a recursive query");
  if (select.lockingClause !== undefined) throw notSupported("FOR UPDATE/SHARE in a recursive query");
  const misplaced = misplacedReference(select.rarg, name);
  if (misplaced !== undefined)
    throw invalid(`recursive reference to query "${name}" must not appear within ${misplaced}`);
  const scope = new NameScope(outer);
  const finish = select.withClause && bindWith(binding, scope, select.withClause);
  const own = binding.binders.query(binding, scope, select.larg);
  const ownNames = named(binding, name, own.columns, namesOf(aliascolnames), location);
  const added = addedColumns(binding, node, ownNames);
  const start = added.length === 0 ? own : withAdded(binding, own, added);
  const names = [...ownNames, ...added.map((column) => column.name)];
  // An anonymous record loses its fields, because those of the recursive term may have other types.
  const variables = start.columns.map((column, i) =>
    i < ownNames.length ? { ...column, type: argumentType(binding, variableOf(column)) } : column,
  );
  const work: Cte = { name, variables, query: undefined, isRecursive: true, isMaterialized: true };
  const entry: CteEntry = { ...entryOf(work, names), isWorkTable: true, hiddenCount: added.length };
  scope.ctes = new Map([...scope.ctes, [name, entry]]);
  const term = added.length === 0 ? select.rarg : selectingPrevious(binding, node, select, added);
  let step = binding.binders.query(binding, scope, term, { keepUnknown: true });
  if (entry.references > 1) throw invalid(`recursive reference to query "${name}" must not appear more than once`);
  if (added.length > 0 && step.columns.length === names.length) {
    const types = start.columns.map(({ type }) => type);
    const typed = withTypes(binding, step, types, "UNION"); // the keys must have one type in all rows
    const columns = typed.columns.slice(0, ownNames.length);
    step = withAdded(binding, { ...typed, columns }, added, typed.columns.slice(ownNames.length));
  }
  const isAll = select.all === true;
  const { left, right, columns: pairs } = matchColumns(binding, "UNION", start, step, !isAll);
  const columns = pairs.map(({ variable }) => variable);
  checkUnchanged(binding, name, start, columns);
  const union: QueryNode = { type: "recursive-union", cte: entry.cte, isAll, start: left, step: right, columns: pairs };
  return { node: finish === undefined ? union : finish(union), columns };
}

/** The non-recursive term determines the types and collations. */
function checkUnchanged(binding: Binding, name: string, start: BoundQuery, columns: readonly Variable[]): void {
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
    if (before === after || !types.some(hasLocaleOrder)) continue;
    const collations = `collation "${before}" in non-recursive term but collation "${after}" overall`;
    const at = expressionsOf(start)[i]?.location;
    throw binding.error("42P21", `recursive query "${name}" column ${i + 1} has ${collations}`, at, {
      hint: "Use the COLLATE clause to set the collation of the non-recursive term.",
    });
  }
}

/** The construct around a reference to `name` in which an iteration would need more than the previous rows. */
function misplacedReference(node: unknown, name: string): string | undefined {
  if (typeof node !== "object" || node === null || !referencesName(node, name)) return undefined;
  const { subselect, jointype, op, all, larg, rarg } = node as SubLink & Pick<JoinExpr, "jointype"> & SelectStmt;
  const [inLeft, inRight] = [referencesName(larg, name), referencesName(rarg, name)];
  if (referencesName(subselect, name)) return "a subquery";
  if ((inLeft && /RIGHT|FULL/.test(jointype ?? "")) || (inRight && /LEFT|FULL/.test(jointype ?? "")))
    return "an outer join";
  if (op === "SETOP_INTERSECT" && all === true) return "INTERSECT";
  if (op === "SETOP_EXCEPT" && (inRight || all === true)) return "EXCEPT";
  return Object.values(node)
    .map((child) => misplacedReference(child, name))
    .find((found) => found !== undefined);
}

/** For a query with aggregates, which would return a row in every iteration. */
export function checkNotRecursive(binding: Binding, scope: NameScope, { fromClause = [] }: SelectStmt): void {
  const isWorkTable = (item: Node | undefined): boolean => {
    const join = as(item, "JoinExpr");
    if (join !== undefined) return isWorkTable(join.larg) || isWorkTable(join.rarg);
    const { relname = "", schemaname } = as(item, "RangeVar") ?? {};
    return schemaname === undefined && scope.ctes.get(relname)?.isWorkTable === true;
  };
  if (!fromClause.some(isWorkTable)) return;
  throw binding.error("42P19", "aggregate functions are not allowed in a recursive query's recursive term");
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
    readonly withClause?: WithClause;
  };
  if (relname !== undefined && schemaname === undefined) return [relname];
  const names = Object.values(node).flatMap((child) => (child === withClause ? [] : referencedNames(child)));
  spend(4 + names.length);
  if (withClause === undefined) return names;
  // Without RECURSIVE, a CTE sees only those before it.
  const ctes = nodesOf(withClause.ctes, "CommonTableExpr");
  const shadowed = new Set<unknown>(withClause.recursive === true ? ctes.map(({ ctename }) => ctename) : []);
  const isFree = (name: unknown): boolean => !shadowed.has(name);
  const inCtes = ctes.flatMap(({ ctename, ctequery }) => {
    const free = referencedNames(ctequery).filter(isFree);
    shadowed.add(ctename);
    return free;
  });
  return [...inCtes, ...names.filter(isFree)];
}
