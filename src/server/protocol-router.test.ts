import { expect, test } from "vitest";
import { memoryAccess } from "../access/testing/memory-access.ts";
import { type Port, type Protocol, routeProtocols } from "./protocol-router.ts";

// Routing reads nothing else before the first request.
const port = { address: "127.0.0.1:0", authenticator: memoryAccess().authenticator } as Port;
const decline = (): boolean => false;

test.each<[string, Protocol]>([
  ["set the same handler", { files: decline }],
  ["mount the same prefix", { mounts: { "/v3": decline } }],
])("routeProtocols() rejects two protocols that %s", async (_, protocol) => {
  await routeProtocols(port, [protocol, { mounts: { "/other": decline } }]).close();
  expect(() => routeProtocols(port, [protocol, protocol])).toThrow("only one protocol");
});
