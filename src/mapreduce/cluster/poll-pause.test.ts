import { expect, test } from "vitest";
import { PollPause } from "./poll-pause.ts";

test("poll-pause/no-lost-wake a wake before or during a pause ends that one pause", async () => {
  const clock = { timer: () => ({ cancel: () => undefined }) }; // no timer ever fires
  const [pause, stop] = [new PollPause(), new AbortController()];
  pause.wake();
  await pause.wait(clock, 1, stop.signal);
  const second = pause.wait(clock, 1, stop.signal);
  pause.wake();
  await second;
  const third = pause.wait(clock, 1, stop.signal);
  const next = new Promise((resolve) => setImmediate(resolve, "waiting"));
  expect(await Promise.race([third, next])).toBe("waiting");
  stop.abort();
  await third;
});
