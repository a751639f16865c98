import { expect, test } from "vitest";
import { AssertionError } from "../../base/assert.ts";
import { MemoryServer } from "./testing/memory-server.ts";

test("putReceipt() violates no assertion, whenever its session is closed", async () => {
  const memory = new MemoryServer();
  const listener = { notice: () => undefined, notification: () => undefined, setting: () => undefined };
  const options = { user: "althing", database: "althing", settings: new Map<string, string>(), listener };
  for (let steps = 0; steps < 60; steps++) {
    const session = await memory.until(memory.server.openForJob(options));
    const put = session.putReceipt({ key: Uint8Array.of(1, steps), value: Uint8Array.of(1) });
    const failure = put.catch((error: unknown) => error);
    for (let i = 0; i < steps; i++) await Promise.resolve();
    await memory.until(session.close());
    expect(await memory.until(failure)).not.toBeInstanceOf(AssertionError);
  }
});
