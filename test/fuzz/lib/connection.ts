/** A TCP connection that sends any bytes, and HTTP/1.1 on top of it without a client that would reject a request. */
import { once } from "node:events";
import { connect, type Socket } from "node:net";
import { checkMessage } from "./target.ts";

/** A request that may wait, for example for a lock, is abandoned after this time. */
export const WAIT_MS = 10;
/** A larger download is abandoned. An input can extend a file to any size, and reading its holes is legitimate work. */
const RESPONSE_BYTES_MAX = 256 * 1024 * 1024;

export class Connection {
  /** Received and not yet consumed. */
  bytes: Buffer = Buffer.alloc(0);
  isClosed = false;
  readonly #socket: Socket;
  /** Unused bytes of the buffer after `bytes`. */
  #spareBytes = 0;
  #wake: () => void = () => undefined;

  static async open(address: string): Promise<Connection> {
    const { hostname: host, port } = new URL(`http://${address}`);
    const socket = connect({ host, port: Number(port), noDelay: true });
    await once(socket, "connect");
    return new Connection(socket);
  }

  private constructor(socket: Socket) {
    this.#socket = socket;
    socket.on("error", () => undefined); // a reset; `close` follows
    socket.on("data", (chunk: Buffer) => {
      this.#append(chunk);
      this.#wake();
    });
    socket.on("close", () => {
      this.isClosed = true;
      this.#wake();
    });
  }

  /** Doubles the buffer when it is full, so that the CPU time of a large response is the node's and not ours. */
  #append(chunk: Buffer): void {
    const { length } = this.bytes;
    if (chunk.length > this.#spareBytes) {
      this.#spareBytes = length + chunk.length;
      this.bytes = Buffer.concat([this.bytes], length + this.#spareBytes).subarray(0, length);
    }
    this.bytes = Buffer.from(this.bytes.buffer, this.bytes.byteOffset, length + chunk.length);
    this.bytes.set(chunk, length);
    this.#spareBytes -= chunk.length;
  }

  send(...parts: readonly Uint8Array[]): void {
    if (this.#socket.writable) this.#socket.write(Buffer.concat(parts));
  }

  /** Calls `parse` after each arrival until it has a result. Undefined: the connection has closed, or the time is up. */
  async read<T>(parse: () => T | undefined, timeoutMs?: number): Promise<T | undefined> {
    const state = { isLate: false };
    const expire = (): void => {
      state.isLate = true;
      this.#wake();
    };
    const timer = timeoutMs === undefined ? undefined : setTimeout(() => setImmediate(expire), timeoutMs);
    try {
      for (;;) {
        const result = parse();
        if (result !== undefined || this.isClosed || state.isLate) return result;
        await new Promise<void>((resolve) => (this.#wake = resolve));
      }
    } finally {
      clearTimeout(timer);
    }
  }

  take(count: number): Buffer {
    const taken = this.bytes.subarray(0, count);
    this.bytes = this.bytes.subarray(count);
    return taken;
  }

  /** Ends our side. Returns what the server has sent when it has closed its own. */
  async end(): Promise<Buffer> {
    this.#socket.end();
    await this.read(() => undefined);
    return this.bytes;
  }

  /** With a reset, which leaves no port in TIME_WAIT. */
  destroy(): void {
    if (this.#socket.writable) this.#socket.resetAndDestroy();
    else this.#socket.destroy();
    this.isClosed = true;
  }
}

export interface HttpRequest {
  readonly method: string;
  readonly path: string;
  readonly headers: Readonly<Record<string, string>>;
  readonly body?: string | Uint8Array | undefined;
}

export interface HttpResponse {
  /** 0: the connection has closed, or the request is still waiting. */
  readonly status: number;
  readonly text: string;
}

/** Percent-encodes the bytes that the HTTP parser would reject in a path, and leaves `%` as it is. */
export const pathText = (text: string): string =>
  Buffer.from(text)
    .toString("latin1")
    .replaceAll(/[^!-~]/g, (byte) => `%${byte.charCodeAt(0).toString(16).padStart(2, "0")}`);

/** The UTF-8 bytes of a string, without those that the HTTP parser would reject in a header. */
export const headerText = (text: string): string =>
  Buffer.from(text)
    .toString("latin1")
    .replaceAll(/[^ -~\x80-\xff]/g, "");

export function requestBytes({ method, path, headers, body = "" }: HttpRequest): Buffer {
  const content = Buffer.from(body);
  const lines = Object.entries({ ...headers, "content-length": content.length }).map((field) => field.join(": "));
  return Buffer.concat([Buffer.from(`${method} ${path} HTTP/1.1\r\n${lines.join("\r\n")}\r\n\r\n`, "latin1"), content]);
}

/** Keeps its connection as long as the server does. */
export class HttpClient {
  readonly #address: string;
  #connection: Connection | undefined;

  constructor(address: string) {
    this.#address = address;
  }

  /** With `mayWait`, a response that is not complete after `WAIT_MS` is abandoned. */
  async send(bytes: Buffer, mayWait = false): Promise<HttpResponse> {
    if (this.#connection?.isClosed !== false) this.#connection = await Connection.open(this.#address);
    const connection = this.#connection;
    connection.send(bytes);
    const isHead = bytes.toString("latin1", 0, 5) === "HEAD ";
    const response = await connection.read(() => takeResponse(connection, isHead), mayWait ? WAIT_MS : undefined);
    if (response?.keepsAlive !== true) connection.destroy();
    if (response !== undefined && response.status >= 400) checkMessage(response.text);
    return response ?? { status: 0, text: connection.bytes.toString() };
  }

  close(): void {
    this.#connection?.destroy();
  }
}

function takeResponse(connection: Connection, isHead: boolean): (HttpResponse & { keepsAlive: boolean }) | undefined {
  const start = connection.bytes.indexOf("\r\n\r\n") + 4;
  if (start < 4) return undefined;
  const head = connection.bytes.toString("latin1", 0, start).toLowerCase();
  if (!head.startsWith("http/1.1 ")) throw new Error(`the response is not HTTP: ${head.slice(0, 200)}`);
  const status = Number(head.slice(9, 12));
  let end = start;
  if (!isHead && ![100, 204, 304].includes(status)) {
    if (head.includes("\r\ntransfer-encoding: chunked")) {
      if (connection.bytes.subarray(-7).toString() !== "\r\n0\r\n\r\n") return undefined;
      end = connection.bytes.length;
    } else end += Number(/\r\ncontent-length: (\d+)/.exec(head)?.[1] ?? 0);
  }
  if (end > RESPONSE_BYTES_MAX && status < 300) return { status, text: "", keepsAlive: false };
  if (connection.bytes.length < end) return undefined;
  const text = connection.take(end).toString("utf8", start);
  if (status === 100) return takeResponse(connection, isHead);
  return { status, text, keepsAlive: !head.includes("\r\nconnection: close") };
}
