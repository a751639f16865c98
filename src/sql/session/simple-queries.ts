/**
 * The simple queries of one session: SQL strings with any number of statements and no parameters.
 * Leaves  timeouts, cancellation and the transaction block to `session.ts`.
 * Source  section 55.2.2 of PostgreSQL's documentation; exec_simple_query() in src/backend/tcop/postgres.c.
 */
import { holdTree } from "../budget/session-memory.ts";
import type { SqlResult } from "../contract/sql-session.ts";
import type { SessionContext } from "../execution/session-context.ts";
import type { TemplateMatch } from "../execution/statement-cache.ts";
import { awaited, type Coroutine, type MaybePromise, runCoroutine } from "../maybe-promise.ts";
import { completeResult, endingWith, Portal, type RowGuard, type StatementRun } from "../state/portal.ts";
import { LARGE_TEXT, type ParsedStatement } from "../syntax/parse-statement.ts";
import { parseText } from "./parse-text.ts";
import type { StatementCalls } from "./statement-calls.ts";

/** A simple query yields after this many statements, because reads and rolled-back changes may never wait. */
const PAUSE_STATEMENTS = 32;

const NONE: readonly never[] = [];

/** The parts of a client call that the session implements. */
export interface SessionCalls {
  /** Fails if the session is closed. */
  start(): void;
  /** Starts the budget and the timeout of a further statement of the call. */
  nextStatement(): void;
  /** Ends the call, and rolls back an implicit transaction that is still open. */
  end(): void;
  readonly short: StatementCalls;
  hasIdleTimeout(): boolean;
  dropUnnamedPortal(): void;
  commitImplicit(): MaybePromise<void>;
  readonly guardRows: RowGuard;
}

export class SimpleQueries {
  /** A simple query runs until its last statement is done. */
  isRunning = false;
  /** The running query has several statements, which form an implicit transaction block. */
  isInScript = false;
  readonly #session: SessionContext;
  readonly #calls: SessionCalls;

  constructor(session: SessionContext, calls: SessionCalls) {
    this.#session = session;
    this.#calls = calls;
  }

  /** Implements `SqlSession.query`. */
  async *run(text: string): AsyncGenerator<SqlResult> {
    const session = this.#session;
    this.#start();
    session.activity.begin(text);
    let heldBytes = 0;
    try {
      const statements = await session.guarded(() => parseText(session, text, true));
      const { count } = statements;
      this.isInScript = count > 1;
      if (count === 0) {
        await this.#commitImplicit();
        yield { type: "empty" };
      }
      const matchAt = session.services.statements.matcherOf(statements);
      for (let index = 0; index < count; index++) {
        if ((index + 1) % PAUSE_STATEMENTS === 0) await session.services.pause?.();
        if (index > 0) this.#calls.nextStatement();
        const run = await session.guarded(() => {
          const match = matchAt(index);
          const statement = match?.template.statement ?? statements.at(index);
          session.checkNotFailed(statement);
          if (text.length >= LARGE_TEXT && match === undefined)
            heldBytes = holdTree(session.budget, statement, heldBytes);
          return this.#runStatement(statement, index, match);
        });
        yield* this.#deliver(run, index === count - 1);
      }
    } finally {
      if (heldBytes > 0) session.budget.release(heldBytes);
      this.#end();
    }
  }

  /** Implements `SqlSession.queryCached`. */
  runCached(text: string): MaybePromise<SqlResult | AsyncIterable<SqlResult>> | undefined {
    const { block, services } = this.#session;
    // The commit of earlier statements may fail after the rows, and such a result has to be streamed.
    if (block !== undefined && (block.isFailed || !block.isExplicit)) return undefined;
    const found = services.statements.find(text);
    if (found === undefined) return undefined;
    this.#session.activity.begin(text);
    const [statement, match] = "template" in found ? [found.template.statement, found] : [found, undefined];
    const short = this.#calls.short.query(statement, match);
    if (short instanceof Promise) return short.then((result) => this.#afterShort(result, statement, match));
    return this.#afterShort(short, statement, match);
  }

  #afterShort(
    result: SqlResult | undefined,
    statement: ParsedStatement,
    match: TemplateMatch | undefined,
  ): MaybePromise<SqlResult | AsyncIterable<SqlResult>> {
    if (result === undefined) return runCoroutine(this.#runCached(statement, match));
    const { prepared, services, budget } = this.#session;
    prepared.delete("");
    budget.strings.clear();
    if (match !== undefined && services.counts !== undefined) services.counts.fromTemplate++;
    return result;
  }

  *#runCached(statement: ParsedStatement, match?: TemplateMatch): Coroutine<SqlResult | AsyncIterable<SqlResult>> {
    this.#start();
    let isStreaming = false;
    try {
      const started = this.#session.guarded(() => this.#runStatement(statement, 0, match));
      const run = started instanceof Promise ? yield* awaited(started) : started;
      // The session is not idle until a slow client has read its rows.
      const result = run.type === "rows" && this.#calls.hasIdleTimeout() ? undefined : completeResult(run);
      isStreaming = result === undefined;
      if (result === undefined) return this.#stream(run);
      if (this.#session.block?.isExplicit === false) yield* awaited(this.#commitImplicit());
      return result;
    } finally {
      if (!isStreaming) this.#end();
    }
  }

  async *#stream(run: StatementRun): AsyncGenerator<SqlResult> {
    try {
      yield* this.#deliver(run, true);
    } finally {
      this.#end();
    }
  }

  #runStatement(statement: ParsedStatement, index: number, match?: TemplateMatch): MaybePromise<StatementRun> {
    this.#calls.dropUnnamedPortal();
    const options = {
      index,
      parameters: NONE,
      parameterTypes: NONE,
      mayCommit: !this.isInScript,
      match,
      formats: NONE,
      skipsPoint: this.#calls.short.takeMiss(),
    };
    return this.#session.activity.run(statement, options, this.isInScript && match === undefined);
  }

  async *#deliver(run: StatementRun, isLast: boolean): AsyncGenerator<SqlResult> {
    const { block } = this.#session;
    const portal = new Portal("", run, { isHeld: false });
    try {
      const result = portal.result(0, this.#calls.guardRows);
      // The last command tag tells the client that the implicit transaction has committed.
      const mayFail =
        isLast &&
        block?.isExplicit === false &&
        (block.hasChanged || block.transaction.hasWritten || run.type === "copy-in");
      yield mayFail ? await endingWith(result, () => this.#commitImplicit()) : result;
    } finally {
      if (!portal.isDone) await portal.close().catch(() => undefined); // the client may have disconnected mid-result
    }
    if (isLast) await this.#commitImplicit();
  }

  /** Deferred checks have a timeout of their own, as in an explicit COMMIT. */
  #commitImplicit(): MaybePromise<void> {
    this.#calls.nextStatement();
    return this.#session.guarded(() => this.#calls.commitImplicit());
  }

  #start(): void {
    this.#calls.start();
    this.isRunning = true;
    this.#session.prepared.delete("");
  }

  #end(): void {
    this.isRunning = false;
    this.isInScript = false;
    this.#session.budget.strings.clear();
    this.#calls.end();
  }
}
