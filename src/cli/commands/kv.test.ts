// @slow
import { expect, test } from "vitest";
import { runCli } from "../testing/run-cli.ts";

test.each([
  ["k\ufffd", "v"],
  ["k", "v\ufffd"],
])("kv put %s %s is rejected, because Node.js passes invalid bytes in this form", async (key, value) => {
  const { code, stderr } = await runCli(["kv", "put", key, value, "--endpoints", "127.0.0.1:1"]);
  expect([code, stderr]).toEqual([2, expect.stringContaining("an argument is not UTF-8")]);
});
