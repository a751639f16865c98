/**
 * Runs the statements of a session, each at one snapshot and with the catalog of that snapshot.
 * Owns    statement retries: when the catalog is newer than the plan, and at READ COMMITTED when a row was changed
 *         concurrently.
 * Leaves  statement semantics to `query/`, `dml/` and `ddl/`.
 *
 * sql-session/safe-retry. A statement is retried only if it has had no visible effect and has left nothing but locks:
 *     what a large statement has written early is undone first. Once its writes have ended, only the whole transaction
 *     can be retried, which this module does for a single-statement transaction.
 *
 * Two transactions at READ COMMITTED run `UPDATE t SET n = n + 1 WHERE id = 1`, and n is 5:
 *     T1 reads 5, locks the row, writes 6, commits
 *     T2 read 5 before that, and waits for the lock. Then the row has changed, so it reads again: 6. It writes 7.
 *
 * sql-session/verified-plan. A query that uses the catalog verifies its version even if it reads no row. Otherwise a
 *     plan that has pruned all partitions would keep returning nothing after another node has added one.
 */

import { assert } from "../../base/assert.ts";
import { BytesError } from "../../base/bytes.ts";
import type { Timestamp } from "../../base/timestamp.ts";
import { writeVersion } from "../catalog/catalog-draft.ts";
import type { CatalogVersion } from "../catalog/catalog-version.ts";
import { isTemporary } from "../catalog/relation.ts";
import type { StatementDescription } from "../contract/sql-session.ts";
import type { DdlContext } from "../ddl/ddl-context.ts";
import { isDdl, runDdl } from "../ddl/run-ddl.ts";
import { finishWrites } from "../dml/large-writes.ts";
import type { PlannedChange } from "../dml/planned-change.ts";
import { keepSnapshot } from "../execution/after-triggers.ts";
import { CatalogOutdated } from "../execution/checked-statement.ts";
import { announceRoles } from "../execution/cluster-activity.ts";
import { ConstraintChecks } from "../execution/constraint-checks.ts";
import { currentParameters, isUserDefined } from "../execution/current-parameters.ts";
import { mayReadFiles, withFileColumns } from "../execution/file-columns.ts";
import { publishFiles } from "../execution/file-functions.ts";
import { HeldNotices } from "../execution/held-notices.ts";
import { discardExecution } from "../execution/nested-effects.ts";
import { DescribedPlan, PlanCache } from "../execution/plan-cache.ts";
import {
  hasSameColumns,
  isPlannable,
  type PlannedStatement,
  planStatement,
  resultTypeChanged,
  shapeOf,
} from "../execution/planned-statement.ts";
import { checkResult } from "../execution/result-check.ts";
import { applySagaWrites } from "../execution/saga-writes.ts";
import type { RunOptions, SessionContext, SessionExecution, StatementServices } from "../execution/session-context.ts";
import { StatementAttempts } from "../execution/statement-attempts.ts";
import type { OuterStatement } from "../execution/statement-changes.ts";
import { checkReadOnly, checkStatement, checkWritable } from "../execution/statement-permissions.ts";
import { hasSameTypes, StatementPlans } from "../execution/statement-plans.ts";
import { afterWrites, isRetryable, StatementSetup } from "../execution/statement-setup.ts";
import { checkOutsideBlock } from "../execution/transaction-settings.ts";
import { andThen, awaited, type Coroutine, type MaybePromise, runCoroutine } from "../maybe-promise.ts";
import { binders } from "../query/bind/binders.ts";
import { Binding } from "../query/bind/binding.ts";
import { checkNames, hasValidNames } from "../query/bind/qualified-names.ts";
import { type PlanContext, RowChanged, withoutPrivileges } from "../query/query-plan.ts";
import { RoutineRunner } from "../routines/routine-runner.ts";
import { addsOnlyChecks, alterTableOnline, type Definition } from "../schema-change/alter-table-online.ts";
import { createIndexOnline } from "../schema-change/create-index-online.ts";
import { changeOnline } from "../schema-change/online-change.ts";
import { reindexOnline } from "../schema-change/reindex-online.ts";
import { concurrentUpdate, hasState, SqlError } from "../sql-error.ts";
import { runOfRows, type StatementRun } from "../state/portal.ts";
import type { TransactionBlock } from "../state/transaction-block.ts";
import { type ParsedStatement, parseStatements } from "../syntax/parse-statement.ts";
import { checkAloneInPast } from "../utility/as-of.ts";
import { prepareTransaction } from "../utility/prepared-transactions.ts";
import type { SqlRow } from "../values/sql-row.ts";
import type { SqlValue } from "../values/sql-value.ts";
import { BufferedRows } from "./buffered-rows.ts";
import { EventTriggers, eventTagOf } from "./event-triggers.ts";
import { alteredRelation, executeDdl, standaloneName } from "./execute-ddl.ts";
import { executeTruncate } from "./execute-truncate.ts";
import { runFrom, withFirst } from "./first-rows.ts";
import { FollowerReads } from "./follower-reads.ts";
import { parseText } from "./parse-text.ts";
import { PointRunner } from "./point-runner.ts";
import { pointStatementOf } from "./point-statement.ts";
import { checkSameNames } from "./same-names.ts";
import { TemplatePlans } from "./template-plans.ts";
import { discardTemporary, runCommitActions } from "./temporary-tables.ts";

const NESTED: RunOptions = { index: 0, parameters: [], parameterTypes: [], mayCommit: false };

interface ChangeResult {
  readonly rows: BufferedRows;
  readonly count: number;
}

export class StatementRunner implements StatementServices {
  readonly setup: StatementSetup;
  readonly constraints: ConstraintChecks;
  readonly session: SessionContext;
  readonly routines: RoutineRunner;
  readonly events: EventTriggers;
  readonly notices: HeldNotices;
  readonly points: PointRunner;
  readonly #plans: StatementPlans;
  readonly #templates: TemplatePlans;
  readonly #followerReads: FollowerReads;
  readonly #described = new DescribedPlan();

  constructor(session: SessionContext) {
    this.session = session;
    this.notices = new HeldNotices(session);
    this.routines = new RoutineRunner(session);
    this.events = new EventTriggers(session);
    this.setup = new StatementSetup(session, this);
    this.#plans = new StatementPlans(session);
    this.constraints = new ConstraintChecks(this.setup, session.roles);
    this.#templates = new TemplatePlans(session, this.setup);
    this.#followerReads = new FollowerReads(session.services.transactions);
    this.points = new PointRunner(session, this.setup);
  }

  async describe(statement: ParsedStatement, given: readonly number[]): Promise<StatementDescription> {
    if (!isPlannable(statement.node)) return { parameterTypes: [], columns: undefined };
    this.session.roles.requireClass("read", this.session.database.name);
    checkNames(statement, this.session.database.name);
    const defined = mayReadFiles(statement) ? withFileColumns(this.session, statement) : undefined;
    if (defined !== undefined) return await this.describe(await defined, given);
    const block = this.session.begin();
    const { plans, pause } = this.session.services;
    // Yield to the event loop between decoding a large parse tree, planning it and running it.
    const isLarge = !plans.mayCache(statement.text);
    // The client caches the described types, so they must reflect changes that other nodes have committed.
    const catalog = await this.setup.forDescription(block);
    const cached = this.#plans.get(statement, catalog, given);
    if (cached !== undefined) return descriptionOf(cached);
    if (isLarge) await pause?.();
    const context = this.setup.context(block, catalog, given);
    const planned = planStatement(statement, 0, context, isLarge ? this.#described.forParse : plans);
    if (isLarge) await pause?.();
    return descriptionOf(planned);
  }

  /** Synchronous unless the statement has to wait. May also throw synchronously. */
  run(statement: ParsedStatement, options: RunOptions): MaybePromise<StatementRun> {
    this.session.checkNotFailed(statement);
    const refresh = "TransactionStmt" in statement.node ? undefined : this.setup.refreshPrivileges();
    return refresh === undefined ? this.#run(statement, options) : refresh.then(() => this.#run(statement, options));
  }

  #run(statement: ParsedStatement, options: RunOptions): MaybePromise<StatementRun> {
    const session = this.session;
    const { node } = statement;
    checkStatement(session, node);
    if (!hasValidNames(statement, session.database.name)) {
      // The positions in a template refer to another text.
      const own = options.match === undefined ? statement : session.services.statements.parse(options.match);
      checkNames(own, session.database.name);
    }
    checkAloneInPast(session);
    if (mayReadFiles(statement)) {
      const { match } = options;
      const defined = withFileColumns(
        session,
        match === undefined ? statement : session.services.statements.parse(match),
      );
      if (defined !== undefined) return defined.then((whole) => this.run(whole, { ...options, match: undefined }));
    }
    if (isPlannable(node)) {
      const isSingle = options.mayCommit && session.begin().isUntouched;
      const run = runCoroutine(this.#runWithRetry(statement, options, isSingle));
      const { counts } = session.services;
      if (counts !== undefined) counts[run instanceof Promise ? "suspended" : "synchronous"]++;
      return run;
    }
    const tag = "TransactionStmt" in node ? undefined : eventTagOf(node);
    return tag === undefined ? this.#runOther(statement, options) : this.#runWithEvents(statement, options, tag);
  }

  async #runWithEvents(statement: ParsedStatement, options: RunOptions, tag: string): Promise<StatementRun> {
    const { session, events } = this;
    const block = session.begin();
    const isSingle = options.mayCommit && block.isUntouched;
    // The transaction takes its snapshot only after the statement has waited for its locks.
    const catalog = await (block.level === "read-committed" || block.state.draft !== undefined
      ? this.setup.forDescription(block)
      : session.services.store.current(session.database.oid));
    const command = events.commandIn(catalog, statement.node, tag);
    const run = async (mayCommit: boolean): Promise<StatementRun> =>
      await this.#runOther(statement, { ...options, mayCommit });
    if (command === undefined || block.isReadOnly) return await events.unobserved(() => run(options.mayCommit));
    const retried = async (isAlone: boolean, own: () => Promise<StatementRun>): Promise<StatementRun> =>
      await runCoroutine(this.#runWithRetry(statement, options, isAlone, own));
    const standalone = standaloneName(statement.node);
    if (standalone === undefined) return await retried(isSingle, () => events.around(command, () => run(false)));
    checkOutsideBlock(session, standalone);
    return await events.around(
      command,
      () => run(options.mayCommit),
      (fire) => retried(true, () => fire().then(() => ({ type: "done", tag }))),
    );
  }

  #runOther(statement: ParsedStatement, options: RunOptions): MaybePromise<StatementRun> {
    const { session } = this;
    const { node } = statement;
    if ("TransactionStmt" in node || !isDdl(node)) {
      if (!options.mayCommit) session.begin(); // among other statements, even SET is part of their transaction
      return session.utility(statement, options);
    }
    const isSingleStatement = options.mayCommit && session.begin().isUntouched;
    const altered = alteredRelation(this.setup, session.begin(), node);
    const isShared = altered === undefined || !isTemporary(altered);
    const standalone = standaloneName(node);
    if (standalone !== undefined) checkOutsideBlock(session, standalone);
    const define = async (definition: Definition): Promise<StatementRun> =>
      await runCoroutine(this.#runWithRetry(statement, options, true, definition));
    if ("ReindexStmt" in node && (isSingleStatement || standalone !== undefined))
      return reindexOnline(session, statement, node.ReindexStmt, define);
    // A vector index is trained before it has entries, so it is built like any other online change.
    if (
      "IndexStmt" in node &&
      standalone !== undefined &&
      isShared &&
      /^(hnsw|ivfflat)$/.test(node.IndexStmt.accessMethod ?? "") &&
      session.begin().level === "read-committed"
    )
      return changeOnline(session, statement, define);
    if ("IndexStmt" in node && standalone !== undefined && isShared)
      return createIndexOnline(session, statement, node.IndexStmt).then((tag) => ({ type: "done", tag }));
    if (
      isSingleStatement &&
      isShared &&
      ("AlterTableStmt" in node || "IndexStmt" in node) &&
      session.begin().level === "read-committed"
    ) {
      return "AlterTableStmt" in node && addsOnlyChecks(node.AlterTableStmt)
        ? alterTableOnline(session, statement, node.AlterTableStmt, define)
        : changeOnline(session, statement, define);
    }
    return runCoroutine(this.#runWithRetry(statement, options, isSingleStatement));
  }

  /** sql-session/safe-retry */
  *#runWithRetry(
    statement: ParsedStatement,
    options: RunOptions,
    isSingleStatement: boolean,
    definition?: Definition | (() => Promise<StatementRun>),
  ): Coroutine<StatementRun> {
    const session = this.session;
    let block = session.begin();
    const attempts = new StatementAttempts(session, statement.node, block);
    try {
      for (; ; block = session.begin()) {
        block.isUsed = true;
        let run: StatementRun | undefined;
        try {
          run = isPlannable(statement.node)
            ? yield* this.#runOnce(statement, options, block, isSingleStatement, attempts)
            : yield* awaited(
                typeof definition === "function"
                  ? definition()
                  : this.#runDdl(statement, block, isSingleStatement, definition),
              );
          if (run.type === "rows" && run.isComplete === true) yield* checkResult(session, run, options);
          // Commit before sending RETURNING rows, because they cannot be taken back if the commit fails.
          if (isSingleStatement && (run.type !== "rows" || run.isComplete === true)) {
            yield* awaited(session.commit());
            if (run.type === "rows") session.budget.endLimits(); // online DDL continues after this commit
          }
          return run;
        } catch (error) {
          if (run?.type === "rows") yield* awaited(run.rows.close());
          // DDL that is alone in its transaction has shown nothing of its snapshot.
          const isLoneDdl = isSingleStatement && !isPlannable(statement.node) && hasState(error, "40001");
          if (!isLoneDdl && !isRetryable(error, block, isSingleStatement)) throw afterWrites(error);
          attempts.prepareRetry(error, block, this.setup.knownCatalog(block));
          if (error instanceof CatalogOutdated) yield* awaited(this.setup.current(block));
          else if (!(error instanceof RowChanged)) session.rollBack();
          this.#followerReads.catchUp(); // a stale snapshot may be older than the catalog
          session.check();
        }
      }
    } finally {
      attempts.end();
      session.drawnValues.clear();
    }
  }

  async runDmlSeparately<T>(
    statement: ParsedStatement,
    work: (execution: SessionExecution, context: PlanContext) => Promise<T>,
  ): Promise<T> {
    return await this.#inSeparateTransaction(statement, async (block) => {
      const catalog = await this.setup.current(block);
      const execution = this.setup.execution(block, catalog, []);
      const result = await work(execution, this.setup.context(block, catalog, []));
      await this.finish(execution);
      return result;
    });
  }

  async runDdlSeparately<T>(statement: ParsedStatement, work: (ddl: DdlContext) => Promise<T>): Promise<T> {
    return await this.#inSeparateTransaction(statement, (block) => executeDdl(this, statement, block, work, true));
  }

  async #inSeparateTransaction<T>(
    { node }: ParsedStatement,
    work: (block: TransactionBlock) => Promise<T>,
  ): Promise<T> {
    const session = this.session;
    const own = session.begin(); // it has the notifications
    const attempts = new StatementAttempts(session, node, own);
    try {
      for (;;) {
        const block = this.setup.newBlock(session.settings, false, "read-committed");
        session.alsoCancel(block.transaction);
        try {
          const result = await work(block);
          await this.commit(block);
          return result;
        } catch (error) {
          block.transaction.rollBack();
          const isConflict =
            error instanceof RowChanged || error instanceof CatalogOutdated || hasState(error, "40001", "40P01");
          if (!isConflict) throw error;
          attempts.prepareRetry(error, own, this.setup.knownCatalog(block));
          session.check();
        }
      }
    } finally {
      attempts.end();
    }
  }

  async #runDdl(
    statement: ParsedStatement,
    block: TransactionBlock,
    isSingleStatement: boolean,
    definition: Definition | undefined,
  ): Promise<StatementRun> {
    if ("TruncateStmt" in statement.node)
      return { type: "done", tag: await executeTruncate(this, statement, block, isSingleStatement) };
    const work = definition?.work ?? ((ddl: DdlContext): Promise<string> => runDdl(ddl, statement.node));
    const tag = await executeDdl(this, statement, block, work, isSingleStatement, definition?.announced);
    return { type: "done", tag };
  }

  *#runOnce(
    given: ParsedStatement,
    options: RunOptions,
    block: TransactionBlock,
    isSingleStatement: boolean,
    attempts: StatementAttempts,
  ): Coroutine<StatementRun> {
    const { index, parameterTypes, match, reread } = options;
    const described = reread === undefined ? options.described : undefined;
    const catalog = this.setup.knownCatalog(block) ?? (yield* awaited(this.setup.catalog(block)));
    // Each attempt converts the literals again, because a newer catalog may give them other types.
    const bound = match && this.#templates.bind(match, block, catalog);
    const statement =
      match === undefined || bound !== undefined ? given : this.session.services.statements.parse(match);
    let { parameters } = bound ?? options;
    let planned = bound?.planned ?? this.#plans.get(statement, catalog, parameterTypes, described);
    if (planned === undefined) {
      const { plans, pause } = this.session.services;
      const isLarge = !plans.mayCache(statement.text); // as in `describe`
      if (isLarge) yield* awaited(pause?.());
      planned = yield* this.#plan(statement, { index, parameterTypes, described }, block, catalog);
      if (isLarge) yield* awaited(pause?.());
    }
    // A simple query with $1. Planning it without parameters raises the error with its position.
    if (shapeOf(planned).parameterTypes.length > parameters.length) {
      const context = { ...this.setup.context(block, catalog, []), hasParameters: false };
      planned = planStatement(statement, index, context, new PlanCache());
    }
    assert(planned.type !== "other", "only queries and changes come here");
    if (described !== undefined && !hasSameColumns(described.columns, planned.plan.columns)) throw resultTypeChanged();
    const decodedAs = options.described?.parameterTypes ?? [];
    const isRetyped = reread !== undefined && !hasSameTypes(planned.plan.parameterTypes, decodedAs);
    if (isRetyped || decodedAs.some(isUserDefined)) {
      try {
        const environment = this.setup.environment(block, catalog);
        parameters = isRetyped
          ? reread(planned.plan, environment)
          : currentParameters(parameters, decodedAs, environment);
      } catch (error) {
        yield* this.#checkCurrent(block, catalog);
        throw error;
      }
    }
    if (planned.type === "query") attempts.willRun(planned.plan);
    const staleAt = this.staleSnapshot(block, planned.type === "query" && !planned.plan.isWriting, isSingleStatement);
    const point = this.#pointOf(planned, options);
    if (point !== undefined) {
      const environment = this.setup.environment(block, catalog);
      const call = { statement: point, block, catalog, environment, parameters, staleAt };
      const run = this.points.run({ ...call, isSingle: isSingleStatement, delivery: undefined });
      const ended = run instanceof Promise ? yield* awaited(run) : run;
      if (ended !== undefined) return ended;
    }
    const execution = this.setup.execution(block, catalog, parameters);
    if (staleAt !== undefined && planned.type === "query" && !planned.plan.callsVolatile)
      execution.statement.readAt(staleAt);
    return yield* this.runPlanned(planned, statement, execution, isSingleStatement, options);
  }

  /** The snapshot of a follower read, if the statement may be one. Call it for every statement. */
  staleSnapshot(block: TransactionBlock, onlyReads: boolean, isSingleStatement: boolean): Timestamp | undefined {
    const isPlainQuery = onlyReads && block.level === "read-committed";
    const mayBeStale = isPlainQuery && (isSingleStatement || block.isReadOnly) && !block.transaction.hasWritten;
    return this.#followerReads.snapshot(this.session.settings, mayBeStale);
  }

  /** A cursor, and a statement of a routine, need the state of the general executor. */
  #pointOf(planned: PlannedStatement, options: RunOptions): ReturnType<typeof pointStatementOf> {
    if (options.skipsPoint === true || options.rowsRequested === 0 || this.routines.isRunning) return undefined;
    const point = pointStatementOf(planned);
    const { roles, database } = this.session;
    return point?.isWriting === true && !roles.allowsClass("write", database.name) ? undefined : point;
  }

  *runPlanned(
    planned: PlannedStatement,
    statement: ParsedStatement,
    execution: SessionExecution,
    isSingleStatement = false,
    options: RunOptions = NESTED,
  ): Coroutine<StatementRun> {
    assert(planned.type !== "other", "only queries and changes come here");
    const { block, catalog } = execution;
    const { reads } = planned.plan;
    execution.work.reads = reads;
    block.checkNotFilling(reads);
    if (planned.type === "query") {
      try {
        const run = yield* this.#query(planned.plan, statement, execution, isSingleStatement, options);
        return options.rowsRequested === 0 && run.type === "rows" ? { ...run, reads } : run;
      } catch (error) {
        if (mayBeSpurious(error) && isUnverified(planned.plan, execution)) yield* awaited(execution.checked.check());
        throw error;
      }
    }
    checkReadOnly(block, planned.plan, catalog);
    const { columns, verb, byKey } = planned.plan;
    // A deposed leader would fail the commit. Clients do not expect that without BEGIN, so the statement must remain
    // retryable (sql-session/safe-retry).
    if (isSingleStatement || block.isExplicit)
      execution.checked.willChange(byKey, columns !== undefined && !isSingleStatement);
    const locked = execution.session.lockTargets(planned.plan.targets);
    if (locked !== undefined) yield* awaited(locked);
    const { rows, count } = yield* this.#change(planned.plan, execution);
    return columns === undefined ? { type: "done", tag: `${verb} ${count}` } : rows.toRun(columns, verb);
  }

  *#plan(
    statement: ParsedStatement,
    {
      index,
      parameterTypes,
      described,
    }: Pick<RunOptions, "index" | "parameterTypes"> & { readonly described: StatementDescription | undefined },
    block: TransactionBlock,
    catalog: CatalogVersion,
  ): Coroutine<PlannedStatement> {
    const { plans } = this.session.services;
    try {
      const cache = plans.mayCache(statement.text) ? plans : this.#described.forExecute;
      let planned = planStatement(statement, index, this.setup.context(block, catalog, parameterTypes), cache);
      // The values were decoded as the types described to the client, even if a column's type has changed since.
      const isInferred =
        described === undefined || hasSameTypes(shapeOf(planned).parameterTypes, described.parameterTypes);
      if (!isInferred) {
        const describedTypes = described.parameterTypes.map(({ oid }) => oid);
        planned = planStatement(statement, index, this.setup.context(block, catalog, describedTypes), cache);
      }
      if (plans.hasCached(planned)) this.#plans.set(statement, { planned, catalog, parameterTypes, isInferred });
      return planned;
    } catch (error) {
      yield* this.#checkCurrent(block, catalog);
      throw error;
    }
  }

  /** Called after an error that a newer catalog might not cause. */
  *#checkCurrent(block: TransactionBlock, catalog: SessionExecution["catalog"]): Coroutine<void> {
    if ((yield* awaited(this.setup.current(block))).baseVersion !== catalog.baseVersion)
      throw new CatalogOutdated("planned with an old catalog");
  }

  /** Reads the first rows eagerly. After that the catalog is verified and the statement is no longer retried. */
  *#query(
    plan: Extract<PlannedStatement, { readonly type: "query" }>["plan"],
    statement: ParsedStatement,
    execution: SessionExecution,
    isSingleStatement: boolean,
    options: RunOptions,
  ): Coroutine<StatementRun> {
    const { rowsRequested = Number.POSITIVE_INFINITY } = options;
    const { columns } = plan;
    if (plan.isWriting) {
      checkWritable(this.session, execution.block, "SELECT FOR UPDATE");
      // As for changes, the statement must remain retryable (sql-session/safe-retry).
      const isByKey = plan.locksByKey && !plan.resolvesNames && (isSingleStatement || execution.block.isExplicit);
      if (isByKey) execution.checked.mayLockByKey();
      yield* awaited(execution.session.lockTargets(plan.targets));
    }
    if (plan.resolvesNames) yield* awaited(execution.checked.check());
    if (plan.isDirect && execution.block.transaction.hasWritten) execution.checked.willReadByKey();
    const rows = this.session.services.threads?.run(plan, statement, execution, options) ?? plan.run(execution);
    // A function may write, so its transaction commits before the client sees a row.
    if (!plan.isWriting && !(plan.callsVolatile && rowsRequested === Number.POSITIVE_INFINITY)) {
      const next = rowsRequested === 0 ? [] : rows.next(rowsRequested);
      const first = next instanceof Promise ? yield* awaited(next) : next;
      if (first !== undefined) {
        try {
          if (first.length >= rowsRequested) yield* awaited(execution.checked.check());
          // A portal must not see later writes. After DDL in its own transaction, the check has not taken a snapshot.
          if (rowsRequested === 0 || (Number.isFinite(rowsRequested) && !plan.isDirect && execution.checked.isChecked))
            yield* awaited(execution.statement.timestamp());
          if (execution.checked.isChecked) {
            const run = runFrom(plan, first, rows, rowsRequested === Number.POSITIVE_INFINITY);
            return run instanceof Promise ? yield* awaited(run) : run;
          }
          // `SELECT 1 UNION ALL SELECT n FROM t` has not read a table yet.
          const more = rows.next(rowsRequested - first.length);
          const second = more instanceof Promise ? yield* awaited(more) : more;
          if (second !== undefined || isUnverified(plan, execution)) yield* awaited(execution.checked.check());
          if (second === undefined) return runOfRows(columns, first, "SELECT", false);
          return { type: "rows", columns, rows: withFirst([first, second], rows), tag: "SELECT" };
        } catch (error) {
          yield* awaited(rows.close()); // it may hold temporary files, or a query thread
          throw error;
        }
      }
      if (isUnverified(plan, execution)) yield* awaited(execution.checked.check());
      const { hasChanged, transaction } = execution.block;
      if (isSingleStatement && !hasChanged && !transaction.hasWritten) this.session.rollBack("commits");
      return runOfRows(columns, [], "SELECT", false);
    }
    const all = new BufferedRows(execution, columns);
    let isRunning = true;
    try {
      yield* all.collect(rows);
      isRunning = false;
      if (isUnverified(plan, execution)) yield* awaited(execution.checked.check());
      yield* awaited(all.flush());
      yield* awaited(this.finish(execution));
    } catch (error) {
      yield* awaited(all.close());
      yield* discardExecution(execution, error);
      if (isRunning && error instanceof BytesError) yield* this.#retryIfOutdated(execution);
      throw error;
    }
    return all.toRun(columns, "SELECT");
  }

  /** Discards the rows of RETURNING, and returns their number. */
  async change({ plan }: { readonly plan: PlannedChange }, execution: SessionExecution): Promise<number> {
    const { rows } = await runCoroutine(this.#change(plan, execution));
    const { count } = rows;
    await rows.close();
    return count;
  }

  *#change(plan: PlannedChange, execution: SessionExecution): Coroutine<ChangeResult> {
    const rows = new BufferedRows(execution, plan.columns);
    let isRunning = true;
    try {
      const changed = plan.run(execution, (batch) => rows.add(batch));
      const count = changed instanceof Promise ? yield* awaited(changed) : changed;
      isRunning = false;
      if (!execution.checked.mayWrite) yield* awaited(execution.checked.check()); // it has not read a table
      const flushed = rows.flush();
      if (flushed !== undefined) yield* awaited(flushed);
      const finished = this.finish(execution);
      if (finished !== undefined) yield* awaited(finished);
      return { rows, count };
    } catch (error) {
      yield* awaited(rows.close());
      yield* discardExecution(execution, error);
      if (isRunning && mayBeSpurious(error)) yield* recheckCatalog(execution);
      if (isRunning && error instanceof BytesError) yield* this.#retryIfOutdated(execution);
      throw error;
    }
  }

  /** The newest version of a row may have an enum label that was added while the statement waited for its lock. */
  *#retryIfOutdated(execution: SessionExecution): Coroutine<void> {
    try {
      yield* this.#checkCurrent(execution.block, execution.catalog);
    } catch (error) {
      yield* discardExecution(execution, error);
      throw error;
    }
  }

  finish(execution: SessionExecution): MaybePromise<void> {
    const kept = keepSnapshot(execution);
    return andThen(kept instanceof Promise ? kept.then(() => finishWrites(execution)) : finishWrites(execution), () => {
      const { work, block } = execution;
      const checks = work.takeChecks();
      return checks.length > 0 || work.triggers !== undefined
        ? this.constraints.afterStatement(checks, block, work)
        : undefined;
    });
  }

  commit(block: TransactionBlock, gid?: string): MaybePromise<void> {
    const hasOnlyRows = gid === undefined && block.hasOnlyRows && !this.session.advisoryLocks.holdsAny;
    const hasId = this.session.services.transactionIds.idOf(block.transaction) !== undefined;
    if (!hasOnlyRows || hasId || block.state.temporary !== this.setup.temporary.committed)
      return runCoroutine(this.#commit(block, gid));
    return block.transaction.commit()?.then(
      () => this.#rowsEnded(block, true),
      (error: unknown) => {
        this.#rowsEnded(block, false);
        throw error;
      },
    );
  }

  #rowsEnded({ changedRows, transaction }: TransactionBlock, isCommitted: boolean): void {
    const { services, database } = this.session;
    if (isCommitted && changedRows !== undefined) services.analyzer.committed(database.oid, changedRows);
    if (transaction.hasWritten) this.#followerReads.catchUp(); // also if the outcome is unknown
  }

  /** xid/closed-with-writes */
  #closeId({ transaction }: TransactionBlock): Promise<void> | undefined {
    const { transactionIds } = this.session.services;
    const id = transactionIds.idOf(transaction);
    return id === undefined ? undefined : transactionIds.close(transaction, id);
  }

  *#commit(block: TransactionBlock, gid: string | undefined): Coroutine<void> {
    const { services, database } = this.session;
    if (block.hasDeferredWork && !this.routines.isRunning) yield* awaited(this.points.checkDeferred(block));
    if (block.hasDeferredWork) yield* awaited(this.constraints.beforeCommit(block));
    const hasDdl = block.state.draft !== undefined || block.state.changesDatabases === true;
    // A separate transaction also commits after a cancellation, to undo the earlier phases of its statement.
    if (block.state.roles !== undefined || (hasDdl && block === this.session.block)) {
      // access/current-before-changing: a revocation that this node has missed ends the session now.
      yield* awaited(this.session.roles.refresh());
      this.session.check();
    }
    if (gid !== undefined) {
      yield* awaited(this.#writeVersion(block));
      yield* awaited(this.#closeId(block));
      return yield* awaited(prepareTransaction(this.session, block, gid));
    }
    const actions = runCommitActions(this, block);
    if (actions !== undefined) yield* awaited(actions);
    const { notifications, channels, sagaWrites, files } = block.state;
    if (files !== undefined) yield* awaited(publishFiles(this.session, block));
    const notifyWorkers = sagaWrites && (yield* awaited(applySagaWrites(this.session, block)));
    if (channels !== undefined && channels.size > 0)
      yield* awaited(services.notifications.listen(this.session, channels));
    if (notifications.length > 0)
      yield* awaited(services.notifications.write(this.session, block.transaction, notifications.all()));
    const fenced = this.session.advisoryLocks.fence(block);
    if (fenced !== undefined) yield* awaited(fenced);
    const version = block.state.draft && (yield* awaited(this.#writeVersion(block)));
    if (block.transaction.hasWritten) yield* awaited(this.#closeId(block));
    try {
      const { roles } = block.state;
      yield* awaited(
        roles === undefined
          ? block.transaction.commit()
          : this.session.roles.commitWith(roles, () => block.transaction.commit()),
      );
      notifyWorkers?.();
      this.#rowsEnded(block, true);
    } catch (error) {
      this.#rowsEnded(block, false);
      // The session cannot know which of its temporary tables exist, and the rows of dropped ones will be collected.
      const hasChanged = block === this.session.block && block.state.temporary !== this.setup.temporary.committed;
      if (hasChanged && error instanceof SqlError && hasState(error, "40003")) this.session.terminate(error);
      throw error;
    }
    if (block === this.session.block) this.setup.temporary.committed = block.state.temporary;
    if (version !== undefined) services.store.cacheVersion(database.oid, version);
    if (block.state.roles !== undefined || block.state.changesDatabases === true)
      yield* awaited(announceRoles(this.session));
  }

  #writeVersion({ state: { draft }, transaction, level }: TransactionBlock): Promise<CatalogVersion> | undefined {
    const { services, database } = this.session;
    return (
      draft && writeVersion(services.store, database.oid, transaction.statement(level !== "read-committed"), draft)
    );
  }

  async define<T>(statement: ParsedStatement, work: (ddl: DdlContext) => Promise<T>): Promise<T> {
    this.routines.checkNotInDdl();
    const block = this.session.begin();
    block.isUsed = true;
    return await executeDdl(this, statement, block, work, false);
  }

  async parse(text: string): Promise<readonly ParsedStatement[]> {
    const parsed = await parseText(this.session, text, false);
    return Array.from({ length: parsed.count }, (_, i) => parsed.at(i));
  }

  catchUp(): void {
    this.#followerReads.catchUp();
  }

  discardTemporary(): Promise<void> {
    return discardTemporary(this);
  }

  async binding(text: string): Promise<Binding> {
    const block = this.session.begin();
    return new Binding(this.setup.context(block, await this.setup.current(block), []), text, binders);
  }

  /**
   * Runs a nested statement of the engine, without policies or privileges on tables. It sees the outer statement's
   * writes so far. For an UPDATE, the current user needs EXECUTE on the functions of the table's expressions.
   */
  async runInside(
    sql: string,
    parameters: readonly SqlValue[],
    types: readonly number[],
    { block, catalog: known, hasRunDdl }: OuterStatement,
    isLatest = false,
  ): Promise<readonly SqlRow[]> {
    const [statement] = parseStatements(sql);
    assert(statement !== undefined, "an inner statement is not empty");
    let catalog = (hasRunDdl ? this.setup.knownCatalog(block) : undefined) ?? known;
    if (catalog !== known) checkSameNames(statement.node, known, catalog);
    const attempts = new StatementAttempts(this.session, statement.node, block);
    try {
      for (;;) {
        const context = {
          ...withoutPrivileges(this.setup.context(block, catalog, types)),
          routineAuthority: "UpdateStmt" in statement.node ? this.session.roles.authority : undefined,
          hasStoredParameters: true,
          ...(isLatest && { unscannableIndexes: undefined }), // they match the newest rows
        };
        const planned = planStatement(statement, 0, context, this.session.services.plans);
        const latest = isLatest ? block.transaction.statement(isLatest) : undefined;
        const execution = this.setup.execution(block, catalog, parameters, latest);
        const forgetTriggers = this.constraints.markAction(execution.work);
        const rows = new BufferedRows(execution);
        try {
          if (planned.type === "change") {
            await execution.session.lockTargets(planned.plan.targets);
            return (await runCoroutine(this.#change(planned.plan, execution))).rows.rows;
          }
          assert(planned.type === "query", "an inner statement reads or changes rows");
          await runCoroutine(rows.collect(planned.plan.run(execution)));
          return rows.rows;
        } catch (error) {
          if (planned.type === "query")
            await andThen(rows.close(), () => runCoroutine(discardExecution(execution, error)));
          // The newest rows may have an enum label that the snapshot's catalog lacks.
          if (isLatest && error instanceof BytesError) throw concurrentUpdate({ cause: error });
          const mayReread = error instanceof RowChanged && (block.level === "read-committed" || isLatest);
          if (!mayReread && !(error instanceof CatalogOutdated)) throw error;
          attempts.prepareRetry(error, block, this.setup.knownCatalog(block));
          if (error instanceof CatalogOutdated) {
            catalog = await this.setup.current(block);
            checkSameNames(statement.node, known, catalog);
          }
          forgetTriggers();
        }
      }
    } finally {
      attempts.end();
    }
  }
}

function descriptionOf(planned: PlannedStatement): StatementDescription {
  const { columns, parameterTypes } = shapeOf(planned);
  return { parameterTypes, columns };
}

/** sql-session/verified-plan */
const isUnverified = (plan: { readonly usesCatalog: boolean }, { checked }: SessionExecution): boolean =>
  plan.usesCatalog && !checked.mayWrite;

/** The error may come from a constraint of an outdated catalog, or a row of a deposed leader. */
const mayBeSpurious = (error: unknown): boolean => error instanceof SqlError && !/^(40|5)/.test(error.sqlState);

/** Fails with CatalogOutdated, after which the statement may be retried. */
function* recheckCatalog(execution: SessionExecution): Coroutine<void> {
  try {
    yield* awaited(execution.checked.check());
  } catch (error) {
    if (error instanceof CatalogOutdated) yield* discardExecution(execution, error);
    throw error;
  }
}
