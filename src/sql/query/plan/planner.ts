/**
 * The planner: turns a bound query into a tree of operators.
 *
 * Planning is top-down. Each node passes its required properties to its input: the columns that it reads, the order
 * that it would sort by, and how many rows it will probably take. The input reports whether it delivers that order.
 *
 * Example: `SELECT name FROM users WHERE age > 30 ORDER BY id LIMIT 10`, with `id` as the primary key.
 *   limit    requires 10 rows
 *   sort     requires the order `id`, and passes the 10 on
 *   filter   adds the column `age`, and divides the 10 by the selectivity of `age > 30`
 *   scan     compares the primary key, which has the order and can stop early, with an index on `age`
 * If the scan chooses the primary key, it returns `isOrdered`, and the plan has no Sort operator.
 */
import type { Catalog } from "../../catalog/catalog.ts";
import { spansTables } from "../../catalog/inheritance.ts";
import { leavesOf } from "../../catalog/partitions.ts";
import type { Index, StoredExpression, Table, TableStatistics } from "../../catalog/relation.ts";
import { countersOf, type RelationCounters } from "../../catalog/relation-counters.ts";
import type { SqlEnvironment } from "../../values/sql-environment.ts";
import type { SqlTypes } from "../../values/sql-type.ts";
import type { Binding } from "../bind/binding.ts";
import { bindStored } from "../bind/stored-expressions.ts";
import type { Cte, Expression, QueryNode, SetColumn, SortKey, Variable } from "../bound/bound-tree.ts";
import {
  conjunctsOf,
  dependsOnOrder,
  differsPerCall,
  hasAnyEffects,
  hasSideEffects,
  isVolatile,
  readsSequence,
  substitute,
  variableOf,
  variablesInAll,
} from "../bound/expression.ts";
import { spend } from "../bound/planning-steps.ts";
import { hasLocks, idsOf, inputsOf, variablesOf } from "../bound/query-node.ts";
import { typedFilter, typedProjection } from "../loops/typed-operators.ts";
import { type PlanContext, withoutPrivileges } from "../query-plan.ts";
import { changeOperator } from "../run/change-operator.ts";
import { compile, compileAsync, isAsync } from "../run/compile-expression.ts";
import { evaluatingFirst } from "../run/evaluating-first.ts";
import { lockRows } from "../run/lock-rows.ts";
import { batchRows, type Operator, type OperatorInfo, positionsOf, type Subplan } from "../run/operator.ts";
import { type Frame, RowLayout, Slots } from "../run/row-layout.ts";
import { filter, gathered, oneRow, project, projectAsync, syncValues, values } from "../run/row-operators.ts";
import { distinct, setOperation } from "../run/row-sets.ts";
import { batchScan, type CompiledSet, functionScan, projectSet } from "../run/set-functions.ts";
import { recursiveUnion, sharedScan, withShared, workScan } from "../run/shared-rows.ts";
import { sort } from "../run/sort.ts";
import { shownStatistics } from "./barriers.ts";
import { Cardinality } from "./cardinality.ts";
import { planCorrelatedAggregate, planCorrelatedScan } from "./decorrelate.ts";
import { selectivityOf } from "./estimate.ts";
import { columnComparisons } from "./file-conditions.ts";
import { planAggregate, planWindow } from "./group-plans.ts";
import { hasCorrelatedSubquery } from "./join-graph.ts";
import { hasNoEffects, planJoin } from "./join-plans.ts";
import { compileKeys, planLimit, planSort } from "./order-plans.ts";
import { planTable } from "./partition-plans.ts";
import { type Planned, type Planning, type RequiredProperties, takesAllRows, withColumns } from "./planning.ts";
import { distanceOperands } from "./vector-plans.ts";
import { planVirtualScan } from "./virtual-plans.ts";

export class Planner implements Planning {
  readonly #binding: Binding;
  readonly #context: PlanContext;
  readonly catalog: Catalog;
  readonly isAnalysis: boolean;
  readonly types: SqlTypes;
  readonly slots: Slots = new Slots();
  readonly environment: SqlEnvironment;
  readonly cardinality: Cardinality = new Cardinality(this);
  /** The CTEs and work tables in scope whose rows may change during an execution. */
  readonly #varying = new Set<Cte>();
  /** One entry for each scan of a CTE or work table that has been planned. */
  readonly #scanned: Cte[] = [];
  /** The number of recursive terms around the node that is being planned. */
  #recursionDepth = 0;
  /** The `#reopenTest` of each WITH clause that has been planned. */
  readonly #reopenTests: (() => boolean)[] = [];
  /** The subqueries of the nodes that are being planned, the innermost node's last. */
  readonly #subplans: Subplan[] = [];
  /** The number of those nodes. */
  #depth = 0;

  constructor(binding: Binding) {
    const { context } = binding;
    this.#binding = binding;
    this.#context = context;
    this.catalog = context.catalog;
    this.isAnalysis = (context.onRelation ?? context.definition?.recorder ?? context.onStar) !== undefined;
    this.types = context.catalog.types;
    this.environment = context.environment;
  }

  /** An expression may be bound after its planner was created. */
  get hasBarrier(): boolean {
    return this.#binding.hasBarrier;
  }

  get hasBarrierView(): boolean {
    return this.#binding.hasBarrierView;
  }

  readonly planInner = (node: QueryNode, frame: Frame, expression: Expression): Operator => {
    const { operator } = this.plan(node, { needed: idsOf(variablesOf(node)), frame });
    if (this.#depth > 0) this.#subplans.push({ expression, operator, frame });
    else this.#context.onSubplan?.({ expression, operator, frame });
    return operator;
  };

  layoutOf(operator: { readonly variables: readonly Variable[] }, frame: Frame | undefined): RowLayout {
    spend(10 + 2 * operator.variables.length);
    return new RowLayout(positionsOf(operator.variables), { slots: this.slots, frame, planInner: this.planInner });
  }

  bindStored(stored: StoredExpression, columns: readonly Variable[], tableName: string): Expression {
    return bindStored(withoutPrivileges(this.#context), stored, columns, tableName);
  }

  describe(
    title: string,
    inputs: readonly Operator[],
    rows: number,
    cost: number,
    details: OperatorInfo["details"] = [],
  ): OperatorInfo {
    const inputCost = inputs.reduce((sum, { info }) => sum + info.cost, 0);
    return { title, inputs, rows: Math.max(1, Math.round(rows)), cost: inputCost + cost, details };
  }

  readonly tableOf = (oid: number): Table | undefined => {
    const relation = oid === 0 ? undefined : this.#context.catalog.relationOf(oid);
    return relation?.kind === "table" ? relation : undefined;
  };

  statisticsOf(table: Table): TableStatistics | undefined {
    if (spansTables(table)) {
      const all = leavesOf(this.catalog, table).flatMap((leaf) => this.statisticsOf(leaf) ?? []);
      const sum = (field: "rowCount" | "bytes"): number => all.reduce((total, it) => total + it[field], 0);
      return all.length === 0 ? undefined : { rowCount: sum("rowCount"), bytes: sum("bytes"), columns: [] };
    }
    // A table that was empty is usually about to be filled.
    const statistics = this.#context.statistics?.tables.get(table.rows.storage);
    if (statistics === undefined || statistics.rowCount === 0) return undefined;
    return shownStatistics(this.#context, table, statistics, this.hasBarrierView);
  }

  scannableIndexes({ indexes }: Table): readonly Index[] {
    const { unscannableIndexes } = this.#context;
    return indexes.filter(({ state, storage }) => state === "public" && unscannableIndexes?.has(storage) !== true);
  }

  countersOf({ oid }: Table | Index): RelationCounters {
    return countersOf(this.#context, oid);
  }

  selectivityOf(condition: Expression): number {
    return selectivityOf(condition, this);
  }

  sorted(input: Operator, keys: readonly SortKey[], { frame, limit }: RequiredProperties): Operator {
    const { rows } = input.info;
    const info = this.describe("Sort", [input], rows, rows * Math.log2(rows + 1) * 0.02, [["Sort Key", keys]]);
    return sort(input, compileKeys(keys, this.layoutOf(input, frame)), limit, info);
  }

  plan(node: QueryNode, required: RequiredProperties): Planned {
    const before = this.#subplans.length;
    this.#depth++;
    const planned = this.#plan(node, required);
    this.#depth--;
    const { info } = planned.operator;
    if (this.#subplans.length > before) info.subplans = [...(info.subplans ?? []), ...this.#subplans.splice(before)];
    const source = node.type === "filter" && node.input.type === "scan" ? node.input : node;
    if (!("operands" in source)) return planned;
    // barrier/operands-first
    const layout = this.layoutOf({ variables: [] }, required.frame);
    const operands = source.operands.map((e) => compile(e, layout));
    return { ...planned, operator: evaluatingFirst(planned.operator, operands) };
  }

  #plan(node: QueryNode, required: RequiredProperties): Planned {
    const { needed, frame, order, rowGoal, goalFactor } = required;
    switch (node.type) {
      case "one-row":
        return { operator: oneRow(this.describe("Result", [], 1, 0.01)), isOrdered: true };
      case "scan":
        return planTable(this, node, [], required);
      case "virtual-scan":
        return planVirtualScan(this, node, [], required);
      case "filter":
        return this.#filter(node, required);
      case "values":
        return this.#values(node, required);
      case "functions":
        return this.#functionScan(node, required);
      case "project":
        return this.#project(node, required);
      case "project-set":
        return this.#projectSet(node, required);
      case "join":
        return planJoin(this, node, required);
      case "aggregate":
        return plain(planCorrelatedAggregate(this, node, required, (...args) => planAggregate(this, ...args)));
      case "window":
        return plain(planWindow(this, node, required));
      case "sort":
        return planSort(this, node, required);
      case "distinct": {
        const on = node.on ?? variablesOf(node.input).map((variable) => variableOf(variable));
        const input = this.plan(node.input, { needed: withColumns(needed, on), frame, order, rowGoal, goalFactor });
        return { operator: this.unique(input.operator, on, frame), isOrdered: input.isOrdered };
      }
      case "limit":
        return node.isBarrier === true ? this.plan(node.input, required) : planLimit(this, node, required);
      case "set-operation":
        return this.#setOperation(node, required);
      case "with":
        return this.#with(node, required);
      case "cte-scan": {
        frame?.addShared(node.cte);
        this.#scanned.push(node.cte);
        const title = `${node.isWorkTable ? "WorkTable" : "CTE"} Scan on ${node.cte.name}`;
        const info = this.describe(title, [], this.cardinality.rowsOf(node), 1);
        return plain((node.isWorkTable ? workScan : sharedScan)(node.cte, node.variables, info));
      }
      case "recursive-union":
        return this.#recursiveUnion(node, required);
      case "lock":
        return this.#lock(node, required);
    }
  }

  /** Projects exactly these variables, in this order, for consumers that read columns by position. */
  ordered(operator: Operator, variables: readonly Variable[]): Operator {
    const isSame =
      operator.variables.length === variables.length &&
      variables.every(({ id }, i) => operator.variables[i]?.id === id);
    if (isSame) return operator;
    const layout = this.layoutOf(operator, undefined);
    const outputs = variables.map((variable) => variableOf(variable));
    const computes = outputs.map((e) => compile(e, layout));
    return typedProjection(project(operator, variables, computes, operator.info), operator, outputs, layout);
  }

  filtered(input: Operator, condition: Expression, frame: Frame | undefined, mayReadAhead = false): Operator {
    const layout = this.layoutOf(input, frame);
    const compute = compileAsync(condition, layout);
    const rows = input.info.rows * this.selectivityOf(condition);
    const info = this.describe("Filter", [input], rows, input.info.rows * 0.01, [["Filter", [condition]]]);
    const traits = { isAsync: isAsync(condition), hasSideEffects: hasSideEffects(condition) };
    const gathers = mayReadAhead && !traits.hasSideEffects && hasCorrelatedSubquery(condition, idsOf(input.variables));
    const overRows = (rows: Operator): Operator => filter(gathers ? gathered(rows) : rows, compute, traits, info);
    return typedFilter(overRows, input, condition, layout);
  }

  unique(input: Operator, on: readonly Expression[], frame: Frame | undefined): Operator {
    const layout = this.layoutOf(input, frame);
    return distinct(
      input,
      on.map((e) => compile(e, layout)),
      on.map(({ dataType }) => dataType),
      this.describe("Unique", [input], input.info.rows * 0.5, input.info.rows * 0.02),
    );
  }

  #filter(node: QueryNode & { readonly type: "filter" }, required: RequiredProperties): Planned {
    const { needed, frame, order, rowGoal } = required;
    const { input: scan } = node;
    if (scan.type === "virtual-scan") return planVirtualScan(this, scan, conjunctsOf(node.condition), required);
    if (scan.type === "scan") {
      return planCorrelatedScan(this, node, required, ({ condition }, properties) =>
        planTable(this, scan, conjunctsOf(condition), properties),
      );
    }
    const properties = {
      needed: withColumns(needed, [node.condition]),
      frame,
      order,
      rowGoal: rowGoal === undefined ? undefined : rowGoal / this.selectivityOf(node.condition),
      goalFactor: required.goalFactor,
    };
    const { operator, isOrdered } =
      scan.type === "functions" ? this.#functionScan(scan, properties, node.condition) : this.plan(scan, properties);
    const mayReadAhead = isAsync(node.condition) && takesAllRows(required, isOrdered) && hasNoEffects(node.input);
    return { operator: this.filtered(operator, node.condition, frame, mayReadAhead), isOrdered };
  }

  #values(node: QueryNode & { readonly type: "values" }, { frame }: RequiredProperties): Planned {
    const layout = this.layoutOf({ variables: [] }, frame);
    const { rows, variables } = node;
    const info = this.describe("Values Scan", [], rows.length, rows.length * 0.01);
    if (rows.length <= batchRows && !rows.some((row) => row.some(isAsync))) {
      const computes = rows.map((row) => row.map((e) => compile(e, layout)));
      return plain(syncValues(variables, computes, info));
    }
    const computes = rows.map((row) => row.map((e) => compileAsync(e, layout)));
    // Each row has its own subqueries.
    const hasEffects = rows.some((row) => row.some(hasAnyEffects) || row.some(readsSequence));
    return plain(values(variables, computes, info, hasEffects));
  }

  /** Calls `plan`, and reports whether its result reads neither an outer variable nor rows that may change. */
  #withInvariance<T>(frame: Frame | undefined, plan: () => T): readonly [planned: T, isInvariant: boolean] {
    const [references, scanCount] = [frame?.references, this.#scanned.length];
    const planned = plan();
    const readsVarying = this.#scanned.slice(scanCount).some((cte) => this.#varying.has(cte));
    return [planned, frame?.references === references && !readsVarying];
  }

  /** Whether the node that is being planned may be opened more than once. The answer is known only after planning. */
  #reopenTest(frame: Frame | undefined): () => boolean {
    const [isInRecursion, varying] = [this.#recursionDepth > 0, [...this.#varying]];
    if (isInRecursion || frame === undefined) return () => isInRecursion;
    return () => !frame.isUncorrelated || varying.some((cte) => frame.shared.has(cte));
  }

  #functionScan(
    node: QueryNode & { readonly type: "functions" },
    { needed, frame }: RequiredProperties,
    condition?: Expression,
  ): Planned {
    const layout = this.layoutOf({ variables: [] }, frame);
    const mayReopen = this.#reopenTest(frame);
    // As in PostgreSQL, a rescan repeats only the calls whose arguments depend on it, also within ROWS FROM.
    const sets = node.functions.map((set): CompiledSet => {
      const [args, isInvariant] = this.#withInvariance(frame, () => set.args.map((arg) => compileAsync(arg, layout)));
      const isObservable = set.sessionRows !== undefined || set.args.some(isVolatile);
      return { set, args, isKept: isInvariant && isObservable ? mayReopen : undefined };
    });
    const name = node.functions.map(({ call }) => call.name).join(", ");
    const title = `Function Scan on ${name}${node.alias === "" || node.alias === name ? "" : ` ${node.alias}`}`;
    const info = this.describe(title, [], this.cardinality.rowsOf(node), 1);
    if (sets[0]?.set.batches !== undefined) {
      const found = columnComparisons(sets[0].set.variables, conjunctsOf(condition));
      const comparisons = found.map((one) => ({ ...one, type: one.value.dataType, value: compile(one.value, layout) }));
      return plain(batchScan(sets[0], needed, comparisons, info));
    }
    return plain(functionScan(sets, variablesOf(node), node.ordinality !== undefined, info));
  }

  #projectSet(node: QueryNode & { readonly type: "project-set" }, { needed, frame }: RequiredProperties): Planned {
    const args = node.sets.flatMap((set) => set.args);
    const input = this.plan(node.input, { needed: withColumns(needed, args), frame }).operator;
    const layout = this.layoutOf(input, frame);
    const sets = node.sets.map((set): CompiledSet => ({ set, args: set.args.map((arg) => compileAsync(arg, layout)) }));
    const variables = [...input.variables, ...node.sets.flatMap((set) => set.variables)];
    const info = this.describe("ProjectSet", [input], input.info.rows * 10, input.info.rows * 0.1);
    return plain(projectSet(input, sets, variables, info));
  }

  /** Plans one input of a set operation, and finds the result columns in its rows. */
  #side(node: QueryNode, variables: readonly Variable[], frame: Frame | undefined): [Operator, readonly number[]] {
    const { operator } = this.plan(node, { needed: idsOf(variables), frame });
    return [operator, positionsIn(operator, variables)];
  }

  #setOperation(node: QueryNode & { readonly type: "set-operation" }, { frame }: RequiredProperties): Planned {
    const { operation, isAll, columns } = node;
    const [left, leftAt] = this.#side(node.left, sideOf(columns, "left"), frame);
    const [right, rightAt] = this.#side(node.right, sideOf(columns, "right"), frame);
    const setOp = `SetOp ${operation === "except" ? "Except" : "Intersect"}${isAll ? " All" : ""}`;
    const name = operation !== "union" ? setOp : isAll ? "Append" : "Union";
    const info = this.describe(name, [left, right], left.info.rows + right.info.rows, 0.01);
    const variables = sideOf(columns, "variable");
    return plain(setOperation({ operation, isAll, left, right, leftAt, rightAt, variables, info }));
  }

  #with(node: QueryNode & { readonly type: "with" }, required: RequiredProperties): Planned {
    const { frame } = required;
    const testCount = this.#reopenTests.push(this.#reopenTest(frame));
    const isKept = (): boolean => tests.some((mayReopen) => mayReopen());
    const queries = node.ctes.flatMap((cte) => {
      const { query, variables } = cte;
      if (query === undefined) return [];
      const rowGoal = hasLocks(query) && hasLimit(node.input) ? 1 : undefined;
      const [{ operator }, isInvariant] = this.#withInvariance(frame, () =>
        this.plan(query, { needed: idsOf(variables), frame, rowGoal }),
      );
      if (!isInvariant) this.#varying.add(cte); // a CTE reads only earlier ones
      const mayKeep = isInvariant && (frame !== undefined || this.#recursionDepth > 0);
      return [{ cte, operator: this.ordered(operator, variables), isKept: mayKeep ? isKept : undefined }];
    });
    const input = this.plan(node.input, required);
    // With those of nested WITH clauses, whose kept CTEs may read these.
    const tests = this.#reopenTests.slice(testCount - 1);
    for (const { cte } of queries) {
      frame?.removeShared(cte);
      this.#varying.delete(cte);
    }
    const changes = node.changes.map((change) => ({ ...change, operator: changeOperator(change.plan.description) }));
    const inputs = [input, ...queries, ...changes].map(({ operator }) => operator);
    const details = [...queries, ...changes].map(({ cte }) => ["CTE", cte.name] as const);
    const info = this.describe("With", inputs, input.operator.info.rows, 0, details);
    return { operator: withShared(input.operator, queries, { ...node, changes }, info), isOrdered: input.isOrdered };
  }

  #recursiveUnion(node: QueryNode & { readonly type: "recursive-union" }, { frame }: RequiredProperties): Planned {
    const { cte, isAll, columns } = node;
    const [start, startAt] = this.#side(node.start, sideOf(columns, "left"), frame);
    this.#varying.add(cte);
    this.#recursionDepth++;
    const [step, stepAt] = this.#side(node.step, sideOf(columns, "right"), frame);
    this.#recursionDepth--;
    this.#varying.delete(cte);
    frame?.removeShared(cte);
    const info = this.describe("Recursive Union", [start, step], start.info.rows * 10, 1);
    const variables = sideOf(columns, "variable");
    return plain(recursiveUnion({ cte, isAll, start, step, startAt, stepAt, variables, info }));
  }

  #lock(node: QueryNode & { readonly type: "lock" }, required: RequiredProperties): Planned {
    const { needed, frame, order, rowGoal } = required;
    const input = this.plan(node.input, {
      ...required,
      needed: new Set([...needed, ...node.locks.map(({ key }) => key.id)]),
      limit: undefined,
    });
    const info = this.describe("LockRows", [input.operator], input.operator.info.rows, input.operator.info.rows * 0.1);
    // a parent that sorts the rows may need any of them
    const isStreamed = order === undefined || input.isOrdered;
    const limit = isStreamed ? required.limit : undefined;
    const mayStop = isStreamed && limit === undefined && rowGoal !== undefined;
    const options = { catalog: this.catalog, limit, mayStop, isRepeated: frame !== undefined };
    return { operator: lockRows(input.operator, node.locks, options, info), isOrdered: input.isOrdered };
  }

  #project(node: QueryNode & { readonly type: "project" }, required: RequiredProperties): Planned {
    const outputs = node.outputs.filter(
      ({ variable, expression }) =>
        required.needed.has(variable.id) || isVolatile(expression) || differsPerCall(expression),
    );
    const computed = new Map(outputs.map(({ variable, expression }) => [variable.id, expression]));
    // translates an order on output columns into an order on their source expressions
    const order = required.order?.map((key) => ({
      ...key,
      expression:
        key.expression.type === "variable"
          ? (computed.get(key.expression.variable.id) ?? key.expression)
          : distanceOperands(key.expression) === undefined
            ? key.expression
            : substitute(key.expression, computed), // a scan evaluates its operands
    }));
    const expressions = outputs.map(({ expression }) => expression);
    const needed = variablesInAll(expressions);
    // `ORDER BY random()` is only evaluated here, so the input cannot know the order or which rows come first
    const isKnown = order?.some(({ expression }) => isVolatile(expression)) !== true;
    const { limit, rowGoal, goalFactor } = required;
    const inherited = isKnown ? { order, limit, rowGoal, goalFactor } : {};
    const input = this.plan(node.input, { needed, frame: required.frame, ...inherited });
    const isOrdered = isKnown && input.isOrdered;
    const variables = outputs.map(({ variable }) => variable);
    const layout = this.layoutOf(input.operator, required.frame);
    const { info } = input.operator; // as in PostgreSQL's plans, a projection has no line of its own
    // the projection only renames columns
    const isSame =
      expressions.length === input.operator.variables.length &&
      expressions.every((e, i) => e.type === "variable" && e.variable.id === input.operator.variables[i]?.id);
    if (isSame) return { operator: { ...input.operator, variables }, isOrdered };
    if (!expressions.some(isAsync)) {
      const computes = expressions.map((e) => compile(e, layout));
      const projection = project(input.operator, variables, computes, info);
      return { operator: typedProjection(projection, input.operator, expressions, layout), isOrdered };
    }
    const computes = expressions.map((e) => compileAsync(e, layout));
    const hasEffects = node.input.type !== "one-row" && expressions.some(dependsOnOrder);
    return { operator: projectAsync(input.operator, variables, computes, info, hasEffects), isOrdered };
  }
}

const plain = (operator: Operator): Planned => ({ operator, isOrdered: false });

const hasLimit = (node: QueryNode): boolean =>
  (node.type === "limit" && node.isBarrier !== true) || inputsOf(node).some(hasLimit);

const sideOf = (columns: readonly SetColumn[], side: keyof SetColumn): readonly Variable[] =>
  columns.map((column) => column[side]);

function positionsIn(operator: Operator, variables: readonly Variable[]): readonly number[] {
  const positions = positionsOf(operator.variables);
  return variables.map(({ id, name }) => {
    const position = positions.get(id);
    if (position === undefined) throw new TypeError(`Cannot find the column ${name}: the plan does not output it`);
    return position;
  });
}
