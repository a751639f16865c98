/**
 * The code that runs in a query thread. It plans a query again, because plans are closures and cannot be sent, and runs
 * it with the same operators and the same budget as the main thread. It runs one query at a time.
 *
 * query-thread/back-pressure. At most one chunk of result rows is unacknowledged. The thread computes the next chunk
 *     meanwhile, and then waits for the client.
 */

import type { Node } from "@pgsql/types";
import { assert } from "../../base/assert.ts";
import { ByteWriter, EMPTY_BYTES } from "../../base/bytes.ts";
import { Deferred } from "../../base/deferred.ts";
import { userAccount } from "../../base/ledger.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Watchdog } from "../../ports/watchdog.ts";
import { Budget, limitErrorOf } from "../budget/budget.ts";
import { MemoryPool } from "../budget/memory-pool.ts";
import { runSteps } from "../budget/steps.ts";
import { usageWithout } from "../catalog/authority.ts";
import { CatalogVersion } from "../catalog/catalog-version.ts";
import { DatabaseCounters } from "../catalog/relation-counters.ts";
import type { ThreadMessage } from "../contract/query-threads.ts";
import type { SqlServerOptions } from "../contract/sql-server-options.ts";
import { SessionNames } from "../execution/catalog-names.ts";
import { PlanCache } from "../execution/plan-cache.ts";
import { planStatement } from "../execution/planned-statement.ts";
import { SqlClock } from "../execution/sql-clock.ts";
import type { QueryPlan, QueryRows } from "../query/query-plan.ts";
import { SqlError } from "../sql-error.ts";
import { isLongRow } from "../values/long-output.ts";
import type { SqlEnvironment } from "../values/sql-environment.ts";
import type { Call, FromThread, Outcome, QueryRequest, ToThread } from "./messages.ts";
import { type Calls, remoteFiles, remoteReads } from "./remote-storage.ts";
import { resultFormat } from "./result-rows.ts";

export interface QueryWorkerPorts extends Pick<SqlServerOptions, "random" | "kernels" | "timeZones"> {
  readonly clock: Pick<Clock, "wallMs">;
  readonly watchdog?: Watchdog;
  /** Resolves after the thread has received its pending messages. */
  readonly pause: () => Promise<void>;
  /** Called after each query. */
  readonly onIdle?: () => void;
  readonly send: (message: ThreadMessage) => void;
}

/** A query reports its memory after this many time slices without a call. */
const PROGRESS_SLICES = 20;

const OTHERS = userAccount("(other statements)");

class Aborted extends Error {
  override readonly name = "Aborted";
}

const EMPTY_CATALOG = new CatalogVersion(0, new Map());

/** The plans for one catalog, and the counters that they refer to. */
interface Plans {
  readonly cache: PlanCache;
  readonly counters: DatabaseCounters;
}

const newPlans = (): Plans => ({ cache: new PlanCache(), counters: new DatabaseCounters() });

/** The parser must be loaded, because views are stored as text. */
export class QueryWorker {
  readonly #ports: QueryWorkerPorts;
  #catalog = EMPTY_CATALOG;
  #plans = newPlans();
  #query: WorkerQuery | undefined;

  constructor(ports: QueryWorkerPorts) {
    this.#ports = ports;
    this.#send({ type: "ready" });
  }

  receive(received: ThreadMessage): void {
    const message = received as ToThread; // from `query-thread.ts`
    switch (message.type) {
      case "catalog":
        this.#catalog = (message.isFirst ? EMPTY_CATALOG : this.#catalog).with(message.version, message.changes);
        this.#plans = newPlans();
        return;
      case "query": {
        assert(this.#query === undefined, "thread-pool/exclusive: a thread runs one query at a time");
        const query = new WorkerQuery(this.#ports, message.request, message.otherBytes);
        this.#query = query;
        const { counters } = this.#plans;
        counters.reset();
        void query.run(this.#catalog, this.#plans, message.buffers[0] ?? EMPTY_BYTES).then(({ outcome, rows }) => {
          this.#query = undefined;
          this.#send({ type: "end", outcome, counts: counters.counts(), buffers: rows.length > 0 ? [rows] : [] });
          this.#ports.onIdle?.();
        });
        return;
      }
      case "reply":
        return this.#query?.onReply(message);
      case "abort":
        return this.#query?.abort();
    }
  }

  #send(message: FromThread): void {
    this.#ports.send(message as ThreadMessage); // all messages are plain data
  }
}

type Response = Awaited<ReturnType<Calls["call"]>>;

/** Ids are unique in the thread, so a late reply for an earlier query matches no call. */
let lastCall = 0;

class WorkerQuery implements Calls {
  readonly #ports: QueryWorkerPorts;
  readonly #request: QueryRequest;
  /** A copy of the node's pool: this query's memory, plus that of `OTHERS`. */
  readonly #pool: MemoryPool;
  readonly #budget: Budget;
  readonly #pending = new Map<number, Deferred<Response>>();
  #slices = 0;
  #slicesAtLastCall = 0;
  #isAborted = false;
  /** Result rows that have not been sent, and the length of the complete ones among them. */
  #out = new ByteWriter();
  #completeBytes = 0;

  constructor(ports: QueryWorkerPorts, request: QueryRequest, otherBytes: number) {
    const { watchdog, pause } = ports;
    this.#ports = ports;
    this.#request = request;
    this.#pool = new MemoryPool(request.limits);
    const steps = watchdog && { watchdog, stepMsMax: () => request.stepMsMax };
    this.#budget = new Budget({ pool: this.#pool, steps, pause }, userAccount(request.account));
    this.#setOtherBytes(otherBytes);
  }

  /** Never fails. `rows`: the last result rows, which precede an error too (operator/rows-before-error). */
  async run(
    catalog: CatalogVersion,
    plans: Plans,
    parameters: Uint8Array,
  ): Promise<{ readonly outcome: Outcome; readonly rows: Uint8Array }> {
    const outcome = await this.#execute(catalog, plans, parameters).catch((error: unknown) => this.#outcomeOf(error));
    this.abort(); // an operator may still be reading ahead
    this.#budget.strings.clear(); // a cached plan may refer to the budget
    return { outcome, rows: this.#out.finish().subarray(0, this.#completeBytes) };
  }

  call(call: Call, bytes?: Uint8Array): Promise<Response> {
    const response = new Deferred<Response>();
    if (this.#isAborted) response.reject(new Aborted());
    else this.#pending.set(this.#send(call, bytes), response);
    return response.promise;
  }

  notify(call: Call): void {
    if (!this.#isAborted) this.#send(call, undefined);
  }

  onReply({ id, otherBytes, reply, buffers }: ToThread & { readonly type: "reply" }): void {
    this.#setOtherBytes(otherBytes);
    this.#pending.get(id)?.resolve({ reply, bytes: buffers[0] });
    this.#pending.delete(id);
  }

  abort(): void {
    this.#isAborted = true;
    for (const response of this.#pending.values()) response.reject(new Aborted());
    this.#pending.clear();
  }

  #send(call: Call, bytes: Uint8Array | undefined): number {
    const buffers = bytes === undefined ? [] : [bytes];
    const message: FromThread = { type: "call", id: ++lastCall, call, heldBytes: this.#budget.heldBytes, buffers };
    this.#slicesAtLastCall = this.#slices;
    this.#ports.send(message);
    return message.id;
  }

  #setOtherBytes(bytes: number): void {
    const { statements } = this.#pool;
    statements.charge(OTHERS, Math.max(0, Math.round(bytes)) - statements.heldBy(OTHERS));
  }

  readonly #check = (): void => {
    if (this.#isAborted) throw new Aborted();
    if (++this.#slices - this.#slicesAtLastCall >= PROGRESS_SLICES) this.notify({ type: "progress" });
  };

  async #execute(catalog: CatalogVersion, plans: Plans, parameters: Uint8Array): Promise<Outcome> {
    const request = this.#request;
    const environment = this.#environment(catalog);
    const plan = this.#plan(catalog, plans, environment);
    if (plan === undefined) return { type: "declined" };
    const parameterColumns = plan.parameterTypes.map((type) => ({ type }));
    const rows = plan.run({
      environment,
      parameters: resultFormat(parameterColumns, undefined, environment).readAll(parameters)[0] ?? [],
      reads: remoteReads(this),
      memoryBytesMax: request.workBytesMax,
      batchSizes: request.batchSizes,
      loops: request.loops,
      temporaryFiles: request.hasTemporaryFiles ? remoteFiles(this) : undefined,
      pause: () => this.#budget.pause(),
      check: this.#check,
    });
    await this.#sendRows(rows, plan, environment);
    return { type: "done", slices: this.#slices };
  }

  async #sendRows(rows: QueryRows, { columns }: QueryPlan, environment: SqlEnvironment): Promise<void> {
    const { formats, chunkBytes } = this.#request;
    const format = resultFormat(columns, formats, environment);
    let acknowledged: Promise<unknown> | undefined;
    const send = async (): Promise<void> => {
      await acknowledged; // query-thread/back-pressure
      acknowledged = this.call({ type: "rows" }, this.#out.finish());
      this.#out = new ByteWriter(2 * chunkBytes);
      this.#completeBytes = 0;
    };
    for (let batch = await rows.next(); batch !== undefined; batch = await rows.next()) {
      for (const row of batch) {
        if (this.#budget.isDue) await this.#budget.pause();
        if (isLongRow(row)) {
          if (this.#completeBytes > 0) await send();
          const bytes = await runSteps(format.values.writeSteps(row, environment), { environment, check: this.#check });
          await acknowledged;
          await this.call({ type: "long-row" }, bytes); // so only one of them is in memory
          continue;
        }
        format.write(this.#out, row);
        this.#completeBytes = this.#out.length;
        if (this.#completeBytes >= chunkBytes) await send();
      }
    }
  }

  #environment(catalog: CatalogVersion): SqlEnvironment {
    const { clock, random, kernels, timeZones } = this.#ports;
    const { transactionTimestamp, statementTimestamp, settings, searchPath, user, userNames, database } = this.#request;
    const usage = usageWithout(this.#request.closedSchemas);
    const sqlClock = new SqlClock(clock, statementTimestamp);
    return {
      transactionTimestamp,
      statementTimestamp,
      clock: () => sqlClock.now(),
      settings,
      timeZones,
      random,
      kernels,
      types: catalog.types,
      names: new SessionNames(
        catalog,
        searchPath,
        () => [user, ...userNames],
        database.name,
        () => usage,
      ),
      budget: this.#budget,
    };
  }

  /** Returns undefined unless the plan has the parameters and columns that the client expects. */
  #plan(catalog: CatalogVersion, { cache, counters }: Plans, environment: SqlEnvironment): QueryPlan | undefined {
    const { tree, text, searchPath, declaredTypes, parameterTypes, columnTypes, user, database, statistics } =
      this.#request;
    const names = { user, database: database.name, databaseOid: database.oid };
    const context = { catalog, statistics, counters, searchPath, environment, parameterTypes: declaredTypes, ...names };
    // The tree identifies the statement among those of its text.
    const statement = { node: JSON.parse(tree) as Node, text, inner: tree }; // the main thread has parsed it
    try {
      const planned = planStatement(statement, 0, context, cache);
      // Without the user's privileges, a function may not be inlined that was in the main thread's plan.
      if (planned.type !== "query" || planned.plan.usesSession) return undefined;
      const { plan } = planned;
      if (plan.parameterTypes.map(({ oid }) => oid).join() !== parameterTypes.join()) return undefined;
      return plan.columns.map(({ type }) => type.oid).join() === columnTypes.join() ? plan : undefined;
    } catch (error) {
      if (error instanceof SqlError) return undefined;
      throw error;
    }
  }

  #outcomeOf(thrown: unknown): Outcome {
    if (this.#isAborted) return { type: "aborted" };
    const error = limitErrorOf(thrown) ?? thrown;
    if (error instanceof SqlError) {
      const { cause: _, ...fields } = error.fields;
      return {
        type: "failed",
        sqlState: error.sqlState,
        message: error.message,
        fields,
        rejections: this.#pool.rejections,
      };
    }
    return { type: "crashed", message: String(error), stack: error instanceof Error ? error.stack : undefined };
  }
}
