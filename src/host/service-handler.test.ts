import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { expect, it, vi } from "vitest";
import { serviceHandler } from "./service-handler.ts";

it("does not fail if middleware has responded while the participant was working", async () => {
  const handled = Promise.withResolvers<void>();
  await using server = createServer((request, response) => {
    const handle = serviceHandler(() => {
      response.writeHead(503, { connection: "close" }).end();
      return Promise.resolve({ status: 200, headers: {}, body: "late" });
    });
    handled.resolve(handle(request, response));
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const { port } = server.address() as AddressInfo;
  const [response] = await Promise.all([fetch(`http://127.0.0.1:${port}`, { method: "POST" }), handled.promise]);
  expect(response.status).toBe(503);
});

it("responds with 500 if the participant cannot even describe its failure", async () => {
  using warn = vi.spyOn(process, "emitWarning").mockReturnValue();
  const handle = serviceHandler(() => Promise.reject(new RangeError("too deep")));
  await using server = createServer((request, response) => void handle(request, response));
  await once(server.listen(0, "127.0.0.1"), "listening");
  const { port } = server.address() as AddressInfo;
  const response = await fetch(`http://127.0.0.1:${port}`, { method: "POST" });
  expect([response.status, warn.mock.calls.length]).toEqual([500, 1]);
});
