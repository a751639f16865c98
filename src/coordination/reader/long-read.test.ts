/** Which way a large read takes, and what its caller learns when the reader thread is lost, late or mistaken. */
import { expect, test } from "vitest";
import { concatBytes, utf8 } from "../../base/bytes.ts";
import { AlthingError } from "../../base/errors.ts";
import type { MachineSnapshot } from "../../group/state-machine.ts";
import { simKernels } from "../../sim/sim-kernels.ts";
import { settle } from "../../sim/testing/manual-clock.ts";
import { ReaderService } from "../../storage/engine/reader-service.ts";
import type { ReaderRequest, ReaderResponse, ReaderThread } from "../../storage/engine/reader-thread.ts";
import type { EtcdError } from "../etcd-error.ts";
import { CompactionRequest, HashKVRequest, RangeRequest, RangeResponse } from "../messages.ts";
import { Fixture } from "../testing/fixture.ts";
import type { MapEngine } from "../testing/map-engine.ts";
import { storeWorks } from "./reader-works.ts";

/** A thread that works immediately, unless the test changes `request`. */
class TestThread implements ReaderThread {
  readonly ready = Promise.resolve();
  readonly #service: ReaderService;
  begun = 0;
  /** Awaited before each request is executed. */
  before: (() => Promise<void>) | undefined;

  constructor(engine: MapEngine) {
    const open = (): ReturnType<MapEngine["snapshot"]> => engine.snapshot();
    this.#service = new ReaderService({ works: storeWorks, open, kernels: simKernels, sliceUnits: 100_000 });
  }

  async request(request: ReaderRequest): Promise<ReaderResponse> {
    if (request.type === "begin") this.begun++;
    await this.before?.();
    return this.#service.handle(request);
  }

  end(): void {}
}

const ROWS = 60;
const all = { key: utf8("k"), rangeEnd: utf8("l") };

/** A store of 1.2 MB, which is more than two slices, all of it in the engine. */
async function filled(): Promise<{ readonly f: Fixture; readonly thread: TestThread }> {
  const threads: TestThread[] = [];
  const f = new Fixture(simKernels, {
    startReader: (engine) => {
      const thread = threads[0] ?? new TestThread(engine);
      threads[0] = thread;
      return thread;
    },
  });
  threads[0] = new TestThread(f.engine);
  for (let i = 0; i < ROWS; i++) await f.put(`k${i}`, String(i).repeat(10_000));
  await f.store.durable.checkpoint(utf8("meta"));
  return { f, thread: threads[0] };
}

function range(f: Fixture, request: Partial<RangeRequest> = {}): Promise<RangeResponse> {
  const bytes = RangeRequest.encode(RangeRequest.make({ ...all, ...request })).slice();
  return new Promise((resolve, reject) => {
    f.coordination.kv.rangeBytes(bytes, (error, first, more = []) => {
      if (first === undefined) reject(error as EtcdError);
      else resolve(RangeResponse.decode(concatBytes([first, ...more])));
    });
  });
}

test("long-read/same-result: what takes longer than two slices is read in the thread, with the same response", async () => {
  const { f, thread } = await filled();
  const expected = await f.coordination.kv.range(RangeRequest.make(all));
  expect(expected.kvs).toHaveLength(ROWS);
  expect(await range(f)).toEqual(expected);
  expect(thread.begun).toBe(1);
  expect((await range(f, { limit: 3 })).kvs).toEqual(expected.kvs.slice(0, 3));
  expect((await range(f, { countOnly: true })).count).toBe(ROWS);
  expect(thread.begun).toBe(1);
  await expect(range(f, { revision: 99 })).rejects.toMatchObject({ code: "FUTURE_REVISION" });
});

test("long-read/matching-view: a read whose state is replaced before the thread has opened its view begins again", async () => {
  const { f, thread } = await filled();
  const copy = f.store.snapshot();
  const chunks: Uint8Array[] = [];
  for await (const chunk of copy.chunks()) chunks.push(chunk);
  copy.close();
  thread.before = async () => {
    thread.before = undefined;
    await f.store.restore(
      (async function* () {
        yield* chunks;
      })(),
    );
  };
  expect((await range(f)).kvs).toHaveLength(ROWS);
  expect(thread.begun).toBe(2);
  expect(f.observed.filter(({ level }) => level === "error")).toEqual([]);
});

test("long-read/matching-view: a snapshot takes no bytes from a thread that has opened a replaced state", async () => {
  const { f, thread } = await filled();
  const bytesOf = async (copy: MachineSnapshot): Promise<Uint8Array> => {
    const chunks: Uint8Array[] = [];
    for await (const chunk of copy.chunks()) chunks.push(chunk);
    copy.close();
    return concatBytes(chunks);
  };
  const { f: other } = await filled();
  await other.put("k0", "new");
  for (const { coordination, store } of [f, other]) {
    await coordination.kv.compact(CompactionRequest.make({ revision: store.revision }));
    while (store.compactStep());
    await store.durable.checkpoint(utf8("meta"));
  }
  const expected = await bytesOf(f.store.snapshot());
  thread.before = async () => {
    thread.before = undefined;
    await f.store.restore(other.store.snapshot().chunks());
  };
  f.clock.sliceUnits = 1_000;
  expect(Buffer.compare(await bytesOf(f.store.snapshot()), expected)).toBe(0);
  expect([thread.begun, f.observed.filter(({ type }) => type === "read-in-thread")]).toEqual([1, []]);
});

test("long-read/verify-corruption: damage that the thread finds counts only if it is found here too", async () => {
  const { f, thread } = await filled();
  thread.before = async () => {
    f.engine.isDamaged = () => true;
    await settle();
  };
  const answered = range(f);
  await settle();
  expect(f.store.damage).toBeUndefined();
  await expect(answered).rejects.toMatchObject({ code: "DATA_CORRUPT" });
  expect(f.store.damage?.code).toBe("DATA_CORRUPT"); // found here too

  const other = await filled();
  const request = other.thread.request.bind(other.thread);
  other.thread.request = async (asked) => {
    other.f.engine.isDamaged = () => true;
    const answer = await request(asked);
    other.f.engine.isDamaged = undefined;
    return answer;
  };
  expect((await range(other.f)).kvs).toHaveLength(ROWS);
  expect(other.f.store.damage).toBeUndefined();
  expect(other.f.observed).toContainEqual(expect.objectContaining({ type: "reader-mistaken", level: "error" }));
});

test("a lost thread costs one read, which gets an error with a name; checksums and later reads continue", async () => {
  const { f, thread } = await filled();
  thread.before = () => {
    thread.before = undefined;
    return Promise.reject(new AlthingError("CLOSED", "Cannot read: the reader thread has ended"));
  };
  const [lost, other, hash] = await Promise.allSettled([
    range(f),
    range(f),
    f.coordination.maintenance.hashKv(HashKVRequest.make()),
  ]);
  expect(lost).toMatchObject({ status: "rejected", reason: { code: "READER_LOST" } });
  expect(other).toMatchObject({ status: "fulfilled" });
  expect(hash).toMatchObject({ status: "fulfilled", value: { hash: (f.store.hash(0) as { hash: number }).hash } });
  expect(f.observed).toContainEqual(expect.objectContaining({ type: "reader-thread-lost" }));
});

test.each(["snapshot", "etcd-snapshot"] as const)(
  "a %s from the thread has the same bytes, also if the thread is lost half-way and old records are deleted",
  async (format) => {
    const { f, thread } = await filled();
    for (let i = 0; i < ROWS; i++) await f.put(`k${i}`, "new");
    const bytes = async (): Promise<Uint8Array> => {
      const copy = f.store.snapshot(format);
      const chunks: Uint8Array[] = [];
      for await (const chunk of copy.chunks()) {
        chunks.push(chunk);
        if (chunks.length === 2)
          await f.coordination.kv.compact(CompactionRequest.make({ revision: f.store.revision }));
        while (f.store.compactStep());
        await f.store.durable.checkpoint(utf8("meta"));
      }
      copy.close();
      return concatBytes(chunks);
    };
    const whole = f.store.snapshot(format); // has few records, so it is made here
    const expected: Uint8Array[] = [];
    for await (const chunk of whole.chunks()) expected.push(chunk);
    whole.close();
    f.clock.sliceUnits = 1_000;
    let requests = 0;
    thread.before = () => (++requests === 4 ? Promise.reject(new Error("lost")) : Promise.resolve());
    expect(Buffer.compare(await bytes(), concatBytes(expected))).toBe(0);
    expect(requests).toBe(4);
    await settle();
    expect(f.engine.openSnapshots).toBe(1); // that of the lost thread, which a real one takes with it
    expect(f.observed.filter(({ type }) => type === "reader-thread-lost")).toHaveLength(1);

    const { revision } = f.store;
    await f.put("last", "1");
    expect((await bytes()).length).toBeLessThan(100_000); // only the newest values are left
    expect(f.observed.filter(({ type }) => type === "read-in-thread")).toHaveLength(1);
    expect(f.store.revision).toBe(revision + 1);
  },
);
