/** Waiting for runs of other processes. How often a thousand of them ask: `complaints.test.ts`. */
import { expect, it } from "vitest";
import { WATCHED_KEYS_MAX } from "../../database/key-watch.ts";
import { MemoryCluster } from "../../database/testing/memory-database.ts";
import { type Clock, sleep } from "../../ports/clock.ts";
import { fakeRandom } from "../../sim/testing/fake-ports.ts";
import type { Journal, JournalChange, JournalNotification } from "../journal.ts";
import { DatabaseJournal } from "../journals/database-journal.ts";
import { saga } from "../saga.ts";
import { intercepted, SagaRig } from "../testing/saga-rig.ts";
import { SagaEngine } from "./saga-engine.ts";

it("the result of a run in another process comes immediately, and it is not polled each second", async () => {
  const rig = new SagaRig("database");
  const slow = saga("slow", (ctx, ms: number) => ctx.sleep(ms));
  const endedMs = new Map<string, number>();
  const worker = await rig.engine([slow], {
    onEvent: (event) => {
      if (event.type === "run-ended") endedMs.set(event.run, rig.clock.monotonicMs());
    },
  });
  let looks = 0;
  const client = await rig.engine([], {}, (journal) => {
    const look = journal.views.bind(journal);
    journal.views = (runs, isBrief) => {
      looks++;
      return look(runs, isBrief);
    };
    return journal;
  });
  const lateMs = async (ms: number): Promise<number> => {
    const run = await client.start(slow, ms);
    await run.result();
    return rig.clock.monotonicMs() - (endedMs.get(run.id) ?? 0);
  };
  const late = await rig.until(Promise.all([8_000, 8_300, 8_600].map(lateMs)));
  expect(Math.max(...late)).toBeLessThan(150);
  expect(looks).toBeLessThan(22); // each second they would be over 30
  await rig.until(client.close());
  await rig.until(worker.close());
});

it("a run that has just woken up is not reported as waiting for capacity", async () => {
  const rig = new SagaRig("database");
  const slow = saga("slow", (ctx, ms: number) => ctx.sleep(ms));
  const claimsSlowly = intercepted((name, call) => (name === "claim" ? sleep(rig.clock, 200).then(call) : call()));
  const worker = await rig.engine([slow], { evictAfterMs: 1_000 }, claimsSlowly);
  const client = await rig.engine([]);
  await rig.until(Promise.all([10_000, 14_000, 18_000].map(async (ms) => (await client.start(slow, ms)).result())));
  expect(rig.events.filter(({ type }) => type === "run-unserved")).toEqual([]);
  await rig.until(client.close());
  await rig.until(worker.close());
});

it.each([
  ["is too long", "x".repeat(5_000)],
  ["has a lone surrogate", "\ud800"],
  ["has the character 0", "a\0b"],
])("the result of a run whose id %s fails with NOT_FOUND, and does not hold up others", async (_, id) => {
  const rig = new SagaRig("database");
  const client = await rig.engine([], {}, (journal) => {
    const views = journal.views.bind(journal);
    // PostgreSQL rejects a statement that has this character in a parameter.
    journal.views = (runs, isBrief) =>
      runs.join().includes("\0") ? Promise.reject(new Error("invalid byte sequence")) : views(runs, isBrief);
    return journal;
  });
  const failures = [id, "valid"].map((run) =>
    client
      .run(run)
      .result()
      .catch((error: unknown) => error),
  );
  expect(await rig.until(Promise.all(failures))).toMatchObject([{ code: "NOT_FOUND" }, { code: "NOT_FOUND" }]);
  await rig.until(client.close());
});

const none = { from: 0, entries: "", received: [], endedMs: undefined, releases: false };
const begun = (id: string): JournalChange => ({
  ...none,
  id,
  header: { id, saga: "a", version: 1, input: undefined, seed: "s", createdMs: 1 },
});
const status = { status: "completed", data: "1", note: undefined } as const;
const ended = (id: string): JournalChange => ({ ...none, id, status, endedMs: 5, releases: true });

async function ownerOf(ids: readonly string[]) {
  const cluster = new MemoryCluster();
  const owner = new DatabaseJournal(cluster.db);
  await cluster.until(owner.join("owner"));
  await cluster.until(owner.write("owner", ids.map(begun)));
  return { cluster, owner };
}

async function clientOf(cluster: MemoryCluster, wrap = (journal: Journal) => journal): Promise<SagaEngine> {
  const ports = { journal: wrap(new DatabaseJournal(cluster.db)), clock: cluster.link.clock, random: fakeRandom(1) };
  const client = new SagaEngine(ports, { sagas: [], maxRuns: 1, retentionMs: 1, onEvent: () => undefined });
  await cluster.until(client.open());
  return client;
}

/** The test owns the runs, and `client` waits for them. */
async function waitingFor(ids: readonly string[]) {
  const { cluster, owner } = await ownerOf(ids);
  const client = await clientOf(cluster);
  const requestsWithin = async (ms: number): Promise<ReadonlySet<string>> => {
    const types = new Set<string>();
    cluster.link.onSend = ({ type }) => void types.add(type);
    await cluster.pass(ms);
    return types;
  };
  return { cluster, client, requestsWithin, end: () => cluster.until(owner.write("owner", ids.map(ended))) };
}

it("results are not polled, although they are more than one watch has capacity for", async () => {
  const ids = Array.from({ length: WATCHED_KEYS_MAX + 150 }, (_, index) => `r${index}`);
  const { cluster, client, requestsWithin, end } = await waitingFor(ids);
  let results = 0;
  for (const id of ids)
    void client
      .run(id)
      .result()
      .then(() => results++);
  await cluster.pass(1_000);
  expect(await requestsWithin(7_000)).toEqual(new Set(["watch"]));
  await end();
  await cluster.pass(1_000);
  expect(results).toBe(ids.length);
  await cluster.until(client.close());
});

it("a run that had ended before a caller requested its result does not stay in the watch", async () => {
  const { cluster, client, requestsWithin, end } = await waitingFor(["r"]);
  await end();
  expect(await cluster.until(client.run("r").result())).toBe(1);
  expect(await requestsWithin(12_000)).toEqual(new Set());
  await cluster.until(client.close());
});

it("notifications that come while a run is being watched are not overwritten by the response", async () => {
  const rig = new SagaRig();
  const wait = saga("wait", (ctx) => ctx.signal("end"));
  const run = await rig.until((await rig.engine([wait])).start(wait, undefined));
  let notify: (notification: JournalNotification) => void;
  let calls = 0;
  const client = await rig.engine([], {}, (journal) =>
    Object.assign(journal, {
      listen: (listener: typeof notify) => void (notify = listener),
      await: () => {
        if (++calls === 1) notify({ type: "gap" });
        return Promise.resolve(true);
      },
    }),
  );
  client
    .run(run.id)
    .result()
    .catch(() => undefined);
  await rig.clock.advance(1_000);
  expect(calls).toBe(2);
  await rig.until(client.close());
});

it("polls every run, although the pages before it take longer than the polling interval", async () => {
  const rig = new SagaRig();
  const wait = saga("wait", (ctx) => ctx.signal("end"));
  const engine = await rig.engine([wait]);
  for (const id of ["a", "b", "c"]) await rig.until(engine.start(wait, undefined, { id }));
  await rig.until(engine.run("c").signal("end", "done"));
  rig.sizes = { page: 1, moved: 1, written: 1 };
  const slow = intercepted((name, call) => (name === "views" ? sleep(rig.clock, 600).then(call) : call()));
  const client = await rig.engine([], {}, slow);
  expect(await rig.until(Promise.race(["a", "b", "c"].map((id) => client.run(id).result())), 10_000)).toBe("done");
  await rig.until(client.close());
});

it("a wait for a result fails with CLOSED after the engine was closed", async () => {
  const rig = new SagaRig();
  const client = await rig.engine([]);
  await rig.until(client.close());
  expect(await rig.failureOf(client.run("r").result())).toMatchObject({ code: "CLOSED" });
});

/** The response to a poll arrives 500 ms after the journal was read. */
const pollsSlowly = (clock: Clock) => (journal: Journal) => {
  const views = journal.views.bind(journal);
  journal.views = async (runs, isBrief) => {
    const found = await views(runs, isBrief);
    if (isBrief === true) await sleep(clock, 500);
    return found;
  };
  return journal;
};

it("a poll that began before the start of a run does not fail a later wait with NOT_FOUND", async () => {
  const rig = new SagaRig("database");
  const quick = saga("quick", () => Promise.resolve("done"));
  const client = await rig.engine([], {}, pollsSlowly(rig.clock));
  const early = Promise.allSettled([client.run("r").result()]);
  await rig.clock.advance(100);
  const result = (await rig.until(client.start(quick, undefined, { id: "r" }))).result();
  const [, worker] = await rig.until(Promise.all([early, rig.engine([quick]), result]));
  expect(await result).toBe("done");
  await rig.until(Promise.all([client.close(), worker.close()]));
});

it("a poll that began before a run was resumed does not fail a later wait with SAGA_PARKED", async () => {
  const { cluster, owner } = await ownerOf(["r"]);
  const parked = { status: "parked", data: undefined, note: "a test" } as const;
  await cluster.until(owner.write("owner", [{ ...none, id: "r", status: parked, releases: true }]));
  const client = await clientOf(cluster, pollsSlowly(cluster.link.clock));
  const run = client.run("r");
  const early = run.result().catch(() => undefined);
  await cluster.pass(100);
  await cluster.until(run.resume());
  const result = run.result({ timeoutMs: 2_000 }).catch((error: unknown) => error);
  expect(await cluster.until(result)).toMatchObject({ code: "TIMEOUT" });
  await cluster.until(Promise.all([client.close(), early]));
});
