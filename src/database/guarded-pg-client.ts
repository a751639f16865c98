/** Lends a client of the npm package `pg` to a function that must not end its transaction or use it afterwards. */
import { RunningStatements } from "./running-statements.ts";
import { hasEndedTransaction, transactionControlIn } from "./transaction-control.ts";

interface Result {
  readonly command?: string | undefined;
}

interface Client {
  query(text: string, values?: unknown[]): Promise<Result>;
  getTransactionStatus?(): string | null;
}

export interface Guard {
  /** The function's name in error messages, such as `handler`. */
  readonly borrower: string;
  readonly errorOf: (message: string) => Error;
}

/** The first argument of `query`: a SQL string, a configuration, or a stream of `pg-query-stream`. */
type Statement = string | { readonly text?: unknown; readonly cursor?: { readonly text?: unknown } } | undefined;

const OPEN_STATES: readonly unknown[] = ["initialized", "submitted", "idle", "busy"];

const ignore = (): void => undefined;

/** False if the call has a callback, or submits a cursor. */
function returnsPromise(args: readonly unknown[]): boolean {
  const { submit, callback } = Object(args[0]) as { readonly submit?: unknown; readonly callback?: unknown };
  return ![...args, submit, callback].some((it) => typeof it === "function");
}

/** The cursors and streams of a client. While one is open, `pg` sends no other statement, not even ROLLBACK. */
export class Cursors {
  /** Those of `pg-cursor` have a state. Other kinds, such as the streams of COPY, do not. */
  readonly #all: { readonly state?: unknown }[] = [];

  add(submitted: { readonly cursor?: object }): void {
    this.#all.push(submitted.cursor ?? submitted);
  }

  get hasOpen(): boolean {
    return this.#all.some(({ state }) => OPEN_STATES.includes(state));
  }

  get mayBlock(): boolean {
    return this.#all.some(({ state }) => state !== "done" && state !== "error");
  }
}

/**
 * Fails with the error of a rejected statement, even if `work` has caught or wrapped it. Waits for the statements that
 * `work` has not awaited. Fails if it leaves a cursor open, because the commit would wait forever.
 */
export async function withGuardedClient<C extends Client, T>(
  client: C,
  { borrower, errorOf }: Guard,
  work: (client: C) => T | Promise<T>,
  cursors: Cursors,
): Promise<T> {
  let rejection: Error | undefined;
  let hasEnded = false;
  const running = new RunningStatements();
  const rejectControl = (command: string): void => {
    rejection ??= errorOf(`Cannot run ${command}: a ${borrower} already runs in a transaction; use a SAVEPOINT`);
  };
  const query = (...args: Parameters<Client["query"]>): unknown => {
    if (hasEnded) {
      const advice = "It was not sent; await every statement";
      const error = errorOf(`Cannot run the statement: its ${borrower} has ended. ${advice}`);
      if (!returnsPromise(args)) throw error;
      return Promise.reject(error); // as `pg` does, or `query(…).catch(…)` in a timer would end the process
    }
    const statement = args[0] as Statement;
    const text = typeof statement === "string" ? statement : (statement?.text ?? statement?.cursor?.text);
    const command = typeof text === "string" ? transactionControlIn(text) : undefined;
    if (command !== undefined) rejectControl(command);
    if (rejection !== undefined) throw rejection;
    if (typeof statement === "object" && "submit" in Object(statement)) {
      cursors.add(statement);
      return client.query(...args);
    }
    const result = running.track(args, (own) => client.query(...(own as typeof args)));
    if (!(result instanceof Promise)) return result; // the statement has a callback
    return result.then((results: Result) => {
      if (hasEndedTransaction(client, text, results)) rejectControl("COMMIT or ROLLBACK");
      return results;
    });
  };
  // Kysely calls `release` after each statement
  const get = (_: unknown, name: PropertyKey): unknown =>
    name === "query" ? query : name === "release" ? ignore : Reflect.get(client, name);
  try {
    const result = await work(new Proxy<C>(client, { get }));
    await running.drain(() => {
      if (!cursors.hasOpen) return;
      throw errorOf(`Cannot commit the ${borrower}: it has left a cursor open. Nothing was changed; close the cursor`);
    });
    if (rejection !== undefined) throw rejection;
    return result;
  } catch (error) {
    throw rejection ?? error;
  } finally {
    hasEnded = true;
  }
}
