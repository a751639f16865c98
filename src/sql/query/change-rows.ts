/**
 * Plans the read side of INSERT, UPDATE and DELETE.
 * Source  PostgreSQL 15, src/backend/parser/analyze.c and parse_target.c, for the assignment rules and the messages.
 */

import type {
  DeleteStmt,
  InferClause,
  InsertStmt,
  MergeStmt,
  Node,
  OnConflictClause,
  RangeVar,
  SelectStmt,
  UpdateStmt,
} from "@pgsql/types";
import type { Authority } from "../catalog/authority.ts";
import { spansTables } from "../catalog/inheritance.ts";
import type { Column, Constraint, Index, StoredExpression, Table, View } from "../catalog/relation.ts";
import type { RowOperation } from "../catalog/trigger.ts";
import { andThen, eachInOrder, type MaybePromise } from "../maybe-promise.ts";
import { notSupported } from "../sql-error.ts";
import { as, nodesOf } from "../syntax/node-tag.ts";
import type { SqlRow } from "../values/sql-row.ts";
import { partOfRow, partToDefault, withPart } from "./bind/assignments.ts";
import { binders } from "./bind/binders.ts";
import { Binding } from "./bind/binding.ts";
import { bindCondition, coerce, resolveUnknown, toBoolean } from "./bind/coercion.ts";
import { expandRow } from "./bind/expressions.ts";
import { bindFrom, checkDistinctNames, findRelation, join, REFRESHED } from "./bind/from.ts";
import { requireOnColumns, type TargetUse } from "./bind/privileges.ts";
import { type PolicyCommand, viewRows, visibleRows } from "./bind/row-security.ts";
import { NameScope, type ScopeTable } from "./bind/scope.ts";
import { bindQuery, withSets } from "./bind/select.ts";
import { expressionsOf } from "./bind/set-operations.ts";
import { bindStored } from "./bind/stored-expressions.ts";
import { layoutOf, lookUp, positionIn } from "./bind/stored-names.ts";
import { mayNameSystemColumn } from "./bind/system-columns.ts";
import { bindWith, referencesName } from "./bind/with.ts";
import type { Computed, Expression, QueryNode, Variable } from "./bound/bound-tree.ts";
import {
  conjunctsOf,
  constantOf,
  dependsOnOrder,
  differsPerRun,
  keyOf,
  passThrough,
  some,
  variableOf,
  variablesInAll,
} from "./bound/expression.ts";
import { withinSteps } from "./bound/planning-steps.ts";
import { someExpression } from "./bound/query-node.ts";
import { withCheckOptions } from "./check-options.ts";
import { givenRowsTable, runOnGivenRows } from "./given-rows.ts";
import { implies } from "./plan/implies.ts";
import { planNode } from "./plan-query.ts";
import { barrierChecks, type CheckedRow, type PolicyCheck, planPolicyCheck } from "./policy-checks.ts";
import {
  type Assigned,
  type ChangePlan,
  type ConflictUpdate,
  DEFAULT_VALUE,
  type InsertRows,
  type PlanContext,
  type ReturningRows,
  type RowExpression,
  type TargetRows,
} from "./query-plan.ts";
import { returningRows, rowExpression } from "./row-expressions.ts";
import { mapInOrder, type Operator, pointSourceOf, start } from "./run/operator.ts";
import {
  type BoundTarget,
  basePositions,
  bindTarget,
  computedColumn,
  requireThroughViews,
  tableOfTarget,
} from "./view-targets.ts";

/** Binds one DML statement. All its parts share the parameter types, so they use one instance. */
export class ChangeBinding {
  readonly binding: Binding;
  readonly scope: NameScope;
  /** The columns that INSERT lists. */
  #targets: readonly Node[] = [];
  #suppliedCount = 0;
  readonly #finish: (node: QueryNode) => QueryNode;
  /** A separate one-row plan for WITH, used if the CTEs must outlive the statement's source rows. */
  readonly #withPlan: Operator | undefined;
  readonly #hasVolatileCte: boolean;

  /** Plans the statement again with given rows as its target. */
  readonly #planRecheck: TargetRows["planRecheck"];
  #isRecheck = false;
  /** Part of REFRESH or CREATE TABLE AS, which need no privilege on their own relation. */
  #isFilling = false;
  readonly #use: TargetUse = { isRead: false };
  /** For MERGE: its first action that assigns columns, if it has one. */
  readonly #operation: RowOperation;
  readonly #isMerge: boolean;
  /** Set by `table` if the statement names a view. */
  #view: BoundTarget | undefined;

  /** `outer`: the binding passed to `ChangePlanner.plan`, for a statement inside WITH. */
  constructor(context: PlanContext, text: string, statement: InsertStmt | UpdateStmt | DeleteStmt, outer?: unknown) {
    const parent = outer as { readonly binding: Binding; readonly scope: NameScope } | undefined;
    this.binding = parent?.binding ?? new Binding(context, text, binders);
    this.binding.isWriting = true;
    this.#isMerge = "mergeWhenClauses" in statement;
    this.#operation = operationOf(statement);
    this.#planRecheck = ChangeBinding.#recheckOf(context, text, statement);
    this.scope = new NameScope(undefined);
    if (parent !== undefined) this.scope.ctes = parent.scope.ctes;
    const { withClause, returningClause } = statement;
    if (returningClause?.options !== undefined) throw notSupported("RETURNING WITH");
    const isShared = withClause !== undefined && outlivesSource(statement);
    const wrap = withClause && bindWith(this.binding, this.scope, withClause, isShared);
    this.#hasVolatileCte = wrap !== undefined && differsPerRun(wrap({ type: "one-row" }));
    this.#finish = wrap === undefined || isShared ? (node) => node : wrap;
    this.#withPlan = wrap !== undefined && isShared ? planNode(this.binding, wrap({ type: "one-row" }), []) : undefined;
  }

  static #recheckOf(context: PlanContext, text: string, statement: UpdateStmt & DeleteStmt): TargetRows["planRecheck"] {
    return (environment) => {
      const [change, targets] = withinSteps(() => {
        const again = new ChangeBinding({ ...context, environment }, text, statement);
        again.#isRecheck = true;
        return [again, statement.targetList === undefined ? again.delete(statement) : again.update(statement)] as const;
      });
      return (rows, execution) => runOnGivenRows(rows, execution, targets, change.#withPlan);
    };
  }

  /** Wraps the execution of the whole statement so that its CTEs stay readable throughout. */
  within(run: ChangePlan["run"]): ChangePlan["run"] {
    const withPlan = this.#withPlan;
    if (withPlan === undefined) return run;
    return async (execution, emit) => {
      const rows = start(withPlan, execution);
      try {
        await rows.next();
        return await run(execution, emit);
      } finally {
        await rows.close();
      }
    };
  }

  /** Resolves the target table, through views (`view-targets.ts`). Fails with 42809 for a sequence. */
  table(range: RangeVar): Table {
    const { schemaname, relname = "", location, relpersistence } = range;
    const relation = findRelation(this.binding, schemaname, relname, location);
    this.#isFilling = relpersistence === REFRESHED;
    // Filling needs no privilege to write. But a function or another session may have given the name to another object.
    if (this.#isFilling && relation.kind !== "table")
      throw this.binding.error("42809", `"${relname}" was replaced while it was being filled`);
    if (this.#isFilling) this.binding.authority?.requireOwner(relation as Table);
    this.binding.recordRelation(range, relation.oid);
    if ("materialized" in relation && relpersistence !== REFRESHED)
      throw this.binding.error("42809", `cannot change materialized view "${relname}"`);
    if (relation.kind === "table") return relation as Table;
    if (relation.kind === "view") {
      this.#view = bindTarget(this.binding, range, this.#operation, true, this.#use);
      return tableOfTarget(this.#view, this.#operation);
    }
    throw this.binding.error("42809", `cannot change sequence "${relname}"`);
  }

  /** Call it after `table`. */
  target(range: RangeVar): BoundTarget {
    return this.#view ?? bindTarget(this.binding, range, this.#operation, true, this.#use);
  }

  /** The view whose INSTEAD OF triggers receive the rows. `table` has then returned it in the shape of a table. */
  get instead(): View | undefined {
    return this.#view?.base.kind === "view" ? this.#view.base : undefined;
  }

  /** The views through which the statement writes, outermost first. */
  get views(): readonly View[] {
    const levels = this.#view?.levels.map(({ view }) => view).toReversed() ?? [];
    return this.instead === undefined ? levels : [...levels, this.instead];
  }

  /** Resolves the name of an assigned column to a column of the result of `table`. */
  column(table: Table, name: string, location: number | undefined): Column {
    const view = this.#view;
    const [named] = view?.tables ?? [table];
    const layout = view === undefined ? layoutOf(this.binding, table) : undefined;
    const position = layout ? positionIn(layout, name) : (named?.columns.findIndex((it) => it.name === name) ?? -1);
    const column = table.columns[view === undefined ? position : (basePositions(view)[position] ?? -1)];
    if (column !== undefined) return column;
    if (view !== undefined && position >= 0)
      throw computedColumn(view, position, this.#isMerge ? "MERGE" : this.#operation);
    const relation = view?.levels.at(-1)?.view ?? table;
    throw this.binding.error("42703", `column "${name}" of relation "${relation.name}" does not exist`, location);
  }

  /** Resolves the name in ON CONFLICT ON CONSTRAINT. */
  constraint({ oid, constraints }: Table, infer: InferClause): Constraint | undefined {
    const { conname: name = "" } = infer;
    const found = lookUp(
      this.binding,
      ["constraint", name, String(oid)],
      () => constraints.find((it) => it.name === name),
      (bound) => constraints.find((it) => it.oid === bound),
    );
    if (found === undefined) return undefined;
    this.binding.recordObject(found.oid);
    this.binding.trace?.constraints.set(infer, found.name);
    return found;
  }

  /** The columns that the list of INSERT names, each once. */
  listedColumns(table: Table, list: readonly Node[]): readonly Column[] {
    const isWhole = new Map<Column, boolean>();
    for (const { name = "", location, indirection } of nodesOf(list, "ResTarget")) {
      const column = this.column(table, name, location);
      if (isWhole.has(column) && (isWhole.get(column) === true || indirection === undefined))
        throw this.binding.error("42701", `column "${name}" specified more than once`, location);
      isWhole.set(column, indirection === undefined);
    }
    return [...isWhole.keys()];
  }

  /** The columns of an INSERT that lists none. Those of a view end before the first that cannot be assigned. */
  allColumns(table: Table): readonly Column[] {
    if (this.#view === undefined) return table.columns;
    const positions = basePositions(this.#view);
    const end = positions.findIndex((at, i) => at < 0 || positions.indexOf(at) < i);
    return positions.slice(0, end < 0 ? undefined : end).flatMap((at) => table.columns[at] ?? []);
  }

  /** Fails if `count` values reach the column of a view before which `columns`, from `allColumns`, end. */
  checkAssignable(count: number, columns: readonly Column[]): void {
    const positions = this.#view === undefined ? [] : basePositions(this.#view);
    if (this.#view === undefined || count <= columns.length || count > positions.length) return;
    const twice = this.#view.base.columns[positions[columns.length] ?? -1];
    if (twice === undefined) throw computedColumn(this.#view, columns.length, this.#isMerge ? "MERGE" : "INSERT");
    throw this.binding.error("42601", `multiple assignments to same column "${twice.name}"`);
  }

  /** Fails with 42501. `columns`: those of the result of `table` that the statement assigns. DO NOTHING needs `r`. */
  requireWrite(table: Table, privilege: "a" | "w" | "d" | "r", columns: readonly Pick<Column, "number">[]): void {
    if (table.materialized !== undefined) return; // only REFRESH writes it, which requires ownership instead
    if (this.#isFilling) return;
    const written = table.columns.filter((column) => columns.some(({ number }) => number === column.number));
    for (const { number } of this.#view === undefined ? written : []) this.binding.use(table.oid, number);
    if (this.#view === undefined) requireOnColumns(this.binding.authority, table, privilege, written);
    else
      requireThroughViews(
        this.#view,
        privilege,
        written.map((column) => table.columns.indexOf(column)),
      );
  }

  /** For columns that the statement reads without naming them. Fails with 42501. */
  requireRead(table: Table, numbers: readonly number[]): void {
    this.#use.isRead = true;
    requireOnColumns(
      this.#authority,
      table,
      "r",
      table.columns.filter(({ number }) => numbers.includes(number)),
    );
  }

  /** Its privileges and policies apply to the result of `table`. */
  get #authority(): Authority | undefined {
    return this.#view === undefined ? this.binding.authority : this.#view.authority;
  }

  #commands(command: PolicyCommand): readonly PolicyCommand[] {
    return this.#use.isRead ? [command, "select"] : [command];
  }

  /** Call it after binding all that may read the target's columns. Undefined: no policy applies. */
  policyCheck(table: Table, command: PolicyCommand, checked: CheckedRow = "new"): PolicyCheck | undefined {
    const { binding } = this;
    return binding.as(this.#authority, () => planPolicyCheck(binding, table, this.#commands(command), checked));
  }

  update(statement: UpdateStmt): TargetRows {
    const { relation, fromClause, whereClause, targetList = [], returningClause } = statement;
    return this.#target(relation, fromClause, whereClause, targetList, returningClause?.exprs);
  }

  delete(statement: DeleteStmt): TargetRows {
    const { relation, usingClause, whereClause, returningClause } = statement;
    return this.#target(relation, usingClause, whereClause, [], returningClause?.exprs);
  }

  #target(
    relation: RangeVar | undefined,
    from: readonly Node[] | undefined,
    where: Node | undefined,
    list: readonly Node[],
    returning: readonly Node[] | undefined,
  ): TargetRows {
    const { binding, scope } = this;
    const range = relation ?? {};
    const named = this.table(range);
    const target = this.target(range);
    const table = target.node.type === "scan" && target.node.table.members !== undefined ? target.node.table : named;
    const unread = new Set<number>();
    binding.updatedTables.push(table.oid);
    // FROM does not see the target, but everything after it does
    const others = from === undefined ? undefined : bindFrom(binding, scope, from);
    const otherTables = scope.tables;
    checkDistinctNames(target.tables, otherTables);
    scope.tables = [...target.tables, ...otherTables];
    // WHERE comes first, as in PostgreSQL: a parameter gets its type where it is first used.
    const condition = bindCondition(binding, scope, where, "WHERE");
    scope.clause = "UPDATE";
    const shared: Computed[] = [];
    const assignments = this.#assignments(table, list, shared);
    if (this.#operation === "DELETE") this.requireWrite(table, "d", []);
    // RETURNING is bound after the rows have been planned.
    if (table.hasRowSecurity === true && JSON.stringify(returning ?? []).includes('"ColumnRef":'))
      this.#use.isRead = true;
    const { identity, input } = this.#targetRows(target, unread);
    let node: QueryNode = others === undefined ? input : join("inner", input, others, undefined);
    if (condition !== undefined) node = { type: "filter", input: node, condition };
    const needsKeys = otherTables.length > 0 && mayNameSystemColumn(returning ?? []);
    const presences = otherTables.flatMap(({ isNullable, presence, stored }) =>
      needsKeys
        ? [presence ?? [], stored ?? []].flat()
        : isNullable === true && returning !== undefined
          ? (presence ?? [])
          : [],
    );
    const joinedColumns = [...columnsOf(otherTables), ...new Set(presences)];
    const row = [identity.key, identity.stored, ...target.variables, ...joinedColumns];
    const unchanged = row.map(passThrough);
    if (shared.length > 0) node = { type: "project", input: node, outputs: [...unchanged, ...shared] };
    const outputs: Computed[] = [
      ...unchanged,
      ...assignments.map(({ expression }) => ({
        variable: binding.variable("set", expression.dataType, expression.typmod),
        expression,
      })),
    ];
    node = { type: "project", input: node, outputs };
    // a row with several matches in FROM is changed once
    if (others !== undefined && this.instead === undefined)
      node = { type: "distinct", input: node, on: [variableOf(identity.key)] };
    const variables = outputs.map(({ variable }) => variable);
    // target-stream/recheck would run these queries again, and give the changed rows other results.
    const hasVolatileQuery =
      this.#hasVolatileCte ||
      (others !== undefined && differsPerRun(others)) ||
      someExpression(node, (e) => some(e, (at) => at.type === "subquery" && differsPerRun(at.query)));
    const operator = planNode(binding, this.#finish(node), variables);
    const listed = returning && returningRows(binding, scope, returning, row);
    const returned = this.#operation === "DELETE" ? listed : withCheckOptions(binding, target, row, listed);
    const isRowByRow =
      returned?.seesLaterRows === true && (this.#hasVolatileCte || someExpression(node, dependsOnOrder));
    const computed = [...shared, ...assignments].map(({ expression }) => expression);
    computed.push(...target.levels.flatMap((level) => level.condition ?? []));
    const read = variablesInAll(condition === undefined ? computed : [condition, ...computed]);
    // Policies may read any column.
    for (const { id, columnNumber } of this.#authority?.isSubjectToPolicies(table) === true ? [] : target.variables)
      if (!read.has(id) && returned?.variables.has(id) !== true) unread.add(columnNumber);
    return {
      table,
      assignedAt: row.length,
      assigned: assignments.map(({ assigned }) => assigned),
      returning: returned,
      isByKey: operator.isByKey === true,
      isRowByRow,
      mayStream:
        !binding.locksRows && !isRowByRow && !hasVolatileQuery && operator.isByKey !== true && !spansTables(table),
      joinColumns: joinColumns(table, target, condition),
      types: variables.map(({ type }) => type),
      planRecheck: this.#planRecheck,
      operator,
      run: (execution) => start(operator, execution),
      point: pointSourceOf(operator),
    };
  }

  /** The rows of the target that its views show. Those of a view with INSTEAD OF triggers have no identity. */
  #targetRows(
    { node, variables, levels }: BoundTarget,
    unread: ReadonlySet<number>,
  ): { readonly input: QueryNode; readonly identity: { readonly key: Variable; readonly stored: Variable } } {
    const { binding } = this;
    const shown = (input: QueryNode): QueryNode => shownRows(binding, levels, input);
    if (node.type === "scan") {
      const table = this.#isRecheck ? givenRowsTable(node.table) : node.table;
      const command = this.#operation === "DELETE" ? "delete" : "update";
      // The condition of a view reads the row, as that of the statement does.
      const isRead = levels.some(({ condition }) => condition !== undefined && variablesInAll([condition]).size > 0);
      const commands = isRead ? ([command, "select"] as const) : this.#commands(command);
      const rows = binding.as(this.#authority, () =>
        visibleRows(binding, { ...node, table, unread }, node.table, commands),
      );
      return { input: shown(rows), identity: node.identity };
    }
    if (this.instead === undefined) throw new TypeError("the target of a DML statement must be a table");
    const bytea = this.binding.type("bytea");
    const identity = { key: this.binding.variable("key", bytea), stored: this.binding.variable("stored", bytea) };
    const nulls = [identity.key, identity.stored].map((variable) => ({
      variable,
      expression: constantOf(null, bytea),
    }));
    return {
      input: shown({ type: "project", input: node, outputs: [...nulls, ...variables.map(passThrough)] }),
      identity,
    };
  }

  /** `SET …`. Items of one array (`a[1] = 5, a[2] = 6`) are one assignment. `shared`: as in `partOfRow`. */
  #assignments(table: Table, list: readonly Node[], shared: Computed[]): readonly Assignment[] {
    const { binding, scope } = this;
    const found = new Map<number, Assignment & { readonly isWholeColumn: boolean }>();
    /** Before the coercion to the column's type: a domain is checked after the last part. */
    const partial = new Map<number, Expression>();
    for (const node of list) {
      const { name = "", val, indirection, location } = as(node, "ResTarget") ?? {};
      const column = this.column(table, name, location);
      const before = found.get(column.number);
      if (before !== undefined && (before.isWholeColumn || indirection === undefined)) {
        throw binding.error("42601", `multiple assignments to same column "${column.name}"`);
      }
      const multi = as(val, "MultiAssignRef");
      let value: Expression | "default" = "default";
      if (multi !== undefined) value = partOfRow(binding, scope, multi, shared);
      else if (as(val, "SetToDefault") === undefined) value = binding.binders.expression(binding, scope, val as Node);
      const assigned = { column: column.number, isDefault: value === "default" };
      if (value === "default") {
        if (indirection !== undefined) throw partToDefault(binding, indirection, location);
        found.set(column.number, { assigned, expression: constantOf(null, binding.type("text")), isWholeColumn: true });
        continue;
      }
      const old = partial.get(column.number) ?? storedColumn(scope, column);
      const e =
        indirection === undefined || old === undefined
          ? value
          : withPart(binding, scope, old, indirection, { ...value, location });
      partial.set(column.number, e);
      found.set(column.number, {
        assigned,
        expression: assign(binding, e, column),
        isWholeColumn: indirection === undefined,
      });
    }
    if (found.size > 0)
      this.requireWrite(
        table,
        "w",
        [...found.keys()].map((number) => ({ number })),
      );
    return [...found.values()];
  }

  /**
   * Plans VALUES or a query as rows for these columns. `isListed`: the statement lists them, so each needs a value.
   * `defaultsReadSequences`: a default of the table calls `currval` or `lastval`.
   */
  insert(
    { selectStmt, cols = [], withClause }: InsertStmt,
    columns: readonly Column[],
    isListed: boolean,
    defaultsReadSequences = false,
  ): InsertRows {
    this.#targets = cols;
    const select = as(selectStmt, "SelectStmt");
    if (select === undefined) throw notSupported("this source of INSERT");
    const isPlain =
      select.valuesLists !== undefined &&
      select.sortClause === undefined &&
      select.limitCount === undefined &&
      select.limitOffset === undefined &&
      select.withClause === undefined;
    const node = isPlain ? this.#values(select, columns, isListed) : this.#selected(select, columns, isListed);
    const { binding } = this;
    const { query, variables } = node;
    const [row, ...others] = isPlain && query.type === "values" ? query.rows : [];
    const isOrdered = defaultsReadSequences || binding.readsSequence || binding.callsVolatile;
    // The statement's own CTEs can be read only within its plan.
    const mayReadCte =
      withClause !== undefined && row?.some((e) => some(e, ({ type }) => type === "subquery")) === true;
    if (!isOrdered || row === undefined || others.length > 0 || mayReadCte || this.instead !== undefined)
      return this.planRows(query, variables);
    // change/columns-in-order
    const constants = row.map((e) => (e.type === "constant" ? e : constantOf(null, e.dataType)));
    const cells = row.map((e) => (e.type === "constant" ? undefined : rowExpression(binding, e, [])));
    return { ...this.planRows({ type: "values", variables, rows: [constants] }, variables), cells };
  }

  /** How many columns the source of `insert` supplies. Without a column list, the others get their defaults. */
  get suppliedCount(): number {
    return this.#suppliedCount;
  }

  /** Plans the rows that the statement works on, within its WITH clause. */
  planRows(node: QueryNode, variables: readonly Variable[]): InsertRows {
    const operator = planNode(this.binding, this.#finish(node), variables);
    return { operator, run: (execution) => start(operator, execution), point: pointSourceOf(operator) };
  }

  #checkWidth(count: number, columns: readonly Column[], isListed: boolean, location: number | undefined): void {
    this.#suppliedCount = count;
    if (!isListed) this.checkAssignable(count, columns);
    const width = isListed ? this.#targets.length : columns.length;
    if (count > width) {
      throw this.binding.error("42601", "INSERT has more expressions than target columns", location);
    }
    if (count < width && isListed) {
      const extra = as(this.#targets[count], "ResTarget")?.location;
      throw this.binding.error("42601", "INSERT has more target columns than expressions", extra);
    }
  }

  #values(select: SelectStmt, columns: readonly Column[], isListed: boolean): Typed {
    const { binding, scope } = this;
    scope.clause = "VALUES";
    const byDefault = (column: Column | undefined): Expression =>
      constantOf(DEFAULT_VALUE, typeOfColumn(binding, column as Column).type);
    scope.isInsertedRow = select.valuesLists?.length === 1;
    const rows = (select.valuesLists ?? []).map((list) => {
      const items = as(list, "List")?.items ?? [];
      const cells = items.flatMap((item): readonly (Expression | undefined)[] =>
        "SetToDefault" in item ? [undefined] : expandRow(binding, scope, [item]),
      );
      this.#checkWidth(cells.length, columns, isListed, cells[columns.length]?.location ?? cells.at(-1)?.location);
      return insertedValues(binding, scope, this.#targets, columns, cells).map(
        (value, i) => value ?? byDefault(columns[i]),
      );
    });
    scope.isInsertedRow = false;
    const width = rows[0]?.length ?? 0;
    if (rows.some((row) => row.length !== width)) {
      throw binding.error("42601", "VALUES lists must all be the same length");
    }
    // omitted columns get their defaults
    const full = rows.map((row) => columns.map((column, i) => row[i] ?? byDefault(column)));
    const variables = columns.map((column) => variableFor(binding, column));
    if (scope.sets.length === 0) return { query: { type: "values", variables, rows: full }, variables };
    const outputs = variables.map((variable, i) => ({ variable, expression: full[0]?.[i] as Expression })); // one row
    return { query: { type: "project", input: withSets({ type: "one-row" }, scope.sets), outputs }, variables };
  }

  #selected(select: SelectStmt, columns: readonly Column[], isListed: boolean): Typed {
    const { binding, scope } = this;
    const query = bindQuery(binding, scope, select, { keepUnknown: true });
    this.#checkWidth(query.columns.length, columns, isListed, undefined);
    const values = insertedValues(binding, scope, this.#targets, columns, expressionsOf(query));
    const outputs = columns.map((column, i): Computed => {
      const variable = variableFor(binding, column);
      return { variable, expression: values[i] ?? constantOf(DEFAULT_VALUE, variable.type) };
    });
    const variables = outputs.map(({ variable }) => variable);
    return { query: { type: "project", input: query.node, outputs }, variables };
  }

  /** ON CONFLICT … DO UPDATE SET … WHERE …, over the stored row, the proposed row and the identity of the first. */
  conflict({ targetList = [], whereClause }: OnConflictClause, relation: RangeVar, table: Table): ConflictUpdate {
    const { binding } = this;
    const { scope, row, target } = this.#rowScope(relation, true);
    binding.updatedTables.push(table.oid);
    binding.hasUpsert = true;
    const before = this.scope.tables;
    this.scope.tables = scope.tables;
    const update = this.rowUpdate(table, targetList, [...row, ...identityOf(target)], whereClause);
    this.scope.tables = before;
    this.#use.isRead = true; // the arbiter index reads it
    const checks = [this.policyCheck(table, "update", "conflict") ?? [], barrierChecks(binding, target)].flat();
    if (checks.length === 0) return update;
    // Before WHERE, which could otherwise reveal a hidden row.
    const evaluate: ConflictUpdate["evaluate"] = (stored, execution) =>
      andThen(
        eachInOrder(checks, (check) => check(stored, execution)),
        () => update.evaluate(stored, execution),
      );
    return { ...update, evaluate };
  }

  /** SET and WHERE over rows with the layout `row`, whose names are in the current scope. */
  rowUpdate(table: Table, targetList: readonly Node[], row: readonly Variable[], whereClause?: Node): ConflictUpdate {
    const { binding } = this;
    this.scope.clause = "UPDATE";
    const shared: Computed[] = [];
    const assignments = this.#assignments(table, targetList, shared);
    const condition = bindCondition(binding, this.scope, whereClause, "WHERE");
    const where = condition && rowExpression(binding, condition, row);
    const queries = shared.map(({ expression }) => rowExpression(binding, expression, row));
    const variables = [...row, ...shared.map(({ variable }) => variable)];
    const values = assignments.map(({ expression }) => rowExpression(binding, expression, variables));
    return {
      assigned: assignments.map(({ assigned }) => assigned),
      evaluate: (stored, execution) =>
        andThen(where === undefined || where.evaluate(stored, execution), (isMatch) => {
          if (isMatch !== true) return undefined;
          const over = (all: readonly RowExpression[], input: SqlRow): MaybePromise<SqlRow> =>
            mapInOrder(all, ({ evaluate }) => evaluate(input, execution));
          return andThen(over(queries, stored), (more) => over(values, [...stored, ...more]));
        }),
    };
  }

  /** The arbiters of `ON CONFLICT (…) WHERE …`: indexes with that key, whose predicate the WHERE clause implies. */
  inferred(
    { indexElems = [], whereClause, location }: InferClause,
    relation: RangeVar,
    table: Table,
    candidates: readonly Index[],
  ): readonly Index[] {
    const { binding } = this;
    const { scope, row } = this.#rowScope(relation, false);
    const bind = (node: Node): Expression => binding.binders.expression(binding, scope, node);
    const stored = (expression: StoredExpression): Expression =>
      bindStored(binding.context, expression, row, table.name);
    scope.clause = "index expressions";
    const targetKeys = new Set(
      indexElems.map((node) => keyOf(resolveUnknown(binding, bind(inferredPart(binding, node, location))))),
    );
    scope.clause = "index predicates";
    const conditions = conjunctsOf(whereClause && toBoolean(binding, bind(whereClause), "WHERE"));
    const matching = candidates.filter(({ key }) => {
      const parts = key.flatMap(({ column, expression }) =>
        expression === undefined
          ? row.filter(({ columnNumber }) => columnNumber === column).map((it) => variableOf(it))
          : stored(expression),
      );
      const keys = new Set(parts.map(keyOf));
      return keys.size === targetKeys.size && [...keys].every((it) => targetKeys.has(it));
    });
    const found = matching.filter(({ where }) => where === undefined || implies(conditions, stored(where)));
    const hasParameter = conditions.some((condition) => some(condition, ({ type }) => type === "parameter"));
    if (found.length === 0 && matching.length > 0 && hasParameter)
      throw notSupported("a parameter in the condition that chooses the index of ON CONFLICT");
    return found;
  }

  /**
   * RETURNING of INSERT. The row has the table's columns and then `xmax`, which applications compare with 0 to
   * distinguish inserted rows from rows that ON CONFLICT updated. Its identity comes last.
   */
  returning(list: readonly Node[] | undefined, relation: RangeVar): ReturningRows | undefined {
    const { binding } = this;
    if (list === undefined && this.#view === undefined) return undefined;
    const { scope, row, target } = this.#rowScope(relation, false);
    const xmax = binding.variable("xmax", binding.type("xid"));
    const expression = variableOf(xmax);
    scope.tables = scope.tables.map((table) => ({ ...table, systemColumns: [{ name: "xmax", expression }] }));
    const all = [...row, xmax, ...identityOf(target)];
    return withCheckOptions(binding, target, all, list && returningRows(binding, scope, list, all));
  }

  #rowScope(
    relation: RangeVar,
    hasExcluded: boolean,
  ): { readonly scope: NameScope; readonly row: readonly Variable[]; readonly target: BoundTarget } {
    const { binding } = this;
    const scope = new NameScope(undefined);
    scope.ctes = this.scope.ctes;
    const target = bindTarget(binding, relation, "INSERT", true, this.#use);
    const excluded = hasExcluded
      ? bindTarget(binding, { ...relation, alias: { aliasname: "excluded" } }, "INSERT")
      : undefined;
    // The proposed row has no key yet, and so no system columns.
    scope.tables = [...target.tables, ...(excluded?.tables ?? []).map((it) => ({ ...it, presence: undefined }))];
    return { scope, row: [...target.variables, ...(excluded?.variables ?? [])], target };
  }
}

function operationOf(statement: MergeStmt): RowOperation {
  if ("override" in statement) return "INSERT";
  const types = nodesOf(statement.mergeWhenClauses, "MergeWhenClause").map(({ commandType }) => commandType);
  const first = types.find((it) => it === "CMD_INSERT" || it === "CMD_UPDATE");
  return first === "CMD_INSERT" ? "INSERT" : first !== undefined || "targetList" in statement ? "UPDATE" : "DELETE";
}

/** The rows that the conditions of the views admit. */
export const shownRows = (binding: Binding, levels: BoundTarget["levels"], input: QueryNode): QueryNode =>
  levels.reduce(
    (rows, { view, condition }) =>
      viewRows(binding, view, condition ? { type: "filter", input: rows, condition } : rows),
    input,
  );

/** The key and the stored form of a row. A view with INSTEAD OF triggers has neither. */
const identityOf = ({ node }: BoundTarget): readonly Variable[] =>
  node.type === "scan" ? [node.identity.key, node.identity.stored] : [];

/** RETURNING, ON CONFLICT and WHEN may run after the last row was read, and DEFAULT VALUES reads none. */
function outlivesSource(statement: InsertStmt & UpdateStmt & DeleteStmt & MergeStmt): boolean {
  const { withClause, returningClause, onConflictClause, override, selectStmt } = statement;
  if (override !== undefined && selectStmt === undefined) return true; // only INSERT has `override`
  const names = (withClause?.ctes ?? []).map((node) => as(node, "CommonTableExpr")?.ctename ?? "");
  return names.some((name) => referencesName([returningClause, onConflictClause, statement.mergeWhenClauses], name));
}

function inferredPart(binding: Binding, node: Node, location: number | undefined): Node {
  const { name = "", expr, ordering, nulls_ordering: nulls, collation, opclass } = as(node, "IndexElem") ?? {};
  if (ordering === "SORTBY_ASC" || ordering === "SORTBY_DESC")
    throw binding.error("42P10", "ASC/DESC is not allowed in ON CONFLICT clause", location);
  if (nulls === "SORTBY_NULLS_FIRST" || nulls === "SORTBY_NULLS_LAST")
    throw binding.error("42P10", "NULLS FIRST/LAST is not allowed in ON CONFLICT clause", location);
  if (collation !== undefined || opclass !== undefined)
    throw notSupported("a collation or an operator class in ON CONFLICT");
  return expr ?? { ColumnRef: { fields: [{ String: { sval: name } }] } };
}

interface Assignment {
  readonly assigned: Assigned;
  readonly expression: Expression;
}

interface Typed {
  readonly query: QueryNode;
  readonly variables: readonly Variable[];
}

export function columnsOf(tables: readonly ScopeTable[]): readonly Variable[] {
  const variables = new Map<number, Variable>();
  for (const { columns } of tables) {
    for (const { expression } of columns)
      if (expression.type === "variable") variables.set(expression.variable.id, expression.variable);
  }
  return [...variables.values()];
}

function typeOfColumn(binding: Binding, column: Column): Pick<Variable, "type" | "typmod"> {
  const type = binding.catalog.types.byOid(column.type);
  if (type === undefined) throw new TypeError(`the type ${column.type} of the column ${column.name} is unknown`);
  return { type, typmod: column.typmod };
}

function variableFor(binding: Binding, column: Column): Variable {
  const { type, typmod } = typeOfColumn(binding, column);
  return binding.variable(column.name, type, typmod);
}

/**
 * Coerces the cells of an inserted row to `columns`. Undefined stands for DEFAULT. If `list` names parts of a column,
 * as in `(a[1], a[2])`, their cells are assigned in turn to a null value.
 */
export function insertedValues(
  binding: Binding,
  scope: NameScope,
  list: readonly Node[],
  columns: readonly Column[],
  cells: readonly (Expression | undefined)[],
): readonly (Expression | undefined)[] {
  let values = cells;
  if (list.some((node) => as(node, "ResTarget")?.indirection !== undefined)) {
    const byName = new Map<string, Expression | undefined>();
    const { clause } = scope;
    scope.clause = "VALUES"; // a subscript has no aggregates, window functions or sets
    for (const [i, { name = "", indirection, location }] of nodesOf(list, "ResTarget").entries()) {
      const cell = cells[i];
      if (indirection === undefined) byName.set(name, cell);
      else if (cell === undefined) throw partToDefault(binding, indirection, location);
      else {
        const old = byName.get(name) ?? constantOf(null, typeOfColumn(binding, columns[byName.size] as Column).type);
        byName.set(name, withPart(binding, scope, old, indirection, cell));
      }
    }
    values = [...byName.values()];
    scope.clause = clause;
  }
  return values.map((value, i) => value && assign(binding, value, columns[i] as Column));
}

/** Coerces a value to the column's type and typmod. */
function assign(binding: Binding, e: Expression, column: Column): Expression {
  const { type, typmod } = typeOfColumn(binding, column);
  const coerced = coerce(binding, e, type, { typmod, context: "assignment" });
  if (coerced !== undefined) return coerced;
  const message = `column "${column.name}" is of type ${type.sqlName} but expression is of type ${e.dataType.sqlName}`;
  throw binding.error("42804", message, e.location, {
    hint: "You will need to rewrite or cast the expression.",
    routine: "transformAssignedExpr",
  });
}

/** The target is the first table that SET sees. */
function storedColumn(scope: NameScope, { number }: Column): Expression | undefined {
  const columns = scope.tables[0]?.columns ?? [];
  return columns
    .map(({ expression }) => expression)
    .find((e) => e.type === "variable" && e.variable.columnNumber === number);
}

function joinColumns(
  table: Table,
  { variables, levels }: BoundTarget,
  where: Expression | undefined,
): readonly number[] {
  const own = new Set(variables.map(({ id }) => id));
  const isJoin = (e: Expression): boolean =>
    e.type === "subquery" ? e.kind === "any" || e.kind === "exists" : e.type === "variable" && !own.has(e.variable.id);
  const conditions = [where, ...levels.map(({ condition }) => condition)].flatMap(conjunctsOf);
  const used = variablesInAll(conditions.filter((e) => some(e, isJoin)));
  const numbers = new Set(variables.filter(({ id }) => used.has(id)).map(({ columnNumber }) => columnNumber));
  return table.columns.flatMap(({ number }, position) => (numbers.has(number) ? position : []));
}
