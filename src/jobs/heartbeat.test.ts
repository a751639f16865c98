import { afterEach, expect, test, vi } from "vitest";
import { Heartbeat } from "./heartbeat.ts";

afterEach(() => void vi.restoreAllMocks().useRealTimers());

test("slow records after many fast ones are reported before the default task timeout", () => {
  let nowMs = 0;
  vi.spyOn(performance, "now").mockImplementation(() => nowMs);
  let beats = 0;
  const heartbeat = new Heartbeat(() => beats++);
  for (let record = 0; record < 2 ** 17; record++) heartbeat.beat();
  for (; beats === 0; nowMs += 1_000) heartbeat.beat();
  expect(nowMs).toBeLessThan(120_000);
});

test.each([
  ["its end", 300_000, 600_000],
  ["its limit", 600_000, 300_000],
])("an operation without progress is reported until %s", async (_, durationMs, limitMs) => {
  vi.useFakeTimers();
  const beganMs = performance.now();
  let lastMs = 0;
  const heartbeat = new Heartbeat(() => void (lastMs = performance.now() - beganMs));
  const done = heartbeat.during(limitMs, () => new Promise((resolve) => setTimeout(resolve, durationMs)));
  await vi.advanceTimersByTimeAsync(900_000);
  await done;
  expect(Math.round(lastMs / 10_000)).toBe(30);
});
