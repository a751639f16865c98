/**
 * Moves the data of one COPY between a connection of `pg` and its source or sink.
 * Source  PostgreSQL's documentation, section 55.2.6 (COPY operations).
 */
import type { Connection } from "pg";
import { COPY_CHUNK_BYTES, type CopyData } from "./sql-service.ts";

/** Members of `pg` that its type declarations omit. */
export type CopyConnection = Connection & {
  sendCopyFromChunk(chunk: Buffer): void;
  endCopyFrom(): void;
  sendCopyFail(message: string): void;
};

export class PgCopy {
  readonly #connection: CopyConnection;
  readonly #data: CopyData;
  #rows: Buffer[] = [];
  #bytes = 0;
  #flushing: Promise<void> | undefined;
  #failure: { readonly error: unknown } | undefined;
  #hasEnded = false;

  constructor(connection: CopyConnection, data: CopyData) {
    this.#connection = connection;
    this.#data = data;
  }

  /** Call after CopyInResponse. Never fails: the server reports the outcome. */
  async send(): Promise<void> {
    const connection = this.#connection;
    try {
      for (;;) {
        const chunk = await this.#data.read?.();
        if (this.#hasEnded) return; // the connection may be running the next statement
        if (chunk === undefined) return connection.endCopyFrom();
        connection.sendCopyFromChunk(Buffer.from(chunk.buffer, chunk.byteOffset, chunk.length));
        if (connection.stream.writableNeedDrain) await this.#drained();
      }
    } catch {
      if (!this.#hasEnded) connection.sendCopyFail("the source of the data has failed");
    }
  }

  /** Call with each CopyData. */
  receive(row: Buffer): void {
    if (this.#failure !== undefined) return;
    this.#rows.push(Buffer.from(row)); // `pg` reuses the memory
    this.#bytes += row.length;
    if (this.#bytes >= COPY_CHUNK_BYTES) this.#connection.stream.pause();
    this.#flushing ??= Promise.resolve().then(() => this.#flush());
  }

  /** Call when the server has ended the statement. */
  end(): void {
    this.#hasEnded = true;
  }

  /** Waits until the sink has all data. Fails with its error. */
  async flushed(): Promise<void> {
    await this.#flushing;
    if (this.#failure !== undefined) throw this.#failure.error;
  }

  async #flush(): Promise<void> {
    while (this.#rows.length > 0) {
      const chunk = Buffer.concat(this.#rows);
      [this.#rows, this.#bytes] = [[], 0];
      this.#connection.stream.resume();
      if (this.#failure === undefined)
        await this.#data.write?.(chunk).catch((error: unknown) => void (this.#failure = { error }));
    }
    this.#flushing = undefined;
  }

  #drained(): Promise<void> {
    const { stream } = this.#connection;
    return new Promise((resolve) => {
      const done = (): void => {
        stream.off("drain", done).off("close", done);
        resolve();
      };
      stream.on("drain", done).on("close", done);
    });
  }
}
