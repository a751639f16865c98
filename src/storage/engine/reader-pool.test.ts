/** The pool of reader threads, with scripted threads. Real threads: `server/tablet-reader-thread.test.ts`. */
import { expect, test } from "vitest";
import { fromUtf8, utf8 } from "../../base/bytes.ts";
import { Deferred } from "../../base/deferred.ts";
import { ManualClock } from "../../sim/testing/manual-clock.ts";
import { ReaderPool } from "./reader-pool.ts";
import type { ReaderResponse, ReaderThread } from "./reader-thread.ts";

/** Each read has two slices of 100 ms. `faults` has the behavior of the first threads. */
function setUp(faults: readonly ("exit" | "hang")[] = []) {
  const clock = new ManualClock();
  const events: string[] = [];
  const requests: string[] = [];
  let threads = 0;
  const start = (): ReaderThread => {
    const number = threads++;
    let response = new Deferred<ReaderResponse>();
    const end = (): void => response.reject(new Error("ended"));
    return {
      ready: Promise.resolve(),
      end,
      request: ({ type }) => {
        requests.push(type);
        response = new Deferred();
        const slice = { type: "slice", output: utf8(`${type} ${number};`), isDone: type !== "begin" } as const;
        if (faults[number] !== "hang")
          clock.timer(100, faults[number] === "exit" ? end : () => response.resolve(slice));
        return response.promise;
      },
    };
  };
  const pool = new ReaderPool(start, 2, { clock, observer: { observe: ({ type }) => void events.push(type) } });
  const results: string[] = [];
  const read = (isNeeded = (): boolean => true): void => {
    pool
      .read(async () => ({ work: "test", input: [], opened: () => undefined }), isNeeded)
      .then(
        (outcome) => results.push(outcome.type === "done" ? outcome.response.map(fromUtf8).join("") : outcome.type),
        (error: { readonly code: string }) => results.push(error.code),
      );
  };
  return { clock, events, requests, pool, results, read };
}

test("reads run in parallel, each in one thread", async () => {
  const { clock, results, read } = setUp();
  for (let i = 0; i < 3; i++) read();
  await clock.advance(250);
  expect(results).toEqual(["begin 0;next 0;", "begin 1;next 1;"]);
  await clock.advance(200);
  expect(results).toHaveLength(3);
});

test.each(["exit", "hang"] as const)(
  "reader-pool/retried-once: after an %s another thread does the read",
  async (fault) => {
    const { clock, events, results, read } = setUp([fault]);
    read();
    await clock.advance(11_000);
    expect(results).toEqual(["begin 1;next 1;"]);
    expect(events).toContain("thread-lost");
    expect(events).not.toContain("thread-fallback");
  },
);

test("reader-pool/retried-once: a read that ends every thread ends two, and is counted", async () => {
  const { clock, events, results, read } = setUp(["exit", "exit", "exit"]);
  read();
  await clock.advance(1_000);
  expect(results).toEqual(["lost"]);
  expect(events.filter((type) => /lost|fallback/.test(type))).toEqual([
    "thread-lost",
    "thread-lost",
    "thread-fallback",
  ]);
});

test("a read that is no longer needed is dropped, and closing fails running and queued reads", async () => {
  const { clock, requests, pool, results, read } = setUp();
  read(() => requests.length === 0);
  await clock.advance(250);
  expect([requests, results]).toEqual([["begin", "drop"], ["ABORTED"]]);
  for (let i = 0; i < 3; i++) read();
  await clock.advance(50);
  pool.close();
  await clock.advance(0);
  expect(results.slice(1)).toEqual(["CLOSED", "CLOSED", "CLOSED"]);
});
