/**
 * One keep-alive connection of a load generator: sends prepared bytes, and reads the response to its end. It does as
 * little as possible, because it shares the CPU with the servers.
 * Source  RFC 9112, sections 6 (length of a message) and 7.1 (chunks).
 */
import { connect, type Socket } from "node:net";

export interface HttpAnswer {
  readonly status: number;
  readonly head: string;
}

interface Waiting {
  readonly onBody: (part: Buffer) => void;
  readonly resolve: (answer: HttpAnswer) => void;
  readonly reject: (error: Error) => void;
}

const HEAD_END = "\r\n\r\n";

export class HttpConnection {
  readonly #socket: Socket;
  #waiting: Waiting | undefined;
  /** Bytes of a head or of the line before a chunk that have not all come. */
  #rest: Buffer = Buffer.alloc(0);
  #answer: HttpAnswer | undefined;
  /** Of the body, or of the present chunk. */
  #bytesLeft = 0;
  #isChunked = false;
  /** The last part of the request is on its way. */
  #isSent = false;

  private constructor(socket: Socket) {
    this.#socket = socket;
    socket.setNoDelay(true);
    socket.on("data", (bytes: Buffer) => this.#read(bytes));
    socket.on("error", (error) => this.#fail(error));
    socket.on("close", () => this.#fail(new Error("the server has closed the connection")));
  }

  static open(endpoint: string): Promise<HttpConnection> {
    const [host = "", port = ""] = endpoint.split(":");
    return new Promise((resolve, reject) => {
      const socket = connect(Number(port), host, () => {
        socket.off("error", reject);
        resolve(new HttpConnection(socket));
      });
      socket.once("error", reject);
    });
  }

  /**
   * Sends a request whose body is in `parts`, no faster than the server takes it. Fails if the response comes before
   * the whole request is sent.
   */
  exchange(parts: Iterable<Uint8Array>, onBody: Waiting["onBody"]): Promise<HttpAnswer> {
    return new Promise((resolve, reject) => {
      this.#waiting = { onBody, resolve, reject };
      const iterator = parts[Symbol.iterator]();
      let next = iterator.next();
      const send = (): void => {
        while (next.done !== true) {
          const hasSpace = this.#socket.write(next.value);
          next = iterator.next();
          this.#isSent = next.done === true;
          if (hasSpace || this.#isSent) continue;
          this.#socket.once("drain", send);
          return;
        }
      };
      send();
    });
  }

  close(): void {
    this.#waiting = undefined;
    this.#socket.destroy();
  }

  #read(bytes: Buffer): void {
    let left = bytes;
    while (left.length > 0) {
      if (this.#bytesLeft > 0) {
        const part = left.subarray(0, this.#bytesLeft);
        this.#waiting?.onBody(part);
        this.#bytesLeft -= part.length;
        left = left.subarray(part.length);
        if (this.#bytesLeft === 0 && !this.#isChunked) this.#finish();
      } else left = this.#answer === undefined ? this.#readHead(left) : this.#readChunkLine(left);
    }
  }

  /** Returns what follows the head. */
  #readHead(bytes: Buffer): Buffer {
    const all = this.#rest.length === 0 ? bytes : Buffer.concat([this.#rest, bytes]);
    const end = all.indexOf(HEAD_END);
    this.#rest = end < 0 ? all : Buffer.alloc(0);
    if (end < 0) return this.#rest.subarray(0, 0);
    const head = all.toString("latin1", 0, end);
    this.#answer = { status: Number(head.slice(9, 12)), head };
    this.#isChunked = /\r\ntransfer-encoding: *chunked/i.test(head);
    this.#bytesLeft = this.#isChunked ? 0 : Number(/\r\ncontent-length: *(\d+)/i.exec(head)?.[1] ?? 0);
    if (this.#bytesLeft === 0 && !this.#isChunked) this.#finish();
    return all.subarray(end + HEAD_END.length);
  }

  /**
   * `\r\n` after the last chunk, the size of the next one in hexadecimal digits, `\r\n`. Size 0 ends the body, without
   * trailers.
   */
  #readChunkLine(bytes: Buffer): Buffer {
    const all = Buffer.concat([this.#rest, bytes]);
    const match = /^(?:\r\n)?([0-9a-f]+)[^\r]*\r\n/i.exec(all.toString("latin1", 0, 64));
    const isLast = match !== null && Number.parseInt(match[1] ?? "", 16) === 0;
    const lineEnd = (match?.[0].length ?? 0) + (isLast ? 2 : 0);
    const isWhole = match !== null && all.length >= lineEnd;
    this.#rest = isWhole ? Buffer.alloc(0) : all;
    if (!isWhole) return this.#rest.subarray(0, 0);
    if (isLast) this.#finish();
    else this.#bytesLeft = Number.parseInt(match[1] ?? "", 16);
    return all.subarray(lineEnd);
  }

  #finish(): void {
    const [waiting, answer] = [this.#waiting, this.#answer];
    this.#waiting = undefined;
    this.#answer = undefined;
    if (answer === undefined) return;
    if (this.#isSent) waiting?.resolve(answer);
    else waiting?.reject(new Error(`the server rejected the rest of the request: ${answer.head}`));
  }

  #fail(error: Error): void {
    const waiting = this.#waiting;
    this.#waiting = undefined;
    waiting?.reject(error);
  }
}
