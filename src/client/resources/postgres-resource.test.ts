import { once } from "node:events";
import { type AddressInfo, createServer, type Socket } from "node:net";
import pg from "pg";
import { expect, onTestFinished, test, vi } from "vitest";
import { postgresResource } from "./postgres-resource.ts";
import type { SqlResource } from "./sql-resource.ts";

test("resource/spare-connection unanswered logins of recovery take one slot of the pool, and do not block it", async () => {
  const sockets: Socket[] = [];
  let isResponding = false;
  const server = createServer((socket) => {
    sockets.push(socket);
    socket.on("error", () => undefined);
    socket.on("data", (bytes: Buffer) => {
      if (isResponding) socket.write(`${bytes[0] === 0 ? "R\0\0\0\x08\0\0\0\0" : ""}Z\0\0\0\x05I`);
    });
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout"] });
  onTestFinished(() => {
    vi.useRealTimers();
    server.close();
    for (const socket of sockets) socket.destroy();
  });
  const pool = new pg.Pool({ host: "127.0.0.1", port: (server.address() as AddressInfo).port, user: "a" });
  const resource = postgresResource(pool) as SqlResource<pg.PoolClient>;
  for (let i = 0; i < 5; i++) {
    const stop = new AbortController();
    const scan = resource.recover({ signal: stop.signal }).catch(() => undefined);
    await once(server, "connection");
    await once(sockets[i] as Socket, "data");
    stop.abort();
    await scan;
  }
  expect(pool.totalCount).toBe(1);
  const closed = sockets.slice(1).map((socket) => new Promise((resolve) => socket.on("close", resolve)));
  await vi.advanceTimersByTimeAsync(30_000);
  await Promise.all(closed);
  isResponding = true;
  expect(await resource.recover({ signal: new AbortController().signal })).toEqual([]);
  expect(pool.totalCount).toBe(1);
});
