/**
 * Backups of whole nodes under faults. Tablets split, merge and move, nodes crash, the target is slow and fails, and
 * pages and files have one row. Clients write meanwhile, and read snapshots. Afterwards the backups must contain each
 * of these snapshots.
 */
import { beforeAll, expect, onTestFinished, test, vi } from "vitest";
import type { JobView } from "../../src/api/backups.ts";
import type { BackupChain } from "../../src/backup/format/backup-chain.ts";
import { BackupCollection } from "../../src/backup/format/backup-collection.ts";
import { MARKER_FILE } from "../../src/backup/format/manifest.ts";
import { jobCode } from "../../src/backup/job-code.ts";
import { DAY_MS } from "../../src/backup/jobs/backup-jobs.ts";
import { HEARTBEAT_MS, HistoryHolds } from "../../src/backup/jobs/history-holds.ts";
import { BackupRows, jobKey } from "../../src/backup/jobs/job-rows.ts";
import { PARKED } from "../../src/backup/jobs/job-execution.ts";
import { scheduleOwner } from "../../src/backup/jobs/schedule-owners.ts";
import { NodeBackups } from "../../src/backup/node-backups.ts";
import { MemoryTarget, syncCodec, type TargetFault } from "../../src/backup/testing/memory-target.ts";
import { verifyChain } from "../../src/backup/verify-backup.ts";
import { assert } from "../../src/base/assert.ts";
import { AlthingError } from "../../src/base/errors.ts";
import { nodeId } from "../../src/base/ids.ts";
import { type Timestamp, timestamp } from "../../src/base/timestamp.ts";
import { storeWorks } from "../../src/coordination/reader/reader-works.ts";
import { encodeKey } from "../../src/database/database-key.ts";
import { holdRows, newSnapshot, rowsAt } from "../../src/database/held-snapshot.ts";
import { collected } from "../../src/database/testing/memory-database.ts";
import { byteValues } from "../../src/database/value-codec.ts";
import type { ObjectStore } from "../../src/fs/objects/object-store.ts";
import { nodeKernels } from "../../src/host/node-kernels.ts";
import { type KeyRange, prefixRange } from "../../src/keyspace/key-range.ts";
import { RowKind } from "../../src/keyspace/runs/block.ts";
import { segmentCursor } from "../../src/keyspace/runs/row-merge.ts";
import { versionExportWorks } from "../../src/keyspace/version-export.ts";
import { RowDiskSpace } from "../../src/node/tablets/full-disk.ts";
import { sleep } from "../../src/ports/clock.ts";
import type { Ports } from "../../src/ports/ports.ts";
import type { Fault } from "../../src/sim/faults/faults.ts";
import type { SimClient } from "../../src/sim/sim-client.ts";
import { withReaders } from "../../src/sim/sim-reader.ts";
import { runSimulation, type Scenario } from "../../src/sim/simulate.ts";
import { fakeRandom } from "../../src/sim/testing/fake-ports.ts";
import { SqlRestore } from "../../src/sql/restore/sql-restore.ts";
import { StagedRows } from "../../src/sql/restore/staged-rows.ts";
import { LocalSqlServer } from "../../src/sql/session/sql-server.ts";
import { defaultBatchSizes } from "../../src/sql/storage/batch-sizes.ts";
import { loadParser } from "../../src/sql/syntax/parse-statement.ts";
import { memoryEngineOpener } from "../../src/storage/engine/memory-engine.ts";
import type { Load } from "./lib/keyspace-loads.ts";
import { type KeyspaceNode, type KeyspaceRunOptions, keyspaceScenario, shapeOf } from "./lib/keyspace-scenario.ts";
import { testSeeds } from "./lib/seeds.ts";
import { openSession, rowsOf as query } from "./lib/sql-load.ts";
import { isFaultFree, runSeeded } from "./lib/stalls.ts";
import { lead } from "./lib/tablet-stories.ts";

beforeAll(loadParser);

const seeds = { usual: 1, long: 40 };

/** Unlike TCP, the simulated network may drop a request for work, which is sent again after three minutes. */
const JOB_MS = 300_000;
const TARGET = "/backups";
const KEY = new Uint8Array(32).fill(1);
const SECRETS = { key: Buffer.from(KEY).toString("base64") };
const ACCOUNTS = prefixRange(encodeKey("scan", "account/", 100).slice(0, -1));

type Client = SimClient<KeyspaceNode>;

class World {
  readonly files = new Map<string, Uint8Array>();
  fault: TargetFault = () => undefined;
  /** Once this is true, new reader threads are not lost. */
  haveFaultsEnded = (): boolean => false;
  simulate = runSimulation;
  readonly #backups = new WeakMap<KeyspaceNode, NodeBackups>();

  async run(seed: number, options: KeyspaceRunOptions & Pick<Scenario<KeyspaceNode>, "clock">): Promise<void> {
    const haveFaultsEnded = (): boolean => this.haveFaultsEnded();
    const readers = {
      get lostOneIn() {
        return haveFaultsEnded() ? 0 : 60;
      },
    };
    const engines = (ports: Ports) =>
      withReaders(memoryEngineOpener(ports), { ...storeWorks, ...versionExportWorks }, ports, readers);
    // A simulated reader thread is sometimes lost for ten seconds, so pages of one row are read without one.
    const scenario = keyspaceScenario(seed, { ...(seed % 2 === 0 ? {} : { engines }), ...options });
    const start: typeof scenario.factory.start = async (ports, ...rest) => {
      const started = await scenario.factory.start(ports, ...rest);
      const { node, keyspace, sql } = started;
      assert(node.files !== undefined && sql instanceof LocalSqlServer, "a node with files and SQL");
      const openTarget = (_: unknown, signal?: AbortSignal): MemoryTarget => {
        const fault: TargetFault = async (...call) => {
          await sleep(ports.clock, ports.random.below(10));
          await this.fault(...call);
        };
        return new MemoryTarget({ files: this.files, fault, signal });
      };
      const backups = new NodeBackups({
        ...{ node, keyspace, files: node.files, ports },
        destinations: { sql: () => sql.restorer(), buckets: node.files.objects },
        load: () => Promise.resolve({ ...jobCode, openTarget, codec: syncCodec(ports.random) }),
        limits: { pageBytes: seed % 2 === 0 ? 1 : 300, fileBytes: 2_000, retryMs: 60_000 },
      });
      const close = async (): Promise<void> => {
        backups.close();
        await started.close();
      };
      const running = { ...started, close };
      this.#backups.set(running, backups);
      return running;
    };
    const clock = options.clock && { clock: options.clock };
    await this.simulate({ ...scenario, ...clock, factory: { start }, clientsEndWithinMs: JOB_MS });
  }

  /** Calls any node until one succeeds. */
  async call<T>(client: Client, work: (backups: NodeBackups, node: KeyspaceNode) => Promise<T>): Promise<T> {
    for (const startMs = client.nowMs; ; await client.sleep(100)) {
      const call = await client.call(client.anyNode(), (at) => work(this.#backups.get(at) ?? expect.unreachable(), at));
      if (call.type === "response") return call.value;
      assert(
        client.nowMs - startMs < 60_000,
        `a call succeeds: ${call.type === "error" ? String(call.error) : call.type}`,
      );
    }
  }

  /** Starts a backup, and returns the newest job once none is running. */
  async backUp(
    client: Client,
    mode: "full" | "incremental",
    meanwhile?: (id: string) => Promise<unknown>,
  ): Promise<JobView> {
    const { id } = await this.call(client, async (backups) => {
      await backups.prepareTarget(TARGET, SECRETS);
      return await backups.jobs.submitBackup(TARGET, { mode, keepHistoryMs: 86_400_000 }, SECRETS);
    });
    await meanwhile?.(id);
    return await this.ended(client, id);
  }

  async ended(client: Client, id: string): Promise<JobView> {
    for (const startMs = client.nowMs; ; await client.sleep(200)) {
      const job = await this.call(client, ({ jobs }) => jobs.get(id));
      if (job.finishedAtMs !== null) return job;
      assert(client.nowMs - startMs < JOB_MS, "the job ends", job);
    }
  }

  /** Backs up the cluster, and returns a function that starts a restore from that backup. */
  async restorerOf(client: Client, object: object): Promise<() => Promise<string>> {
    const { id: backup } = await this.backUp(client, "full");
    const { at } = await (await this.open()).chainFor({});
    const request = { backup, at, ...object };
    return async () => (await this.call(client, ({ jobs }) => jobs.submit("restore", TARGET, request, SECRETS))).id;
  }

  sql(client: Client, text: string): Promise<unknown> {
    return this.call(client, async (_, { sql }) => {
      const session = await openSession(sql);
      try {
        return await query(session, text);
      } finally {
        await session.close();
      }
    });
  }

  open(): Promise<BackupCollection> {
    const target = new MemoryTarget({ files: this.files });
    return BackupCollection.open({ target, codec: syncCodec(fakeRandom()), key: KEY });
  }
}

async function rowsOf({ backups, at }: BackupChain, keys: KeyRange): Promise<Record<string, string>> {
  const rows = new Map<string, string>();
  for (const backup of backups) {
    for await (const { range, segment } of backup.segments(keys, at)) {
      for (const cursor = segmentCursor(segment, range); cursor.isValid; cursor.next()) {
        const row = cursor.rows.slice(0, cursor.count).find(({ stamp }) => stamp <= at);
        if (row?.kind === RowKind.put)
          rows.set(cursor.key().toHex(), row.bytes.subarray(row.start + 1, row.end).toHex());
        else if (row !== undefined) rows.delete(cursor.key().toHex());
      }
    }
  }
  return Object.fromEntries(rows);
}

/** The scenario's nodes are whole nodes. */
const loadOf = (step: (client: Client) => ReturnType<Load["step"]>): Load => ({
  step: (client) => step(client as Client),
  last: () => Promise.resolve(true),
  check: () => undefined,
});

/** Writes and deletes rows in several tablets, and records snapshots of them. */
function writesAndSnapshots(snapshots: Map<Timestamp, Record<string, string>>): Load {
  const step = async (client: Client): ReturnType<Load["step"]> => {
    const keys = [0, 1, 2].map(() => `account/${String(client.random.below(12)).padStart(2, "0")}`);
    const value = client.random.below(1_000);
    const call = await client.call(client.anyNode(), async ({ database, keyspace: { service } }) => {
      await database.transaction((tx) => {
        for (const [i, key] of keys.entries()) {
          if ((value + i) % 4 === 0) tx.delete(key);
          else tx.put(key, value);
        }
      });
      const at = await newSnapshot(service);
      const rows: Record<string, string> = {};
      for await (const page of rowsAt(service, ACCOUNTS, at))
        for (const [key, bytes] of page) rows[key.toHex()] = bytes.toHex();
      snapshots.set(at, rows);
    });
    await client.sleep(100);
    return call.type === "response" ? "committed" : "unknown";
  };
  return loadOf(step);
}

/** A load whose first client runs `story` once. */
function storyOf(story: (client: Client) => Promise<void>): Load {
  let hasStarted = false;
  const step = async (client: Client): ReturnType<Load["step"]> => {
    const isFirst = !hasStarted;
    hasStarted = true;
    await (isFirst ? story(client) : client.sleep(1_000));
    return "committed";
  };
  return loadOf(step);
}

testSeeds(
  "a chain has every snapshot (backup/covers-interval, backup-job/resumable)",
  seeds,
  async (seed) => {
    const world = new World();
    world.simulate = runSeeded;
    world.haveFaultsEnded = () => isFaultFree(seed);
    const snapshots = new Map<Timestamp, Record<string, string>>();
    const jobs: JobView[] = [];
    const backups = storyOf(async (client) => {
      if (!isFaultFree(seed)) world.haveFaultsEnded = () => client.stopping;
      world.fault = () => {
        if (!world.haveFaultsEnded() && client.random.chance(0.03))
          throw new AlthingError("UNREACHABLE", "Cannot reach it");
      };
      for (let i = 0; i < 3 || !client.stopping; i++) {
        jobs.push(await world.backUp(client, i % 4 === 0 ? "full" : "incremental"));
        await client.sleep(1_500); // longer than the history of a cluster without holds
      }
    });
    const faults = ["crash", "pause", "partition", "reset", "kill-at-write"] as const;
    const loads = [backups, writesAndSnapshots(snapshots)];
    await world.run(seed, {
      ...shapeOf(seed),
      faults,
      durationMs: 12_000,
      loads,
      operations: ["split", "merge", "move"],
    });
    expect(jobs.filter(({ state }) => state !== "succeeded")).toEqual([]);
    const collection = await world.open();
    const { manifests } = await collection.list();
    const [from, to] = [manifests[0]?.from ?? 0, manifests.at(-1)?.to ?? 0];
    const covered = [...snapshots].filter(([at]) => from <= at && at <= to);
    for (const [at, rows] of covered)
      expect(await rowsOf(await collection.chainFor({ at }), ACCOUNTS), `at ${at}`).toEqual(rows);
    await verifyChain(await collection.chainFor({}), { kernels: nodeKernels });
    return covered.filter(([, rows]) => Object.keys(rows).length > 0).length;
  },
  (snapshots) => expect(Math.min(...snapshots.slice(0, 2))).toBeGreaterThan(5),
);

const calm = { ...shapeOf(1), faults: "none", operations: [], clients: 1, durationMs: 1_000 } as const;
const clock = { wallOffsetMs: 0 };

testSeeds(
  "restores continue after crashes and changes of leader (sql-restore/atomic)",
  seeds,
  async (seed) => {
    const world = new World();
    world.simulate = runSeeded;
    const [FAULTS_AT_MS, ROWS] = [12_000, 50];
    let [attemptsMax, parked] = [0, 0];
    const batchSizes = { ...defaultBatchSizes };
    const story = storyOf(async (client) => {
      const startMs = client.nowMs;
      // With pages of one row, a statement can outlast its call, and is then repeated.
      await world.sql(client, "create table if not exists t (id int primary key, n int unique)");
      await world.sql(client, `insert into t select i, -i from generate_series(1, ${ROWS}) i on conflict do nothing`);
      await world.backUp(client, "full");
      await world.sql(client, "delete from t where id % 5 = 0");
      const { id: backup } = await world.backUp(client, "incremental");
      const { at } = await (await world.open()).chainFor({});
      const stateOf = async (name: string) => [
        await world.sql(client, `select * from ${name} order by id`),
        await world.sql(client, `select n from ${name} where n < 0 order by n`),
      ];
      const expected = await stateOf("t");
      batchSizes.segmentBytes = 1; // only now, or the INSERT would take many seconds
      await client.sleep(Math.max(0, startMs + FAULTS_AT_MS - 500 - client.nowMs));
      for (let i = 0; !client.stopping; i++) {
        const request = { backup, at, database: "althing", table: { schema: "public", name: "t" }, newName: `t${i}` };
        const { id } = await world.call(client, async ({ jobs }) => {
          const submitted = (await jobs.list()).filter(({ kind }) => kind === "restore"); // a response may be lost
          return (
            (submitted.length > i ? submitted[0] : undefined) ??
            (await jobs.submit("restore", TARGET, request, SECRETS))
          );
        });
        const ended = await world.ended(client, id);
        // backup-job/parked: all three crashes may hit one restore before it comes further.
        if (ended.error?.message === PARKED.message && ++parked === 1) {
          const left = await world.sql(client, `select relname from pg_class where relname = 't${i}'`);
          expect(left).toEqual(await world.sql(client, "select relname from pg_class where false"));
          continue;
        }
        expect(ended).toMatchObject({ error: null, result: { count: 0.8 * ROWS } });
        expect(await stateOf(`t${i}`)).toEqual(expected);
      }
      const attempts = (await world.call(client, ({ env }) => env.rows.jobs())).map(({ attempt }) => attempt);
      attemptsMax = Math.max(...attempts);
    });
    // Each node crashes once and pauses once, so that a crash reaches the node that runs the restores.
    const faults = [0, 1, 2, 3, 4, 5].map((i): Fault => {
      const where = { node: 1 + (i % 3), atMs: FAULTS_AT_MS + 2_500 * i };
      return (seed + i) % 2 === 0
        ? { ...where, type: "crash", mode: "power", downMs: 1_000 }
        : { ...where, type: "pause", forMs: 2_000 };
    });
    await world.run(seed, {
      ...shapeOf(seed),
      ...{ faults, loads: [story], operations: [], durationMs: FAULTS_AT_MS + 2_500 * faults.length },
      batchSizes,
      engines: memoryEngineOpener,
    });
    return attemptsMax;
  },
  (attempts) => expect(Math.min(...attempts.slice(0, 2))).toBeGreaterThan(1),
);

test("a full, absent or canceled backup leaves no files, and the chain continues (backup-job/stops-cleanly)", async () => {
  const world = new World();
  const ended: JobView[] = [];
  const story = storyOf(async (client) => {
    await world.call(client, (_, { database }) => database.put("account/01", 1));
    ended.push(await world.backUp(client, "incremental"), await world.backUp(client, "full"));
    const before = [...world.files.keys()];
    world.fault = (operation, name) => {
      if (operation === "put" && name.includes("/meta-"))
        throw new AlthingError("QUOTA_EXCEEDED", "Cannot write: full");
    };
    await world.call(client, (_, { database }) => database.put("account/02", 2));
    ended.push(await world.backUp(client, "incremental"));
    expect([...world.files.keys()]).toEqual(before);
    world.fault = (_, name) => {
      if (name.includes("/meta-")) throw new AlthingError("UNREACHABLE", "Cannot write: gone");
    };
    ended.push(await world.backUp(client, "incremental"));
    const cancel = (id: string) => client.sleep(3_000).then(() => world.call(client, ({ jobs }) => jobs.cancel(id)));
    ended.push(await world.backUp(client, "incremental", cancel));
    expect([...world.files.keys()]).toEqual(before);
    world.fault = () => undefined;
    ended.push(await world.backUp(client, "incremental"));
  });
  await world.run(1, { ...calm, loads: [story], durationMs: 100_000 });
  expect(ended.map(({ state, error }) => `${state} ${error?.code ?? ""}`.trim())).toEqual([
    ...["failed REQUEST_INVALID", "succeeded", "failed QUOTA_EXCEEDED", "failed UNREACHABLE", "canceled", "succeeded"],
  ]);
  const chain = await (await world.open()).chainFor({});
  expect([chain.backups.length, Object.keys(await rowsOf(chain, ACCOUNTS)).length]).toEqual([2, 2]);
});

test("a schedule keeps whole chains, and releases its history when it keeps failing (history-hold/bounded)", async () => {
  const world = new World();
  const story = storyOf(async (client) => {
    const schedule = { name: "often", target: TARGET, cron: "*/5 * * * * *", fullEveryMs: 12_000, retainMs: 20_000 };
    await world.call(client, async (backups) => {
      await backups.prepareTarget(TARGET, SECRETS);
      await backups.jobs.putSchedule({ ...schedule, keepHistoryMs: 15_000 }, SECRETS, false);
    });
    await client.sleep(62_000);
    const { manifests } = await (await world.open()).list();
    expect(manifests.map(({ parent }) => (parent === null ? "F" : "i")).join("")).toMatch(/^(Fii)+Fi?i?$/);
    expect(manifests.slice(1).map(({ from }) => from)).toEqual(manifests.slice(0, -1).map(({ to }) => to));
    const coveredMs = 5_000 * manifests.length;
    expect([coveredMs >= 20_000, coveredMs < 40_000]).toEqual([true, true]);
    world.fault = (operation) => {
      if (operation === "put") throw new AlthingError("QUOTA_EXCEEDED", "Cannot write: full");
    };
    await client.sleep(30_000);
    const [failing] = await world.call(client, ({ jobs }) => jobs.schedules());
    expect(failing?.failures).toBeGreaterThan(3);
    const holds = await world.call(client, ({ env }) => env.rows.holds());
    expect(holds.filter(({ untilMs }) => untilMs > 0)).toEqual([]);
    expect((await (await world.open()).list()).manifests).toEqual(manifests);
    world.fault = () => undefined;
    await client.sleep(6_000);
    await world.call(client, ({ jobs }) => jobs.deleteSchedule("often"));
    await client.sleep(3_000);
    const next = (await (await world.open()).list()).manifests.find(({ to }) => to > (manifests.at(-1)?.to ?? 0));
    expect([next?.parent, next?.from]).toEqual([null, next?.to]);
    expect(await world.call(client, ({ env }) => env.rows.holds())).toEqual([]);
  });
  // cluster-time/majority: each node in turn, and so the leader, is a day ahead.
  const faults = [1, 2, 3].flatMap((node) => [
    { type: "clock-jump", node, atMs: 12_000 + 12_000 * node, byMs: DAY_MS } as const,
    { type: "clock-jump", node, atMs: 23_000 + 12_000 * node, byMs: -DAY_MS } as const,
  ]);
  await world.run(2, { ...calm, clock, faults, loads: [story], durationMs: 105_000 });
});

test("backup-schedule/owner-permitted: the schedule of a deleted user pauses until it is adopted", async () => {
  const world = new World();
  const story = storyOf(async (client) => {
    const adopt = (name: string, replace: boolean) =>
      world.call(client, async (backups, { node }) => {
        await node.users?.create({ name, isAdmin: true, permissions: [] });
        const owner = scheduleOwner(node.access, node.access.principalOf(name), false);
        await backups.prepareTarget(TARGET, SECRETS);
        await backups.jobs.putSchedule(
          { name: "mine", target: TARGET, cron: "*/3 * * * * *", owner },
          SECRETS,
          replace,
        );
      });
    const count = async (): Promise<number> => (await (await world.open()).list()).manifests.length;
    await adopt("temp", false);
    await client.sleep(4_000);
    await world.call(client, async (_, { node }) => {
      await node.users?.create({ name: "boss", isAdmin: true, permissions: [] });
      await node.users?.remove("temp");
      await node.users?.create({ name: "temp", isAdmin: true, permissions: [] });
    });
    await client.sleep(2_000);
    const before = await count();
    await client.sleep(7_000);
    expect([before > 0, await count()]).toEqual([true, before]);
    const [paused] = await world.call(client, ({ jobs }) => jobs.schedules());
    expect(paused?.error?.message).toBe("Cannot start the backup: the schedule's owner temp was deleted");
    await adopt("heir", true);
    await client.sleep(3_000);
    expect(await count()).toBeGreaterThan(before);
  });
  await world.run(2, { ...calm, clock, loads: [story], durationMs: 20_000 });
});

test("backup-job/parked: three lost nodes end a job and pause its schedule, and handovers do not", async () => {
  const world = new World();
  const story = storyOf(async (client) => {
    const startMs = client.nowMs;
    await world.call(client, (backups) => backups.prepareTarget(TARGET, SECRETS));
    world.fault = (operation) => {
      if (operation === "put") throw new AlthingError("TIMEOUT", "Cannot write: no response");
    };
    const schedule = { name: "often", target: TARGET, cron: "*/2 * * * * *" };
    await world.call(client, ({ jobs }) => jobs.putSchedule(schedule, SECRETS, false));
    for (const leader of [1, 2, 3, 1, 2]) {
      await lead(client, undefined, leader);
      await client.sleep(2_000);
    }
    const states = async () => (await world.call(client, ({ jobs }) => jobs.list())).map(({ state }) => state);
    await client.sleep(startMs + 29_000 - client.nowMs); // after the second crash
    expect(await states()).toEqual(["running"]);
    await client.sleep(10_000);
    world.fault = () => undefined;
    await client.sleep(5_000);
    expect(await states()).toEqual(["failed"]);
    const [parked] = await world.call(client, ({ jobs }) => jobs.schedules());
    expect(parked?.error?.message).toContain("has stopped 3 times");
    await world.call(client, ({ jobs }) => jobs.putSchedule(schedule, SECRETS, true));
    await client.sleep(5_000);
    expect(await states()).toContain("succeeded");
  });
  const faults = [16_000, 23_000, 30_000].flatMap((atMs) =>
    [1, 2, 3].map((node) => ({ type: "crash", node, atMs, mode: "process", downMs: 100 }) as const),
  );
  await world.run(2, { ...calm, clock, faults, loads: [story], durationMs: 55_000 });
});

test("backup-collection/one-cluster-one-key: a schedule leaves a target alone that another cluster has taken", async () => {
  const world = new World();
  const story = storyOf(async (client) => {
    const schedule = { name: "often", target: TARGET, cron: "*/5 * * * * *", fullEveryMs: 12_000, retainMs: 20_000 };
    await world.call(client, (backups) => backups.prepareTarget(TARGET, SECRETS));
    const { access } = await world.open();
    world.files.clear();
    await BackupCollection.create(access, { cluster: "other", clusterId: "other" });
    await world.call(client, ({ jobs }) => jobs.putSchedule({ ...schedule, keepHistoryMs: null }, SECRETS, false));
    await client.sleep(12_000);
    const [failing] = await world.call(client, ({ jobs }) => jobs.schedules());
    expect(failing?.failures).toBeGreaterThan(0);
    expect([...world.files.keys()]).toEqual([MARKER_FILE]);
  });
  await world.run(2, { ...calm, loads: [story], durationMs: 20_000 });
});

test.each(["corrected", "deleted"])("a running backup removes no chain if its schedule is %s", async (change) => {
  const world = new World();
  const story = storyOf(async (client) => {
    const put = (retainMs: number, replace: boolean): Promise<unknown> => {
      const schedule = { name: "rare", target: TARGET, cron: "@yearly", fullEveryMs: 1, keepHistoryMs: null };
      return world.call(client, ({ jobs }) => jobs.putSchedule({ ...schedule, retainMs }, SECRETS, replace));
    };
    await world.call(client, (backups) => backups.prepareTarget(TARGET, SECRETS));
    await put(DAY_MS, false);
    const plain = { name: "rare", target: TARGET, cron: "@yearly" };
    const replaced = await world.call(client, ({ jobs }) => jobs.putSchedule(plain, {}, true).catch(String));
    expect(replaced).toContain("its backups would no longer be encrypted");
    await client.sleep(5_000);
    const { manifests } = await (await world.open()).list();
    world.fault = () => {
      throw new AlthingError("UNREACHABLE", "Cannot write: no route"); // keeps the next backup running
    };
    await put(0, true);
    await client.sleep(2_000);
    await (change === "corrected" ? put(DAY_MS, true) : world.call(client, ({ jobs }) => jobs.deleteSchedule("rare")));
    world.fault = () => undefined;
    await client.sleep(20_000);
    const after = (await (await world.open()).list()).manifests;
    expect([manifests.length, after.length > 1, after[0]]).toEqual([1, true, manifests[0]]);
  });
  await world.run(2, { ...calm, loads: [story], durationMs: 35_000 });
});

test("a schedule whose backups outlast its interval does not starve another one with the same target", async () => {
  const world = new World();
  const story = storyOf(async (client) => {
    await world.call(client, (backups) => backups.prepareTarget(TARGET, SECRETS));
    world.fault = async (operation) => {
      if (operation === "put") await client.sleep(1_500);
    };
    for (const name of ["first", "second"])
      await world.call(client, ({ jobs }) =>
        jobs.putSchedule({ name, target: TARGET, cron: "* * * * * *" }, SECRETS, false),
      );
    await client.sleep(25_000);
    world.fault = () => undefined;
    const started = await world.call(client, ({ jobs }) => jobs.list());
    expect(new Set(started.map(({ schedule }) => schedule))).toEqual(new Set(["first", "second"]));
  });
  await world.run(2, { ...calm, loads: [story], durationMs: 35_000 });
});

test("a schedule runs after all clocks were set back, and a manual increment continues its chain", async () => {
  const world = new World();
  const story = storyOf(async (client) => {
    const schedule = { name: "rare", target: TARGET, cron: "@yearly", fullEveryMs: 7 * DAY_MS, retainMs: DAY_MS };
    await world.call(client, async (backups) => {
      await backups.prepareTarget(TARGET, SECRETS);
      await backups.jobs.putSchedule({ ...schedule, keepHistoryMs: null }, SECRETS, false);
    });
    await client.sleep(5_000);
    expect(await world.backUp(client, "incremental")).toMatchObject({ state: "succeeded", schedule: "rare" });
    await client.sleep(40_000);
  });
  const faults = [1, 2, 3].map((node) => ({ type: "clock-jump", node, atMs: 15_000, byMs: -DAY_MS }) as const);
  await world.run(2, { ...calm, clock, faults, loads: [story], durationMs: 50_000 });
  expect((await (await world.open()).chainFor({})).backups).toHaveLength(3);
});

test("an increment continues the backup of a job that failed at its very end (backup-job/published-stays)", async () => {
  const world = new World();
  const story = storyOf(async (client) => {
    const { id } = await world.backUp(client, "full");
    // As after a change of leader between the manifest and the end of the job, while the target is unavailable.
    await world.call(client, async ({ env: { rows } }) => {
      for (const job of await rows.jobs()) await rows.db.put(jobKey(job.id), { ...job, state: "failed" });
    });
    expect(await world.backUp(client, "incremental")).toMatchObject({ result: { parent: id } });
  });
  await world.run(2, { ...calm, loads: [story] });
  expect((await (await world.open()).chainFor({})).backups).toHaveLength(2);
});

test("a backup shows the error of a target that hangs, while other nodes still try it", async () => {
  const world = new World();
  const story = storyOf(async (client) => {
    await world.sql(client, "create table t as select 1 id");
    world.fault = async (operation, name) => {
      if (operation !== "put" || !name.startsWith("data/")) return;
      await client.sleep(10_000);
      throw new AlthingError("TIMEOUT", "Cannot write: no response");
    };
    const job = await world.backUp(client, "full", async (id) => {
      await client.sleep(19_000);
      expect(await world.call(client, ({ jobs }) => jobs.get(id))).toMatchObject({ error: { code: "TIMEOUT" } });
      world.fault = () => undefined;
    });
    expect(job).toMatchObject({ state: "succeeded", error: null });
  });
  await world.run(2, { ...calm, loads: [story], durationMs: 40_000 });
});

test("a backup succeeds if its manifest was written despite an error (backup-job/true-outcome)", async () => {
  const world = new World();
  const { put } = MemoryTarget.prototype;
  const lost = new AlthingError("REQUEST_INVALID", "Cannot write: the credentials have expired");
  let isOutage = false;
  using spy = vi.spyOn(MemoryTarget.prototype, "put").mockImplementation(async function (this: MemoryTarget, ...call) {
    await put.apply(this, call);
    if (!call[0].startsWith("backups/")) return;
    if (isOutage) world.fault = () => Promise.reject(lost);
    throw lost;
  });
  const story = storyOf(async (client) => {
    const full = await world.backUp(client, "full");
    expect(full).toMatchObject({ state: "succeeded", error: null, result: { id: full.id } });
    expect(await world.backUp(client, "incremental")).toMatchObject({ result: { parent: full.id } });
    isOutage = true;
    expect(await world.backUp(client, "full")).toMatchObject({ state: "failed", error: { code: "OUTCOME_UNKNOWN" } });
  });
  await world.run(2, { ...calm, loads: [story] });
  expect(spy).toHaveBeenCalled();
  expect((await (await world.open()).list()).manifests).toHaveLength(3);
});

test("a restore succeeds if the target is lost after it was published (backup-job/true-outcome)", async () => {
  const world = new World();
  const { restore } = SqlRestore.prototype;
  using _ = vi.spyOn(SqlRestore.prototype, "restore").mockImplementation(async function (this: SqlRestore, ...call) {
    await restore.apply(this, call);
    world.files.clear();
    throw new AlthingError("OUTCOME_UNKNOWN", "Cannot determine the outcome of the commit");
  });
  const story = storyOf(async (client) => {
    await world.sql(client, "create table t as select 1 as n");
    const { id: backup } = await world.backUp(client, "full");
    const { at } = await (await world.open()).chainFor({});
    const request = { backup, at, database: "althing", table: { schema: "public", name: "t" }, newName: "u" };
    const { id } = await world.call(client, ({ jobs }) => jobs.submit("restore", TARGET, request, SECRETS));
    const result = { backup, at, name: "public.u", count: 1, warnings: [] };
    expect(await world.ended(client, id)).toMatchObject({ state: "succeeded", error: null, result });
    expect(await world.sql(client, "table u")).toEqual(await world.sql(client, "table t"));
  });
  await world.run(2, { ...calm, loads: [story] });
});

const TABLE = { database: "althing", table: { schema: "public", name: "t" }, newName: "u" };
const outage = (): AlthingError => new AlthingError("UNREACHABLE", "Cannot reach it");

test.each([
  ["table", "failed"],
  ["bucket", "canceled"],
])("the restore of a %s ends as %s on a full disk, and removes its data", async (type, state) => {
  const world = new World();
  using isFull = vi.spyOn(RowDiskSpace.prototype, "isFull", "get");
  using abandon = vi.spyOn(SqlRestore.prototype, "abandon");
  const { load } = StagedRows.prototype;
  using loading = vi.spyOn(StagedRows.prototype, "load");
  const story = storyOf(async (client) => {
    await world.sql(client, "create table t as select 1 as n");
    await world.call(client, async (_, { node }) => {
      const objects = node.files?.objects ?? expect.unreachable();
      await objects.createBucket("photos", { owner: "" });
      const about = { etag: "etag", headers: {}, metadata: {}, tags: {} };
      for (const key of ["a/b", "c", "last"])
        await objects.put({ bucket: "photos", key, content: { type: "inline", bytes: KEY }, ...about });
      const stores = Object.getPrototypeOf(objects) as ObjectStore; // of all nodes
      const { put } = stores;
      const spy = vi.spyOn(stores, "put").mockImplementation(function (this: ObjectStore, object) {
        return object.key === "last" ? Promise.reject(outage()) : put.call(this, object);
      });
      onTestFinished(() => spy.mockRestore());
    });
    const restore = await world.restorerOf(client, type === "table" ? TABLE : { bucket: "photos", newName: "copy" });
    // The disk fills after the restore has begun to stage its data.
    loading.mockImplementationOnce(async function (this: StagedRows, ...call) {
      await client.sleep(8_000);
      return await load.apply(this, call);
    });
    const id = await restore();
    await client.sleep(5_000);
    isFull.mockReturnValue(true);
    await client.sleep(HEARTBEAT_MS); // the heartbeat of the backup's hold is rejected
    if (state === "canceled") {
      // The next leader takes over the job.
      await world.call(client, async (_, { node: { group } }) => {
        if (!group.isLeader) throw outage();
        await group.transferLeader(nodeId(1 + (group.nodeId % 3)));
      });
      await world.call(client, ({ jobs }) => jobs.cancel(id));
    }
    expect(await world.ended(client, id)).toMatchObject({ state });
    if (type === "table") expect(abandon).toHaveLastResolvedWith(true);
    await world.call(client, async ({ jobs }, { database }) => {
      const buckets = await collected(database.withValues(byteValues, "reserved").scan({ prefix: ["fs", "b"] }));
      expect(buckets.map(([key]) => key.at(-1))).toEqual(["photos"]);
      await expect(database.put("account/01", 1)).rejects.toMatchObject({ code: "DISK_FULL" });
      await expect(jobs.submit("backup", TARGET, {}, SECRETS)).rejects.toMatchObject({ code: "DISK_FULL" });
    });
    isFull.mockReturnValue(false);
  });
  await world.run(2, { ...calm, loads: [story], durationMs: state === "failed" ? 85_000 : 50_000 });
});

test("a restore removes its data in a recovered cluster, which cannot read the job's credentials", async () => {
  const world = new World();
  using unseal = vi.spyOn(BackupRows.prototype, "unseal");
  using abandon = vi.spyOn(SqlRestore.prototype, "abandon");
  using _ = vi.spyOn(StagedRows.prototype, "load").mockImplementation(() => {
    unseal.mockImplementation(() => {
      throw new AlthingError("DATA_FOREIGN", "Cannot use the credentials");
    });
    return Promise.reject(outage());
  });
  const story = storyOf(async (client) => {
    await world.sql(client, "create table t as select 1 as n");
    const restore = await world.restorerOf(client, TABLE);
    const job = await world.ended(client, await restore());
    expect(job).toMatchObject({ state: "failed", error: { code: "DATA_FOREIGN" } });
    expect(abandon).toHaveLastResolvedWith(true);
  });
  await world.run(2, { ...calm, loads: [story] });
});

/** Runs a restore whose attempts are `attempt`, on one node. `advance` reports one more byte every ten seconds. */
async function scriptedRestore(
  durationMs: number,
  attempt: (number: number, advance: (bytes: number) => Promise<void>, env: NodeBackups["env"]) => Promise<void>,
): Promise<JobView | undefined> {
  const world = new World();
  let ended: JobView | undefined;
  using spy = vi.spyOn(SqlRestore.prototype, "restore");
  const story = storyOf(async (client) => {
    const restore = await world.restorerOf(client, TABLE);
    const env = await world.call(client, async (backups) => backups.env);
    spy.mockImplementation(async (_request, _source, control) => {
      const advance = async (bytes: number): Promise<void> => {
        for (let done = 1; done <= bytes; done++) {
          await client.sleep(10_000);
          control.progress(done, 100);
        }
      };
      await attempt(spy.mock.calls.length, advance, env);
      return { name: "u", rows: 0, warnings: [] };
    });
    const id = await restore();
    await client.sleep(durationMs - 10_000);
    ended = await world.call(client, ({ jobs }) => jobs.get(id));
  });
  await world.run(2, { ...calm, nodes: 1, loads: [story], durationMs });
  return ended;
}

test("a restore shows its last error only until it advances again", async () => {
  const errors: (string | undefined)[] = [];
  await scriptedRestore(60_000, async (number, advance, { rows }) => {
    if (number === 1) throw outage();
    await advance(1);
    errors.push((await rows.jobs()).at(-1)?.error?.code);
    await advance(3);
    errors.push((await rows.jobs()).at(-1)?.error?.code);
  });
  expect(errors).toEqual(["UNREACHABLE", undefined]);
});

test("a restore is retried after an error while it repeats earlier work (backup-job/retry-limit)", async () => {
  const job = await scriptedRestore(170_000, async (number, advance) => {
    if (number <= 2) await advance(9 - number); // longer than the limit
    if (number <= 4) throw outage();
  });
  expect(job).toMatchObject({ state: "succeeded" });
});

test("a restore that came further has the full time for retries again (backup-job/retry-limit)", async () => {
  const job = await scriptedRestore(140_000, async (number, advance, env) => {
    // Two outages of 40 seconds. The second one also fails the next read of the job's rows.
    if (number === 10) {
      await advance(3);
      vi.spyOn(env.rows.db, "scan").mockImplementationOnce(() => {
        throw outage();
      });
    }
    if (number < 14) throw outage();
  });
  expect(job).toMatchObject({ state: "succeeded" });
});

test("a restore that never comes further fails (backup-job/retry-limit)", async () => {
  const job = await scriptedRestore(230_000, (_, advance) => advance(1).then(() => Promise.reject(outage())));
  expect(job).toMatchObject({ state: "failed", error: { code: "UNREACHABLE" } });
});

test.each([
  ["contents", "UNREACHABLE"],
  ["backups/", "UNREACHABLE"],
  ["backups/", "QUOTA_EXCEEDED"],
] as const)("%s is synced if its put failed with %s after the rename (backup-job/durable)", async (part, code) => {
  const world = new World();
  const { put } = MemoryTarget.prototype;
  const unsynced: string[] = [];
  using _ = vi.spyOn(MemoryTarget.prototype, "put").mockImplementation(async function (this: MemoryTarget, ...call) {
    await put.apply(this, call);
    if (!call[0].includes(part)) return;
    unsynced.push(call[0]);
    throw new AlthingError(code, "Cannot sync the directory");
  });
  const synced: string[] = [];
  world.fault = (operation, name) => {
    if (operation === "sync") synced.push(name);
  };
  const story = storyOf(async (client) => {
    expect(await world.backUp(client, "full")).toMatchObject({ state: "succeeded" });
  });
  await world.run(2, { ...calm, nodes: 1, loads: [story] });
  expect([unsynced.length, synced]).toEqual([1, unsynced]);
});

test("a manifest that arrives after its job has failed hides no other backup (backup/late-manifest)", async () => {
  const world = new World();
  const put = vi.spyOn(MemoryTarget.prototype, "put");
  onTestFinished(() => put.mockRestore());
  const story = storyOf(async (client) => {
    const full = await world.backUp(client, "full");
    world.fault = (operation, name) => {
      if (operation === "put" && name.startsWith("backups/")) throw new AlthingError("QUOTA_EXCEEDED", "Cannot write");
    };
    const failed = await world.backUp(client, "incremental");
    // The write is repeated as by a leader that was paused just before it, while its successor failed.
    const late = put.mock.calls.find(([name]) => name === `backups/${failed.id}`) ?? expect.unreachable();
    world.fault = () => undefined;
    const next = await world.backUp(client, "incremental");
    await new MemoryTarget({ files: world.files }).put(...late);
    const collection = await world.open();
    const { manifests, damaged } = await collection.list();
    expect(manifests.map(({ id }) => id)).toEqual([full.id, next.id]);
    expect(damaged).toMatchObject([{ id: failed.id }]);
    const at = timestamp((manifests[0]?.to ?? 0) + 1);
    await verifyChain(await collection.chainFor({ at }), { kernels: nodeKernels });
  });
  await world.run(2, { ...calm, loads: [story] });
});

test("after garbage collection has passed a hold, as on a full disk, the next full backup succeeds", async () => {
  const world = new World();
  const story = storyOf(async (client) => {
    const { id } = await world.backUp(client, "full");
    await world.call(client, (_, { database }) => holdRows(database).end(id));
    for (let i = 0; i < 20; i++) {
      await world.call(client, (_, { database }) => database.put("account/01", i));
      await client.sleep(1_000);
    }
    await world.call(client, async (_, { database, keyspace }) =>
      holdRows(database).create(id, { at: await newSnapshot(keyspace.service) }),
    );
    expect((await world.backUp(client, "incremental")).error?.code).toBe("SNAPSHOT_TOO_OLD");
    expect((await world.backUp(client, "full")).state).toBe("succeeded");
  });
  await world.run(2, { ...calm, clock, loads: [story], durationMs: 25_000 });
});

test.each(["begin", "advance"] as const)(
  "an attempt that resumes at `%s` after later backups leaves their history held (history-hold/fenced)",
  async (method) => {
    const world = new World();
    const spy = vi.spyOn(HistoryHolds.prototype, method);
    onTestFinished(() => spy.mockRestore());
    const story = storyOf(async (client) => {
      await world.backUp(client, "full");
      // The call is repeated as by a leader that was paused just before it, while its successor finished the job.
      const [late] = spy.mock.calls;
      const [holds] = spy.mock.contexts;
      for (let i = 0; i < 2; i++) {
        await world.call(client, async () => {
          await Promise.allSettled([Reflect.apply(spy, holds, late ?? expect.unreachable())]);
        });
        expect(await world.backUp(client, "incremental")).toMatchObject({ state: "succeeded", error: null });
      }
    });
    await world.run(2, { ...calm, loads: [story] });
    expect((await (await world.open()).chainFor({})).backups).toHaveLength(3);
  },
);

test("a leader that was paused does not end the hold of a running increment (history-hold/fenced)", async () => {
  const world = new World();
  using spy = vi.spyOn(HistoryHolds.prototype, "maintain");
  const story = storyOf(async (client) => {
    const { id: full } = await world.call(client, async (backups) => {
      await backups.prepareTarget(TARGET, SECRETS);
      return await backups.jobs.submitBackup(TARGET, { mode: "full", keepHistoryMs: 5_000 }, SECRETS);
    });
    await world.ended(client, full);
    await client.sleep(1_000);
    // The call is repeated as by a leader that was paused just before it, until the deadline of the hold had passed.
    const late = spy.mock.calls.at(-1) ?? expect.unreachable();
    expect(late[0]).toMatchObject([{ id: full }]);
    world.fault = (operation) => {
      if (operation === "list") throw new AlthingError("TIMEOUT", "Cannot list the target");
    };
    const increment = await world.backUp(client, "incremental", async () => {
      for (let i = 0; i < 25; i++) {
        if (i === 6) await world.call(client, ({ env }) => env.holds.maintain(...late));
        await world.call(client, (_, { database }) => database.put("account/01", i));
        await client.sleep(1_000);
      }
      world.fault = () => undefined;
    });
    expect(increment).toMatchObject({ state: "succeeded", error: null, result: { parent: full } });
  });
  await world.run(2, { ...calm, clock, loads: [story], durationMs: 45_000 });
  expect((await (await world.open()).chainFor({})).backups).toHaveLength(2);
});
