import { once } from "node:events";
import { createServer, type IncomingMessage } from "node:http";
import { type AddressInfo, connect } from "node:net";
import { expect, onTestFinished, test } from "vitest";
import { paceChunks } from "./chunk-pacing.ts";

const CHUNKS = 100_000;
/** The most that Node.js reads from a socket at once. */
const READ_BYTES = 64 * 1024;

test.each(["read", "read slowly", "ignored"])(
  "http/paced-chunks: bodies of one-byte chunks that are %s",
  async (how) => {
    const requests: IncomingMessage[] = [];
    const lengths: number[] = [];
    const server = createServer((request, response) => {
      if (request.method === "GET") return void response.end("last");
      paceChunks(request, response);
      requests.push(request);
      if (how === "ignored") return void response.end();
      let length = 0;
      request.on("data", (chunk: Buffer) => {
        length += chunk.length;
        if (how === "read" || length % 30_000 !== 0) return;
        request.pause();
        setTimeout(() => request.resume(), 5);
      });
      request.on("end", () => response.end(String(lengths.push(length))));
    });
    await once(server.listen(0, "127.0.0.1"), "listening");
    onTestFinished(() => void server.close());
    let [most, before, isDone] = [0, 0, false];
    const measure = (): void => {
      const bytes = requests.reduce((sum, { socket }) => sum + socket.bytesRead, 0);
      [most, before] = [Math.max(most, bytes - before), bytes];
      if (!isDone) setImmediate(measure);
    };
    measure();
    const send = async (): Promise<void> => {
      const socket = connect((server.address() as AddressInfo).port, "127.0.0.1"); // not on a path
      socket.write(`POST / HTTP/1.1\r\nhost: a\r\ntransfer-encoding: chunked\r\n\r\n${"1\r\nx\r\n".repeat(CHUNKS)}`);
      socket.write("0\r\n\r\nGET / HTTP/1.1\r\nhost: a\r\nconnection: close\r\n\r\n");
      expect(Buffer.concat(await socket.toArray()).toString()).toMatch(/last$/);
    };
    await Promise.all([send(), send()]);
    isDone = true;
    expect(lengths).toEqual(how === "ignored" ? [] : [CHUNKS, CHUNKS]);
    expect(most).toBeLessThanOrEqual(4 * READ_BYTES);
  },
);
