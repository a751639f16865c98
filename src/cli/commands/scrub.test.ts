/** The exit codes of `althing scrub`, against a server with a fixed response. */
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { expect, test } from "vitest";
import { runInProcess } from "../testing/run-in-process.ts";

test.for([
  { command: "run --wait", incomplete: 0, inconsistent: [], code: 0, note: /^$/ },
  { command: "run --wait", incomplete: 2, inconsistent: [], code: 3, note: /all replicas of 2 tablets.*Next: /s },
  { command: "run --wait", incomplete: 0, inconsistent: [7], code: 3, note: /No majority.*: 7\n.*Next: /s },
  { command: "status", incomplete: 1, inconsistent: [], code: 0, note: /all replicas of 1 tablet\b/ },
])("scrub $command with $incomplete incomplete tablets exits with $code", async ({ command, code, note, ...pass }) => {
  const last = { startedAtMs: 1, finishedAtMs: 2, tablets: 3, rebuilt: 0, ...pass };
  await using server = createServer((_, response) => {
    response.setHeader("content-type", "application/json").end(JSON.stringify({ running: null, last }));
  }).listen(0, "127.0.0.1");
  await once(server, "listening");
  const { port } = server.address() as AddressInfo;
  const result = await runInProcess(["scrub", ...command.split(" "), "--endpoints", `127.0.0.1:${port}`]);
  expect(result).toMatchObject({ code, stderr: expect.stringMatching(note) });
});
