/**
 * A test client that sends arbitrary bytes: the PostgreSQL protocol without a driver that would reject invalid
 * messages.
 */
import { connect, createServer, type Server, type Socket } from "node:net";
import { nodeKernels } from "../../../host/node-kernels.ts";
import { NodeRandom } from "../../../host/node-random.ts";
import type { ObservedEvent } from "../../../ports/observer.ts";
import type { SqlServerOptions } from "../../../sql/contract/sql-server-options.ts";
import type { ExecutionPath } from "../../../sql/session/testing/execution-paths.ts";
import { MemoryServer } from "../../../sql/session/testing/memory-server.ts";
import type { PgConnectionOptions } from "../pg-connection.ts";
import { PgServer } from "../pg-server.ts";

const int16 = (value: number): Buffer => Buffer.from([(value >> 8) & 0xff, value & 0xff]);
const int32 = (value: number): Buffer => {
  const bytes = Buffer.alloc(4);
  bytes.writeUInt32BE(value >>> 0);
  return bytes;
};
type Field = string | Uint8Array;
/** Strings are null-terminated. */
const joined = (fields: readonly Field[]): Buffer =>
  Buffer.concat(fields.map((field) => (typeof field === "string" ? Buffer.from(`${field}\0`) : field)));

export const message = (typeCode: string, ...fields: readonly Field[]): Buffer => {
  const body = joined(fields);
  return Buffer.concat([Buffer.from(typeCode), int32(body.length + 4), body]);
};

export const query = (text: string): Buffer => message("Q", text);
export const parse = (text: string, name = "", types: readonly number[] = []): Buffer =>
  message("P", name, text, int16(types.length), ...types.map(int32));
export const bind = (
  parameters: readonly (string | Uint8Array | null)[] = [],
  { portal = "", statement = "", formats = [] as readonly number[], results = [] as readonly number[] } = {},
): Buffer =>
  message(
    "B",
    portal,
    statement,
    int16(formats.length),
    ...formats.map(int16),
    int16(parameters.length),
    Buffer.concat(
      parameters.flatMap((value) => {
        if (value === null) return [int32(-1)];
        const bytes = Buffer.from(value);
        return [int32(bytes.length), bytes];
      }),
    ),
    int16(results.length),
    ...results.map(int16),
  );
export const describeStatement = (name = ""): Buffer => message("D", Buffer.from("S"), name);
export const describePortal = (name = ""): Buffer => message("D", Buffer.from("P"), name);
export const execute = (portal = "", rowsMax = 0): Buffer => message("E", portal, int32(rowsMax));
export const sync: Buffer = message("S");
export const flush: Buffer = message("H");

export const startup = (
  parameters: Readonly<Record<string, string>> = { user: "althing" },
  version = 0x30000,
): Buffer => {
  const body = joined([...Object.entries(parameters).flat(), Buffer.from([0])]);
  return Buffer.concat([int32(body.length + 8), int32(version), body]);
};
export const encryptionRequest: Buffer = Buffer.concat([int32(8), int32(80_877_103)]);
export const cancelRequest = (processId: number, key: number): Buffer =>
  Buffer.concat([int32(16), int32(80_877_102), int32(processId), int32(key)]);

/** SQL over in-memory tablets behind a real port. Its clock advances automatically. */
export class TestPort {
  readonly memory: MemoryServer = new MemoryServer();
  readonly pg: PgServer;
  /** Only internal errors are reported. */
  readonly events: ObservedEvent[] = [];
  readonly #listener: Server;
  readonly #clients: RawClient[] = [];
  #isOpen = true;
  readonly #time: Promise<void>;

  constructor(options: Partial<PgConnectionOptions> = {}, sql: Partial<SqlServerOptions> = {}, path?: ExecutionPath) {
    const observer = { observe: (event: ObservedEvent) => void this.events.push(event) };
    this.pg = new PgServer({
      sql: this.memory.newServer(1, { observer, ...sql }, path),
      authenticator: "in-process",
      kernels: nodeKernels,
      random: new NodeRandom(),
      observer,
      startMs: 10_000,
      ...options,
    });
    this.#listener = createServer({ allowHalfOpen: true, noDelay: true }, (socket) => {
      socket.on("error", () => undefined);
      this.pg.take(socket);
    });
    this.#time = this.#passTime();
  }

  async #passTime(): Promise<void> {
    while (this.#isOpen) {
      await this.memory.cluster.pass(1);
      await new Promise((resolve) => setImmediate(resolve));
    }
  }

  async address(): Promise<{ readonly host: string; readonly port: number }> {
    const host = "127.0.0.1";
    if (!this.#listener.listening) await new Promise<void>((resolve) => this.#listener.listen(0, host, resolve));
    const address = this.#listener.address();
    return { host, port: typeof address === "object" ? (address?.port ?? 0) : 0 };
  }

  async connect(): Promise<RawClient> {
    const client = new RawClient(connect({ ...(await this.address()), allowHalfOpen: true, noDelay: true }));
    this.#clients.push(client);
    return client;
  }

  async login(): Promise<RawClient> {
    const client = await this.connect();
    client.send(startup());
    await client.ready();
    return client;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const { socket } of this.#clients) socket.destroy();
    await this.pg.close();
    await new Promise((resolve) => this.#listener.close(resolve));
    this.#isOpen = false;
    await this.#time;
  }
}

export class RawClient {
  readonly socket: Socket;
  /** Resolves when the server has ended the connection. */
  readonly closed: Promise<void>;
  #bytes = Buffer.alloc(0);
  #wake: () => void = () => undefined;
  #isClosed = false;
  key: readonly [processId: number, key: number] = [0, 0];

  constructor(socket: Socket) {
    this.socket = socket;
    socket.on("error", () => undefined);
    socket.on("data", (chunk: Buffer) => {
      this.#bytes = Buffer.concat([this.#bytes, chunk]);
      this.#wake();
    });
    this.closed = new Promise((resolve) => {
      const done = (): void => {
        this.#isClosed = true;
        this.#wake();
        resolve();
      };
      socket.once("end", done);
      socket.once("close", done);
    });
  }

  send(...messages: readonly Uint8Array[]): void {
    this.socket.write(Buffer.concat(messages));
  }

  /** Reads a single-byte response that is not a message. */
  async byte(): Promise<string> {
    while (this.#bytes.length === 0 && !this.#isClosed) await this.#more();
    const byte = this.#bytes.subarray(0, 1).toString();
    this.#bytes = this.#bytes.subarray(1);
    return byte;
  }

  #more(): Promise<void> {
    return new Promise((resolve) => {
      this.#wake = resolve;
    });
  }

  /**
   * The next message as text: its type, and what is of interest in it. undefined: the server has ended the
   * connection.
   */
  async next(): Promise<string | undefined> {
    const bytes = await this.nextBytes();
    return bytes && this.#textOf(bytes);
  }

  /** The next message, with its header. */
  async nextBytes(): Promise<Buffer | undefined> {
    for (;;) {
      const length = this.#bytes.length < 5 ? 5 : this.#bytes.readUInt32BE(1) + 1;
      if (this.#bytes.length >= length) {
        const found = this.#bytes.subarray(0, length);
        this.#bytes = this.#bytes.subarray(length);
        return found;
      }
      if (this.#isClosed) return undefined;
      await this.#more();
    }
  }

  #textOf(bytes: Buffer): string {
    const typeCode = String.fromCharCode(bytes[0] ?? 0);
    if (typeCode === "K") this.key = [bytes.readUInt32BE(5), bytes.readUInt32BE(9)];
    const body = bytes.subarray(5);
    if (typeCode === "Z") return `Z ${body.toString()}`;
    if (typeCode === "d") return `d ${body.toString()}`;
    if (typeCode === "C") return body.subarray(0, -1).toString();
    if (typeCode === "E" || typeCode === "N") {
      const fields = new Map(
        body
          .toString()
          .split("\0")
          .map((field) => [field.charAt(0), field.slice(1)]),
      );
      return `${fields.get("S") ?? ""} ${fields.get("C") ?? ""} ${fields.get("M") ?? ""}`;
    }
    if (typeCode !== "D") return typeCode;
    const values: string[] = [];
    let at = 2;
    for (let i = 0; i < body.readUInt16BE(0); i++) {
      const length = body.readInt32BE(at);
      at += 4;
      values.push(length < 0 ? "∅" : body.toString("utf8", at, at + length));
      at += Math.max(0, length);
    }
    return `D ${values.join("|")}`;
  }

  /** Everything up to the next ReadyForQuery, or to the end of the connection. */
  async ready(): Promise<readonly string[]> {
    const found: string[] = [];
    for (let next = await this.next(); next !== undefined; next = await this.next()) {
      found.push(next);
      if (next.startsWith("Z")) return found;
    }
    return [...found, "closed"];
  }

  /** Sends messages that fail, and then Sync. With Flush, Sync is withheld until the error has arrived. */
  async fail(ending: "Sync" | "Flush", ...messages: readonly Uint8Array[]): Promise<readonly string[]> {
    const found: string[] = [];
    this.send(...messages, ending === "Sync" ? sync : flush);
    if (ending === "Flush") {
      while (!/^(ERROR|closed)/.test(found.at(-1) ?? "")) found.push((await this.next()) ?? "closed");
      this.send(sync);
    }
    return [...found, ...(await this.ready())];
  }

  async run(text: string): Promise<readonly string[]> {
    this.send(query(text));
    return await this.ready();
  }
}
