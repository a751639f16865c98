/**
 * The slow-query log: an event for each statement that runs for at least `log_min_duration_statement`
 * (design/sql.md#activity).
 *
 * slow-log/server-time. The duration is the time that the node spends on the statement, including its waits. The time
 *     between two fetches of a client is excluded, or every cursor would be slow.
 * slow-log/no-data. An event contains no constant, parameter, comment or error message.
 */
import type { MaybePromise } from "../maybe-promise.ts";
import { normalizedOf } from "../services/statement-statistics.ts";
import type { StatementRun } from "../state/portal.ts";
import type { ParsedStatement } from "../syntax/parse-statement.ts";
import { redactedStatement } from "../syntax/statement-text.ts";
import type { SessionContext } from "./session-context.ts";

/** The number in a command tag such as `UPDATE 5`. */
export const rowsOfTag = (tag: string): number => Number(/ (\d+)$/.exec(tag)?.[1] ?? 0);

/** Times one execution of a statement. */
export class StatementTimer {
  readonly #session: SessionContext;
  readonly #statement: ParsedStatement;
  readonly #isInScript: boolean;
  readonly #thresholdMs: number;
  #spentMs = 0;
  #hasEnded = false;

  constructor(session: SessionContext, statement: ParsedStatement, isInScript: boolean, thresholdMs: number) {
    this.#session = session;
    this.#statement = statement;
    this.#isInScript = isInScript;
    this.#thresholdMs = thresholdMs;
  }

  /** Adds the duration of `work` (slow-log/server-time), and then calls `then`. A failure ends the statement. */
  time<T, R>(work: () => MaybePromise<T>, then: (result: T) => R): MaybePromise<R> {
    const { clock } = this.#session.services;
    const fromMs = clock.monotonicMs();
    const succeeded = (result: T): R => {
      this.#spentMs += clock.monotonicMs() - fromMs;
      return then(result);
    };
    const failed = (error: unknown): never => {
      this.#spentMs += clock.monotonicMs() - fromMs;
      this.end(undefined);
      throw error;
    };
    let result: MaybePromise<T>;
    try {
      result = work();
    } catch (error) {
      return failed(error);
    }
    return result instanceof Promise ? result.then(succeeded, failed) : succeeded(result);
  }

  /** Times the rest of a statement that has started: until its last row, or until it is closed. */
  follow(run: StatementRun): StatementRun {
    if (run.type === "done") this.end(rowsOfTag(run.tag));
    else if (run.type === "copy-in") return this.#followInput(run);
    else if (run.type === "copy-out") return this.#followOutput(run);
    else if (run.all === undefined) return this.#followRows(run);
    else this.end(run.all.length);
    return run;
  }

  #followRows(run: Extract<StatementRun, { readonly type: "rows" }>): StatementRun {
    let count = 0;
    const counted = <T extends readonly unknown[] | undefined>(batch: T): T => {
      if (batch === undefined) this.end(count);
      else count += batch.length;
      return batch;
    };
    const close = (): ReturnType<typeof run.rows.close> => {
      this.end(count);
      return run.rows.close();
    };
    return { ...run, rows: { next: (maxRows) => this.time(() => run.rows.next(maxRows), counted), close } };
  }

  #followInput(run: Extract<StatementRun, { readonly type: "copy-in" }>): StatementRun {
    const { type, isBinary, columnCount } = run;
    const finished = (tag: string): string => {
      this.end(rowsOfTag(tag));
      return tag;
    };
    return {
      ...{ type, isBinary, columnCount },
      write: async (bytes) => await this.time(() => run.write(bytes), same),
      finish: async () => await this.time(() => run.finish(), finished),
      fail: async (message) => await this.time(() => run.fail(message), same),
    };
  }

  #followOutput(run: Extract<StatementRun, { readonly type: "copy-out" }>): StatementRun {
    const { type, isBinary, columnCount } = run;
    const sent = <T>(lines: T): T => {
      if (lines === undefined) this.end(rowsOfTag(run.tag));
      return lines;
    };
    return {
      ...{ type, isBinary, columnCount },
      next: async () => await this.time(() => run.next(), sent),
      close: () => {
        this.end(rowsOfTag(run.tag));
        return run.close();
      },
      get tag() {
        return run.tag;
      },
    };
  }

  /** `rows` undefined: the statement has failed. */
  end(rows: number | undefined): void {
    if (this.#hasEnded) return;
    this.#hasEnded = true;
    if (this.#spentMs < this.#thresholdMs) return;
    const { services, processId, roles, database, settings, activity } = this.#session;
    const { id, query } = normalizedOf(this.#statement, this.#isInScript);
    services.activity.slowStatements++;
    services.observer.observe({
      type: "slow-statement",
      level: "info",
      durationMs: Math.round(this.#spentMs * 1_000) / 1_000,
      ...(rows === undefined ? { failed: true } : { rows }),
      pid: processId,
      user: roles.login,
      database: database.name,
      application: settings.get("application_name"),
      client: activity.client.address,
      queryId: id,
      statement: redactedStatement(query), // slow-log/no-data
    });
  }
}

const same = <T>(value: T): T => value;
