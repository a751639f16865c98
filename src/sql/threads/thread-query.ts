/**
 * One query in a query thread, as the main thread sees it: a cursor over its result rows.
 *
 * query-thread/isolated-failure. If the thread runs out of memory (53200) or exits, only its query fails.
 * query-thread/prompt-cancel. A cancelled query fails immediately. Its thread is terminated unless it stops within
 *     `ABORT_MS`, and serves no other query before it has stopped.
 * query-thread/charged. The memory that the thread reports is charged to the session's budget, so the limits of the
 *     statement and of the node cover all threads (sql-budget/memory-limit).
 */

import { Deferred } from "../../base/deferred.ts";
import type { ThreadPool } from "../../ports/thread-pool.ts";
import type { BudgetLimit } from "../budget/memory-pool.ts";
import { runSteps } from "../budget/steps.ts";
import type { SessionExecution } from "../execution/session-context.ts";
import { SqlError } from "../sql-error.ts";
import type { SqlRow } from "../values/sql-row.ts";
import type { FromThread, Outcome, QueryRequest, Reply } from "./messages.ts";
import type { QueryThread, ThreadUser } from "./query-thread.ts";
import type { ResultFormat } from "./result-rows.ts";
import { StorageRelay } from "./storage-relay.ts";

/** A thread that stops on request keeps its compiled code. It pauses every few milliseconds, except in a long call. */
const ABORT_MS = 200;

export type RunEnd =
  | { readonly type: "done"; readonly slices: number; readonly reads: number }
  | { readonly type: "declined" }
  | { readonly type: "failed"; readonly error: unknown };

export class ThreadQuery implements ThreadUser {
  /** Set when the thread will send no more rows. Some may still be buffered. */
  end: RunEnd | undefined;
  readonly #pool: ThreadPool<QueryThread>;
  readonly #thread: QueryThread;
  readonly #execution: SessionExecution;
  readonly #format: ResultFormat;
  readonly #storage: StorageRelay;
  /** `id`: the call to acknowledge when the chunk is taken (query-thread/back-pressure). */
  #chunks: { readonly bytes: Uint8Array; readonly id: number | undefined; readonly isLong?: boolean }[] = [];
  #changed: Deferred<void> | undefined;
  #threadBytes = 0;
  #chargedBytes = 0;
  readonly #cleanedUp = new Deferred<void>();

  constructor(pool: ThreadPool<QueryThread>, thread: QueryThread, execution: SessionExecution, format: ResultFormat) {
    this.#pool = pool;
    this.#thread = thread;
    this.#execution = execution;
    this.#format = format;
    this.#storage = new StorageRelay(execution);
  }

  /** Resolves when the query has ended and its files are removed. */
  get ended(): Promise<void> {
    return this.#cleanedUp.promise;
  }

  /** The thread must have the statement's catalog. */
  start(request: QueryRequest, parameters: Uint8Array): void {
    if (this.#thread.hasEnded) return this.#finish({ type: "declined" });
    this.#thread.setUser(this);
    this.#thread.send({ type: "query", request, otherBytes: this.#otherBytes, buffers: [parameters] });
  }

  /** Returns the next rows, or undefined if the query is done or was declined. */
  async next(): Promise<readonly SqlRow[] | undefined> {
    try {
      this.#execution.check?.();
      while (this.#chunks.length === 0 && this.end === undefined) await this.#wait();
      const chunk = this.#chunks.shift();
      if (chunk?.isLong === true) return [await this.#readLong(chunk.bytes, chunk.id ?? 0)];
      if (chunk?.id !== undefined) this.#reply(chunk.id, "done", undefined);
      this.#charge();
      if (chunk !== undefined) return this.#format.readAll(chunk.bytes);
    } catch (error) {
      await this.close(error);
      throw error;
    }
    await this.ended;
    if (this.end?.type === "failed") throw this.end.error;
    return undefined;
  }

  /** The thread waits meanwhile. */
  async #readLong(bytes: Uint8Array, id: number): Promise<SqlRow> {
    this.#charge();
    const row = await runSteps(this.#format.values.readSteps(bytes, this.#execution.environment), this.#execution);
    this.#reply(id, "done", undefined);
    return row;
  }

  /** Valid at any time. */
  async close(error: unknown = new SqlError("57014", "the query was closed")): Promise<void> {
    this.#chunks = [];
    this.#abort(error);
    this.#charge();
    await this.ended;
  }

  onMessage(message: Exclude<FromThread, { readonly type: "ready" }>): void {
    const [bytes] = message.buffers;
    if (message.type === "end") {
      if (bytes !== undefined) this.#chunks.push({ bytes, id: undefined });
      const { services, database } = this.#execution.owner;
      services.activity.relationsOf(database.oid).add(message.counts);
      return this.#onEnd(message.outcome);
    }
    const { id, call } = message;
    const isLong = call.type === "long-row";
    if ((call.type === "rows" || isLong) && bytes !== undefined) this.#chunks.push({ bytes, id, isLong });
    // The thread's memory includes the long row, which is charged here from now on.
    this.#threadBytes = Math.max(0, message.heldBytes - (isLong ? (bytes?.length ?? 0) : 0));
    try {
      this.#charge();
      this.#execution.check?.();
    } catch (error) {
      return this.#abort(error);
    }
    if (call.type === "rows" || isLong) return this.#changed?.resolve();
    if (call.type === "progress") return this.#reply(id, "done", undefined);
    this.#storage.serve(call, bytes).then(
      (result) => (result === "needs-program" ? this.#reply(id, result, undefined) : this.#reply(id, "done", result)),
      (error: unknown) => this.#abort(error), // unchanged, because the statement may be retried after it
    );
  }

  /** query-thread/isolated-failure */
  onExit(cause: unknown, isOutOfMemory: boolean): void {
    const { pool } = this.#execution.owner.services;
    if (isOutOfMemory && pool !== undefined) pool.rejections["statement-memory"]++;
    this.#finish({ type: "failed", error: exitError(cause, isOutOfMemory) });
  }

  /** query-thread/prompt-cancel */
  async #wait(): Promise<void> {
    await this.#execution.owner.abortable((signal) => {
      const changed = new Deferred<void>();
      this.#changed = changed;
      signal.addEventListener("abort", () => changed.resolve());
      return changed.promise;
    });
    this.#execution.check?.();
  }

  get #otherBytes(): number {
    return (this.#execution.owner.services.pool?.heldBytes ?? 0) - this.#chargedBytes;
  }

  /** query-thread/charged. Fails with 53200. */
  #charge(): void {
    const bytes = this.#chunks.reduce((sum, chunk) => sum + chunk.bytes.length, this.#threadBytes);
    const { budget } = this.#execution.environment;
    if (bytes > this.#chargedBytes) budget.hold(bytes - this.#chargedBytes);
    else budget.release(this.#chargedBytes - bytes);
    this.#chargedBytes = bytes;
  }

  #reply(id: number, reply: Reply, bytes: Uint8Array | undefined): void {
    if (this.end !== undefined) return;
    const buffers = bytes === undefined ? [] : [bytes];
    this.#thread.send({ type: "reply", id, otherBytes: this.#otherBytes, reply, buffers });
  }

  #onEnd(outcome: Outcome): void {
    this.#thread.setUser(undefined);
    if (outcome.type === "crashed") this.#pool.discard(this.#thread, outcome.message);
    else this.#pool.release(this.#thread);
    switch (outcome.type) {
      case "done":
        return this.#finish({ ...outcome, reads: this.#storage.reads });
      case "declined":
        return this.#finish(outcome);
      case "failed": {
        const { pool } = this.#execution.owner.services;
        for (const [limit, count] of Object.entries(outcome.rejections))
          if (pool !== undefined) pool.rejections[limit as BudgetLimit] += count; // these are its keys
        return this.#finish({ type: "failed", error: new SqlError(outcome.sqlState, outcome.message, outcome.fields) });
      }
      case "crashed":
        return this.#finish({
          type: "failed",
          error: Object.assign(new Error(outcome.message), { stack: outcome.stack }),
        });
      case "aborted":
        return this.#finish({ type: "failed", error: new Error("the query thread has aborted a running query") });
    }
  }

  /** query-thread/prompt-cancel */
  #abort(error: unknown): void {
    if (this.end !== undefined) return;
    const [pool, thread] = [this.#pool, this.#thread];
    const timer = this.#execution.owner.services.clock.timer(ABORT_MS, () => pool.discard(thread));
    thread.setUser({
      onMessage: (message) => {
        if (message.type !== "end") return;
        timer.cancel();
        thread.setUser(undefined);
        if (message.outcome.type === "crashed") pool.discard(thread, message.outcome.message);
        else pool.release(thread);
      },
      onExit: () => timer.cancel(),
    });
    thread.send({ type: "abort" });
    this.#finish({ type: "failed", error });
  }

  #finish(end: RunEnd): void {
    this.end = end;
    this.#threadBytes = 0;
    void this.#storage.close().then(this.#cleanedUp.resolve);
    this.#changed?.resolve();
  }
}

function exitError(cause: unknown, isOutOfMemory: boolean): SqlError {
  if (cause === undefined) return new SqlError("57P01", "terminating connection due to administrator command");
  if (!isOutOfMemory) return new SqlError("XX000", "the thread that ran the query has exited", { cause });
  return new SqlError("53200", "out of memory", {
    detail: "The query has exhausted the heap of its thread.",
    hint: "Process fewer or smaller values per statement, or raise limits.sqlStatementBytesMax.",
    cause,
  });
}
