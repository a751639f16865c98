/**
 * Rows as the input of jobs, with a cluster that does not respond. With one that does:
 * `test/e2e/jobs/jobs-cluster.test.ts`.
 */
// @slow
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { expect, test } from "vitest";
import { KeyspaceStorage } from "./keyspace-storage.ts";

test("a cluster that does not respond at first is retried, and ends no process", async () => {
  let calls = 0;
  const server = createServer((_, response) => {
    calls++;
    response.writeHead(503).end("{}");
  });
  server.listen(0, "127.0.0.1");
  await once(server, "listening");
  const storage = new KeyspaceStorage([`http://127.0.0.1:${(server.address() as AddressInfo).port}`]);
  const version = JSON.stringify([{ id: "a", at: 1 }, "", null]);
  const holding = storage.hold({ path: "", size: 0, version });
  await expect(storage.exists('["a"]')).rejects.toThrow();
  const before = calls;
  await expect(storage.exists('["a"]')).rejects.toThrow();
  expect(calls).toBeGreaterThan(before);
  await holding.end();
  storage.close();
  server.close();
});
