/**
 * The triggers of one table or view, planned for one statement. BEFORE and INSTEAD OF triggers fire immediately. AFTER
 * triggers are queued in `trigger-events.ts`.
 * Source  PostgreSQL 15, chapter 39 of its documentation.
 *
 * trigger/once-per-statement. The statement-level triggers of a relation fire once for each operation, even if the
 *     statement has several parts that perform it.
 */

import type { Table, View } from "../catalog/relation.ts";
import { isEnabled, type RowOperation, type Trigger, type TriggerOperation } from "../catalog/trigger.ts";
import { andThen, awaited, type Coroutine, type MaybePromise, runCoroutine } from "../maybe-promise.ts";
import type { PlanContext, RowExpression } from "../query/query-plan.ts";
import { planStoredExpression } from "../query/table-expressions.ts";
import type { SqlRow } from "../values/sql-row.ts";
import { compareText } from "../values/text-order.ts";
import { type ChangeExecution, changing } from "./change-execution.ts";
import type { ChangeRun } from "./planned-change.ts";
import { planTriggerCondition } from "./trigger-condition.ts";
import { type Firing, type TriggerEvent, TriggerEvents } from "./trigger-events.ts";
import { mayRunSql, type TriggerFunction, triggerFunction } from "./trigger-functions.ts";

interface PlannedTrigger {
  readonly trigger: Trigger;
  readonly condition: RowExpression | undefined;
  readonly call: TriggerFunction;
}

/** The triggers with one timing, level and operation, in the order of their names. */
interface TriggerList extends Firing {
  readonly planned: readonly PlannedTrigger[];
}

type Lists = Readonly<Record<TriggerOperation, TriggerList>>;

/** A relation whose transition tables receive the rows. `positions`: where a row of a partition has its columns. */
interface Capturer {
  readonly relation: Table | View;
  readonly positions: readonly number[] | undefined;
}

export class RelationTriggers {
  /** A BEFORE ROW trigger may read the table, so the statement must not hold back its writes in a stream. */
  readonly mayRunSql: boolean;
  /** There are statement-level triggers or transition tables. */
  readonly hasStatementWork: boolean;
  readonly #relation: Table | View;
  readonly #beforeRow: Lists;
  readonly #afterRow: Lists;
  readonly #beforeStatement: Lists;
  readonly #afterStatement: Lists;
  readonly #capturer: Capturer | undefined;
  readonly #generated: readonly number[];
  readonly #nulls: SqlRow;

  /**
   * `assigned`: the names of the columns that the statement updates. `target`: the relation that it names, of which
   * `relation` may be a partition. undefined: the relation needs no triggers.
   */
  static of(
    context: PlanContext,
    relation: Table | View,
    assigned: readonly string[] = [],
    target: Table | View = relation,
  ): RelationTriggers | undefined {
    const capturer = capturerOf(relation, target);
    if ((relation.triggers?.length ?? 0) === 0 && capturer === undefined) return undefined;
    return new RelationTriggers(context, relation, assigned, capturer);
  }

  private constructor(
    context: PlanContext,
    relation: Table | View,
    assigned: readonly string[],
    capturer: Capturer | undefined,
  ) {
    const updated = updatedColumns(context, relation, assigned);
    const planned = (relation.triggers ?? [])
      .filter(({ enabled }) => enabled !== "disabled")
      .map((trigger) => ({
        trigger,
        condition: planTriggerCondition(context, relation, trigger),
        call: triggerFunction(context, relation, trigger, updated),
      }))
      .sort((a, b) => compareText(a.trigger.name, b.trigger.name));
    const listsOf = (isAfter: boolean, level: Trigger["level"]): Lists => {
      const list = (operation: TriggerOperation): TriggerList => {
        const found = planned.filter(
          ({ trigger }) =>
            (trigger.timing === "AFTER") === isAfter &&
            trigger.level === level &&
            trigger.operations.includes(operation) &&
            (operation !== "UPDATE" || trigger.columns.length === 0 || trigger.columns.some((it) => updated.has(it))),
        );
        return { relation, operation, planned: found, triggers: found.map(({ trigger }) => trigger) };
      };
      return { INSERT: list("INSERT"), UPDATE: list("UPDATE"), DELETE: list("DELETE"), TRUNCATE: list("TRUNCATE") };
    };
    this.#relation = relation;
    this.#beforeRow = listsOf(false, "ROW");
    this.#afterRow = listsOf(true, "ROW");
    this.#beforeStatement = listsOf(false, "STATEMENT");
    this.#afterStatement = listsOf(true, "STATEMENT");
    this.#capturer = capturer;
    this.#generated = relation.columns.flatMap((column, i) => ("generated" in column ? i : []));
    this.#nulls = relation.columns.map(() => null);
    this.hasStatementWork = capturer !== undefined || planned.some(({ trigger }) => trigger.level === "STATEMENT");
    this.mayRunSql = planned.some(
      ({ trigger }) => trigger.timing === "BEFORE" && trigger.level === "ROW" && mayRunSql(context, trigger),
    );
  }

  /** Whether the statement has to pass each row of this operation to `afterRow`. */
  watches(operation: RowOperation): boolean {
    return this.#afterRow[operation].planned.length > 0 || this.#capturer !== undefined;
  }

  /** Fires the BEFORE STATEMENT triggers, and queues the AFTER STATEMENT ones. */
  begin(operations: readonly TriggerOperation[], execution: ChangeExecution): MaybePromise<void> {
    return runCoroutine(this.#begin(operations, execution));
  }

  *#begin(operations: readonly TriggerOperation[], execution: ChangeExecution): Coroutine<void> {
    const relation = this.#relation;
    const events = (execution.work.triggers ??= new TriggerEvents(execution.environment));
    for (const operation of operations.toReversed()) {
      const all = [...this.#afterRow[operation].triggers, ...this.#afterStatement[operation].triggers];
      const firing = yield* this.#firing(this.#afterStatement[operation], undefined, undefined, execution);
      const known = events.statement({ relation, operation });
      // Another part of the statement may update other columns.
      if (known !== undefined) known.firing = union(known.firing, firing);
      const oldRows = all.some(({ oldTable }) => oldTable !== undefined) ? [] : undefined;
      const newRows = all.some(({ newTable }) => newTable !== undefined) ? [] : undefined;
      if (known === undefined) events.addStatement({ firing, oldRows, newRows });
    }
    for (const operation of operations) {
      const list = this.#beforeStatement[operation];
      for (const { trigger, call } of list.planned) {
        const fired = (execution.work.firedBefore ??= new Set());
        if (fired.has(`${trigger.oid} ${operation}`)) continue; // trigger/once-per-statement
        fired.add(`${trigger.oid} ${operation}`);
        const { triggers } = yield* this.#firing(list, undefined, undefined, execution);
        if (triggers.includes(trigger)) yield* awaited(call({ firing: list }, execution));
      }
    }
  }

  /**
   * Fires the BEFORE ROW or INSTEAD OF triggers. Returns the row to write, or for DELETE the old one. undefined: a
   * trigger has skipped the row. Synchronous unless a trigger has to wait.
   */
  beforeRow(
    operation: RowOperation,
    old: SqlRow | undefined,
    row: SqlRow | undefined,
    execution: ChangeExecution,
  ): MaybePromise<SqlRow | undefined> {
    const firing = this.#beforeRow[operation];
    if (firing.planned.length === 0) return row ?? old;
    const hidden = this.#generated;
    const shown = hidden.length === 0 ? row : row?.map((value, i) => (hidden.includes(i) ? null : value));
    return this.#fireFrom(0, firing, { firing, old, new: shown }, execution);
  }

  #fireFrom(
    start: number,
    list: TriggerList,
    first: TriggerEvent,
    execution: ChangeExecution,
  ): MaybePromise<SqlRow | undefined> {
    let event: TriggerEvent | undefined = first;
    for (let i = start; i < list.planned.length; i++) {
      const current: TriggerEvent = event;
      const result = this.#fire(list.planned[i] as PlannedTrigger, current, execution); // in bounds
      if (result instanceof Promise) {
        return result.then((row) => {
          const next = withResult(current, row);
          return next && this.#fireFrom(i + 1, list, next, execution);
        });
      }
      event = withResult(current, result);
      if (event === undefined) return undefined;
    }
    return event.new ?? event.old;
  }

  /** undefined: the trigger does not apply. */
  #fire(
    planned: PlannedTrigger,
    event: TriggerEvent,
    execution: ChangeExecution,
  ): MaybePromise<SqlRow | null | undefined> {
    const applies = this.#applies(planned, event.old, event.new, execution);
    if (applies instanceof Promise)
      return applies.then((isTrue) => (isTrue ? planned.call(event, execution) : undefined));
    return applies ? planned.call(event, execution) : undefined;
  }

  #applies(
    { trigger, condition }: PlannedTrigger,
    old: SqlRow | undefined,
    row: SqlRow | undefined,
    execution: ChangeExecution,
  ): MaybePromise<boolean> {
    if (!isEnabled(trigger, execution.session.isReplica)) return false;
    if (condition === undefined) return true;
    const rows = [...(old ?? this.#nulls), ...(row ?? this.#nulls)];
    return andThen(condition.evaluate(rows, execution), (value) => value === true);
  }

  /** Returns those triggers of the list that apply to these rows. */
  *#firing(
    list: TriggerList,
    old: SqlRow | undefined,
    row: SqlRow | undefined,
    execution: ChangeExecution,
  ): Coroutine<Firing> {
    const triggers: Trigger[] = [];
    for (const planned of list.planned) {
      const applies = this.#applies(planned, old, row, execution);
      if (applies instanceof Promise ? yield* awaited(applies) : applies) triggers.push(planned.trigger);
    }
    return triggers.length === list.triggers.length
      ? list
      : { relation: list.relation, operation: list.operation, triggers };
  }

  /** Adds a written row to the transition tables. */
  capture(operation: RowOperation, old: SqlRow | undefined, row: SqlRow | undefined, { work }: ChangeExecution): void {
    if (this.#capturer === undefined) return;
    const { relation, positions } = this.#capturer;
    const tables = work.triggers?.statement({ relation, operation });
    work.triggers?.capture(tables?.oldRows, reordered(old, positions));
    work.triggers?.capture(tables?.newRows, reordered(row, positions));
  }

  /**
   * Queues the AFTER ROW triggers for a written row, and adds it to the transition tables. `isMoved`: the row leaves or
   * enters a partition, which for transition tables is only an update.
   */
  afterRow(
    operation: RowOperation,
    old: SqlRow | undefined,
    row: SqlRow | undefined,
    execution: ChangeExecution,
    isMoved = false,
  ): MaybePromise<void> {
    if (!this.watches(operation)) return;
    const events = (execution.work.triggers ??= new TriggerEvents(execution.environment));
    if (!isMoved) this.capture(operation, old, row, execution);
    return andThen(runCoroutine(this.#firing(this.#afterRow[operation], old, row, execution)), (firing) => {
      if (firing.triggers.length === 0) return undefined;
      const bytes = events.addRow({ firing, old, new: row });
      if (bytes < execution.session.batchSizes.sortBytes) return undefined;
      return events.spill(execution.statement.large.files.shared);
    });
  }
}

/** Adds the statement-level triggers to the run of a statement. */
export function withStatementTriggers(
  triggers: RelationTriggers | undefined,
  operations: readonly RowOperation[],
  run: ChangeRun,
): ChangeRun {
  if (triggers?.hasStatementWork !== true) return run;
  return (execution, emit) => andThen(triggers.begin(operations, changing(execution)), () => run(execution, emit));
}

/** The event for the next trigger. undefined: the row is skipped. */
function withResult(event: TriggerEvent, result: SqlRow | null | undefined): TriggerEvent | undefined {
  if (result === null) return undefined;
  return result === undefined || event.new === undefined
    ? event
    : { firing: event.firing, old: event.old, new: result };
}

const reordered = (row: SqlRow | undefined, positions: readonly number[] | undefined): SqlRow | undefined =>
  row === undefined || positions === undefined ? row : positions.map((at) => row[at] ?? null);

const union = (a: Firing, b: Firing): Firing => ({ ...a, triggers: [...new Set([...a.triggers, ...b.triggers])] });

/** Only the relation that a statement names gets its rows, even if another part of the statement writes a partition. */
function capturerOf(own: Table | View, relation: Table | View): Capturer | undefined {
  if (relation.triggers?.some(({ oldTable, newTable }) => (oldTable ?? newTable) !== undefined) !== true)
    return undefined;
  const positions = relation.columns.map(({ name }) => own.columns.findIndex((column) => column.name === name));
  return { relation, positions: relation === own ? undefined : positions };
}

/** For UPDATE OF: the assigned columns, and the generated columns that depend on them. */
function updatedColumns(
  context: PlanContext,
  relation: Table | View,
  assigned: readonly string[],
): ReadonlySet<number> {
  const numbers = relation.columns.flatMap(({ name, number }) => (assigned.includes(name) ? number : []));
  if (relation.kind !== "table" || numbers.length === 0) return new Set(numbers);
  const mayChangeAny = relation.triggers?.some(
    ({ timing, level, operations }) => timing === "BEFORE" && level === "ROW" && operations.includes("UPDATE"),
  );
  const generated = relation.columns.filter(({ generated: expression }) => {
    if (expression === undefined) return false;
    const { columns } = planStoredExpression(context, relation, expression, { clause: "UPDATE" });
    return mayChangeAny === true || columns.some((number) => numbers.includes(number));
  });
  return new Set([...numbers, ...generated.map(({ number }) => number)]);
}
