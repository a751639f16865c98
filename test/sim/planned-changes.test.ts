/** Splits, merges and moves that the cluster plans cost no transaction its locks (tablet-control/drain-locks). */
import { beforeAll, expect, onTestFinished, test, vi } from "vitest";
import { assert } from "../../src/base/assert.ts";
import { utf8 } from "../../src/base/bytes.ts";
import { TabletStore } from "../../src/keyspace/tablet-store.ts";
import { runSimulation } from "../../src/sim/simulate.ts";
import type { SqlSession } from "../../src/sql/contract/sql-session.ts";
import { loadParser } from "../../src/sql/syntax/parse-statement.ts";
import type { PlainTransaction } from "../../src/txn/transaction-service.ts";
import { keyspaceScenario } from "./lib/keyspace-scenario.ts";
import { openSession, rowsOf } from "./lib/sql-load.ts";

beforeAll(loadParser);

interface Story {
  /** Begins a transaction with a lock of the key. */
  lock(key: string): Promise<PlainTransaction>;
  commit(transaction: PlainTransaction): Promise<string>;
  /** Prepares a transaction that writes the key. */
  prepare(key: string): Promise<unknown>;
  /** The epoch of the first tablet. Each attempt to merge raises it. */
  epoch(): Promise<number>;
  /** Writes the keys `m/…`, by default a kilobyte for each. */
  fill(from: number, to: number, bytes?: number): Promise<void>;
  remove(from: number, to: number): Promise<void>;
  /** Four clients run transactions of 300 ms that overlap, with keys at both ends of the keyspace. Returns the outcomes that there were. */
  overlap(ms: number): Promise<readonly string[]>;
  /** Moves the first tablet away from its leader. */
  move(): Promise<void>;
  /** Runs a query in the SQL session with this number, which stays open. Returns its first value. */
  query(session: number, text: string): Promise<unknown>;
  sleep(ms: number): Promise<void>;
  tablets(): Promise<number>;
  members(): Promise<number>;
}

async function play(durationMs: number, story: (steps: Story) => Promise<void>, historyMs = 600_000): Promise<void> {
  let isTold = false;
  const scenario = keyspaceScenario(1, {
    consensus: "raft",
    nodes: 3,
    loads: [],
    faults: [],
    tuning: { controller: { splitBytes: 100_000, mergeBytes: 50_000, historyMs } },
    durationMs,
    operations: async (client) => {
      const call: <T>(work: Parameters<typeof client.call<T>>[1]) => Promise<T> = async (work) => {
        const answer = await client.call(1, work);
        assert(answer.type === "response", "the node answers", answer);
        return answer.value;
      };
      const write = (from: number, to: number, value: Uint8Array | undefined): Promise<void> =>
        call(async ({ keyspace }) => {
          for (let i = from; i < to; i++) {
            const writes = [{ key: utf8(`m/${1_000 + i}`), value, strength: "update" as const }];
            await keyspace.service.begin({ level: "read-committed" }).commit(writes);
          }
        });
      const lock: Story["lock"] = (key) =>
        call(async ({ keyspace }) => {
          const transaction = keyspace.service.begin({ level: "read-committed" });
          await transaction.run([], { type: "lock", keys: [utf8(key)], strength: "update" });
          return transaction;
        });
      const commit: Story["commit"] = (transaction) => call(async () => (await transaction.commit([])).type);
      await call(({ keyspace }) => keyspace.bootstrap());
      await client.sleep(500);
      const sessions: SqlSession[] = [];
      await story({
        lock,
        commit,
        prepare: async (key) => {
          const transaction = await lock(key);
          const writes = [{ key: utf8(key), value: utf8("x"), strength: "update" as const }];
          return call(async () => (await transaction.prepare?.(writes, { description: utf8(""), protects: [] }))?.type);
        },
        epoch: () => call(async ({ keyspace }) => keyspace.descriptors[0]?.epoch ?? 0),
        fill: (from, to, bytes = 1_000) => write(from, to, new Uint8Array(bytes)),
        remove: (from, to) => write(from, to, undefined),
        overlap: async (ms) => {
          const outcomes = new Set<string>();
          const run = async (number: number): Promise<void> => {
            await client.sleep(75 * number);
            for (let i = 0; i < ms / 300; i++) {
              const transaction = await lock(`${number === 0 ? "a" : "z"}/${number}`);
              await client.sleep(300);
              outcomes.add(await commit(transaction));
            }
          };
          await Promise.all([0, 1, 2, 3].map(run));
          return [...outcomes];
        },
        move: () =>
          call(async ({ keyspace }) => {
            const [{ tablet, group } = {}] = keyspace.replicas;
            assert(tablet !== undefined && group !== undefined, "the node has the tablet");
            const others = group.members.map(({ id }) => id).filter((id) => id !== group.leader);
            await keyspace.admin.move(tablet, others);
          }),
        query: (number, text) =>
          call(async ({ sql }) => (await rowsOf((sessions[number] ??= await openSession(sql)), text))[0]?.[0]),
        sleep: (ms) => client.sleep(ms),
        tablets: () => call(async ({ keyspace }) => keyspace.descriptors.length),
        members: () => call(async ({ keyspace }) => (await keyspace.admin.tablets())[0]?.leading?.members.length ?? 0),
      });
      await call(() => Promise.all(sessions.map((session) => session.close())));
      isTold = true;
    },
  });
  await runSimulation(scenario);
  expect(isTold).toBe(true);
}

test("tablet-control/drain-locks: a tablet that is never without locks is split, and all transactions commit", async () => {
  await play(15_000, async ({ overlap, fill, tablets }) => {
    const [outcomes] = await Promise.all([overlap(10_000), fill(0, 130)]);
    expect(outcomes).toEqual(["committed"]);
    expect(await tablets()).toBeGreaterThan(1);
  });
});

test("tablet-control/drain-locks: a split waits for a long transaction only if its lock would go to the new tablet", async () => {
  await play(30_000, async ({ lock, commit, fill, sleep, tablets }) => {
    const [left, right] = [await lock("a"), await lock("z")];
    await fill(0, 130);
    await sleep(10_000);
    expect(await commit(right)).toBe("committed");
    await sleep(5_000);
    expect(await tablets()).toBe(2);
    expect(await commit(left)).toBe("committed");
  });
});

test("tablet-control/drain-locks: a tablet of 16 times the size is split in spite of a lock", async () => {
  await play(20_000, async ({ lock, commit, fill, sleep, tablets }) => {
    const forgotten = await lock("z");
    await fill(0, 170, 10_000);
    await sleep(5_000);
    expect(await tablets()).toBeGreaterThan(1);
    expect(await commit(forgotten)).toBe("committed");
  });
});

test("tablet-control/drain-locks: a merge waits until the right tablet has no locks", async () => {
  const story = async ({ lock, commit, fill, remove, sleep, tablets }: Story): Promise<void> => {
    await fill(0, 130);
    await sleep(5_000);
    expect(await tablets()).toBe(2);
    await remove(0, 130);
    await sleep(15_000);
    const [left, right] = [await lock("a"), await lock("z")];
    await sleep(95_000);
    expect(await tablets()).toBe(2);
    await commit(right);
    await sleep(5_000);
    expect(await tablets()).toBe(1);
    await commit(left); // its heartbeats have kept the left tablet awake
  };
  await play(130_000, story, 3_000); // deleted rows have to be collected
});

test("a large tablet with a single key is not measured for every request", async () => {
  await play(60_000, async ({ fill, sleep, tablets }) => {
    for (let i = 0; i < 20; i++) await fill(0, 1, 10_000);
    await sleep(5_000);
    const measure = vi.spyOn(TabletStore.prototype, "measure");
    onTestFinished(() => measure.mockRestore());
    for (let i = 0; i < 10; i++) await fill(0, 1, 1).then(() => sleep(3_000));
    expect(measure.mock.calls.length).toBeLessThan(2);
    await fill(1, 150);
    await sleep(5_000);
    expect(await tablets()).toBeGreaterThan(1);
  });
});

test("a merge that the right tablet rejects is not repeated at once", async () => {
  const story = async ({ lock, commit, prepare, fill, remove, sleep, tablets, epoch }: Story): Promise<void> => {
    await fill(0, 130);
    await sleep(5_000);
    await remove(0, 130);
    await sleep(15_000);
    const left = await lock("a"); // its heartbeats keep the left tablet awake
    expect(await prepare("z")).toBe("committed");
    const before = await epoch();
    await sleep(95_000);
    expect(await tablets()).toBe(2);
    expect([1, 2]).toContain((await epoch()) - before);
    await commit(left);
  };
  await play(130_000, story, 3_000);
});

test("tablet-control/drain-locks: a leader that is moved away waits for a long transaction and for short ones", async () => {
  await play(30_000, async ({ lock, commit, move, overlap, sleep, members }) => {
    const long = await lock("k");
    await move();
    const [outcomes, outcome] = await Promise.all([overlap(15_000), sleep(5_000).then(() => commit(long))]);
    expect([...outcomes, outcome]).toEqual(["committed", "committed"]);
    expect(await members()).toBe(2);
  });
});

test("tablet-control/drain-locks: a leader that is moved away does not wait for an advisory lock, which stays held", async () => {
  await play(30_000, async ({ query, move, sleep, members }) => {
    const tryLock = "select pg_try_advisory_lock(7)";
    expect(await query(0, tryLock)).toBe(true);
    await query(0, "select pg_advisory_lock(8)"); // a second lock also takes a key for deadlock detection
    await sleep(2_000);
    await move();
    await sleep(5_000);
    expect(await members()).toBe(2);
    await sleep(10_000);
    expect([await query(1, tryLock), await query(0, "select pg_advisory_unlock(7)")]).toEqual([false, true]);
    expect(await query(1, tryLock)).toBe(true);
  });
});
