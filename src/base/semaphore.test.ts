import * as fc from "fast-check";
import { expect, test } from "vitest";
import { Semaphore } from "./semaphore.ts";

test("semaphore/capacity, semaphore/fifo: jobs start in order and within the capacity, also if some fail", async () => {
  const job = fc.record({ weight: fc.integer({ min: 1, max: 12 }), ticks: fc.nat(5), fails: fc.boolean() });
  await fc.assert(
    fc.property(fc.array(job, { maxLength: 20 }), async (jobs) => {
      const semaphore = new Semaphore(10);
      const started: number[] = [];
      const excess: number[] = [];
      let held = 0;
      const results = jobs.map(({ weight, ticks, fails }, i) =>
        semaphore.run(async () => {
          started.push(i);
          held += weight;
          if (held > Math.max(10, weight)) excess.push(held);
          for (let tick = 0; tick < ticks; tick++) await Promise.resolve();
          held -= weight;
          if (fails) throw new Error("failed");
        }, weight),
      );
      await Promise.allSettled(results);
      expect([started, excess, semaphore.acquire(10)]).toEqual([[...jobs.keys()], [], undefined]);
    }),
  );
});

test("Semaphore grants without waiting while the weight fits, and rejects a release of more than is held", () => {
  const semaphore = new Semaphore(10);
  expect([semaphore.acquire(4), semaphore.acquire(6)]).toEqual([undefined, undefined]);
  expect(semaphore.acquire()).toBeInstanceOf(Promise);
  expect(() => semaphore.release(11)).toThrow("semaphore/capacity");
});
