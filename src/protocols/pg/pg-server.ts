/** PostgreSQL's protocol on the node's port: all its connections. */
import type { Socket } from "node:net";
import { PgConnection, type PgConnectionOptions } from "./pg-connection.ts";
import { PgLoad } from "./pg-load.ts";

export class PgServer {
  readonly #options: PgConnectionOptions;
  readonly #connections = new Set<PgConnection>();
  readonly #load: PgLoad;

  constructor(options: PgConnectionOptions) {
    this.#options = options;
    this.#load = new PgLoad(options.random);
  }

  /** Takes over a connection whose first bytes were pushed back. */
  take(socket: Socket): void {
    const connection = new PgConnection(socket, this.#options, this.#load);
    const isSurplus = this.#connections.size >= (this.#options.sessionsMax ?? Number.POSITIVE_INFINITY);
    this.#connections.add(connection);
    void connection.serve(isSurplus).finally(() => this.#connections.delete(connection));
  }

  /** Clients hear that the node stops. Their transactions are rolled back. */
  async close(): Promise<void> {
    await Promise.all([...this.#connections].map((connection) => connection.shutDown()));
  }
}
