/** Liveness sessions of several processes, on tablets in memory and a simulated clock. */
import { beforeEach, describe, expect, it } from "vitest";
import { AlthingError } from "../base/errors.ts";
import { Prng } from "../base/prng.ts";
import { type Clock, sleep } from "../ports/clock.ts";
import { fakeRandom } from "../sim/testing/fake-ports.ts";
import { ExpiryTracker, Liveness, LivenessSession, type SessionStore } from "./liveness.ts";
import { SessionRows } from "./session-rows.ts";
import { garbageKeys, garbageValues } from "./testing/garbage-rows.ts";
import { MemoryCluster } from "./testing/memory-database.ts";
import { byteValues, jsonValues } from "./value-codec.ts";

interface Data {
  readonly name: string;
}

const PREFIX = ["althing test", "session"];
const timings = { ttlMs: 3_000, heartbeatMs: 500 };
const { ttlMs, heartbeatMs } = timings;
const parse = ({ name }: Readonly<Record<string, unknown>>): Data | undefined =>
  typeof name === "string" ? { name } : undefined;

let cluster: MemoryCluster;
let rows: SessionRows<Data>;
let holder: Liveness<Data>;
let observer: Liveness<Data>;

/** The clock of a process: it has its own origin, and runs `rate` times as fast as the simulated time. */
function clockOf(originMs: number, rate = 1): Clock {
  const { clock } = cluster.link;
  return {
    monotonicMs: () => originMs + rate * clock.monotonicMs(),
    wallMs: () => expect.unreachable("liveness must not read the wall clock"),
    timer: (delayMs, callback) => clock.timer(delayMs / rate, callback),
    afterIteration: (callback) => clock.afterIteration(callback),
    laterIteration: (callback) => clock.laterIteration(callback),
    sliceUnits: clock.sliceUnits,
  };
}

function newProcess(seed: number): Liveness<Data> {
  const own = new SessionRows(cluster.databaseOf(cluster.newGateway()), PREFIX, parse);
  return new Liveness(own, { clock: clockOf(seed * 1e9), random: fakeRandom(seed) }, timings);
}

const open = (): Promise<LivenessSession> => cluster.until(holder.open({ name: "a" }));
const isAlive = (id: string): Promise<boolean> => cluster.until(observer.isAlive(id));
const storedRows = (): Promise<readonly unknown[]> =>
  cluster.collect(cluster.db.withValues(byteValues).scan({ prefix: PREFIX }));

beforeEach(() => {
  cluster = new MemoryCluster();
  rows = new SessionRows(cluster.db, PREFIX, parse);
  [holder, observer] = [newProcess(1), newProcess(2)];
});

describe("Liveness", () => {
  it("liveness/no-early-expiry: a session with heartbeats lives until its holder ends it", async () => {
    const session = await open();
    for (let i = 0; i < 8; i++) {
      expect([await isAlive(session.id), session.isValid]).toEqual([true, true]);
      await cluster.pass(i % 2 === 0 ? 1 : 2 * ttlMs);
    }
    expect(await cluster.until(observer.list())).toMatchObject([{ id: session.id, data: { name: "a" } }]);
    await cluster.until(session.end());
    expect([await isAlive(session.id), session.isValid, session.lost.aborted]).toEqual([false, false, false]);
    expect(await storedRows()).toEqual([]);
  });

  it("liveness/eventual-expiry: an abandoned session ends one TTL after an observer first sees it", async () => {
    const closing = new AbortController();
    const session = await cluster.until(holder.open({ name: "a" }, closing.signal));
    await cluster.pass(2 * heartbeatMs);
    closing.abort();
    expect(session.lost.aborted).toBe(true);
    await cluster.pass(10 * ttlMs);
    expect(await isAlive(session.id)).toBe(true);
    await cluster.pass(0.9 * ttlMs);
    expect(await isAlive(session.id)).toBe(true);
    await cluster.pass(0.1 * ttlMs);
    expect(await isAlive(session.id)).toBe(false);
    expect(await storedRows()).toEqual([]);
  });

  it("liveness/loss-signal, liveness/no-revival: the next heartbeat finds that the session has ended", async () => {
    const session = await open();
    await cluster.until(rows.end(session.id));
    await cluster.pass(2 * heartbeatMs);
    expect([session.lost.aborted, session.isValid]).toEqual([true, false]);
    expect(await storedRows()).toEqual([]);
  });

  it("liveness/heartbeat-wins: an observer does not end a session whose heartbeat has changed", async () => {
    const session = await open();
    await cluster.until(session.renew());
    expect(await cluster.until(rows.end(session.id, 0))).toBe(false);
    expect(await isAlive(session.id)).toBe(true);
    expect(await cluster.until(rows.end(session.id, 1))).toBe(true);
  });

  it("liveness/fenced-write: a transaction fails if the session ends between its fence and its commit", async () => {
    const session = await open();
    const write = (value: string, meanwhile: () => Promise<unknown>): Promise<void> =>
      cluster.db.transaction(
        async (tx) => {
          await holder.fence(tx, session.id);
          await meanwhile();
          tx.put("resource", value);
        },
        { maxAttempts: value === "first" ? 1 : 2 },
      );
    await cluster.until(write("first", () => session.renew())); // a heartbeat causes no conflict
    const failure = await cluster.failureOf(write("second", () => rows.end(session.id)));
    expect(failure).toMatchObject({ code: "SESSION_EXPIRED" });
    expect(await cluster.until(cluster.db.get("resource"))).toBe("first");
  });

  it("liveness/single-owner: one of several contenders gets a resource, and only after its owner has ended", async () => {
    const contenders = [3, 4, 5].map(newProcess);
    const contend = async (): Promise<readonly LivenessSession[]> => {
      const attempts = contenders.map((contender) => contender.acquire("resource", { name: "owner" }));
      return (await cluster.until(Promise.all(attempts))).filter((session) => session !== undefined);
    };
    const first = await contend();
    expect([first.length, (await contend()).length]).toEqual([1, 0]);
    first[0]?.abandon();
    expect(await contend()).toHaveLength(0);
    await cluster.pass(ttlMs);
    expect(await contend()).toHaveLength(1);
    expect(await cluster.until(observer.list())).toHaveLength(1);
  });

  it("sends no request while no session is open", async () => {
    await cluster.until((await open()).end());
    (await open()).abandon();
    await cluster.pass(ttlMs);
    let requests = 0;
    cluster.link.onSend = () => {
      requests++;
    };
    await cluster.pass(100 * ttlMs);
    expect(requests).toBe(0);
  });

  it("list() deletes invalid rows, and expires sessions with invalid heartbeats", async () => {
    const session = await open();
    await cluster.until(
      cluster.db.withValues(byteValues).transaction((tx) => {
        const json = tx.withValues(jsonValues);
        for (const [i, value] of garbageValues({ name: "b" }).entries()) {
          tx.put([...PREFIX, `session${i}`], value);
          json.put([...PREFIX, `beat${i}`], { name: "c" });
          tx.put([...PREFIX, `beat${i}`, "heartbeat"], value);
        }
        for (const key of garbageKeys([...PREFIX, "x", "heartbeat"], 2)) {
          if (key.length > PREFIX.length) json.put(key, { name: "d" });
        }
      }),
    );
    await cluster.until(observer.list());
    await cluster.pass(ttlMs);
    expect(await cluster.until(observer.list())).toMatchObject([{ id: session.id }]);
    expect(await storedRows()).toHaveLength(2);
    expect(await isAlive("k".repeat(2_000))).toBe(false);
  });
});

describe("LivenessSession", () => {
  it("liveness/holder-stops-first: holds with delayed and lost heartbeats, and different clock rates", async () => {
    for (let seed = 1; seed <= 10; seed++) {
      const prng = new Prng(seed);
      const { clock } = cluster.link;
      const [slow, tracker] = [clockOf(1e9, 0.91), new ExpiryTracker(clockOf(-1e9, 1.09))];
      let stored = 0;
      const store: SessionStore = {
        heartbeat: async (_, beat) => {
          if (beat > seed || prng.below(4) === 0) throw new AlthingError("UNREACHABLE", "Cannot reach the store");
          stored = beat;
          await sleep(clock, prng.below(1_500)); // a late response must not extend the validity
        },
        end: () => Promise.resolve(true),
      };
      const session = new LivenessSession({ ...timings, id: "a", store, clock: slow, createdMs: slow.monotonicMs() });
      while (!tracker.isOverdue({ id: "a", beat: stored }, ttlMs)) await cluster.pass(50);
      expect(session.isValid, `seed ${seed}`).toBe(false);
      session.abandon();
    }
  });

  it("whenValid() resolves when a heartbeat succeeds after an outage", async () => {
    const { clock } = cluster.link;
    const errors: unknown[] = [];
    let isDown = true;
    const store: SessionStore = {
      heartbeat: () => (isDown ? Promise.reject(new Error("down")) : Promise.resolve()),
      end: () => Promise.resolve(true),
    };
    const onError = (error: unknown): void => void errors.push(error);
    const session = new LivenessSession({ ...timings, id: "a", store, clock, createdMs: clock.monotonicMs(), onError });
    await cluster.pass(ttlMs);
    expect([session.isValid, session.lost.aborted, errors.length > 1]).toEqual([false, false, true]);
    isDown = false;
    await cluster.until(session.whenValid());
    expect(session.isValid).toBe(true);
  });
});

describe("ExpiryTracker", () => {
  it("grantGrace() postpones the expiry once per heartbeat", async () => {
    const tracker = new ExpiryTracker(cluster.link.clock);
    const isOverdue = (): boolean => tracker.isOverdue({ id: "a", beat: 1 }, ttlMs);
    isOverdue();
    await cluster.pass(ttlMs);
    tracker.grantGrace(1_000);
    expect(isOverdue()).toBe(false);
    await cluster.pass(1_000);
    tracker.grantGrace(1_000);
    expect(isOverdue()).toBe(true);
  });
});
