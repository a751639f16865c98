import { expect, test } from "vitest";
import { Deferred } from "../base/deferred.ts";
import { ManualClock, settle } from "../sim/testing/manual-clock.ts";
import { type AcquireOptions, ThreadPool } from "./thread-pool.ts";

class FakeThread {
  readonly started = new Deferred<void>();
  readonly ready = this.started.promise;
  hasEnded = false;

  end(): void {
    this.hasEnded = true;
    this.started.reject(new Error("ended"));
  }
}

function setUp(threadsMax = 2) {
  const clock = new ManualClock();
  const threads: FakeThread[] = [];
  const events: string[] = [];
  const start = (): FakeThread => threads[threads.push(new FakeThread()) - 1] as FakeThread;
  const observer = { observe: ({ type }: { readonly type: string }) => void events.push(type) };
  const pool = new ThreadPool({ name: "test", start, threadsMax, clock, observer });
  /** The number of the thread that each caller got, in the order of their calls. */
  const got: (number | "waiting" | "none")[] = [];
  const acquire = (options?: AcquireOptions): void => {
    const caller = got.push("waiting") - 1;
    void pool
      .acquire(options)
      .then((thread) => (got[caller] = thread === undefined ? "none" : threads.indexOf(thread)));
  };
  const thread = (index: number): FakeThread => threads[index] as FakeThread;
  const started = async (index: number): Promise<void> => {
    thread(index).started.resolve();
    await settle();
  };
  return { clock, threads, thread, events, pool, got, acquire, started };
}

test("thread-pool/exclusive, thread-pool/bounded: threads start on demand, and callers queue in order", async () => {
  const { clock, threads, thread, pool, got, acquire, started } = setUp();
  expect(threads).toHaveLength(0);
  for (let i = 0; i < 4; i++) acquire();
  await clock.advance(1_000);
  expect(threads).toHaveLength(2);
  await started(1);
  await started(0);
  expect(got).toEqual([1, 0, "waiting", "waiting"]);
  pool.release(thread(0));
  await settle();
  expect(got).toEqual([1, 0, 0, "waiting"]);
});

test("a short wait starts no second thread, and idle threads stop and leave no timer", async () => {
  const { clock, threads, thread, pool, got, acquire, started } = setUp();
  acquire();
  await started(0);
  acquire();
  await clock.advance(5);
  pool.release(thread(0));
  await clock.advance(1_000);
  pool.release(thread(0));
  expect([got, threads.length, pool.hasIdleThread]).toEqual([[0, 0], 1, true]);
  await clock.advance(60_001);
  expect([thread(0).hasEnded, pool.hasIdleThread, clock.timerCount]).toEqual([true, false, 0]);
});

test("a thread that is lost or never becomes ready is replaced, and its callers keep waiting", async () => {
  const { clock, thread, events, pool, got, acquire, started } = setUp(1);
  acquire({ waitMs: 100 });
  await clock.advance(29_000);
  expect(got).toEqual(["waiting"]);
  await started(0);
  acquire();
  pool.discard(thread(0), new Error("exited"));
  pool.release(thread(0)); // has no effect
  await clock.advance(31_000);
  expect([got, thread(1).hasEnded]).toEqual([[0, "waiting"], true]);
  await started(2);
  expect(got).toEqual([0, 2]);
  expect(events.filter((type) => type === "thread-lost")).toHaveLength(2);
});

test("after three failed starts callers get no thread, until a later start succeeds", async () => {
  const { clock, threads, thread, got, acquire, started } = setUp();
  acquire();
  for (let i = 0; i < 3; i++) {
    thread(i).end();
    await clock.advance(250);
  }
  acquire();
  await settle();
  expect([got, threads.length]).toEqual([["none", "none"], 3]);
  await clock.advance(1_000);
  acquire();
  await started(3);
  expect(got.at(-1)).toBe(3);
});

test("waiting ends with the time limit, the signal or the pool", async () => {
  const { clock, thread, pool, got, acquire, started } = setUp(1);
  acquire();
  await started(0);
  const controller = new AbortController();
  acquire({ waitMs: 100 });
  acquire({ signal: controller.signal });
  acquire();
  await clock.advance(101);
  controller.abort();
  await settle();
  expect(got).toEqual([0, "none", "none", "waiting"]);
  pool.close();
  await settle();
  expect([got.at(-1), thread(0).hasEnded, clock.timerCount]).toEqual(["none", true, 0]);
});
