/**
 * The `Sql` interface of `node.sql` and `connect().sql`.
 *
 * ```ts
 * const users = await node.sql<{ id: number; name: string }>`select id, name from users where age > ${18}`;
 * ```
 *
 * Each `${…}` is sent as a parameter and never becomes SQL text, which prevents SQL injection.
 */

import { AsyncLocalStorage } from "node:async_hooks";
import { AlthingError } from "../../base/errors.ts";
import { checkKnownOptions } from "../../base/known-options.ts";
import { isPromise } from "../../base/realm.ts";
import { CallerDeadline } from "../../database/caller-deadline.ts";
import { isolationLevelOf } from "../../database/isolation-level.ts";
import type {
  Int8Type,
  Sql,
  SqlOptions,
  SqlParameter,
  SqlRows,
  SqlTransactionOptions,
} from "../../database/sql-api.ts";
import { LATE_BEGIN, type PipelinedSql, type PipelineOptions, SEND_WITH_NEXT } from "../../database/sql-pipeline.ts";
import { transactionControlIn } from "../../database/transaction-control.ts";
import { transactionRetryPolicy } from "../../database/transaction-runner.ts";
import { TRANSACTION } from "../../fs/files/sql-writes.ts";
import type { Clock } from "../../ports/clock.ts";
import { checkWaitOptions, type WaitOptions, waitOptionNames, withDeadline } from "../../ports/deadline.ts";
import { Retries, type RetryPorts } from "../../ports/retry.ts";
import { SqlError } from "../../sql/sql-error.ts";
import { openChangeFeed } from "./changes.ts";
import { ChannelListeners } from "./channel-listeners.ts";
import { copyFrom, copyTo } from "./copy.ts";
import { TransactionAsPgPool } from "./pg-adapter.ts";
import { checkNotSessionOnly } from "./session-statements.ts";
import { SqlBlock, type TransactionState } from "./sql-block.ts";
import type { CopyData, SqlRequest, SqlResponse, SqlService, SqlStatement } from "./sql-service.ts";
import { int8Types, parameterText, valueOf } from "./sql-values.ts";

export interface SqlPorts extends RetryPorts {
  readonly clock: Clock;
}

interface Context {
  readonly service: SqlService;
  readonly ports: SqlPorts;
  readonly defaults: SqlOptions;
  readonly listeners: ChannelListeners;
  readonly block?: SqlBlock;
}

const sqlOptionNames = ["signal", "timeoutMs", "int8"] as const;
const LISTEN = /^\s*listen\b/i;

/** What a branch of a two-phase commit needs from a `Sql`. */
export interface SqlInternals {
  readonly service: SqlService;
  /** Returns the `Sql` of a transaction that the caller has begun. Its statements go to `run`. */
  readonly inSession: (session: number, state: TransactionState, run: SqlService["run"]) => Sql;
}

/** Has every `Sql` outside a transaction. */
export const sqlInternals: WeakMap<Sql, SqlInternals> = new WeakMap();

export const openSql = (service: SqlService, ports: SqlPorts): Sql =>
  sqlOf({ service, ports, defaults: {}, listeners: new ChannelListeners(service, ports.clock) });

function sqlOf(context: Context): Sql {
  const { service, ports, defaults, block } = context;
  const run = (
    text: string,
    parameters: SqlRequest["parameters"],
    options: WaitOptions,
    needsSafeIntegers = false,
    copy?: CopyData,
  ): Promise<SqlResponse> => {
    if (typeof text !== "string") throw invalid("run the statement", "its text must be a string");
    if (LISTEN.test(text)) throw listenNeedsSession();
    if (parameters !== undefined && parameters.length > PARAMETERS_MAX) throw tooManyParameters(parameters.length);
    if (block === undefined) checkNotSessionOnly(text);
    else block.admit();
    const response = withDeadline(ports.clock, "run the statement", options, (signal) =>
      service.run({ session: block?.session, text, parameters, needsSafeIntegers, ...(copy && { copy }) }, signal),
    );
    return block?.calls.add(response) ?? response;
  };
  const query = async <Row extends object>(
    text: string,
    parameters: readonly SqlParameter[] = [],
    given?: SqlOptions,
  ): Promise<SqlRows<Row>> => {
    if (!Array.isArray(parameters)) throw invalid("run the statement", "the parameters must be an array");
    // A nested fragment is rejected below, but it also runs and fails, and the caller cannot handle that error.
    for (const parameter of parameters) if (isPromise(parameter)) parameter.catch(() => undefined);
    const options = merged("run the statement", defaults, given, sqlOptionNames);
    const { int8 = "number" } = options;
    return rowsOf(await run(text, parameters.map(parameterText), options, int8 === "number"), int8);
  };
  const tagged = <Row extends object>(
    text: TemplateStringsArray,
    ...parameters: readonly SqlParameter[]
  ): Promise<SqlRows<Row>> => {
    if (!Array.isArray(text))
      throw new TypeError("Cannot call sql as a function: write sql`…`, or sql.query(text, parameters)");
    // JavaScript passes undefined for a part with an invalid escape sequence, such as the `\1` of a regular expression.
    if (text.includes(undefined))
      return Promise.reject(
        invalid("run the statement", "its template has an invalid escape sequence; write \\ as \\\\"),
      );
    return query<Row>(
      text.reduce((all: string, part: string, i) => `${all}$${i}${part}`),
      parameters,
    );
  };
  const methods: Pick<Sql, keyof Sql> = {
    query,
    exec: async (script, options) => {
      await run(script, undefined, merged("run the script", defaults, options, ["signal", "timeoutMs"]));
    },
    transaction: (work, options) =>
      block === undefined ? transaction(context, work, options) : savepoint(context, block, work, options),
    changes: (options) => {
      if (block !== undefined) throw invalid("read the changes", "a change feed cannot be part of a transaction");
      return openChangeFeed(context, options);
    },
    listen: async (channel, onNotification, options = {}) => {
      if (block !== undefined) throw invalid("listen", "a listener cannot be part of a transaction");
      const { signal = defaults.signal, timeoutMs = defaults.timeoutMs } = options;
      return await context.listeners.listen(channel, onNotification, { ...options, signal, timeoutMs });
    },
    copyFrom: async (text, data, given) => {
      const options = merged("copy", defaults, given, waitOptionNames);
      return await copyFrom(text, data, (copy) => run(text, undefined, options, false, copy));
    },
    copyTo: (text, given) => {
      const { signal, timeoutMs } = merged("copy", defaults, given, waitOptionNames);
      return copyTo(text, block !== undefined, async (copy, stop) => {
        const either = AbortSignal.any([signal, stop].filter((one) => one !== undefined));
        return await run(text, undefined, { signal: either, timeoutMs }, false, copy);
      });
    },
    with: (options) =>
      sqlOf({ ...context, defaults: merged("set the SQL options", defaults, options, sqlOptionNames) }),
    pg: <T>(): T => {
      if (block === undefined) throw invalid("use sql.pg()", "it needs a transaction; use a pg.Pool outside of one");
      const adapter = new TransactionAsPgPool(block, (text, parameters) => run(text, parameters, defaults));
      return adapter as T; // the caller's claim
    },
  };
  const sql = Object.assign(tagged, methods, { [TRANSACTION]: block?.transaction });
  if (block === undefined) sqlInternals.set(sql, internalsOf(context));
  return sql;
}

const internalsOf = (context: Context): SqlInternals => ({
  service: context.service,
  inSession: (session, state, run) => sqlIn(context, new SqlBlock(session, state), run),
});

function sqlIn(context: Context, block: SqlBlock, run: SqlService["run"]): Sql {
  const { service } = context;
  const own: SqlService = { open: (options) => service.open(options), close: (number) => service.close(number), run };
  return sqlOf({ ...context, service: own, block });
}

/** The protocol counts them in 16 bits. */
const PARAMETERS_MAX = 65_535;

const tooManyParameters = (count: number): SqlError =>
  new SqlError("54000", `a statement can have at most ${PARAMETERS_MAX} parameters, and this one has ${count}`, {
    hint: "Nothing was changed. Split the statement, or pass arrays to unnest().",
  });

const listenNeedsSession = (): SqlError =>
  new SqlError("0A000", "LISTEN needs a session of its own", { hint: "Use sql.listen(channel, onNotification)." });

const invalid = (action: string, reason: string): AlthingError =>
  new AlthingError("REQUEST_INVALID", `Cannot ${action}: ${reason}`);

/** Checks the given options and adds the defaults. Throws REQUEST_INVALID. */
function merged(action: string, defaults: SqlOptions, given: SqlOptions | undefined, known: readonly string[]) {
  if (given === undefined) return defaults;
  checkKnownOptions(action, given, known);
  checkWaitOptions(action, given);
  const { signal = defaults.signal, timeoutMs = defaults.timeoutMs, int8 = defaults.int8 } = given;
  if (int8 !== undefined && !int8Types.includes(int8))
    throw invalid(action, 'int8 must be "number", "bigint" or "string"');
  return { signal, timeoutMs, int8 };
}

function rowsOf<Row>({ columns, rows, tag }: SqlResponse, int8: Int8Type): SqlRows<Row> {
  const objects = rows.map((row) => {
    const object: Record<string, unknown> = {};
    for (const [i, column] of columns.entries()) {
      const value = valueOf(row[i] ?? null, column, int8);
      // An assignment to `__proto__` would replace the row's prototype.
      if (column.name !== "__proto__") object[column.name] = value;
      else Object.defineProperty(object, column.name, { value, enumerable: true, writable: true, configurable: true });
    }
    return object as Row; // the caller declares what the statement returns
  });
  const count = Number(/ (\d+)$/.exec(tag)?.[1] ?? objects.length);
  // Not enumerable, so that the result equals a plain array of the same rows in a test's assertion.
  Object.defineProperty(objects, "count", { value: count });
  Object.defineProperty(objects, "command", { value: tag });
  return objects as readonly Row[] as SqlRows<Row>; // both properties were just defined
}

const ACTION = "run the transaction";
const transactionOptionNames = ["isolation", "readOnly", "asOf", "maxAttempts", ...sqlOptionNames];

async function transaction<T>(
  context: Context,
  work: (sql: Sql) => Promise<T>,
  options: PipelineOptions = {},
): Promise<T> {
  const { signal, timeoutMs, int8 } = merged(ACTION, context.defaults, options, transactionOptionNames);
  const { isolation, readOnly = false, asOf, maxAttempts = transactionRetryPolicy.maxAttempts } = options;
  if (typeof readOnly !== "boolean") throw invalid(ACTION, "readOnly must be true or false");
  if (typeof maxAttempts !== "number" || !(maxAttempts >= 1)) throw invalid(ACTION, "maxAttempts must be at least 1");
  const level = isolation === undefined ? "" : ` ISOLATION LEVEL ${isolationLevelOf(isolation).replace("-", " ")}`;
  if (asOf !== undefined && Number.isNaN(asOf?.getTime?.() ?? Number.NaN))
    throw invalid(ACTION, "asOf must be a valid Date");
  const past = asOf === undefined ? "" : ` AS OF SYSTEM TIME '${asOf.toISOString()}'`;
  const begin = `BEGIN${level}${readOnly ? " READ ONLY" : ""}${past}`;
  const start = { begin, mayWrite: !readOnly && asOf === undefined, isLate: options[LATE_BEGIN] === true };
  const retries = new Retries(context.ports, { ...transactionRetryPolicy, maxAttempts });
  const deadline = new CallerDeadline(context.ports.clock, {
    ...(signal === undefined ? {} : { signal }),
    ...(timeoutMs === undefined ? {} : { timeoutMs }),
  });
  try {
    for (;;) {
      try {
        return await attempt({ ...context, defaults: { int8 } }, start, deadline, work);
      } catch (error) {
        if (!isConflict(error) || !(await deadline.race(retries.wait()))) throw error;
      }
    }
  } finally {
    deadline.close();
  }
}

/** Drizzle wraps the errors of its driver, so a conflict may be the cause of the error that `work` throws. */
function isConflict(thrown: unknown): boolean {
  const error = thrown instanceof Error && !(thrown instanceof AlthingError) ? thrown.cause : thrown;
  return error instanceof SqlError && (error.code === "40001" || error.code === "40P01");
}

/** A COMMIT would keep a part of the work, and a ROLLBACK would lose a part of it. */
const endedEarly = (command: string): SqlError =>
  new SqlError("2D000", `Cannot run the statement: the transaction ends with its function; remove ${command}`, {
    hint: "Nothing was changed. Return from the function to commit, or throw to roll back.",
  });

interface Attempt {
  readonly service: SqlService;
  /** Undefined: the attempt has not begun, or has ended. */
  session: number | undefined;
}

/** The attempts whose functions enclose the current code (transaction-slots/nested-proceed). */
const enclosingAttempts = new AsyncLocalStorage<readonly Attempt[]>();

async function attempt<T>(
  context: Context,
  { begin, mayWrite, isLate }: { readonly begin: string; readonly mayWrite: boolean; readonly isLate: boolean },
  deadline: CallerDeadline,
  work: (sql: Sql) => Promise<T>,
): Promise<T> {
  const { service } = context;
  const waiting = new AbortController();
  const outer = enclosingAttempts.getStore()?.filter(({ session }) => session !== undefined) ?? [];
  const enclosing = outer.flatMap((other) => (other.service === service ? (other.session ?? []) : []));
  const opening = service.open({ signal: waiting.signal, enclosing });
  const own: Attempt = { service, session: undefined };
  try {
    const session = await deadline.race(opening);
    own.session = session;
    const before: SqlStatement[] = [];
    const send: SqlService["run"] = (request, signal) =>
      service.run(before.length === 0 ? request : { ...request, before: before.splice(0) }, signal);
    const run = (text: string): Promise<SqlResponse> => deadline.race(send({ session, text, parameters: [] }));
    if (isLate) before.push({ text: begin, parameters: [] });
    else await run(begin);
    const block = new SqlBlock(session, { running: 0, failure: undefined });
    const sql = sqlIn(context, block, (request, signal) => {
      const command = transactionControlIn(request.text);
      return command === undefined ? send(request, signal) : Promise.reject(block.fail(endedEarly(command)));
    });
    const sendWithNext: PipelinedSql[typeof SEND_WITH_NEXT] = (text, parameters) =>
      void before.push({ text, parameters: parameters.map(parameterText) });
    Object.assign(sql, { [SEND_WITH_NEXT]: sendWithNext });
    const result = await deadline.race(Promise.resolve(enclosingAttempts.run([...outer, own], work, sql)));
    await deadline.race(block.finish());
    if (deadline.error !== undefined) throw deadline.error;
    const { tag } = await run("COMMIT").catch((cause: unknown) => {
      if (cause !== deadline.error || !mayWrite) throw cause;
      const message =
        "Cannot determine whether the transaction has committed: the call was cancelled during the commit";
      throw new AlthingError("OUTCOME_UNKNOWN", message, { cause });
    });
    if (tag === "COMMIT") return result;
    // PostgreSQL responds to the COMMIT of a failed transaction with the tag ROLLBACK, and without an error.
    throw new SqlError("25P02", "the transaction was rolled back, because a statement in it had failed", {
      hint: "To continue after an error, run the statement in an inner transaction.",
    });
  } finally {
    own.session = undefined;
    if (deadline.error !== undefined) waiting.abort();
    // A failure to close cannot change the outcome, and a caller whose deadline has passed does not wait for it.
    await deadline.race(opening.then((session) => service.close(session))).catch(() => undefined);
  }
}

/** An inner transaction: if `work` throws, its changes are undone and the outer transaction may continue. */
async function savepoint<T>(
  context: Context,
  block: SqlBlock,
  work: (sql: Sql) => Promise<T>,
  options: SqlTransactionOptions = {},
): Promise<T> {
  const [name] = Object.entries(options).find(([, value]) => value !== undefined) ?? [];
  if (name !== undefined) throw invalid(ACTION, `an inner transaction is a savepoint, and has no option ${name}`);
  const { session } = block;
  const run = (text: string): Promise<unknown> => context.service.run({ session, text, parameters: [] });
  return await block.savepoint(run, (inner) => work(sqlOf({ ...context, block: inner })));
}
