/**
 * What a session is doing, for the activity views. A statement costs two readings of the clock and a few assignments;
 * everything else is derived when a view is read (`session-reports.ts`).
 */
import type { Catalog } from "../catalog/catalog.ts";
import { findExtension } from "../catalog/extensions.ts";
import type { ClientConnection, DatabaseReport } from "../contract/activity.ts";
import type { SqlResult } from "../contract/sql-session.ts";
import { andThen, type MaybePromise } from "../maybe-promise.ts";
import type { QueryRows } from "../query/query-plan.ts";
import type { StatementRun } from "../state/portal.ts";
import type { ParsedStatement } from "../syntax/parse-statement.ts";
import { startWithoutPasswords } from "../syntax/statement-text.ts";
import type { ActivityState, RunOptions, SessionContext } from "./session-context.ts";
import { rowsOfTag, StatementTimer } from "./slow-statements.ts";

/** As PostgreSQL's default `track_activity_query_size`. */
export const QUERY_LENGTH_MAX = 1_023;
/** An idle session retains its last text, so the start of a longer one is copied. */
const RETAINED_LENGTH_MAX = 16 * 1024;

export class SessionActivity implements ActivityState {
  readonly client: ClientConnection;
  readonly call: ActivityState["call"];
  readonly counts: DatabaseReport;
  readonly startedAtMs: number;
  query = "";
  queryAt: bigint | undefined;
  idleAtMs: number | undefined;
  readonly #session: SessionContext;
  /** The catalog version for which `#isMeasured` was determined. */
  #version: Catalog["version"] | undefined;
  #isMeasured = false;
  #running: string | undefined;

  constructor(session: SessionContext, client: ClientConnection | undefined, call: ActivityState["call"]) {
    this.#session = session;
    this.client = client ?? {};
    this.call = call;
    this.counts = session.services.activity.countsOf(session.database.oid);
    this.counts.sessions++;
    this.idleAtMs = this.startedAtMs = session.services.clock.wallMs();
  }

  get wholeQuery(): string {
    return this.#running ?? this.query;
  }

  begin(text: string): void {
    this.#running = text;
    this.query =
      text.length > RETAINED_LENGTH_MAX ? Array.from(startWithoutPasswords(text, QUERY_LENGTH_MAX)).join("") : text;
    this.queryAt = this.#session.runner.setup.beginStatement();
    this.idleAtMs = undefined;
  }

  end(): void {
    this.#running = undefined;
    this.idleAtMs ??= this.#session.services.clock.wallMs();
  }

  run(statement: ParsedStatement, options: RunOptions, isInScript = false): MaybePromise<StatementRun> {
    const record = this.#recorder(statement, isInScript);
    const timer = this.#timer(statement, isInScript);
    const { runner } = this.#session;
    const run =
      timer === undefined
        ? runner.run(statement, options)
        : timer.time(
            () => runner.run(statement, options),
            (started) => timer.follow(started),
          );
    return record === undefined ? run : andThen(run, (started) => measured(started, record));
  }

  get isMeasured(): boolean {
    return this.#hasExtension() !== false || this.#session.settings.slowStatementMs >= 0;
  }

  measure(
    statement: ParsedStatement,
    run: () => MaybePromise<SqlResult | undefined>,
  ): MaybePromise<SqlResult | undefined> {
    const record = this.#recorder(statement, false);
    const timer = this.#timer(statement, false);
    const ended = (result: SqlResult | undefined): SqlResult | undefined => {
      if (result === undefined) return undefined;
      const rows =
        result.type === "done" ? rowsOfTag(result.tag) : result.type === "rows" ? (result.all?.length ?? 0) : 0;
      timer?.end(rows);
      record?.(rows);
      return result;
    };
    return timer === undefined ? andThen(run(), ended) : timer.time(run, ended);
  }

  /** Undefined while the slow-query log is off. */
  #timer(statement: ParsedStatement, isInScript: boolean): StatementTimer | undefined {
    const thresholdMs = this.#session.settings.slowStatementMs;
    return thresholdMs < 0 ? undefined : new StatementTimer(this.#session, statement, isInScript, thresholdMs);
  }

  /** Whether the database has the extension pg_stat_statements. Undefined until this node has loaded its catalog. */
  #hasExtension(): boolean | undefined {
    const { services, database } = this.#session;
    const catalog = services.store.newest(database.oid);
    if (catalog === undefined) return undefined;
    if (catalog.version !== this.#version) {
      this.#version = catalog.version;
      this.#isMeasured = findExtension(catalog, "pg_stat_statements") !== undefined;
    }
    return this.#isMeasured;
  }

  /** Undefined if the statement is not counted. For one that loads the catalog, that is decided when it ends. */
  #recorder(statement: ParsedStatement, isInScript: boolean): Recorder | undefined {
    if (this.#hasExtension() === false) return undefined;
    const { services, database } = this.#session;
    const origin = { database: database.oid, databaseName: database.name, user: this.#session.user, isInScript };
    const startMs = services.clock.monotonicMs();
    return (rows) => {
      if (this.#hasExtension() !== true) return;
      services.activity.statements.record(statement, origin, services.clock.monotonicMs() - startMs, rows);
    };
  }
}

type Recorder = (rows: number) => void;

/** Records the statement when it has produced its last row. As in PostgreSQL, one that fails is not recorded. */
function measured(run: StatementRun, record: Recorder): StatementRun {
  if (run.type === "rows" && run.all === undefined) return { ...run, rows: counted(run.rows, record) };
  if (run.type === "rows") record(run.all?.length ?? 0);
  else if (run.type === "done") record(rowsOfTag(run.tag));
  return run;
}

function counted(rows: QueryRows, record: Recorder): QueryRows {
  let count = 0;
  return {
    next: (maxRows) =>
      andThen(rows.next(maxRows), (batch) => {
        if (batch === undefined) record(count);
        else count += batch.length;
        return batch;
      }),
    close: () => rows.close(),
  };
}
