/**
 * Runs a statement that the session has run before with one call, in place of Parse, Bind, Describe, Execute and Sync.
 * Leaves  the checks to `ready-statements.ts`; point programs to `point-runner.ts`; all other statements to the
 *         session's `bind` and `execute`.
 *
 * statement-call/describes-last. The unnamed statement is described with this node's catalog, which may be outdated.
 *     So its client gets the description with the result, and the general executor decodes the parameters again if
 *     their types have changed.
 */
import type { ExecuteOptions, SqlResult, StatementCall } from "../contract/sql-session.ts";
import { currentParameters } from "../execution/current-parameters.ts";
import type { RunOptions, SessionContext } from "../execution/session-context.ts";
import type { TemplateMatch } from "../execution/statement-cache.ts";
import { andThen, type MaybePromise } from "../maybe-promise.ts";
import { hasState, SqlError } from "../sql-error.ts";
import { completeResult, type StatementRun } from "../state/portal.ts";
import type { ParsedStatement } from "../syntax/parse-statement.ts";
import type { SqlEnvironment } from "../values/sql-environment.ts";
import type { SqlValue } from "../values/sql-value.ts";
import { type ReadyStatement, ReadyStatements } from "./ready-statements.ts";
import type { StatementRunner } from "./statement-runner.ts";
import { parametersOf } from "./template-plans.ts";

/** The parts of a call that the session implements. */
export interface CallSteps {
  /** Fails if the session is closed. */
  start(): void;
  /** `environment` is set if the statement has ended, and has left nothing for Sync. */
  end(environment: SqlEnvironment | undefined): void;
  /** Fails the transaction, and returns the error for the client. */
  errorOf(thrown: unknown): SqlError;
  hasIdleTimeout(): boolean;
  /** Bind and Execute of the unnamed portal. */
  execute(call: StatementCall, parameters: readonly SqlValue[], options: ExecuteOptions): MaybePromise<SqlResult>;
}

/** undefined: nothing has happened, and the general executor has to run the statement. */
type ShortResult = MaybePromise<SqlResult | undefined>;
type Delivery = Pick<RunOptions, "formats" | "limits">;

const NONE: readonly never[] = [];
const AS_TEXT: Delivery = { formats: NONE };
const BEGUN: SqlResult = { type: "done", tag: "BEGIN" };
const COMMITTED: SqlResult = { type: "done", tag: "COMMIT" };

export class StatementCalls {
  readonly #session: SessionContext;
  readonly #runner: StatementRunner;
  readonly #steps: CallSteps;
  readonly #ready: ReadyStatements;
  #environment: SqlEnvironment | undefined;
  #hasMissed = false;

  constructor(session: SessionContext, runner: StatementRunner, steps: CallSteps) {
    this.#session = session;
    this.#runner = runner;
    this.#steps = steps;
    this.#ready = new ReadyStatements(session, runner.setup);
  }

  /** Implements `SqlSession.call`. */
  call(call: StatementCall): MaybePromise<SqlResult> | undefined {
    const session = this.#session;
    const { parse } = call;
    const prepared = parse === undefined ? session.prepared.get(call.name) : undefined;
    const statement = parse === undefined ? prepared?.statement : session.services.statements.get(parse.text);
    const ready =
      statement && this.#ready.get(statement, (parse ?? prepared)?.parameterTypes ?? NONE, prepared?.description);
    if (ready === undefined) return undefined;
    const { description, text } = prepared ?? ready.prepared;
    session.activity.begin(text);
    const environment = this.#runner.setup.withTimestamps(ready.environment, session.block);
    let parameters: readonly SqlValue[];
    let current: readonly SqlValue[];
    try {
      current = parameters = call.read(description, environment);
      if (parameters.length !== description.parameterTypes.length) return undefined;
      if (ready.convertsParameters) current = currentParameters(parameters, description.parameterTypes, environment);
      if (parse !== undefined && session.prepared.get("") !== ready.prepared) session.prepared.set("", ready.prepared);
    } catch (error) {
      if (error instanceof SqlError || error instanceof RangeError) return undefined;
      throw error;
    }
    const result = this.#runShort(ready, current, environment, call);
    if (result === undefined) return this.#runGeneral(call, parameters);
    return result instanceof Promise ? result.then((found) => found ?? this.#runGeneral(call, parameters)) : result;
  }

  /** For a simple query with one statement, or with `match` its template. The caller has set the session's activity. */
  query(statement: ParsedStatement, match: TemplateMatch | undefined): ShortResult {
    const ready = this.#ready.get(statement, match?.template.parameterTypes ?? NONE, undefined);
    if (ready?.action === undefined) return undefined;
    const { parameterTypes } = ready.prepared.description;
    const environment = this.#runner.setup.withTimestamps(ready.environment, this.#session.block);
    const parameters = match === undefined ? NONE : parametersOf(match, parameterTypes, environment);
    if (parameters?.length !== parameterTypes.length) return undefined;
    return this.#runShort(ready, parameters, environment, AS_TEXT);
  }

  /** True once after a point program has left its statement to the general executor, which runs next. */
  takeMiss(): boolean {
    const hasMissed = this.#hasMissed;
    this.#hasMissed = false;
    return hasMissed;
  }

  #runGeneral(call: StatementCall, parameters: readonly SqlValue[]): MaybePromise<SqlResult> {
    const reread = call.parse === undefined ? undefined : call.read; // statement-call/describes-last
    return this.#steps.execute(call, parameters, { limits: call.limits, reread });
  }

  #runShort(
    ready: ReadyStatement,
    parameters: readonly SqlValue[],
    environment: SqlEnvironment,
    delivery: Delivery,
  ): ShortResult {
    const session = this.#session;
    const { action, statement } = ready;
    // Advisory locks have work at the end of a call, and the session is not idle until its client has read the rows.
    if (action === undefined || session.advisoryLocks.holdsAny || session.budget.isDue) return undefined;
    if (session.settings.timeouts.transactionMs > 0) return undefined; // only a transaction block has that timer
    if (typeof action === "string") {
      if ((action === "BEGIN") !== (session.block === undefined)) return undefined; // it gets a warning
    } else if (action.columns !== undefined && this.#steps.hasIdleTimeout()) return undefined;
    this.#steps.start();
    this.#environment = environment;
    let result: ShortResult;
    try {
      result = session.activity.isMeasured
        ? session.activity.measure(statement, () => this.#execute(ready, parameters, environment, delivery))
        : this.#execute(ready, parameters, environment, delivery);
    } catch (error) {
      return this.#failed(error);
    }
    if (!(result instanceof Promise)) return this.#ended(result, "synchronous", action);
    const pending = result;
    const timed =
      session.settings.timeouts.statementMs === 0 ? pending : Promise.resolve(session.guarded(() => pending));
    return timed.then((found) => this.#ended(found, "suspended", action), this.#failed);
  }

  #execute(
    { action, catalog }: ReadyStatement,
    parameters: readonly SqlValue[],
    environment: SqlEnvironment,
    delivery: Delivery,
  ): ShortResult {
    const session = this.#session;
    if (action === "BEGIN") {
      session.begin(true);
      return BEGUN;
    }
    if (action === "COMMIT" || action === undefined) return andThen(session.commit(), committed);
    const isSingle = session.block === undefined;
    const block = session.begin();
    const staleAt = this.#runner.staleSnapshot(block, !action.isWriting, isSingle);
    const call = { statement: action, block, catalog, environment, parameters, isSingle, staleAt, delivery };
    const run = this.#runner.points.run(call);
    return andThen(run, isSingle ? this.#commit : resultOf);
  }

  /** The rows are sent after the commit, because they cannot be taken back if it fails. */
  readonly #commit = (run: StatementRun | undefined): ShortResult => {
    if (run === undefined) return undefined;
    const session = this.#session;
    const mayRetry = session.block?.level === "read-committed";
    const ended = session.commit();
    if (!(ended instanceof Promise)) return resultOf(run);
    const retry = (error: unknown): undefined => {
      if (!mayRetry || !hasState(error, "40001")) throw error; // sql-session/safe-retry
      session.check();
    };
    return ended.then(() => {
      session.budget.endLimits();
      return resultOf(run);
    }, retry);
  };

  #ended(result: SqlResult | undefined, how: "synchronous" | "suspended", action: unknown): SqlResult | undefined {
    const { counts } = this.#session.services;
    if (result !== undefined && counts !== undefined && typeof action !== "string") counts[how]++;
    this.#hasMissed = result === undefined;
    if (result !== undefined) this.#steps.end(this.#environment);
    return result;
  }

  readonly #failed = (thrown: unknown): never => {
    const error = this.#steps.errorOf(thrown);
    this.#steps.end(undefined);
    throw error;
  };
}

const committed = (): SqlResult => COMMITTED;

const resultOf = (run: StatementRun | undefined): SqlResult | undefined => run && completeResult(run);
