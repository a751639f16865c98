/** PostgreSQL's protocol on the node's port: all its connections. */
import type { Duplex } from "node:stream";
import { PgConnection, type PgConnectionOptions } from "./pg-connection.ts";
import { PgLoad } from "./pg-load.ts";

export class PgServer {
  readonly #options: PgConnectionOptions;
  readonly #connections = new Map<Duplex, PgConnection>();
  readonly #load: PgLoad;
  #isDraining = false;

  constructor(options: PgConnectionOptions) {
    this.#options = options;
    this.#load = new PgLoad(options);
  }

  /** Takes over a connection whose first bytes were pushed back. */
  take(socket: Duplex): void {
    const connection = new PgConnection(socket, this.#options, this.#load);
    this.#connections.set(socket, connection);
    void connection.serve().finally(() => this.#connections.delete(socket));
  }

  /** Whether the client of this connection is logged in and waits for no response. */
  isIdle(socket: Duplex): boolean {
    return this.#connections.get(socket)?.isIdle === true;
  }

  /**
   * Closes a connection whose client has not authenticated. A session has state, so it is in use even while idle, until
   * the node drains.
   */
  closeIfIdle(socket: Duplex): boolean {
    const connection = this.#connections.get(socket);
    if (!this.#isDraining && connection?.isAdmitted === false) socket.destroy();
    else if (this.#isDraining && connection?.isBetweenTransactions === true) void connection.shutDown();
    else return false;
    return true;
  }

  /** From now on `closeIfIdle` ends sessions that are between two transactions, and lets logins complete. */
  drain(): void {
    this.#isDraining = true;
  }

  /** From now on each session ends with its transaction. */
  endSessions(): void {
    this.#load.endsSessions = true;
  }

  /** Notifies clients that the node is shutting down, and rolls back their transactions. */
  async close(): Promise<void> {
    await Promise.all([...this.#connections.values()].map((connection) => connection.shutDown()));
  }
}
