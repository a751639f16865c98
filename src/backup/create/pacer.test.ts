/** How long 4 s of backup work take, by the load of the node and the setting. */
import { expect, test } from "vitest";
import { sleep } from "../../ports/clock.ts";
import { ManualClock } from "../../sim/testing/manual-clock.ts";
import { Pacer } from "./pacer.ts";

test.each([
  { perSecond: 20, percent: 25, requests: 1, seconds: 4 },
  { perSecond: 500, percent: 100, requests: 1, seconds: 4 },
  { perSecond: 500, percent: 25, requests: 1, seconds: 16 },
  { perSecond: 500, percent: 25, requests: 3, seconds: 16 },
])("backup-pace/yields-to-clients: %o", async ({ perSecond, percent, requests, seconds }) => {
  const clock = new ManualClock();
  const activity = (): number => (clock.monotonicMs() * perSecond) / 1_000;
  const pacer = new Pacer({ clock, activity, busyPercent: () => percent, signal: new AbortController().signal });
  const startMs = clock.monotonicMs();
  const copy = async (): Promise<number> => {
    await pacer.pace();
    for (let page = 0; page < 40; page++) {
      await sleep(clock, 100);
      await pacer.pace();
    }
    return (clock.monotonicMs() - startMs) / 1_000;
  };
  const copies = Array.from({ length: requests }, copy);
  await clock.advance(60_000);
  for (const took of await Promise.all(copies)) expect(took).toBe(seconds);
});
