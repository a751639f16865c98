/** A simple-protocol connection that returns errors as values, keeps values as text, and detects hangs. */
import type { EventEmitter } from "node:events";
import type { Duplex } from "node:stream";
import pg from "pg";

export interface ResultSet {
  readonly columns: readonly { readonly name: string; readonly dataTypeID: number }[];
  /** COPY TO returns one line a row. */
  readonly rows: readonly (readonly (string | null)[])[];
  readonly tag: string;
}

export interface Response {
  readonly results: readonly ResultSet[];
  /** A SQLSTATE; `slow`: canceled at the timeout; `hang`: no response to that either; `closed`: connection lost. */
  readonly error?: { readonly code: string; readonly message: string };
}

/** The members of node-postgres's protocol layer that its type declarations omit. */
interface Protocol extends EventEmitter {
  readonly stream: Duplex;
  connect(port: number, host: string): void;
  startup(parameters: Readonly<Record<string, string>>): void;
  query(sql: string): void;
  cancel(processID: number, secretKey: number): void;
  sendCopyFromChunk(chunk: Buffer): void;
  endCopyFrom(): void;
}

const TIMEOUT_MS = 40_000;
const CANCEL_TIMEOUT_MS = 30_000;
const COPY_CHUNK_BYTES = 65_536;

function dial(port: number): Protocol {
  const protocol = new pg.Connection() as unknown as Protocol; // see `Protocol`
  protocol.on("error", () => undefined); // "end" follows
  protocol.connect(port, "127.0.0.1");
  return protocol;
}

export class Connection {
  /** The transaction status of the last ReadyForQuery message: idle, in a transaction, or in a failed one. */
  status: "I" | "T" | "E" | "closed" = "I";
  readonly #port: number;
  readonly #protocol: Protocol;
  #key = { processID: 0, secretKey: 0 };
  #results: ResultSet[] = [];
  #columns: ResultSet["columns"] = [];
  #rows: (readonly (string | null)[])[] = [];
  #error: Response["error"];
  #copyData = "";
  #resolve: ((response: Response) => void) | undefined;

  private constructor(port: number) {
    this.#port = port;
    this.#protocol = dial(port)
      .on("backendKeyData", (key: { processID: number; secretKey: number }) => (this.#key = key))
      .on("rowDescription", ({ fields }: { fields: ResultSet["columns"] }) => (this.#columns = fields))
      .on("dataRow", ({ fields }: { fields: (string | null)[] }) => this.#rows.push(fields))
      .on("copyData", ({ chunk }: { chunk: Buffer }) => {
        for (const line of chunk.toString().split(/(?<=\n)/)) this.#rows.push([line]);
      })
      .on("copyInResponse", () => this.#sendCopyData())
      .on("commandComplete", ({ text }: { text: string }) => {
        this.#results.push({ columns: this.#columns, rows: this.#rows, tag: text });
        [this.#columns, this.#rows] = [[], []];
      })
      .on("errorMessage", ({ code = "", message }: pg.DatabaseError) => (this.#error = { code, message }))
      .on("readyForQuery", ({ status }: { status: "I" | "T" | "E" }) => this.#finish(status))
      .on("end", () => this.#abandon("closed", this.#error?.message ?? "the server closed the connection"));
  }

  static async open(port: number, database: string): Promise<Connection> {
    const connection = new Connection(port);
    const { error } = await connection.#request(() => connection.#protocol.startup({ user: "althing", database }));
    if (error !== undefined) throw new Error(`Cannot connect to port ${port}: ${error.message}`);
    return connection;
  }

  query(sql: string, copyData = ""): Promise<Response> {
    this.#copyData = copyData;
    return this.#request(() => this.#protocol.query(sql));
  }

  close(): void {
    this.#abandon("closed", "the client closed the connection");
  }

  async #request(send: () => void): Promise<Response> {
    if (this.status === "closed") return { results: [], error: { code: "closed", message: "no connection" } };
    [this.#results, this.#columns, this.#rows, this.#error] = [[], [], [], undefined];
    let isCanceled = false as boolean; // set by the timer
    let timer = setTimeout(() => {
      isCanceled = true;
      dial(this.#port).cancel(this.#key.processID, this.#key.secretKey);
      timer = setTimeout(() => this.#abandon("hang", "no response to a cancel request"), CANCEL_TIMEOUT_MS);
    }, TIMEOUT_MS);
    const response = await new Promise<Response>((resolve) => {
      this.#resolve = resolve;
      send();
    });
    clearTimeout(timer);
    if (!isCanceled || response.error?.code !== "57014") return response;
    return { results: [], error: { code: "slow", message: `canceled after ${TIMEOUT_MS} ms` } };
  }

  #sendCopyData(): void {
    const bytes = Buffer.from(this.#copyData);
    for (let at = 0; at < bytes.length; at += COPY_CHUNK_BYTES) {
      this.#protocol.sendCopyFromChunk(bytes.subarray(at, at + COPY_CHUNK_BYTES));
    }
    this.#protocol.endCopyFrom();
  }

  #abandon(code: "closed" | "hang", message: string): void {
    this.#error = { code, message };
    this.#finish("closed");
    this.#protocol.stream.destroy();
  }

  #finish(status: Connection["status"]): void {
    this.status = status;
    this.#resolve?.({ results: this.#results, ...(this.#error === undefined ? {} : { error: this.#error }) });
    this.#resolve = undefined;
  }
}
