/**
 * Nothing depends on where a run falls in a page or a batch: more runs than each internal threshold, sizes down to 1,
 * and a crash in the middle of each background task.
 */
// @slow
import { describe, expect, it } from "vitest";
import { Deferred } from "../base/deferred.ts";
import { sleep } from "../ports/clock.ts";
import type { BatchSizes } from "./engine/engine-options.ts";
import { encodeEntry, joinEntries } from "./entry.ts";
import type { Journal, JournalChange, RunHeader } from "./journal.ts";
import { DatabaseJournal } from "./journals/database-journal.ts";
import { saga } from "./saga.ts";
import { endedBefore } from "./testing/ended-before.ts";
import { intercepted, type JournalKind, journalKinds, SagaRig } from "./testing/saga-rig.ts";

const idsOf = (count: number): readonly string[] =>
  Array.from({ length: count }, (_, index) => `ü${String(index).padStart(4, "0")}`);

function rigOf(kind: JournalKind, size: number | undefined): SagaRig {
  const rig = new SagaRig(kind);
  rig.sizes = size === undefined ? undefined : ({ page: size, moved: size, written: size } satisfies BatchSizes);
  return rig;
}

const countOf = (rig: SagaRig, status: string): number =>
  rig.events.filter((event) => event.type === "run-ended" && event.status === status).length;

const cases: readonly (readonly [JournalKind, size: number | undefined, runs: number])[] = [
  ["memory", 1, 4],
  ["memory", 3, 9],
  ["memory", 3, 10],
  ["memory", undefined, 101],
  ...journalKinds.filter((kind) => kind !== "memory").map((kind) => [kind, 2, 5] as const),
];

describe.each(cases)("on the %s journal with pages of %s, each of %i runs", (kind, size, count) => {
  const ids = idsOf(count);

  it("gets its lock, while all others still wait for theirs", async () => {
    const rig = rigOf(kind, size);
    const holder = saga("holder", (ctx, name: string) => ctx.lock(name).then(() => ctx.signal("end")));
    const waiter = saga("waiter", (ctx, name: string) => ctx.lock(name));
    const engine = await rig.engine([holder, waiter]);
    await rig.until(Promise.all(ids.map((id) => engine.start(holder, id, { id }))));
    await rig.clock.advance(3_000);
    for (const id of ids) await rig.until(engine.start(waiter, id, { id: `w${id}` }));
    for (const id of ids.toReversed().filter((_, index) => count < 20 || index % 100 < 2)) {
      await rig.until(engine.run(id).signal("end"));
      await rig.until(engine.run(`w${id}`).result(), 5_000);
    }
  });

  it("saga-queue/concurrency: gives its place in a queue to the next one, while all others keep theirs", async () => {
    const rig = rigOf(kind, size);
    const begun: string[] = [];
    const waits = saga("waits", (ctx) => ctx.step("begin", () => begun.push(ctx.run)).then(() => ctx.signal("end")));
    const engine = await rig.engine([waits], { queues: { q: { concurrency: count } } });
    const ended = ids.toReversed().filter((_, index) => count < 20 || index % 100 < 2);
    const later = ended.map((id) => `😀${id}`); // their places sort last
    for (const id of [...ids, ...later]) await rig.until(engine.start(waits, undefined, { id, queue: "q" }));
    await rig.when(() => begun.length >= count);
    for (const [index, id] of ended.entries()) {
      await rig.until(engine.run(id).signal("end"));
      await rig.clock.advance(2_500);
      expect(begun.slice(count)).toEqual(later.slice(0, index + 1));
    }
  });

  it("saga-suspend/cancel-resumes: is compensated if it was cancelled while it was being parked, and its worker crashed", async () => {
    const rig = rigOf(kind, size);
    if (rig.sizes !== undefined) rig.sizes = { ...rig.sizes, written: 1_000 };
    const buggy = saga("buggy", (ctx) => ctx.sleep(5_000).then(() => Promise.reject(new TypeError("a bug"))));
    const [held, cancelled] = [new Deferred<void>(), new Deferred<void>()];
    let parked = 0;
    const holding = intercepted(async (name, call, given) => {
      const parks = name === "write" ? (given[1] as JournalChange[]).filter(({ releases }) => releases).length : 0;
      if (name === "inbox" || name === "claim") return await new Deferred().promise; // it does not get to look at them
      if (parks === 0) return await call();
      held.resolve();
      await cancelled.promise;
      const refused = await call();
      parked += parks;
      return refused;
    });
    const owner = await rig.engine([buggy], {}, holding);
    await rig.until(Promise.all(ids.map((id) => owner.start(buggy, undefined, { id }))));
    await rig.until(held.promise);
    await rig.clock.advance(100);
    const other = await rig.engine([saga("buggy", (ctx) => ctx.sleep(5_000).then(() => ctx.signal("never")))]);
    await rig.until(Promise.all(ids.map((id) => other.run(id).cancel())));
    cancelled.resolve();
    await rig.when(() => parked === count);
    owner.kill();
    await rig.when(() => countOf(rig, "aborted") === count, 30_000);
  });

  it("is started once, although its id is taken in the same batch or by another process", async () => {
    const rig = rigOf(kind, size);
    const done: string[] = [];
    const work = saga("work", (ctx) => ctx.step("work", () => void done.push(ctx.run)));
    const [a, b] = [await rig.engine([work]), await rig.engine([work])];
    const taken = ids.filter((_, index) => index % 2 === 0 || index === count - 1);
    const starts = [...taken.map((id) => [b, id] as const), ...[...ids, ...taken].map((id) => [a, id] as const)];
    await rig.until(
      Promise.all(starts.map(async ([engine, id]) => (await engine.start(work, undefined, { id })).result())),
    );
    expect(done.toSorted()).toEqual(ids);
    const listed: string[] = [];
    for (let page = await rig.until(a.list({ limit: size ?? 100 })); page.length > 0;) {
      listed.push(...page.map(({ id }) => id));
      page = await rig.until(a.list({ from: listed.at(-1) ?? "", limit: size ?? 100 }));
    }
    expect(listed).toEqual(ids);
  });
});

describe.each(journalKinds)("on the %s journal", (kind) => {
  const tasks = ["end", "release", "claim", "inbox", "share", "admit", "trim", "purge"] as const;

  it.each(tasks)("a worker that crashes in the middle of its first %s leaves nothing behind", async (task) => {
    const rig = rigOf(kind, 2);
    const done: string[] = [];
    const work = saga("work", async (ctx, round: number): Promise<void> => {
      if (round === 0) return await ctx.signal("go").then(() => ctx.checkpoint(1));
      await ctx.lock("shared");
      await ctx.step("work", () => void done.push(ctx.run));
    });
    const timings = { leaseMs: 3_000, beatMs: 500, pollMs: 250, purgeMs: 4_000 };
    const settings = { queues: { q: { concurrency: 3 } }, retentionMs: 0, timings };
    const client = await rig.engine([]);
    const first = await rig.engine([work], settings);
    const ids = idsOf(5);
    for (const id of ids) await rig.until(client.start(work, 0, { id, queue: "q" }));
    await rig.clock.advance(1_500);
    first.kill();
    let hasCrashed = false;
    const crashing = intercepted(async (name, call) => {
      if (hasCrashed) return await new Deferred().promise;
      const answer = await call();
      if (name !== task || (task === "purge" && done.length === 0) || hasCrashed) return answer;
      hasCrashed = true;
      second.kill();
      return await new Deferred().promise;
    });
    const second = rig.newEngine([work], rig.clock, crashing, settings);
    void second.open();
    await sleepFor(rig, 6_000);
    for (const id of ids) await rig.until(client.run(id).signal("go"));
    await rig.when(() => hasCrashed);
    await rig.engine([work], settings);
    await rig.when(async () => (await client.list()).length === 0);
    expect([...new Set(done)].toSorted()).toEqual(ids);
    await rig.clock.advance(5_000);
    expect((await rig.until(rig.openJournal().poll("w", [work].map(servedOf), 10))).workers).toHaveLength(1);
  });

  it("a claim returns the whole history, for each number of entries and each split into rows", async () => {
    const rig = new SagaRig(kind);
    const journal = rig.openJournal();
    await rig.until(Promise.all([journal.join("a"), journal.join("b")]));
    const histories = new Map<string, readonly string[]>();
    for (let length = 1; length <= 18; length++) {
      for (const perRow of [1, 2, 3, 7, 8, 9]) {
        const id = `r${length}-${perRow}`;
        const entries = Array.from({ length }, (_, n) => encodeEntry({ type: "value", path: `ä${n}`, data: "1" }, 0));
        const froms = entries.map((_, from) => from).filter((from) => from % perRow === 0);
        const rows = froms.map((from) => joinEntries(entries.slice(from, from + perRow)));
        histories.set(id, rows);
        const changes = froms.map((from, row) => change(id, { from, entries: rows[row] ?? "" }));
        await rig.until(journal.write("a", [change(id, { header: headerOf(id) }), ...changes]));
      }
    }
    await rig.until(journal.end("a"));
    while (!(await rig.until(journal.release("a", 1_000))));
    const claimed = await rig.until(journal.claim("b", [...histories.keys()]));
    expect(new Map(claimed.map(({ id, entries }) => [id, entries]))).toEqual(histories);
  });

  it("a poll sees workers, signaled and free runs, although there are more free runs than it returns", async () => {
    const rig = new SagaRig(kind);
    const journal = rig.openJournal();
    await rig.until(journal.join("w"));
    await rig.until(journal.beat("w", 7));
    await rig.until(journal.write("w", [change("own", { header: headerOf("own") })]));
    await rig.until(journal.send("own", { id: "m", type: "signal", name: "go", data: undefined, sentMs: 1 }));
    const ids = idsOf(1_001);
    await rig.until(journal.join("gone"));
    await rig.until(
      journal.write(
        "gone",
        ids.map((id) => change(id, { header: headerOf(id) })),
      ),
    );
    await rig.until(journal.end("gone", 0));
    while (!(await rig.until(journal.release("gone", 1_000))));
    const { workers, signaled, free } = await rig.until(journal.poll("w", [{ saga: "a", version: 1 }], 1_000));
    expect([workers, signaled, free]).toEqual([[{ id: "w", beat: 7, isEnded: false }], ["own"], ids.slice(0, 1_000)]);
    const views = await rig.until(journal.views(ids));
    expect(views.filter((view) => view?.owner !== "" || view.crashes !== 1)).toEqual([]);
  });
});

it("a deletion of old runs that another one overtakes does not delete a new run under the same id", async () => {
  const rig = new SagaRig("database");
  const journal = rig.openJournal();
  await rig.until(journal.join("w"));
  const completed = { status: "completed", data: undefined, note: undefined } as const;
  const ends = ["a", "b"].map((id) =>
    change(id, { header: headerOf(id), status: completed, endedMs: 1, releases: true }),
  );
  await rig.until(journal.write("w", ends));
  const overtaken = beforeTransaction(rig, async () => {
    await journal.purge(endedBefore(9), 1);
    await journal.create({ ...headerOf("a"), seed: "new" });
  });
  await rig.until(overtaken.purge(endedBefore(9), 2));
  expect(await rig.until(journal.views(["a"]))).toMatchObject([{ seed: "new", status: "running" }]);
});

it("a run whose long result has been purged no longer exists", async () => {
  const rig = new SagaRig("database");
  const journal = rig.openJournal();
  await rig.until(journal.join("w"));
  const status = { status: "completed", data: JSON.stringify("x".repeat(2 ** 22)), note: undefined } as const;
  await rig.until(journal.write("w", [change("a", { header: headerOf("a"), status, endedMs: 1, releases: true })]));
  await rig.until(journal.purge(endedBefore(9), 1));
  expect(await rig.until(journal.views(["a"], true))).toMatchObject([{ status: "completed" }]);
  expect(await rig.until(journal.views(["a"]))).toEqual([undefined]);
});

/** A journal whose first transaction begins after `meanwhile`. */
function beforeTransaction({ cluster }: SagaRig, meanwhile: () => Promise<void>): Journal {
  let waited: Promise<void> | undefined;
  return new DatabaseJournal({
    withValues: (...given) => {
      const db = cluster?.db.withValues(...given);
      if (db === undefined) throw new Error("the rig has no cluster");
      // A proxy, so that the transactions which the database begins for its own reads do not count.
      return new Proxy(db, {
        get: (target, name) => {
          const member = (Reflect.get(target, name) as (...work: readonly unknown[]) => unknown).bind(target);
          if (name !== "transaction") return member;
          return (...work: readonly unknown[]) => (waited ??= meanwhile()).then(() => member(...work));
        },
      });
    },
  });
}

const sleepFor = (rig: SagaRig, ms: number): Promise<void> => rig.until(sleep(rig.clock, ms));
const servedOf = ({ name, version }: { readonly name: string; readonly version: number }) => ({ saga: name, version });
const headerOf = (id: string): RunHeader => ({ id, saga: "a", version: 1, input: undefined, seed: "s", createdMs: 1 });
const change = (id: string, rest: Partial<JournalChange>): JournalChange => ({
  id,
  from: 0,
  entries: "",
  received: [],
  endedMs: undefined,
  releases: false,
  ...rest,
});
