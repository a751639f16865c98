/** The reader thread's lane with threads that the test answers for. Real threads: `host/lmdb/lmdb-reader.test.ts`. */
import { expect, test } from "vitest";
import { Deferred } from "../../base/deferred.ts";
import { ManualClock, settle } from "../../sim/testing/manual-clock.ts";
import { type ReaderJob, ReaderLane, type ReadOutcome } from "./reader-lane.ts";
import type { ReaderRequest, ReaderResponse, ReaderThread } from "./reader-thread.ts";

class FakeThread implements ReaderThread {
  readonly started = new Deferred<void>();
  readonly requests: ReaderRequest[] = [];
  response = new Deferred<ReaderResponse>();
  hasEnded = false;

  get ready(): Promise<void> {
    return this.started.promise;
  }

  request(request: ReaderRequest): Promise<ReaderResponse> {
    this.requests.push(request);
    this.response = new Deferred();
    if (this.hasEnded) this.response.reject(new Error("ended"));
    return this.response.promise;
  }

  end(): void {
    this.hasEnded = true;
    this.started.reject(new Error("ended"));
    this.response.reject(new Error("ended"));
  }

  async give(output: string, isDone: boolean): Promise<void> {
    this.response.resolve({ type: "slice", output: new TextEncoder().encode(output), isDone });
    await settle();
  }
}

class Rig {
  readonly clock = new ManualClock();
  readonly threads: FakeThread[] = [];
  readonly log: string[] = [];
  readonly lane = new ReaderLane(
    () => {
      const thread = new FakeThread();
      this.threads.push(thread);
      return thread;
    },
    { clock: this.clock, observer: { observe: ({ type }) => this.log.push(type) } },
  );

  /** Begins a read. How it ends is in the log, as are the moments in which it is prepared and its view is open. */
  read(name: string, isWanted = (): boolean => true): void {
    const prepare = async (): Promise<ReaderJob> => {
      this.log.push(`${name} prepares`);
      return { work: name, input: [], opened: () => this.log.push(`${name} is open`) };
    };
    const text = (outcome: ReadOutcome): string =>
      outcome.type === "done" ? Buffer.concat(outcome.response).toString() : outcome.type;
    this.lane.read(prepare, isWanted).then(
      (outcome) => this.log.push(`${name}: ${text(outcome)}`),
      (error: { readonly code: string }) => this.log.push(`${name}: ${error.code}`),
    );
  }

  async logged(): Promise<string[]> {
    await settle();
    return this.log.splice(0);
  }

  get thread(): FakeThread {
    const thread = this.threads.at(-1);
    if (thread === undefined) throw new Error("no thread was started");
    return thread;
  }

  /** A lane whose thread is ready, and A's first slice is being done. */
  static async reading(): Promise<Rig> {
    const rig = new Rig();
    rig.read("A");
    await settle();
    rig.thread.started.resolve();
    expect(await rig.logged()).toEqual(["A prepares"]);
    return rig;
  }
}

test("reader-lane/one-at-a-time, reader-lane/opened-once: one response is made at a time, and nothing is prepared for those that wait", async () => {
  const rig = await Rig.reading();
  rig.read("B");
  await rig.thread.give("one ", false);
  expect(await rig.logged()).toEqual(["A is open"]);
  await rig.thread.give("two", true);
  expect(await rig.logged()).toEqual(["read-in-thread", "A: one two", "B prepares"]);
  expect(rig.thread.requests.map(({ type }) => type)).toEqual(["begin", "next", "begin"]);
  expect(rig.threads).toHaveLength(1);
});

test("a response that is no longer needed is dropped", async () => {
  const rig = new Rig();
  let isWanted = true;
  rig.read("A", () => isWanted);
  rig.read("B", () => isWanted);
  await settle();
  rig.thread.started.resolve();
  await settle();
  isWanted = false;
  await rig.thread.give("one", false);
  expect(rig.thread.requests.map(({ type }) => type)).toEqual(["begin", "drop"]);
  await rig.thread.give("", true);
  expect(await rig.logged()).toEqual(["A prepares", "A is open", "A: ABORTED", "B: ABORTED"]);
});

test("reader-lane/failure-isolated: a thread that ends takes one read with it, and the next one gets a new thread", async () => {
  const rig = await Rig.reading();
  rig.read("B");
  rig.thread.end();
  await settle();
  rig.thread.started.resolve();
  expect(await rig.logged()).toEqual(["reader-thread-lost", "A is open", "A: lost", "B prepares"]);
  expect(rig.threads).toHaveLength(2);
  await rig.thread.give("b", true);
  expect(await rig.logged()).toContain("B: b");
});

test("reader-lane/failure-isolated, reader-lane/bounded-wait: a thread that hangs is ended after 10 s, and after 2 s no other read waits for it", async () => {
  const rig = await Rig.reading();
  rig.read("B");
  await rig.clock.advance(1_900);
  expect(await rig.logged()).toEqual([]);
  await rig.clock.advance(200);
  rig.read("C");
  expect(await rig.logged()).toEqual(["B: fallback", "C: fallback"]);
  await rig.clock.advance(8_000);
  expect(await rig.logged()).toEqual(["reader-thread-lost", "A is open", "A: lost"]);
  rig.read("D");
  await settle();
  rig.thread.started.resolve();
  expect(await rig.logged()).toEqual(["D prepares"]);
  expect(rig.threads.map(({ hasEnded }) => hasEnded)).toEqual([true, false]);
});

test("no read waits for a slow start, and after a failed one the lane rests for a minute", async () => {
  const rig = new Rig();
  rig.read("A");
  await rig.clock.advance(2_100);
  expect(await rig.logged()).toEqual(["A: fallback"]);
  rig.thread.started.resolve();
  await settle();
  rig.read("B");
  expect(await rig.logged()).toEqual(["B prepares"]);

  const other = new Rig();
  other.read("A");
  await settle();
  other.thread.started.reject(new Error("no memory"));
  await settle();
  other.read("B");
  expect(await other.logged()).toEqual(["reader-thread-lost", "A: fallback", "B: fallback"]);
  await other.clock.advance(60_001);
  other.read("C");
  await settle();
  expect(other.threads).toHaveLength(2);
});

test("the thread ends when it was idle for a minute, and with the lane", async () => {
  const rig = await Rig.reading();
  await rig.thread.give("a", true);
  await rig.clock.advance(59_000);
  expect(rig.thread.hasEnded).toBe(false);
  await rig.clock.advance(2_000);
  expect(rig.thread.hasEnded).toBe(true);
  rig.read("B");
  rig.read("C");
  await settle();
  rig.thread.started.resolve();
  await rig.logged();
  rig.lane.close();
  expect(await rig.logged()).toEqual(expect.arrayContaining(["B is open", "B: CLOSED", "C: CLOSED"]));
  expect(rig.threads.map(({ hasEnded }) => hasEnded)).toEqual([true, true]);
  rig.read("D");
  expect(await rig.logged()).toEqual(["D: CLOSED"]);
});

test("a stream continues concurrently with other reads, at the pace of its reader, and reports when the thread cannot continue", async () => {
  const rig = new Rig();
  const stream = rig.lane.stream(async () => ({ work: "S", input: [], opened: () => rig.log.push("S is open") }));
  const first = stream.next();
  await settle();
  rig.thread.started.resolve();
  await settle();
  await rig.thread.give("s1", false);
  expect(Buffer.from((await first).value as Uint8Array).toString()).toBe("s1");
  rig.read("A");
  await settle();
  const second = stream.next(); // waits for A's slice, not for all of A
  await rig.thread.give("a1", false);
  await rig.thread.give("s2", false);
  expect(Buffer.from((await second).value as Uint8Array).toString()).toBe("s2");
  await rig.thread.give("a2", true);
  expect(await rig.logged()).toEqual(["S is open", "A prepares", "A is open", "read-in-thread", "A: a1a2"]);
  await rig.clock.advance(120_000); // the thread does not count as idle
  rig.read("B");
  await settle();
  const third = stream.next();
  rig.thread.end(); // with B's slice
  expect(await third).toEqual({ done: true, value: false });
  expect(await rig.logged()).toEqual(["B prepares", "reader-thread-lost", "B is open", "B: lost"]);
});
