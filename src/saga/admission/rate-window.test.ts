/** Rates with clocks that disagree. With one clock: `engine/locks.test.ts` and `admitter.test.ts`. */
import { expect, it } from "vitest";
import { MemoryJournal } from "../journals/memory-journal.ts";
import { saga } from "../saga.ts";
import { SagaRig } from "../testing/saga-rig.ts";
import { RateWindow } from "./rate-window.ts";

const YEAR_MS = 365 * 86_400_000;
const rate = { count: 3, perMs: 10_000 };

it.each([{ rate }, { perKey: { rate } }])(
  "saga-rate/future-bucket: %j admits runs again after a clock that was ahead is corrected",
  async (q) => {
    const rig = new SagaRig();
    let begun = 0;
    const call = saga("call", (ctx) =>
      ctx.step("call", () => {
        begun++;
      }),
    );
    const engine = await rig.engine([call], { queues: { q } });
    const start = () => rig.until(engine.start(call, undefined, { queue: "q", key: "k" }));
    rig.clock.wallOffsetMs += YEAR_MS;
    await start();
    await rig.clock.advance(2_000);
    rig.clock.wallOffsetMs -= YEAR_MS;
    for (let i = 0; i < 7; i++) await start();
    const counts = [];
    for (const ms of [6_000, 10_000, 10_000]) counts.push(await rig.clock.advance(ms).then(() => begun));
    expect(counts).toEqual([3, 6, 8]);
  },
);

it.each([
  { skewMs: 500, startsMax: 3 },
  { skewMs: -500, startsMax: 3 },
  { skewMs: 30_000, startsMax: 6 },
  { skewMs: YEAR_MS, startsMax: 6 },
  { skewMs: -YEAR_MS, startsMax: 6 },
])("with a lasting skew of $skewMs ms, two workers admit at most $startsMax runs in a period", async (expected) => {
  const journal = new MemoryJournal();
  const begunMs: number[] = [];
  for (let turn = 0; turn < 1_000; turn++) {
    const nowMs = 50 * YEAR_MS + turn * 100;
    const wallMs = nowMs + (turn % 2) * expected.skewMs;
    await journal.share(async (rows) => {
      const window = await RateWindow.read(rows, "rate/q", rate, wallMs, () => expect.unreachable());
      if (window.left === 0) return;
      window.add(rows, "rate/q", 1);
      begunMs.push(nowMs);
    });
  }
  expect(begunMs.length).toBeGreaterThanOrEqual(27);
  const countFrom = (fromMs: number): number => begunMs.filter((ms) => ms >= fromMs && ms < fromMs + 9_500).length;
  expect(Math.max(...begunMs.map(countFrom))).toBeLessThanOrEqual(expected.startsMax);
});
