import { expect, it } from "vitest";
import { type Backoff, backoffMs, constantDelay } from "./backoff.ts";

const delays = (backoff: Backoff, random?: number): number[] => [1, 2, 3, 4].map((n) => backoffMs(backoff, n, random));
const backoff = { initialDelayMs: 100, maxDelayMs: 500 };

it("backoffMs() grows by the factor up to the maximum", () => {
  expect(delays(backoff)).toEqual([100, 200, 400, 500]);
  expect(delays({ ...backoff, factor: 1.5 })).toEqual([100, 150, 225, 337.5]);
  expect(delays(constantDelay(7))).toEqual([7, 7, 7, 7]);
});

it("backoffMs() randomizes the fraction that jitter names", () => {
  expect(delays(backoff, 0)).toEqual([100, 200, 400, 500]);
  expect(delays({ ...backoff, jitter: 0.5 }, 0)).toEqual([50, 100, 200, 250]);
  expect(delays({ ...backoff, jitter: 1 }, 0.25)).toEqual([25, 50, 100, 125]);
});

it("backoffMs() stays finite after any number of failures", () => {
  expect(backoffMs(backoff, 1e6)).toBe(500);
  expect(backoffMs({ ...backoff, initialDelayMs: 0 }, 1e6)).toBe(0);
});
