/** Requests over real sockets that never end, handled or not. */

import { once } from "node:events";
import { createServer, type ServerResponse } from "node:http";
import { type AddressInfo, connect } from "node:net";
import { expect, test } from "vitest";
import { GUEST } from "../../access/principal.ts";
import { receiveApiBody } from "../api/api-body.ts";
import { testBudget } from "../testing/test-budget.ts";
import { setRequestTimeout } from "./request-timeout.ts";

const LIMIT_MS = 50;

/** What a client receives up to the end of the connection. `answer` runs when the request's headers have come. */
async function exchange(text: string, answer: (response: ServerResponse) => void): Promise<string> {
  const server = createServer((request, response) => {
    setRequestTimeout(request, response, LIMIT_MS);
    answer(response);
  });
  server.listen(0, "127.0.0.1");
  await once(server, "listening");
  const socket = connect((server.address() as AddressInfo).port, "127.0.0.1"); // it listens on a port
  try {
    let received = "";
    socket.setEncoding("utf8").on("data", (part: string) => (received += part));
    socket.write(text);
    await once(socket, "close");
    return received;
  } finally {
    socket.destroy();
    server.close();
  }
}

const unfinished = "POST / HTTP/1.1\r\nhost: a\r\ncontent-length: 100\r\n\r\nbeginning";

test("a request that does not end gets 408, and loses the connection", async () => {
  expect(await exchange(unfinished, () => undefined)).toMatch(/^HTTP\/1\.1 408 /);
});

test("a body that exceeds its limit just after the 408 is ignored", async () => {
  const outcomes: unknown[] = [];
  const received = await exchange(unfinished, (response) => {
    const limits = { bytesMax: 100, ...testBudget(), principal: GUEST, what: "request" };
    receiveApiBody(response, limits, () => outcomes.push("handled"));
    // With TLS, data can arrive between the end of the response and this event.
    response.prependOnceListener("finish", () => outcomes.push(response.req.emit("data", Buffer.alloc(100))));
  });
  expect([received.slice(0, 12), outcomes]).toEqual(["HTTP/1.1 408", [true]]);
});

test("a request that got its response before its end loses the connection, and nothing else happens", async () => {
  const answered = exchange(unfinished, (response) => response.end("no"));
  expect(await answered).toMatch(/^HTTP\/1\.1 200 [^]*no$/);
});

test("a response that takes longer than the limit is complete, although the request was never read", async () => {
  const answer = (response: ServerResponse): void => {
    response.setHeader("connection", "close").write("first ");
    setTimeout(() => response.end("last"), 4 * LIMIT_MS);
  };
  const received = await exchange("GET / HTTP/1.1\r\nhost: a\r\n\r\n", answer);
  expect(received).toContain("first ");
  expect(received).toContain("last");
});
