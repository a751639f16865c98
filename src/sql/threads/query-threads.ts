/**
 * Moves heavy queries from the main thread to a pool of query threads (design/sql.md#budgets).
 * Owns    the decision where a query runs.
 * Leaves  the run in a thread to `thread-query.ts` and `query-worker.ts`.
 *
 * Estimates are often wrong, so a query begins on the main thread. If it is still running after `HEAVY_SLICES` time
 * slices, it is abandoned and runs again in a thread, at the same snapshot. Its plan then starts there the next time.
 *
 * query-thread/unobserved-restart. A query is abandoned only if it has no side effects and has returned no row. So rows
 *     are held back until the query has ended, or is known to stay on the main thread.
 */

import { assert } from "../../base/assert.ts";
import { ByteWriter } from "../../base/bytes.ts";
import { ThreadPool } from "../../ports/thread-pool.ts";
import { withHeirs } from "../catalog/inheritance.ts";
import { objectsOfKind } from "../catalog/catalog-indexes.ts";
import { leavesOf } from "../catalog/partitions.ts";
import type { DatabaseStatistics } from "../catalog/relation.ts";
import type { QueryThreadOptions } from "../contract/query-threads.ts";
import type { SqlServerOptions } from "../contract/sql-server-options.ts";
import type { HeavyQueries, RunOptions, SessionContext, SessionExecution } from "../execution/session-context.ts";
import { awaited, type Coroutine, type MaybePromise, runCoroutine } from "../maybe-promise.ts";
import type { QueryPlan, QueryRows } from "../query/query-plan.ts";
import { bytesOf } from "../query/run/runtime.ts";
import { SqlError } from "../sql-error.ts";
import type { StatementReads } from "../storage/statement-reads.ts";
import type { ParsedStatement } from "../syntax/parse-statement.ts";
import type { SqlRow } from "../values/sql-row.ts";
import type { QueryRequest } from "./messages.ts";
import { QueryThread } from "./query-thread.ts";
import { resultFormat } from "./result-rows.ts";
import { ThreadQuery } from "./thread-query.ts";

/** A slice is about a millisecond of work. */
const HEAVY_SLICES = 25;
/** Held-back rows of this size count as one slice, because the main thread would have to format them. */
const SLICE_BYTES = 80 * 1024;
/** A query continues on the main thread this many times longer if it would have to wait for a thread. */
const COLD_FACTOR = 4;
/** A read from a thread costs about a tenth of a slice. A query with more reads than this is faster where it is. */
const READS_PER_SLICE_MAX = 4;
/** After waiting this long for busy threads, a query runs on the main thread. They may be waiting for their clients. */
const WAIT_MS = 2_000;
const CHUNK_BYTES = 64 * 1024;
/** Larger parameters would block the main thread while it encodes them. */
const PARAMETER_BYTES_MAX = 1024 * 1024;

type Batch = readonly SqlRow[];

class QueryIsHeavy extends Error {
  override readonly name = "QueryIsHeavy";
}

/** What the queries of a node share. */
interface Shared {
  readonly pool: ThreadPool<QueryThread>;
  readonly heavySlices: number;
  readonly chunkBytes: number;
  /** Plans whose last run was heavy. */
  readonly heavyPlans: WeakSet<QueryPlan>;
  /** The runs that have a thread. */
  readonly runs: Map<ThreadQuery, SessionContext>;
}

export class QueryThreads implements HeavyQueries {
  readonly #shared: Shared;

  constructor(options: QueryThreadOptions, { clock, observer }: Pick<SqlServerOptions, "clock" | "observer">) {
    const { threadsMax, heavySlices = HEAVY_SLICES, chunkBytes = CHUNK_BYTES } = options;
    const start = (): QueryThread => new QueryThread(options.start, (thread, cause) => pool.discard(thread, cause));
    const pool: ThreadPool<QueryThread> = new ThreadPool({ name: "query", start, threadsMax, clock, observer });
    this.#shared = { pool, heavySlices, chunkBytes, heavyPlans: new WeakSet(), runs: new Map() };
  }

  run(plan: QueryPlan, statement: ParsedStatement, execution: SessionExecution, options: RunOptions): QueryRows {
    // A portal that is fetched in parts would keep its thread while the client is idle.
    const isMovable =
      (!plan.isDirect || this.#shared.heavySlices === 0) &&
      !plan.isWriting &&
      !plan.usesSession &&
      execution.owner.randomState === undefined &&
      options.rowsRequested === undefined &&
      (execution.block.state.draft?.unscannableIndexes?.size ?? 0) === 0 && // a thread plans the query again
      execution.owner.services.plans.mayCache(statement.text);
    return isMovable ? new MovableQuery(this.#shared, plan, statement, execution, options) : plan.run(execution);
  }

  async closeQueriesOf(session: SessionContext): Promise<void> {
    for (const [run, owner] of this.#shared.runs) if (owner === session) await run.close();
  }

  close(): void {
    this.#shared.pool.close();
  }
}

class MovableQuery implements QueryRows {
  readonly #shared: Shared;
  readonly #plan: QueryPlan;
  readonly #statement: ParsedStatement;
  readonly #execution: SessionExecution;
  readonly #formats: readonly number[] | undefined;
  /** query-thread/unobserved-restart */
  #held: Batch[] = [];
  #heldBytes = 0;
  /** What follows the held rows. undefined: the query has not started. */
  #rest: QueryRows | undefined;
  #mayMove = true;
  /** Stays set, because an operator that reads ahead may deliver `QueryIsHeavy` late. */
  #isHeavy = false;
  #slices = 0;
  #reads = 0;

  constructor(
    shared: Shared,
    plan: QueryPlan,
    statement: ParsedStatement,
    execution: SessionExecution,
    options: RunOptions,
  ) {
    this.#shared = shared;
    this.#plan = plan;
    this.#statement = statement;
    this.#execution = execution;
    const { acceptsDataRows, settings } = execution.owner;
    this.#formats = acceptsDataRows && settings.get("client_encoding") === "UTF8" ? options.formats : undefined;
  }

  next(maxRows?: number): MaybePromise<Batch | undefined> {
    if (this.#rest === undefined) return runCoroutine(this.#start());
    const held = this.#held.shift();
    if (held !== undefined) return held;
    this.#releaseHeld();
    return this.#rest.next(maxRows);
  }

  close(): MaybePromise<void> {
    this.#releaseHeld();
    return this.#rest?.close();
  }

  #releaseHeld(): void {
    if (this.#heldBytes > 0) this.#execution.environment.budget.release(this.#heldBytes);
    this.#held.length = 0;
    this.#heldBytes = 0;
  }

  *#start(): Coroutine<Batch | undefined> {
    const { pool, heavyPlans, heavySlices } = this.#shared;
    const isKnownHeavy = heavySlices === 0 || (pool.hasIdleThread && heavyPlans.has(this.#plan));
    if (isKnownHeavy || (yield* this.#tryHere()) === "heavy") return yield* awaited(this.#move());
    this.#mayMove = false;
    return yield* awaited(this.next());
  }

  /** Runs the query on this thread until it ends, fails, proves heavy, or turns out to be better off here. */
  *#tryHere(): Coroutine<"heavy" | "stays"> {
    const { budget } = this.#execution.environment;
    const heldBefore = budget.heldBytes;
    const trial = { ...this.#execution, check: () => this.#check(trial) } as Trial;
    const rows = this.#plan.run(trial);
    this.#rest = rows;
    try {
      while (this.#mayMove) {
        const next = rows.next();
        const batch = next instanceof Promise ? yield* awaited(next) : next;
        if (batch === undefined) {
          this.#rest = NO_ROWS;
          break;
        }
        // Most queries have one batch, which is not measured.
        if (this.#held.push(batch) > 1) this.#chargeHeld(batch);
      }
      return "stays";
    } catch (error) {
      if (error instanceof QueryIsHeavy) {
        yield* awaited(rows.close());
        this.#held = [];
        this.#heldBytes = 0;
        budget.release(Math.max(0, budget.heldBytes - heldBefore));
        return "heavy";
      }
      if (!(error instanceof SqlError) || this.#held.length === 0) throw error;
      this.#rest = { next: () => Promise.reject(error), close: () => rows.close() }; // operator/rows-before-error
      return "stays";
    }
  }

  #chargeHeld(batch: Batch): void {
    const { budget } = this.#execution.environment;
    const bytes = batch.reduce((sum, row) => sum + bytesOf(row), 0);
    if (!this.#isHeavy && !budget.hasCapacity(bytes)) this.#mayMove = false;
    else {
      budget.hold(bytes);
      this.#heldBytes += bytes;
      this.#decide();
    }
  }

  /** Called after each time slice. */
  #check(trial: Trial): void {
    this.#execution.check?.();
    if (!this.#mayMove) return;
    if (this.#slices === 0) trial.reads = counting(trial.reads, () => this.#reads++);
    this.#slices += this.#execution.environment.budget.isLongStep ? COLD_FACTOR * this.#shared.heavySlices : 1;
    this.#decide();
  }

  /** Throws `QueryIsHeavy`. */
  #decide(): void {
    const { pool, heavySlices, heavyPlans } = this.#shared;
    const slices = this.#slices + this.#heldBytes / SLICE_BYTES;
    if (this.#isHeavy) throw new QueryIsHeavy();
    if (slices < heavySlices) return;
    if (this.#reads > READS_PER_SLICE_MAX * slices || bytesOf(this.#execution.parameters) > PARAMETER_BYTES_MAX) {
      this.#mayMove = false;
      return;
    }
    heavyPlans.add(this.#plan);
    this.#isHeavy = pool.hasIdleThread || slices >= COLD_FACTOR * heavySlices;
    if (this.#isHeavy) throw new QueryIsHeavy();
    pool.warmUp();
  }

  /** Returns the first rows. */
  async #move(): Promise<Batch | undefined> {
    assert(this.#held.length === 0, "query-thread/unobserved-restart: the abandoned run returns no row");
    this.#mayMove = false;
    this.#rest = NO_ROWS;
    const { observer } = this.#execution.owner.services;
    const run = await this.#startInThread();
    if (run !== undefined) {
      this.#rest = { next: () => this.#nextOf(run), close: () => run.close() };
      const first = await this.#nextOf(run);
      if (run.end?.type !== "declined") return first;
    }
    observer.observe({ type: "thread-fallback", pool: "query" });
    this.#rest = this.#plan.run(this.#execution);
    return await this.#rest.next();
  }

  async #nextOf(run: ThreadQuery): Promise<Batch | undefined> {
    const batch = await run.next();
    if (batch !== undefined || run.end?.type !== "done") return batch;
    const { slices, reads } = run.end;
    // With other parameters the plan may be light.
    if (2 * slices < this.#shared.heavySlices || reads > 2 * READS_PER_SLICE_MAX * slices)
      this.#shared.heavyPlans.delete(this.#plan);
    this.#rest = NO_ROWS;
    return undefined;
  }

  /** Returns undefined if the query must run on this thread. */
  async #startInThread(): Promise<ThreadQuery | undefined> {
    const execution = this.#execution;
    const { owner, environment, parameters, catalog } = execution;
    const { pool } = this.#shared;
    const request = this.#request();
    if (request === undefined || bytesOf(parameters) > PARAMETER_BYTES_MAX) return undefined;
    const encoded = new ByteWriter();
    const parameterColumns = this.#plan.parameterTypes.map((type) => ({ type }));
    resultFormat(parameterColumns, undefined, environment).write(encoded, parameters);
    const thread = await owner.abortable((signal) => pool.acquire({ signal, waitMs: WAIT_MS }));
    try {
      await thread?.useCatalog(catalog, owner.services.pause);
      execution.check?.();
    } catch (error) {
      if (thread !== undefined) pool.discard(thread); // its catalog may be incomplete
      throw error;
    }
    if (thread === undefined) return undefined;
    owner.services.observer.observe({ type: "query-in-thread" });
    const run = new ThreadQuery(pool, thread, execution, resultFormat(this.#plan.columns, this.#formats, environment));
    this.#shared.runs.set(run, owner);
    void run.ended.then(() => this.#shared.runs.delete(run));
    run.start(request, encoded.finish());
    return run;
  }

  #statistics(): DatabaseStatistics {
    const { owner, catalog } = this.#execution;
    const { version, tables } = owner.services.analyzer.statistics(owner.database.oid);
    const read = this.#plan.reads.flatMap((oid) => catalog.tableOf(oid) ?? []);
    const leaves = read.flatMap((table) => leavesOf(catalog, withHeirs(catalog, table)));
    const own = leaves.flatMap(({ rows: { storage } }) => {
      const statistics = tables.get(storage);
      return statistics === undefined ? [] : [[storage, statistics] as const];
    });
    return { version, tables: new Map(own) };
  }

  /** Returns undefined if the parse tree is too deep to serialize. */
  #request(): QueryRequest | undefined {
    const { owner, catalog, environment, memoryBytesMax, batchSizes, loops, temporaryFiles } = this.#execution;
    const { authority } = owner.roles;
    const { pool, steps } = owner.services;
    const { transactionTimestamp, statementTimestamp, settings } = environment;
    const unlimited = Number.POSITIVE_INFINITY;
    let tree: string;
    try {
      tree = JSON.stringify(this.#statement.node);
    } catch (error) {
      if (error instanceof RangeError) return undefined;
      throw error;
    }
    return {
      tree,
      text: this.#statement.text,
      declaredTypes: this.#plan.declaredTypes,
      parameterTypes: this.#plan.parameterTypes.map(({ oid }) => oid),
      columnTypes: this.#plan.columns.map(({ type }) => type.oid),
      formats: this.#formats,
      searchPath: authority.usablePath(catalog, owner.runner.setup.path),
      closedSchemas: objectsOfKind(catalog, "schema").flatMap((it) => (authority.has(it, "U") ? [] : [it.oid])),
      user: owner.user,
      userNames: owner.roles.catalog.list().map(({ name }) => name),
      database: { oid: owner.database.oid, name: owner.database.name },
      statistics: this.#statistics(),
      ...{ settings, transactionTimestamp, statementTimestamp, batchSizes, loops },
      workBytesMax: memoryBytesMax,
      account: environment.budget.account,
      hasTemporaryFiles: temporaryFiles !== undefined,
      chunkBytes: this.#shared.chunkBytes,
      limits: { bytesMax: pool?.bytesMax ?? unlimited, statementBytesMax: pool?.statementBytesMax ?? unlimited },
      stepMsMax: steps?.stepMsMax() ?? unlimited,
    };
  }
}

/** Its reads are counted from the first pause on, so a short query does not pay for that. */
type Trial = Omit<SessionExecution, "reads"> & { reads: StatementReads };

const NO_ROWS: QueryRows = { next: () => undefined, close: () => undefined };

function counting(reads: StatementReads, count: () => void): StatementReads {
  return {
    get: (keys) => {
      count();
      return reads.get(keys);
    },
    scan: (range, options) => {
      count();
      return reads.scan(range, options);
    },
    firstPages: (scans) => {
      count();
      return reads.firstPages(scans);
    },
  };
}
