import { expect, test } from "vitest";
import { HandshakeFailures } from "./handshake-failures.ts";

test("the log reports a failure once a minute, the status as long as it lasts", () => {
  const refusals = new HandshakeFailures();
  expect(refusals.note("another cluster", 0)).toBe(true);
  for (let ms = 1_000; ms < 60_000; ms += 1_000) expect(refusals.note("another cluster", ms)).toBe(false);
  expect(refusals.note("node 2 runs raft", 59_500, "engine-mismatch")).toBe(true);
  expect(refusals.note("another cluster", 60_000)).toBe(true);
  expect(refusals.current(60_500)).toEqual([
    { code: "other", why: "another cluster" },
    { code: "engine-mismatch", why: "node 2 runs raft" },
  ]);
  expect(refusals.current(64_600)).toEqual([{ code: "other", why: "another cluster" }]);
  expect(refusals.current(70_000)).toEqual([]);
});

test("a peer that always sends new reasons does not fill the memory", () => {
  const refusals = new HandshakeFailures();
  for (let i = 0; i < 100; i++) refusals.note(`reason ${i}`, i);
  expect(refusals.current(100)).toHaveLength(16);
  expect(refusals.current(100).at(-1)?.why).toBe("reason 99");
});
