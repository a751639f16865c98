/**
 * Runs the SQL statements of a routine. Each place in a body keeps its plan, which all sessions share.
 * Source  PostgreSQL 15, section 38.7 of its documentation, for the snapshots.
 *
 * routines/snapshots. Each statement of a volatile routine has a new snapshot, and is retried alone. The queries of a
 *     stable or immutable routine use the snapshot of the calling statement, and it cannot write.
 */

import type { CatalogVersion } from "../catalog/catalog-version.ts";
import type { StoredExpression } from "../catalog/relation.ts";
import { isDdl, nameOfDdl } from "../ddl/run-ddl.ts";
import { CatalogOutdated } from "../execution/checked-statement.ts";
import { isPlannable, planStatement } from "../execution/planned-statement.ts";
import type { NestedPlan, NestedPrograms, SessionExecution } from "../execution/session-context.ts";
import { StatementAttempts } from "../execution/statement-attempts.ts";
import { checkStatement } from "../execution/statement-permissions.ts";
import { afterWrites, isRetryable } from "../execution/statement-setup.ts";
import { awaited, type Coroutine } from "../maybe-promise.ts";
import type { RoutineVariables } from "../query/bind/binding.ts";
import { checkNames } from "../query/bind/qualified-names.ts";
import { stepsSpent, workSince } from "../query/bound/planning-steps.ts";
import { forStored, type QueryPlan, type QueryRows } from "../query/query-plan.ts";
import { SqlError } from "../sql-error.ts";
import { inMemoryRows, type StatementRun } from "../state/portal.ts";
import { afterPending, stopProgram } from "../storage/point-reads.ts";
import { tagOf } from "../syntax/node-tag.ts";
import type { ParsedStatement } from "../syntax/parse-statement.ts";
import { inQuery } from "../syntax/plpgsql/sql-text.ts";
import type { ResultColumn, SqlRow } from "../values/sql-row.ts";
import { type Frame, type PlanScope, withContext } from "./frame.ts";

/** Whether the record variables that a plan reads still have the same fields. */
export type Guard = (frame: Frame) => boolean;

export interface StatementSource {
  readonly statement: ParsedStatement;
  /** The binder's view of the variables. Adds what the plan then depends on to `guards`. */
  variables(frame: Frame, guards: Guard[]): RoutineVariables;
  /** The text that errors show, and what must be added to a position to refer to it. */
  readonly shown: string;
  readonly shift: number;
  /** The line in the CONTEXT of an error without a position. */
  readonly context: string | undefined;
  /** For a body in the standard's syntax, whose names do not depend on the session. */
  readonly stored?: StoredExpression | undefined;
}

export interface NestedResult {
  /** undefined: the statement returns no rows. */
  readonly columns: readonly ResultColumn[] | undefined;
  /** The caller must close them. */
  readonly rows: QueryRows;
  /** The rows that a statement without `columns` has changed. */
  readonly count: number;
  /** The relations that `rows` has yet to read (trigger/table-unchanged). */
  readonly reads?: readonly number[] | undefined;
}

/** The work of starting a statement. */
const STATEMENT_WORK = 10_000;

interface SitePlan {
  readonly planned: NestedPlan;
  readonly scope: PlanScope;
  readonly statistics: object;
  readonly guards: readonly Guard[];
}

export function inSource(
  error: unknown,
  { shown, shift, context }: Pick<StatementSource, "shown" | "shift" | "context">,
): unknown {
  if (!(error instanceof SqlError)) return error;
  return error.position === undefined ? withContext(error, context) : inQuery(error, shown, shift);
}

/** A plan with a constant such as `'now'::date` is valid for one transaction and one set of settings. */
export function whileUnchanged({ block, stack }: Frame): Guard {
  const [{ startedAt }, { values }] = [block, stack.session.settings];
  return (frame) => frame.block.startedAt === startedAt && frame.stack.session.settings.values === values;
}

export class StatementSite {
  readonly source: StatementSource;
  #plan: SitePlan | undefined;

  constructor(source: StatementSource) {
    this.source = source;
  }

  /** Runs the statement to its end, and returns its first rows. With `stops`, a query ends after `rowsMax` rows. */
  *run(
    frame: Frame,
    parameters: SqlRow,
    rowsMax: number,
    stops: boolean,
  ): Coroutine<Omit<NestedResult, "rows"> & { readonly rows: readonly SqlRow[] }> {
    const result = yield* this.open(frame, parameters, false);
    const first: SqlRow[] = [];
    let count = result.count;
    if (result.columns === undefined) return { columns: undefined, count, rows: first };
    const isQuery = "SelectStmt" in this.source.statement.node;
    try {
      while (!stops || !isQuery || count < rowsMax) {
        const batch = yield* this.next(frame, result.rows, stops ? Math.max(1, rowsMax - count) : undefined);
        if (batch === undefined) break;
        for (let i = 0; i < batch.length && first.length < rowsMax; i++) first.push(batch[i] as SqlRow); // in bounds
        count += batch.length;
      }
    } finally {
      yield* awaited(result.rows.close());
    }
    return { columns: result.columns, count: stops && isQuery ? first.length : count, rows: first };
  }

  /** The next rows of an open statement. */
  *next(frame: Frame, rows: QueryRows, rowsMax?: number): Coroutine<readonly SqlRow[] | undefined> {
    frame.statementContext = this.source.context;
    try {
      const batch = rows.next(rowsMax);
      const found = batch instanceof Promise ? yield* awaited(batch) : batch;
      frame.refresh();
      return found;
    } catch (error) {
      throw inSource(error, this.source);
    } finally {
      frame.statementContext = undefined;
    }
  }

  /** `isLazy`: other statements run before the last row is read, and must not be visible to it. */
  *open(frame: Frame, parameters: SqlRow, isLazy: boolean): Coroutine<NestedResult> {
    const pause = frame.spend(STATEMENT_WORK);
    if (pause !== undefined) yield pause;
    const nested = frame.options.caller?.nested;
    if (nested !== undefined) return yield* this.#asProgram(frame, parameters, nested);
    if (!frame.options.isReadOnly) yield* frame.prepareCallers();
    frame.statementContext = this.source.context;
    try {
      const { node } = this.source.statement;
      if (!isPlannable(node)) return yield* this.#utility(frame, parameters);
      checkStatement(frame.stack.session, node);
      if (frame.options.isReadOnly) return yield* this.#atCallersSnapshot(frame, parameters, isLazy);
      return yield* this.#withRetries(frame, parameters, isLazy);
    } catch (error) {
      throw inSource(error, this.source);
    } finally {
      frame.statementContext = undefined;
    }
  }

  /** Inside a point program. The general executor reports every error, so none needs its context here. */
  *#asProgram(frame: Frame, parameters: SqlRow, nested: NestedPrograms): Coroutine<NestedResult> {
    const { node } = this.source.statement;
    if (!isPlannable(node)) stopProgram();
    checkStatement(frame.stack.session, node);
    const { scope, isTrigger, options } = frame;
    const planned = this.#planned(frame, scope);
    const isInExpression = options.caller?.isExpression === true;
    const caller = { catalog: scope.catalog, isReadOnly: options.isReadOnly, isTrigger, isInExpression };
    const rows: SqlRow[] = [];
    frame.statementContext = this.source.context; // for notices
    let count: number;
    try {
      count = nested.run(planned, parameters, caller, rows);
    } catch (error) {
      return yield* awaited(afterPending(error));
    }
    frame.statementContext = undefined;
    const { columns } = planned.plan;
    return columns === undefined ? { columns, rows: NO_ROWS, count } : { columns, rows: inMemoryRows(rows), count: 0 };
  }

  /** The result columns, without running the statement. */
  columns(frame: Frame): readonly ResultColumn[] | undefined {
    return this.#planned(frame, frame.scope).plan.columns;
  }

  #planned(frame: Frame, scope: PlanScope): SitePlan["planned"] {
    const { services, database, runner } = frame.stack.session;
    const statistics = services.analyzer.statistics(database.oid);
    const known = this.#plan;
    if (known?.scope === scope && known.statistics === statistics && known.guards.every((holds) => holds(frame)))
      return known.planned;
    const { statement, stored } = this.source;
    if (stored === undefined) checkNames(statement, database.name);
    const guards: Guard[] = [];
    const reuse = { isPossible: true };
    const context = { ...runner.setup.context(frame.block, scope.catalog, []), reuse };
    const variables = this.source.variables(frame, guards);
    const since = stepsSpent();
    const planned = planStatement(
      { ...statement, variables },
      0,
      stored === undefined ? context : forStored(context, stored, statement.text),
      services.plans,
    ) as SitePlan["planned"]; // it is plannable
    frame.stack.session.budget.spend(20 * STATEMENT_WORK + workSince(since));
    if (!reuse.isPossible) guards.push(whileUnchanged(frame));
    this.#plan = { planned, scope, statistics, guards };
    return planned;
  }

  /** routines/snapshots */
  *#atCallersSnapshot(frame: Frame, parameters: SqlRow, isLazy: boolean): Coroutine<NestedResult> {
    const { execution: caller, scope, block } = frame;
    yield* awaited(caller.checked.check());
    const planned = this.#planned(frame, scope);
    if (planned.type === "change") throw notVolatile(planned.plan.verb.replace(" 0", ""));
    if (planned.plan.isWriting) throw notVolatile("SELECT FOR UPDATE");
    if (isLazy) yield* awaited(caller.statement.timestamp()); // after DDL, the check has not taken the snapshot
    const execution = frame.stack.session.runner.setup.execution(block, scope.catalog, parameters, caller.statement);
    return started(planned.plan, execution);
  }

  /** routines/snapshots */
  *#withRetries(frame: Frame, parameters: SqlRow, isLazy: boolean): Coroutine<NestedResult> {
    const { stack, block } = frame;
    const { runner } = stack.session;
    block.isUsed = true;
    let catalog = runner.setup.knownCatalog(block) ?? frame.scope.catalog;
    const attempts = new StatementAttempts(stack.session, this.source.statement.node, block);
    try {
      for (;;) {
        try {
          const planned = yield* this.#plannedWithCurrent(frame, catalog);
          const isQuery = planned.type === "query" && !planned.plan.isWriting;
          attempts.willRun({ isWriting: !isQuery });
          if (!isQuery) yield* stack.subtransactions.beforeWrite();
          const execution = runner.setup.execution(block, catalog, parameters);
          if (!isQuery) return resultOf(frame, yield* runner.runPlanned(planned, this.source.statement, execution));
          yield* awaited(execution.checked.check());
          if (isLazy) yield* awaited(execution.statement.timestamp());
          return started(planned.plan, execution);
        } catch (error) {
          if (!isRetryable(error, block, false)) throw afterWrites(error);
          attempts.prepareRetry(error, block, runner.setup.knownCatalog(block));
          if (error instanceof CatalogOutdated) catalog = yield* awaited(runner.setup.current(block));
          stack.session.check();
        }
      }
    } finally {
      attempts.end();
    }
  }

  *#plannedWithCurrent(frame: Frame, catalog: CatalogVersion): Coroutine<SitePlan["planned"]> {
    try {
      return this.#planned(frame, frame.stack.scopeOf(catalog));
    } catch (error) {
      const current = yield* awaited(frame.stack.session.runner.setup.current(frame.block));
      throw current.version === catalog.version ? error : new CatalogOutdated("planned with an old catalog");
    }
  }

  *#utility(frame: Frame, parameters: SqlRow): Coroutine<NestedResult> {
    const { session, subtransactions } = frame.stack;
    const { statement } = this.source;
    const { node } = statement;
    if (frame.options.isReadOnly && !("VariableShowStmt" in node))
      throw notVolatile(
        isDdl(node) ? nameOfDdl(node) : (utilityNames[tagOf(node)] ?? tagOf(node).slice(0, -4).toUpperCase()),
      );
    if ("TransactionStmt" in node) throw new SqlError("0A000", "unsupported transaction command in PL/pgSQL");
    if ("CopyStmt" in node && node.CopyStmt.filename !== undefined)
      throw new SqlError("0A000", "COPY with a file is not supported in PL/pgSQL");
    if ("CopyStmt" in node) throw new SqlError("0A000", "cannot COPY to/from client in PL/pgSQL");
    if (frame.block !== session.block)
      throw new SqlError("0A000", "utility statements are not supported during an online schema change");
    if (isDdl(node)) frame.stack.checkNotInDdl();
    session.budget.spend(100 * STATEMENT_WORK); // the work of DDL grows with the catalog
    yield* subtransactions.beforeWrite();
    const variables = this.source.variables(frame, []);
    const options = { index: 0, parameters, parameterTypes: [], mayCommit: false };
    return resultOf(frame, yield* awaited(session.runner.run({ ...statement, variables }, options)));
  }
}

const utilityNames: Readonly<Record<string, string>> = {
  VariableSetStmt: "SET",
  CreateTableAsStmt: "CREATE TABLE AS",
  LockStmt: "LOCK TABLE",
};

const notVolatile = (what: string): SqlError =>
  new SqlError("0A000", `${what} is not allowed in a non-volatile function`);

function started(plan: QueryPlan, execution: SessionExecution): NestedResult {
  const { columns, reads } = plan;
  execution.work.reads = reads;
  execution.block.checkNotFilling(reads);
  return { columns, rows: plan.run(execution), count: 0, reads };
}

const NO_ROWS = inMemoryRows([]);

function resultOf(frame: Frame, run: StatementRun): NestedResult {
  frame.refresh();
  if (run.type === "rows") return { columns: run.columns, rows: run.rows, count: 0 };
  const count = run.type === "done" ? Number(run.tag.slice(run.tag.lastIndexOf(" ") + 1)) : 0;
  return { columns: undefined, rows: NO_ROWS, count: Number.isNaN(count) ? 0 : count };
}
