/** Many clients that hang up at the same time are handled over many turns. */
import { once } from "node:events";
import { createServer as createHttpServer } from "node:http";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { expect, onTestFinished, test } from "vitest";
import { ENDS_PER_ITERATION, throttleEnd } from "./disconnect-throttle.ts";

const CLIENTS = 5 * ENDS_PER_ITERATION + 1;

const servers: Readonly<Record<string, (socket: Socket) => void>> = {
  "a server that reads events": (socket) => socket.on("data", () => socket.write("hello")),
  "node:http, which reads past the stream": (socket) =>
    createHttpServer((_, response) => response.end()).emit("connection", socket),
};

test.each(Object.entries(servers))("%s hears of all ends, and of few in one turn", async (_, serve) => {
  let turn = 0;
  let counting = setImmediate(function count() {
    turn++;
    counting = setImmediate(count);
  });
  const turnsOfEnds: number[] = [];
  const closed: Promise<unknown>[] = [];
  const server = createServer((socket) => {
    throttleEnd(socket);
    socket.on("end", () => turnsOfEnds.push(turn));
    closed.push(once(socket, "close"));
    serve(socket);
  });
  onTestFinished(() => {
    clearImmediate(counting);
    server.close();
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const clients = Array.from({ length: CLIENTS }, () => connect((server.address() as AddressInfo).port, "127.0.0.1"));
  for (const client of clients) client.write("GET / HTTP/1.1\r\nHost: a\r\n\r\n");
  await Promise.all(clients.map((client) => once(client, "data")));

  for (const client of clients) client.destroy();
  await Promise.all(closed);

  expect(turnsOfEnds).toHaveLength(CLIENTS);
  const most = Math.max(...[...Map.groupBy(turnsOfEnds, (at) => at).values()].map((ends) => ends.length));
  // This test counts its turns at another moment than the line does
  expect(most).toBeLessThanOrEqual(2 * ENDS_PER_ITERATION);
});
