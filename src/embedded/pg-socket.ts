/**
 * The application's end of an in-process PostgreSQL connection: a stream that `pg` uses in place of a `net.Socket`.
 * Leaves  the node's end to `pg-pipes.ts`.
 *
 * A connection that is idle when the node closes reports nothing until its next query. `pg.Pool` emits `error` when an
 * idle connection ends, so `await using node` would otherwise crash every application that has not ended its pool.
 */
import { hasCode } from "../base/errors.ts";
import { isTerminate, PgStream } from "../client/sql/pg-stream.ts";

/** Numbered byte streams to the node. The first call with a new number opens that connection. */
export interface PgTransport {
  /** Resolves when the node has accepted the bytes. Fails with CLOSED. */
  write(connection: number, bytes: Uint8Array): Promise<void>;
  /** The next bytes, or none at the end. Fails with CLOSED and `details.idle` if the node closed an idle connection. */
  read(connection: number): Promise<Uint8Array>;
  /** Rolls back the open transaction of the connection. */
  close(connection: number): void;
}

export class PgSocket extends PgStream {
  readonly #transport: PgTransport;
  readonly #id: number;

  constructor(transport: PgTransport, id: number) {
    super();
    this.#transport = transport;
    this.#id = id;
  }

  override _read(): void {
    this.#transport.read(this.#id).then(
      (bytes) => this.push(bytes.length === 0 ? null : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length)),
      (error: Error) => {
        if (!hasCode(error, "CLOSED") || error.details["idle"] !== true) this.destroy(error);
      },
    );
  }

  override _writev(chunks: readonly { readonly chunk: Buffer }[], done: (error?: Error) => void): void {
    const bytes = Buffer.concat(chunks.map(({ chunk }) => chunk));
    // `pool.end()` succeeds after `node.close()`.
    const failed = (error: Error): void => done(isTerminate(bytes) ? undefined : error);
    const written = (): void => done();
    this.#transport.write(this.#id, bytes).then(written, failed);
  }

  override _destroy(error: Error | null, done: (error: Error | null) => void): void {
    this.#transport.close(this.#id);
    done(error);
  }

  // `pg` also calls these methods of `net.Socket`. The stream has no handle of its own.

  ref(): this {
    return this;
  }

  unref(): this {
    return this;
  }
}
