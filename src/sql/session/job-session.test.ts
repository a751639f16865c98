import { expect, test } from "vitest";
import { AssertionError } from "../../base/assert.ts";
import { newSnapshot } from "../../database/held-snapshot.ts";
import { MemoryServer } from "./testing/memory-server.ts";

const listener = { notice: () => undefined, notification: () => undefined, setting: () => undefined };
const options = { user: "althing", database: "althing", settings: new Map<string, string>(), listener };

test("putReceipt() violates no assertion, whenever its session is closed", async () => {
  const memory = new MemoryServer();
  for (let steps = 0; steps < 60; steps++) {
    const session = await memory.until(memory.server.openForJob(options));
    const put = session.putReceipt({ key: Uint8Array.of(1, steps), value: Uint8Array.of(1) });
    const failure = put.catch((error: unknown) => error);
    for (let i = 0; i < steps; i++) await Promise.resolve();
    await memory.until(session.close());
    expect(await memory.until(failure)).not.toBeInstanceOf(AssertionError);
  }
});

test("the rows of a query are formatted like those of a table, regardless of the session's settings", async () => {
  const memory = new MemoryServer();
  const settings = new Map([
    ["extra_float_digits", "-3"],
    ["DateStyle", "SQL, DMY"],
    ["IntervalStyle", "sql_standard"],
    ["bytea_output", "escape"],
  ]);
  const session = await memory.until(memory.server.openForJob({ ...options, settings }));
  const at = await memory.until(newSnapshot(memory.cluster.newGateway()));
  const query = "select 1 / 3::float8 f, daterange('2026-01-02', null) r, interval '-26 hours' i, bytea 'a' b";
  const { value } = await memory.until(session.lines(query, at, undefined)[Symbol.asyncIterator]().next());
  expect(JSON.parse(String(value))).toEqual({ f: 1 / 3, r: "[2026-01-02,)", i: "-26:00:00", b: "\\x61" });
  await memory.until(session.close());
});
