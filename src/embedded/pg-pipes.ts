/**
 * The node's end of the connections of `node.pgConfig()`. Each is a stream pair whose other half belongs to the same
 * PostgreSQL server code as a TCP connection. Backpressure crosses the pair: the application requests each chunk.
 * Leaves  the application's end to `pg-socket.ts`.
 *
 * These connections need no password. The application already has `node.sql` and the data directory.
 */
import { type Duplex, duplexPair } from "node:stream";
import { EMPTY_BYTES } from "../base/bytes.ts";
import { AlthingError } from "../base/errors.ts";
import { TIMER_MS_MAX } from "../base/timer-limit.ts";
import { nodeKernels } from "../host/node-kernels.ts";
import { NodeRandom } from "../host/node-random.ts";
import type { Observer } from "../ports/observer.ts";
import type { PgTarget } from "../protocols/pg/pg-connection.ts";
import type { PgServer } from "../protocols/pg/pg-server.ts";
import type { PgTransport } from "./pg-socket.ts";

/** A blocked application cannot be told apart from a slow one, so the startup message has no deadline in practice. */
const STARTUP_MS = TIMER_MS_MAX;

class Pipe {
  readonly serverEnd: Duplex;
  readonly #clientEnd: Duplex;
  readonly #chunks: AsyncIterator<Buffer>;
  #writing: (() => void) | undefined;
  #wasIdleAtClose = false;

  constructor() {
    [this.serverEnd, this.#clientEnd] = duplexPair();
    this.#chunks = this.#clientEnd[Symbol.asyncIterator]();
    this.serverEnd.once("close", () => {
      this.#writing?.();
      // After `end()` the last error is still to be read.
      if (this.serverEnd.writableEnded) this.#clientEnd.push(null);
      else this.#clientEnd.destroy();
    });
  }

  async write(bytes: Uint8Array): Promise<void> {
    if (this.serverEnd.destroyed) return; // the next read reports the end
    await new Promise<void>((resolve) => {
      this.#writing = resolve;
      this.#clientEnd.write(bytes, () => resolve());
    });
    this.#writing = undefined;
  }

  async read(): Promise<Uint8Array> {
    const next = await this.#chunks.next().catch(() => undefined);
    if (this.#wasIdleAtClose) throw closedError({ idle: true });
    return next === undefined || next.done === true ? EMPTY_BYTES : next.value;
  }

  beforeNodeCloses(server: PgServer): void {
    this.#wasIdleAtClose = this.#writing === undefined && server.isIdle(this.serverEnd);
  }
}

const closedError = (details = {}): AlthingError =>
  new AlthingError("CLOSED", "Cannot use the connection: the node is closed", { details });

export class PgPipes implements PgTransport {
  readonly #sql: PgTarget["sql"];
  readonly #observer: Observer;
  readonly #pipes = new Map<number, Pipe>();
  /** Loaded with the first connection. */
  #server: Promise<PgServer> | undefined;
  #isClosed = false;

  constructor(sql: PgTarget["sql"], observer: Observer) {
    this.#sql = sql;
    this.#observer = observer;
  }

  async write(connection: number, bytes: Uint8Array): Promise<void> {
    if (this.#isClosed) throw closedError();
    await this.#pipe(connection).write(bytes);
  }

  async read(connection: number): Promise<Uint8Array> {
    return await this.#pipe(connection).read();
  }

  close(connection: number): void {
    this.#pipes.get(connection)?.serverEnd.destroy();
    this.#pipes.delete(connection);
  }

  /** As if the client of each connection had disconnected. */
  disconnectAll(): void {
    for (const connection of this.#pipes.keys()) this.close(connection);
  }

  /** Ends all connections. Running statements fail with 57P01, as over TCP. */
  async closeAll(): Promise<void> {
    this.#isClosed = true;
    const server = await this.#server?.catch(() => undefined);
    if (server === undefined) return;
    for (const pipe of this.#pipes.values()) pipe.beforeNodeCloses(server);
    await server.close();
  }

  #pipe(connection: number): Pipe {
    const known = this.#pipes.get(connection);
    if (known !== undefined) return known;
    if (this.#isClosed) throw closedError();
    const pipe = new Pipe();
    this.#pipes.set(connection, pipe);
    (this.#server ??= this.#load()).then(
      (server) => pipe.serverEnd.destroyed || server.take(pipe.serverEnd),
      () => {
        this.#server = undefined; // the next connection retries
        pipe.serverEnd.destroy();
      },
    );
    return pipe;
  }

  async #load(): Promise<PgServer> {
    const { PgServer } = await import("../protocols/pg/pg-server.ts");
    return new PgServer({
      sql: this.#sql,
      authenticator: "in-process",
      kernels: nodeKernels,
      random: new NodeRandom(),
      observer: this.#observer,
      startMs: STARTUP_MS,
    });
  }
}
