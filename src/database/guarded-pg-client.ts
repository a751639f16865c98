/** Lends a client of the npm package `pg` to a function that must not end its transaction or use it afterwards. */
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

const ignore = (): void => undefined;

/** False if the call has a callback, or submits a cursor. */
function returnsPromise(args: readonly unknown[]): boolean {
  const { submit, callback } = Object(args[0]) as { readonly submit?: unknown; readonly callback?: unknown };
  return ![...args, submit, callback].some((it) => typeof it === "function");
}

/**
 * Fails with the error of a rejected statement, even if `work` has caught or wrapped it. Calls `onCursor` when `work`
 * submits a cursor or a stream. While that is open, `pg` sends no other statement, not even ROLLBACK.
 */
export async function withGuardedClient<C extends Client, T>(
  client: C,
  { borrower, errorOf }: Guard,
  work: (client: C) => Promise<T>,
  onCursor: () => void,
): Promise<T> {
  let rejection: Error | undefined;
  let hasEnded = false;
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
    if ("submit" in Object(statement)) onCursor();
    const result: unknown = client.query(...args);
    if (!(result instanceof Promise)) return result; // the statement has a callback, or is a cursor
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
    if (rejection !== undefined) throw rejection;
    return result;
  } catch (error) {
    throw rejection ?? error;
  } finally {
    hasEnded = true;
  }
}
