/**
 * The stream that `pg` uses in place of a socket, where the server behind it can change: on a cluster, and on a
 * directory whose owner exits. Each connection goes to a server that works, and ends with it.
 * Leaves  the choice of the server to a `Dial`.
 * Source  PostgreSQL's documentation, section 55.2 (message flow).
 *
 * pg-failover/never-resends. A session is not moved, and a statement is not sent again: the new server would lack the
 *     session's role and settings, and might run a write twice. The pool replaces the connection.
 * pg-failover/no-crash. A lost connection fails its queries and leaves its pool, but does not end the process. `pg`
 *     reports it as an `error` event of the pool or of a checked-out client, and ORMs listen to neither.
 */
import type { Duplex } from "node:stream";
import { SqlError } from "../../sql/sql-error.ts";
import { isTerminate, PgStream } from "./pg-stream.ts";

/** Options for `new pg.Pool()` and `new pg.Client()`. Add others with a spread: `{ ...node.pgConfig(), max: 4 }`. */
export interface PgConfig {
  readonly user: string;
  readonly database: string;
  /** Called only if a node of a cluster asks for the password. */
  readonly password?: () => string;
  /** Overrides `PGSSLMODE`: the stream has its own TLS where that is needed. */
  readonly ssl: false;
  /** An idle pool does not keep the process alive. */
  readonly allowExitOnIdle: true;
  /** Creates one connection. */
  readonly stream: () => Duplex;
}

/** A connection to a server that has received the startup message. */
export interface Line {
  readonly stream: Duplex & { ref(): unknown; unref(): unknown };
  /** Idle: no statement runs, and no transaction is open. A line begins busy. */
  readonly onActivity: (isBusy: boolean) => void;
  /** The server has reported that it cannot reach a majority. */
  readonly onNoQuorum?: () => void;
}

/** `signal` is aborted when the socket closes. */
export type Dial = (startup: Buffer, socket: FailoverSocket, signal: AbortSignal) => Promise<Line>;

const HEADER_BYTES = 5;
const [ERROR, READY, IDLE] = Buffer.from("EZI");
const NO_QUORUM = "\0C57P03\0";

export class FailoverSocket extends PgStream {
  readonly #dial: Dial;
  readonly #closed = new AbortController();
  readonly #header = Buffer.alloc(HEADER_BYTES);
  #headerBytes = 0;
  #bodyBytesLeft = 0;
  #line: Line | undefined;
  #isBusy = true;
  #isRetired = false;
  #isReferenced = true;

  constructor(dial: Dial) {
    super();
    this.#dial = dial;
  }

  /** Ends the connection as soon as it is idle. */
  retire(): void {
    this.#isRetired = true;
    if (!this.#isBusy) this.#fail(retired());
  }

  override _read(): void {
    this.#line?.stream.resume();
  }

  override _writev(chunks: readonly { readonly chunk: Buffer }[], done: (error?: Error) => void): void {
    const bytes = Buffer.concat(chunks.map(({ chunk }) => chunk));
    const line = this.#line;
    if (line === undefined) {
      // `pg` waits for the response to its first message.
      const [attached, failed] = [(): void => done(), done];
      this.#dial(bytes, this, this.#closed.signal)
        .then((opened) => this.#attach(opened))
        .then(attached, failed);
    } else if (isTerminate(bytes)) line.stream.write(bytes, () => done());
    else if (this.#isRetired && !this.#isBusy) done(retired());
    else {
      this.#setBusy(true);
      line.stream.write(bytes, () => done()); // the stream reports its own failure
    }
  }

  override _destroy(error: Error | null, done: (error: Error | null) => void): void {
    this.#closed.abort();
    this.#line?.stream.destroy();
    this.#setBusy(false);
    done(error);
  }

  /** pg-failover/no-crash. `pg` emits its event during ours, and an event without a listener throws its error. */
  override emit(event: string | symbol, ...args: readonly unknown[]): boolean {
    try {
      return super.emit(event, ...args);
    } catch (thrown) {
      // From another realm, as under Jest, Node.js wraps the error.
      const { code, context } = Object(thrown) as { readonly code?: unknown; readonly context?: unknown };
      const error = code === "ERR_UNHANDLED_ERROR" ? context : thrown;
      const { severity, message } = Object(error) as { readonly severity?: unknown; readonly message?: unknown };
      const isLoss =
        event === "error"
          ? error === args[0]
          : severity === "FATAL" || (event === "close" && message === "Connection terminated unexpectedly");
      if (!isLoss) throw thrown;
      return true;
    }
  }

  #attach(line: Line): void {
    const { stream } = line;
    this.#line = line;
    stream.on("error", (cause) => this.#fail(connectionLost(cause)));
    stream.on("close", () => this.#fail(connectionLost(undefined)));
    if (this.destroyed || stream.destroyed) {
      stream.destroy();
      this.#setBusy(false);
      return this.#fail(connectionLost(undefined));
    }
    if (!this.#isReferenced) stream.unref();
    stream.on("data", (chunk: Buffer) => {
      this.#follow(chunk);
      if (!this.push(chunk)) stream.pause();
      if (this.#isRetired) this.retire();
    });
    stream.resume();
  }

  /** Follows the boundaries of the server's messages, to find its state. */
  #follow(chunk: Buffer): void {
    for (let at = 0; at < chunk.length;) {
      if (this.#bodyBytesLeft === 0) {
        this.#header[this.#headerBytes++] = chunk[at++] ?? 0;
        if (this.#headerBytes < HEADER_BYTES) continue;
        this.#headerBytes = 0;
        this.#bodyBytesLeft = Math.max(0, this.#header.readUInt32BE(1) - 4);
        continue;
      }
      const end = Math.min(chunk.length, at + this.#bodyBytesLeft);
      const type = this.#header[0];
      if (type === READY) this.#setBusy(chunk[at] !== IDLE);
      else if (type === ERROR && chunk.subarray(at, end).includes(NO_QUORUM)) this.#line?.onNoQuorum?.();
      this.#bodyBytesLeft -= end - at;
      at = end;
    }
  }

  #setBusy(isBusy: boolean): void {
    if (this.#line === undefined || this.#isBusy === isBusy) return;
    this.#isBusy = isBusy;
    this.#line.onActivity(isBusy);
  }

  /** The responses that have arrived are delivered first. */
  #fail(error: Error): void {
    if (this.destroyed) return;
    if (this.readableLength > 0 && this.readableFlowing === true) setImmediate(() => this.#fail(error));
    else this.destroy(error);
  }

  ref(): this {
    this.#isReferenced = true;
    this.#line?.stream.ref();
    return this;
  }

  unref(): this {
    this.#isReferenced = false;
    this.#line?.stream.unref();
    return this;
  }
}

const retired = (): SqlError =>
  new SqlError("57P01", "the connection was closed between two transactions, because its node is leaving", {
    hint: "Nothing was changed. Use a new connection.",
  });

export const connectionLost = (cause: unknown): SqlError =>
  new SqlError("08006", "the connection to the node was lost", {
    detail: "A COMMIT, or a statement outside a transaction, may or may not have taken effect.",
    cause,
  });
