import { afterEach, expect, test, vi } from "vitest";
import { Heartbeat } from "./heartbeat.ts";

afterEach(() => vi.restoreAllMocks());

test("slow records after many fast ones are reported before the default task timeout", () => {
  let nowMs = 0;
  vi.spyOn(performance, "now").mockImplementation(() => nowMs);
  let beats = 0;
  const heartbeat = new Heartbeat(() => beats++);
  for (let record = 0; record < 2 ** 17; record++) heartbeat.beat();
  for (; beats === 0; nowMs += 1_000) heartbeat.beat();
  expect(nowMs).toBeLessThan(120_000);
});
