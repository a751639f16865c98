import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { setImmediate } from "node:timers/promises";
import { expect, test } from "vitest";
import { ClientStream } from "./client-stream.ts";
import { PgLoad } from "./pg-load.ts";
import { ResponseBatch } from "./response-batch.ts";

test("pg-batch/bounded-delay: responses leave with the iteration or after a millisecond, and a lone one at once", async () => {
  const [batch, sent] = [new ResponseBatch(), [] as string[]];
  const named = (name: string) => ({ sendBatched: () => void sent.push(name) });
  const [a, b] = [named("a"), named("b")];
  batch.sendIfDue(100);
  expect([batch.add(a), batch.add(b)]).toEqual([true, true]);
  batch.sendIfDue(100.5);
  expect(sent).toEqual([]);
  batch.sendIfDue(101);
  expect(sent).toEqual(["a", "b"]);
  batch.add(a);
  await setImmediate();
  expect([sent, batch.add(a)]).toEqual([["a", "b", "a"], false]);
});

test("pg-stream/output-backpressure: batched responses stop when their client does not read", async () => {
  await using server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  const client = connect((server.address() as AddressInfo).port, "127.0.0.1").pause();
  const [socket] = (await once(server, "connection")) as [Socket];
  const load = new PgLoad();
  const stream = new ClientStream(socket, load, () => undefined);
  let waiting;
  for (let i = 0; i < 5_000 && waiting === undefined; i++) {
    load.responses.add({ sendBatched: () => undefined });
    stream.writer.parameterStatus("name", "x".repeat(8_000));
    waiting = stream.respond();
    await setImmediate();
  }
  expect([waiting instanceof Promise, stream.unsentBytes < 200_000]).toEqual([true, true]);
  client.destroy();
  socket.destroy();
});
