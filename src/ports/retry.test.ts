import { expect, it } from "vitest";
import { Retries, type RetryCallOptions, type RetryPorts, retry } from "./retry.ts";

/** A clock on which a timer advances the time and fires in the next microtask. */
function instantClock(): RetryPorts["clock"] {
  let nowMs = 0;
  return {
    monotonicMs: () => nowMs,
    timer(delayMs, fire) {
      nowMs += delayMs;
      void Promise.resolve().then(() => fire());
      return { cancel: () => undefined };
    },
  };
}

const backoff = { initialDelayMs: 10, maxDelayMs: 40 };

/** Runs work that succeeds at its sixth attempt. Returns the result or error message, and when each attempt started. */
async function run(options: Partial<RetryCallOptions>, clock = instantClock()): Promise<[string, number[]]> {
  const starts: number[] = [];
  const ports = { clock, random: { unit: () => 0.5 } };
  const result = await retry(ports, { ...backoff, retryIf: () => true, ...options }, (attempt) => {
    starts.push(clock.monotonicMs());
    if (attempt < 6) throw new Error(`failure ${attempt}`);
    return "done";
  }).catch((error: Error) => error.message);
  return [result, starts];
}

it.each<[string, Partial<RetryCallOptions>, string, number[]]>([
  ["backs off until the work succeeds", {}, "done", [0, 10, 30, 70, 110, 150]],
  ["applies jitter", { jitter: 1 }, "done", [0, 5, 15, 35, 55, 75]],
  ["rejects with the last error after maxAttempts", { maxAttempts: 3 }, "failure 3", [0, 10, 30]],
  ["starts no attempt after the deadline", { timeoutMs: 50 }, "failure 4", [0, 10, 30, 50]],
  ["stops when retryIf returns false", { retryIf: (_, attempt) => attempt < 2 }, "failure 2", [0, 10]],
])("retry() %s", async (_, options, result, starts) => {
  expect(await run(options)).toEqual([result, starts]);
});

it("retry() calls onRetry only for errors that it retries", async () => {
  const seen: number[] = [];
  await run({ maxAttempts: 3, onRetry: (_, attempt) => seen.push(attempt) });
  expect(seen).toEqual([1, 2]);
});

it("an aborted signal ends the delay and prevents further attempts", async () => {
  const clock = { monotonicMs: () => 0, timer: () => ({ cancel: () => undefined }) };
  const controller = new AbortController();
  const { signal } = controller;
  const running = run({ signal }, clock);
  const waiting = new Retries({ clock }, { ...backoff, signal }).wait();
  controller.abort();
  expect([await running, await waiting]).toEqual([["failure 1", [0]], false]);
});

it("Retries.wait() resolves with false after the last attempt", async () => {
  const retries = new Retries({ clock: instantClock() }, { ...backoff, maxAttempts: 2 });
  expect([await retries.wait(), await retries.wait(), retries.attempt]).toEqual([true, false, 2]);
});

it("Retries rejects jitter without the random port", () => {
  expect(() => new Retries({ clock: instantClock() }, { ...backoff, jitter: 1 })).toThrow("random port");
});
