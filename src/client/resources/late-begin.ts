/**
 * Sends the statements that begin a branch in one round trip with its first statement, on a client of `pg`.
 * Source  PostgreSQL's documentation, section 53.2.4 (pipelining): after an error, the server skips all messages up to
 *         the next Sync.
 *
 * resource/begin-first. If the branch cannot begin, none of its statements runs. The first one shares its Sync with
 *     BEGIN, or waits in the driver's queue. The socket is closed at the error, before the driver sends what is queued.
 */

/** The members of `pg.Client` that this needs. `pg-native` and wrappers may lack them. */
interface Driver {
  readonly readyForQuery?: boolean;
  /** It sends each statement at once, without a queue. */
  readonly pipeline?: boolean;
  readonly connection: {
    readonly stream: { cork(): void; uncork(): void; destroy(error: Error): void };
    parse(message: { readonly text: string }): void;
    bind(message: object): void;
    execute(message: object): void;
    prependListener(event: string, listener: (error: Error) => void): unknown;
    off(event: string, listener: (error: Error) => void): unknown;
  };
  query(...args: readonly unknown[]): unknown;
}

/** Called when the statements are sent. The server has run them when `done` resolves. It may never settle. */
export type OnSent = (done: Promise<void>) => void;

export class LateBegin {
  readonly #client: Driver;
  readonly #statements: readonly string[];
  readonly #onSent: OnSent;

  private constructor(client: Driver, statements: readonly string[], onSent: OnSent) {
    this.#client = client;
    this.#statements = statements;
    this.#onSent = onSent;
  }

  /** Undefined: the client cannot do this, or is busy with a statement of the pool's `connect` listener. */
  static of(client: object, statements: readonly string[], onSent: OnSent): LateBegin | undefined {
    const { readyForQuery, pipeline, connection } = client as Partial<Driver>;
    if (readyForQuery !== true || pipeline === true || typeof connection?.stream?.cork !== "function") return undefined;
    return new LateBegin(client as Driver, statements, onSent);
  }

  /** Sends the statements on their own. What the client is given next waits for them. */
  send(): void {
    this.#watch();
    Promise.resolve(this.#client.query({ text: this.#statements.join("; ") })).catch(() => undefined); // see `#watch`
  }

  /** As `client.query(...args)` without a callback. */
  async query(args: readonly unknown[]): Promise<unknown> {
    const client = this.#client;
    if (!canShareSync(args)) {
      this.send();
      return await client.query(...args);
    }
    const { connection } = client;
    let results: unknown;
    this.#watch();
    connection.stream.cork();
    try {
      for (const text of this.#statements) {
        connection.parse({ text });
        connection.bind({});
        connection.execute({});
      }
      results = client.query(...args);
    } finally {
      connection.stream.uncork();
    }
    return ((await results) as readonly unknown[])[this.#statements.length]; // the driver has one for each command tag
  }

  /** resource/begin-first */
  #watch(): void {
    const { connection } = this.#client;
    const { promise, resolve } = Promise.withResolvers<void>();
    let left = this.#statements.length;
    const failed = (error: Error): void => connection.stream.destroy(error); // queued statements fail with it
    const completed = (): void => {
      if (--left > 0) return;
      connection.off("commandComplete", completed);
      connection.off("errorMessage", failed);
      resolve();
    };
    connection.prependListener("commandComplete", completed);
    connection.prependListener("errorMessage", failed);
    this.#onSent(promise);
  }
}

/**
 * Whether the driver sends the statement in the extended protocol, followed by Sync. It would take the response to the
 * Parse of BEGIN for that of a named statement.
 */
function canShareSync([first, second]: readonly unknown[]): boolean {
  const config = (typeof first === "string" ? { text: first } : Object(first)) as Readonly<Record<string, unknown>>;
  const { text, name, rows } = config;
  const values = second ?? config["values"];
  const isPlain = name === undefined && rows === undefined;
  return isPlain && typeof text === "string" && text !== "" && Array.isArray(values) && values.length > 0;
}
