import { expect, test } from "vitest";
import { Deferred } from "../../base/deferred.ts";
import { AlthingError } from "../../base/errors.ts";
import type { Database } from "../../database/database.ts";
import { ManualClock } from "../../sim/testing/manual-clock.ts";
import { ReadQueue } from "./read-queue.ts";

/** Snapshots that end when the test says so. */
function rig() {
  const clock = new ManualClock();
  const snapshots: { readonly reads: number; readonly end: Deferred<void> }[] = [];
  const queue = new ReadQueue({
    verify: () => Promise.resolve(),
    clock,
    database: { snapshot: (work: (reader: unknown) => unknown) => work({}) } as unknown as Database<Uint8Array>,
    load: async (_, needs) => {
      const end = new Deferred<void>();
      snapshots.push({ reads: needs.length, end });
      await end.promise;
      return undefined;
    },
  });
  const read = (): Promise<number> => queue.submit({ objects: [], run: () => Promise.resolve(snapshots.length) });
  return { clock, snapshots, queue, read, sizes: () => snapshots.map(({ reads }) => reads) };
}

test("fs-read/shared-snapshots: reads that arrive while others are under way gather, and share the next snapshot", async () => {
  const { clock, snapshots, read, sizes } = rig();
  const all = [read(), read()];
  await clock.advance(0);
  all.push(read());
  await clock.advance(0);
  expect(sizes(), "one read waits for company").toEqual([2]);
  for (let i = 0; i < 5; i++) {
    all.push(read());
    await clock.advance(1);
  }
  expect(sizes()).toEqual([2, 2]);
  snapshots[1]?.end.resolve();
  await clock.advance(0);
  expect(sizes()).toEqual([2, 2, 4]);
  for (const { end } of snapshots) end.resolve();
  expect(await Promise.all(all)).toEqual([3, 3, 2, 2, 3, 3, 3, 3]); // fs-read/fresh-snapshot: the four saw a snapshot that began after them
  expect(clock.timerCount).toBe(0);
});

test("fs-read/gather: after a large snapshot the next one waits until its clients are back, or for a moment", async () => {
  const { clock, snapshots, read, sizes } = rig();
  const answerAfter = async (ms: number): Promise<void> => {
    await clock.advance(ms);
    snapshots.at(-1)?.end.resolve();
    await clock.advance(0);
  };
  const all = [read(), read(), read(), read()];
  await answerAfter(4);
  all.push(read());
  await clock.advance(1);
  expect(sizes()).toEqual([4]);
  all.push(read(), read(), read());
  await clock.advance(0);
  expect(sizes(), "all are back").toEqual([4, 4]);
  await answerAfter(40);
  all.push(read());
  await clock.advance(2);
  expect(sizes(), "three have left").toEqual([4, 4, 1]);
  await answerAfter(4);
  all.push(read());
  await clock.advance(0);
  expect(sizes(), "a single client").toEqual([4, 4, 1, 1]);
  await answerAfter(4);
  await Promise.all(all);
  expect(clock.timerCount).toBe(0);
});

test("fs-read/bounded-wait: a read does not wait for snapshots that hang", async () => {
  const { clock, snapshots, read, sizes } = rig();
  const hanging = [read()];
  await clock.advance(0);
  hanging.push(read());
  await clock.advance(0);
  const late = [read(), read()];
  await clock.advance(20);
  expect(sizes()).toEqual([1, 1, 2]);
  snapshots[2]?.end.resolve();
  await Promise.all(late);
  snapshots[0]?.end.reject(new Error("no leader"));
  await expect(hanging[0]).rejects.toThrow("no leader");
});

test("fs-read/bounded-wait: a read that has all its rows does not wait for others of its snapshot, which fetch more", async () => {
  const { clock, snapshots, queue, read } = rig();
  const more = new Deferred<string>();
  const slow = queue.submit({ objects: [], run: () => more.promise });
  const quick = read();
  await clock.advance(0);
  snapshots[0]?.end.resolve();
  expect(await Promise.race([quick, clock.advance(100).then(() => "still waiting")])).toBe(1);
  more.resolve("more");
  expect(await slow).toBe("more");
});

test("fs-read/shared-snapshots: reads that have their result keep no others waiting", async () => {
  const { clock, snapshots, queue, read, sizes } = rig();
  const more = new Deferred<string>();
  const slow = queue.submit({ objects: [], run: () => more.promise });
  const quick = [read(), read()];
  await clock.advance(0);
  quick.push(read());
  await clock.advance(0);
  snapshots[0]?.end.resolve();
  await clock.advance(0);
  expect(sizes()).toEqual([3, 1]);
  snapshots[1]?.end.resolve();
  await Promise.all(quick);
  more.resolve("more");
  expect(await slow).toBe("more");
});

test("fs-read/bisect-failure: a read that the database rejects fails alone", async () => {
  const clock = new ManualClock();
  const queue = new ReadQueue({
    verify: () => Promise.resolve(),
    clock,
    database: { snapshot: (work: (reader: unknown) => unknown) => work({}) } as unknown as Database<Uint8Array>,
    load: async (_, needs) => {
      if (needs.some(({ keys = [] }) => keys.length > 0))
        throw new AlthingError("REQUEST_INVALID", "the key is too long");
      return undefined;
    },
  });
  const reads = Array.from({ length: 7 }, (_, i) =>
    queue.submit({ objects: [], keys: i === 4 ? [["long"]] : [], run: () => Promise.resolve(i) }),
  );
  const results = Promise.allSettled(reads);
  await clock.advance(0);
  expect((await results).map(({ status }) => status === "fulfilled")).toEqual(
    [0, 1, 2, 3, 4, 5, 6].map((i) => i !== 4),
  );
});

test("fs-read/folder-lanes: a read waits only for a moment for the rows of others, and the next one not at all", async () => {
  const clock = new ManualClock();
  const elected = new Deferred<void>();
  const sizes: number[] = [];
  const queue = new ReadQueue({
    verify: () => Promise.resolve(),
    clock,
    database: { snapshot: (work: (reader: unknown) => unknown) => work({}) } as unknown as Database<Uint8Array>,
    load: async (_, needs) => {
      sizes.push(needs.length);
      if (needs.some(({ objects }) => objects[0]?.key.startsWith("a/"))) await elected.promise;
      return undefined;
    },
  });
  const answered: string[] = [];
  const read = (key: string): Promise<unknown> =>
    queue.submit({ objects: [{ bucket: "photos", key }], run: async () => answered.push(key) });
  const all = [read("a/1"), read("b/1"), read("c/1"), read("c/2")];
  await clock.advance(60);
  expect(answered).toEqual(["b/1", "c/1", "c/2"]);
  all.push(read("a/2"), read("b/2"));
  await clock.advance(0);
  expect(answered.slice(3)).toEqual(["b/2"]);
  elected.resolve();
  await Promise.all(all);
  await clock.advance(0);
  expect(new Set(answered)).toEqual(new Set(["a/1", "a/2", "b/1", "b/2", "c/1", "c/2"]));
  all.push(read("a/3"), read("b/3"));
  await clock.advance(0);
  expect(sizes).toEqual([4, 1, 1, 2, 1, 1, 2]); // the lanes are gone
  expect(clock.timerCount).toBe(0);
});

test.each(["load", "run"])(
  "fs-read/divided-folder: a read does not wait for another one that stalls in %s",
  async (step) => {
    const clock = new ManualClock();
    const outage = new Deferred<void>();
    const queue = new ReadQueue({
      verify: () => Promise.resolve(),
      clock,
      database: { snapshot: (work: (reader: unknown) => unknown) => work({}) } as unknown as Database<Uint8Array>,
      load: async (_, needs) => {
        if (step === "load" && needs.some(({ objects }) => objects[0]?.key === "z")) await outage.promise;
        return undefined;
      },
    });
    const stalled = new Set<object>(); // a snapshot runs one call at a time
    const fetch = async (rows: object, key: string): Promise<void> => {
      if (key === "z") stalled.add(rows);
      if (stalled.has(rows)) await outage.promise;
    };
    const results: string[] = [];
    for (const key of ["a", "z", "b", "c"]) {
      void queue.submit({ objects: [{ bucket: "box", key }], run: (rows) => fetch(rows, key) }).then(
        () => results.push(key),
        () => results.push(`${key} failed`),
      );
    }
    for (let i = 0; i < 30; i++) await clock.advance(100);
    expect(results.toSorted()).toEqual(["a", "b", "c"]);
    outage.reject(new AlthingError("TXN_TIMEOUT", "Cannot continue the transaction"));
    await clock.advance(0);
    expect(results.slice(3)).toEqual(["z failed"]);
    expect(clock.timerCount).toBe(0);
  },
);
