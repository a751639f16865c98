import { expect, test } from "vitest";
import { FakeObserver } from "../../sim/testing/fake-ports.ts";
import { rateLimited } from "./rate-limited.ts";

test("log-limit/per-type a flood of one type is counted, and hides no other type", () => {
  const log = new FakeObserver();
  let nowMs = 0;
  const limited = rateLimited(log, () => nowMs);
  const types = ["connection-rejected", "client-certificate-rejected", "leader-changed"];
  for (const type of types) for (let i = 0; i < 100; i++) limited.observe({ type, peer: i });
  expect(types.map((type) => log.of(type).length)).toEqual([10, 10, 100]);
  nowMs = 60_000;
  for (const peer of ["a", "b"]) limited.observe({ type: "connection-rejected", peer });
  expect(log.of("connection-rejected").slice(10)).toEqual([
    { type: "connection-rejected", peer: "a", omitted: 90 },
    { type: "connection-rejected", peer: "b" },
  ]);
});
