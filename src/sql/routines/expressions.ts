/**
 * The expressions and queries of a PL/pgSQL body.
 *
 * An expression without subqueries becomes a closure whose row is the frame's slots. It runs without a statement and,
 * unless a function that it calls has to wait, without a promise. Any other expression runs as a query. So does one
 * that could not be evaluated again after a change of the catalog (routines/effects-once). In a stable routine, a
 * closure with side effects first verifies the catalog.
 */

import type { Node } from "@pgsql/types";
import { CatalogOutdated } from "../execution/checked-statement.ts";
import { andThen, awaited, type Coroutine, type MaybePromise, runCoroutine } from "../maybe-promise.ts";
import { binders } from "../query/bind/binders.ts";
import { Binding } from "../query/bind/binding.ts";
import { resolveUnknown } from "../query/bind/coercion.ts";
import type { ValueType } from "../query/bind/declared-types.ts";
import { checkNames } from "../query/bind/qualified-names.ts";
import { onlyExpression } from "../query/bind/routine-calls.ts";
import { currentType } from "../query/bind/routine-variables.ts";
import { NameScope } from "../query/bind/scope.ts";
import type { Expression, Variable } from "../query/bound/bound-tree.ts";
import { childrenOf, hasAnyEffects, mapChildren, some, variableOf } from "../query/bound/expression.ts";
import { stepsSpent, withinSteps, workSince } from "../query/bound/planning-steps.ts";
import { expressionPlanner } from "../query/plan-query.ts";
import { rowExpression } from "../query/row-expressions.ts";
import { compileAsync, isAsync } from "../query/run/compile-expression.ts";
import type { AsyncCompute } from "../query/run/compute.ts";
import { SqlError } from "../sql-error.ts";
import { parseSql, shiftOf } from "../syntax/plpgsql/sql-text.ts";
import type { SqlText } from "../syntax/plpgsql/tree.ts";
import { isUnknownType, type SqlType } from "../values/sql-type.ts";
import type { SqlValue } from "../values/sql-value.ts";
import { characterCount } from "../values/text-order.ts";
import { convert, converted } from "./conversions.ts";
import type { Frame, PlanScope } from "./frame.ts";
import { type Guard, inSource, StatementSite, type StatementSource, whileUnchanged } from "./nested-statements.ts";
import { type TypedBody, variablesAt } from "./variables.ts";

export type Evaluate = (frame: Frame) => MaybePromise<SqlValue>;

/** `instanceof` alone is slow for numbers. */
export const isPending = (value: MaybePromise<SqlValue>): value is Promise<SqlValue> =>
  typeof value === "object" && value instanceof Promise;

export interface TypedValue {
  readonly value: SqlValue;
  readonly type: SqlType;
}

export function sourceOf(typed: TypedBody, sql: SqlText): StatementSource {
  const { lead, text, form } = sql;
  const shown = (lead ?? "") + text;
  const what = lead === undefined ? `SQL ${form}` : "PL/pgSQL assignment";
  const shift = shiftOf(sql) + characterCount(lead ?? "");
  const source = { shown, shift, context: `${what} "${shown}"` };
  try {
    const statement = parseSql(sql);
    return {
      ...source,
      statement,
      variables: (frame, guards) => variablesAt(typed, sql, statement.text, frame, guards),
    };
  } catch (error) {
    throw inSource(error, source);
  }
}

/** Compiles a bound expression whose parameters are the frame's slots. */
export function overSlots(binding: Binding, bound: Expression): Evaluate {
  const evaluate = compiled(binding, bound);
  if (!hasAnyEffects(bound)) return evaluate;
  // A later query of a stable routine may find that the catalog has changed, and its caller then repeats the call.
  return (frame) =>
    frame.options.isReadOnly ? andThen(frame.execution.checked.check(), () => evaluate(frame)) : evaluate(frame);
}

function compiled(binding: Binding, bound: Expression): Evaluate {
  if (some(bound, ({ type }) => type === "subquery") || verifiesAfterEffect(bound))
    return withSubqueries(binding, bound);
  // Only the slots that it reads, because a body may have thousands of both expressions and variables.
  const bySlot = new Map<number, Variable>();
  const replace = (e: Expression): Expression => {
    if (e.type !== "parameter") return mapChildren(e, replace);
    const variable = bySlot.get(e.index) ?? binding.variable("", e.dataType, e.typmod);
    bySlot.set(e.index, variable);
    return variableOf(variable);
  };
  const e = replace(bound);
  const positions = new Map(Array.from(bySlot, ([slot, { id }]) => [id, slot]));
  const compute = compileAsync(e, expressionPlanner(binding, []).layout.over(positions));
  return overFrame(compute, isAsync(e));
}

/** Separate, so that the closure does not retain the binding. */
const overFrame = (compute: AsyncCompute, mayCall: boolean): Evaluate =>
  mayCall ? (frame) => calling(frame, compute) : (frame) => compute(frame.slots, frame.runtime);

/** For the subscripts of a target and the arguments of CALL, which are no query of their own. It has one snapshot. */
function withSubqueries(binding: Binding, bound: Expression): Evaluate {
  const { evaluate } = rowExpression(binding, bound, []);
  function* run(frame: Frame): Coroutine<SqlValue> {
    const { isReadOnly, caller } = frame.options;
    frame.leaveProgram();
    if (!isReadOnly) yield* frame.prepareCallers();
    const { setup } = frame.stack.session.runner;
    const execution = setup.execution(
      frame.block,
      frame.scope.catalog,
      frame.slots,
      isReadOnly ? caller?.statement : undefined,
    );
    return yield* awaited(evaluate([], execution));
  }
  return (frame) => runCoroutine(run(frame));
}

/** A function may change the settings or the catalog. */
function calling(frame: Frame, compute: AsyncCompute): MaybePromise<SqlValue> {
  const value = compute(frame.slots, frame.callingRuntime());
  if (value instanceof Promise) return value.finally(() => frame.refresh());
  frame.refresh();
  return value;
}

/**
 * Whether a call that verifies the catalog may follow one with side effects, as in `log_it() + nextval('s')`. A query
 * verifies the catalog before both. A volatile routine retries its own statements.
 */
function verifiesAfterEffect(whole: Expression): boolean {
  let hasEffect = false;
  const visit = (e: Expression): boolean => {
    if (childrenOf(e).some(visit)) return true;
    if (e.type !== "session-call") return false;
    if (hasEffect && e.call.routine?.volatility !== "volatile") return true;
    hasEffect ||= e.call.hasSideEffects === true;
    return false;
  };
  return visit(whole);
}

interface Prepared {
  readonly scope: PlanScope;
  readonly guards: readonly Guard[];
  /** Both are undefined if the expression runs as a query. */
  readonly evaluate: Evaluate | undefined;
  readonly type: SqlType | undefined;
}

export class ExpressionSite {
  readonly #typed: TypedBody;
  readonly #sql: SqlText;
  readonly #to: ValueType | undefined;
  #prepared: Prepared | undefined;
  #query: StatementSite | undefined;

  /** `to`: the type to which `value` converts. */
  constructor(typed: TypedBody, sql: SqlText, to?: ValueType) {
    this.#typed = typed;
    this.#sql = sql;
    this.#to = to;
  }

  value(frame: Frame): MaybePromise<SqlValue> {
    const prepared = this.#current(frame);
    if (prepared === undefined) return this.#valueAfterPause(frame);
    const { evaluate } = prepared;
    if (evaluate === undefined) return andThen(runCoroutine(this.#asQuery(frame)), valueOf);
    const value = evaluate(frame);
    return isPending(value) ? this.#valueLater(frame, value) : value;
  }

  /** Separate, because a function with a closure allocates its variables in each call. */
  #valueLater(frame: Frame, value: Promise<SqlValue>): Promise<SqlValue> {
    return value.catch((error: unknown) => this.#retry(frame, error, () => this.value(frame)));
  }

  typed(frame: Frame): MaybePromise<TypedValue> {
    const prepared = this.#current(frame);
    if (prepared === undefined) return this.#typedAfterPause(frame);
    const { evaluate, type } = prepared;
    if (evaluate === undefined || type === undefined) return runCoroutine(this.#asQuery(frame));
    const value = evaluate(frame);
    if (!(value instanceof Promise)) return { value, type };
    return value.then(
      (known) => ({ value: known, type }),
      (error: unknown) => this.#retry(frame, error, () => this.typed(frame)),
    );
  }

  /** The text form, as RAISE prints it. */
  text(frame: Frame): MaybePromise<string | null> {
    return andThen(this.typed(frame), ({ value, type }) =>
      value === null ? null : type.textOf(value, frame.execution.environment),
    );
  }

  /**
   * `nextval` or a stable function has found that the catalog has changed. A stable routine leaves that to its caller.
   */
  async #retry<T>(frame: Frame, error: unknown, again: () => MaybePromise<T>): Promise<T> {
    if (!(error instanceof CatalogOutdated) || frame.options.isReadOnly) throw error;
    const { session } = frame.stack;
    await session.runner.setup.current(frame.block);
    session.check();
    frame.refresh();
    return await again();
  }

  #valueAfterPause(frame: Frame): MaybePromise<SqlValue> {
    return andThen(frame.spend(0), () => this.value(frame));
  }

  #typedAfterPause(frame: Frame): MaybePromise<TypedValue> {
    return andThen(frame.spend(0), () => this.typed(frame));
  }

  /** Returns undefined if the expression has to be bound, and the time slice is over (routines/compiled-in-slices). */
  #current(frame: Frame): Prepared | undefined {
    const known = this.#prepared;
    if (known?.scope === frame.scope && known.guards.length === 0) return known;
    return this.#checked(frame, known);
  }

  #checked(frame: Frame, known: Prepared | undefined): Prepared | undefined {
    if (known?.scope === frame.scope && known.guards.every((holds) => holds(frame))) return known;
    const { budget } = frame.stack.session;
    if (budget.isDue) return undefined;
    const [{ source }, since] = [this.#site(), stepsSpent()];
    try {
      this.#prepared = withinSteps(() => this.#prepare(frame, source));
    } catch (error) {
      throw inSource(error, source);
    }
    budget.created(BOUND_BYTES, workSince(since));
    return this.#prepared;
  }

  #site(): StatementSite {
    return (this.#query ??= new StatementSite(sourceOf(this.#typed, this.#sql)));
  }

  #prepare(frame: Frame, source: StatementSource): Prepared {
    const { scope } = frame;
    const asQuery = { scope, guards: [], evaluate: undefined, type: undefined };
    const node = onlyExpression(source.statement.node);
    if (node === undefined || hasSubquery(node)) return asQuery;
    frame.stack.session.budget.spend(BINDING_WORK);
    checkNames(source.statement, frame.stack.session.database.name);
    const guards: Guard[] = [];
    const binding = new Binding(
      { ...frame.context, variables: source.variables(frame, guards) },
      source.statement.text,
      binders,
    );
    const names = new NameScope(undefined);
    const e = binders.expression(binding, names, node);
    if (names.aggregates.length + names.groupings.length + names.windows.length + names.sets.length > 0) return asQuery;
    if (some(e, ({ type }) => type === "subquery")) return asQuery;
    const [to, from] = [this.#to && { ...this.#to, type: currentType(binding, this.#to.type) }, e.dataType];
    // As in PostgreSQL, a literal that is not valid for the target has no position.
    const whole = to && converted(binding, isUnknownType(from) ? resolveUnknown(binding, e) : e, to);
    if (verifiesAfterEffect(whole ?? e)) return asQuery;
    const evaluate = overSlots(binding, whole ?? e);
    if (!binding.isReusable) guards.push(whileUnchanged(frame));
    if (to === undefined || whole !== undefined) return { scope, guards, evaluate, type: (whole ?? e).dataType };
    const asRow: Evaluate = (at) => andThen(evaluate(at), (value) => convert(at.execution, value, from, to));
    return { scope, guards, evaluate: asRow, type: to.type };
  }

  *#asQuery(frame: Frame): Coroutine<TypedValue> {
    const { columns = [], rows } = yield* this.#site().run(frame, frame.slots, 2, true);
    const [column] = columns;
    const where = `query: ${this.#site().source.shown}`;
    if (column === undefined || columns.length > 1) {
      const what = this.#sql.lead === undefined ? "query" : "assignment source";
      throw new SqlError("42601", `${what} returned ${columns.length} columns`, { where });
    }
    if (rows.length > 1) throw new SqlError("21000", "query returned more than one row", { where });
    const [value, to] = [rows[0]?.[0] ?? null, this.#to];
    if (to === undefined) return { value, type: column.type };
    return { value: yield* awaited(convert(frame.execution, value, column.type, to)), type: to.type };
  }
}

const BINDING_WORK = 100_000;
/** The tree and the closures of a short expression. */
const BOUND_BYTES = 4_096;

const valueOf = ({ value }: TypedValue): SqlValue => value;

const hasSubquery = (node: Node): boolean => JSON.stringify(node).includes('"SelectStmt":');
