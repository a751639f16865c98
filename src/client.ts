/**
 * `althing/client`: the database and the files of a cluster, for programs that do not run a node.
 *
 * ```ts
 * import { connect } from "althing/client";
 * await using client = await connect("127.0.0.1:7400,127.0.0.1:7410,127.0.0.1:7420");
 * await client.db.transaction(async (tx) => tx.put("visits", ((await tx.get("visits")) ?? 0) + 1));
 * ```
 *
 * `db` and `files` are the same as those of a node inside your program (`start` of `althing`). The guides are
 * `docs/guide/transactions.md` and `docs/guide/files.md`.
 */
import { DEFAULT_PORT, urlsOf } from "./client/endpoint-url.ts";
import { type ConnectOptions, openHttpFiles } from "./client/http-files.ts";
import { openRemoteTransactions } from "./client/remote-database.ts";
import { type Database, openDatabase } from "./database/database.ts";
import type { RemoteTransactions } from "./database/remote/remote-transactions.ts";
import type { Files } from "./fs/files/files.ts";
import { NodeClock } from "./host/node-clock.ts";
import { NodeRandom } from "./host/node-random.ts";

export { AlthingError, type ErrorCode, errors } from "./base/errors.ts";
export type { ConnectOptions } from "./client/http-files.ts";
export type { AccessKey } from "./client/request-signer.ts";
export type { Database } from "./database/database.ts";
export type { Key } from "./database/database-key.ts";
export type { DatabaseTransaction } from "./database/database-transaction.ts";
export type { KeyChange, KeyWatch } from "./database/key-watch.ts";
export { byteValues, jsonOf, textValues, type ValueCodec } from "./database/value-codec.ts";
export { float64 } from "./keyspace/tuple.ts";

export class Client {
  readonly db: Database;
  readonly files: Files;
  /** The URLs of the nodes that `connect` was given. */
  readonly endpoints: readonly string[];
  readonly #transactions: RemoteTransactions;

  constructor(transactions: RemoteTransactions, files: Files, endpoints: readonly string[]) {
    this.endpoints = endpoints;
    this.#transactions = transactions;
    this.files = files;
    // `keepsAlive`, because the pause before a retry may be the only thing that keeps the process running.
    this.db = openDatabase(transactions, { clock: new NodeClock({ keepsAlive: true }), random: new NodeRandom() });
  }

  /** No transaction begins any more. Open ones go on to their end, and so do calls of `files`. */
  close(): void {
    this.#transactions.close();
    this.files.close();
  }

  [Symbol.asyncDispose](): Promise<void> {
    this.close();
    return Promise.resolve();
  }
}

/**
 * Connects to a cluster. `endpoints` names some of its nodes, as a list or separated by commas. The client uses the
 * first node that answers, and the next one when that node fails. Fails with AlthingError CONFIG_INVALID, UNREACHABLE,
 * or REQUEST_INVALID if another kind of server answers.
 */
export async function connect(
  endpoints: string | readonly string[] = `127.0.0.1:${DEFAULT_PORT}`,
  options: ConnectOptions = {},
): Promise<Client> {
  const urls = urlsOf(endpoints);
  const files = openHttpFiles(urls, options); // checks the options, and opens no connection yet
  return new Client(await openRemoteTransactions(urls), files, urls);
}
