/** Counts in simulated clusters of any size: idle frames, frames per statement, and throughput with a CPU model. */
import { assert } from "../../../src/base/assert.ts";
import { nodeId } from "../../../src/base/ids.ts";
import { containsKey, EVERY_KEY } from "../../../src/keyspace/key-range.ts";
import type { Keyspace } from "../../../src/node/tablets/keyspace.ts";
import type { SqlSession } from "../../../src/sql/contract/sql-session.ts";
import { at, type LargeClient, type LargeClusterOptions, runLargeCluster, until } from "./large-cluster.ts";
import type { CpuCosts, NodeMeter } from "./metered-node.ts";
import { openSession, rowsOf } from "./sql-load.ts";

/** The statements of one transaction. `row` is a random row, and `unique` a number that is used once. */
type Script = (row: () => number, unique: number) => readonly string[];

export const scripts = {
  "select by key": (row) => [`select v from a where id = ${row()}`],
  "update by key": (row) => [`update a set v = v + 1 where id = ${row()}`],
  "insert with a foreign and a unique key": (row, n) => [`insert into b values (${n}, ${row()}, 'r${n}')`],
  transfer: (row) => [
    "begin",
    ...[row(), row()].sort((x, y) => x - y).map((id) => `update a set v = v + 1 where id = ${id}`),
    "commit",
  ],
} as const satisfies Record<string, Script>;

export type ScriptName = keyof typeof scripts;
const scriptNames = Object.keys(scripts) as ScriptName[]; // the keys of a literal

const sum = (values: readonly number[]): number => values.reduce((a, b) => a + b, 0);

/** Creates the tables, and cuts `a` into tablets of equal size. Returns the first key of each. */
async function createTables(client: LargeClient, tablets: number, rowsEach: number): Promise<readonly Uint8Array[]> {
  const rows = tablets * rowsEach;
  const starts = await at(client, 1, async ({ sql, keyspace }) => {
    const session = await openSession(sql);
    await rowsOf(session, "create table b (id int primary key, a int, r text unique)");
    await rowsOf(session, "create table a (id int primary key, v int)");
    await rowsOf(session, "alter table b add foreign key (a) references a");
    const before = new Set((await allKeys(keyspace)).map(String));
    await rowsOf(session, `insert into a select g, 0 from generate_series(1, ${rows}) g`);
    await session.close();
    const added = (await allKeys(keyspace)).filter((key) => !before.has(String(key)));
    assert(added.length === rows, "each row is one key", { keys: added.length, rows });
    return added.filter((_, i) => i % rowsEach === 0);
  });
  await splitAt(client, starts);
  return starts;
}

async function allKeys({ service }: Keyspace): Promise<readonly Uint8Array[]> {
  const transaction = service.begin({ level: "repeatable-read" });
  const keys: Uint8Array[] = [];
  for (let from = EVERY_KEY.from; ;) {
    const page = await transaction.run([], {
      type: "scan",
      range: { from, to: undefined },
      reverse: false,
      limit: 500,
    });
    assert(page.type === "rows", "the scan succeeds", page);
    const last = page.rows.at(-1)?.[0];
    if (last === undefined) break;
    keys.push(...page.rows.map(([key]) => key));
    from = Uint8Array.of(...last, 0);
  }
  transaction.abort();
  return keys;
}

function tabletAt({ descriptors }: Keyspace, key: Uint8Array): (typeof descriptors)[number] {
  const found = descriptors.find(({ range }) => containsKey(range, key));
  assert(found !== undefined, "every key is in a tablet");
  return found;
}

/** Splits at the middle key, and then both halves concurrently. */
async function splitAt(client: LargeClient, keys: readonly Uint8Array[]): Promise<void> {
  const middle = keys.length >> 1;
  const key = keys[middle];
  if (key === undefined) return;
  await at(client, 1, ({ keyspace }) => keyspace.admin.split(tabletAt(keyspace, key).tablet, key));
  await Promise.all([splitAt(client, keys.slice(0, middle)), splitAt(client, keys.slice(middle + 1))]);
}

/** Pins tablet `i` to the nodes `i`, `i + 1` and `i + 2`, and makes the first its leader. */
async function spreadEvenly(client: LargeClient, starts: readonly Uint8Array[]): Promise<void> {
  const place = async (key: Uint8Array, i: number): Promise<void> => {
    const [first = nodeId(1), ...others] = [0, 1, 2].map((offset) => nodeId(1 + ((i + offset) % client.nodes)));
    const { tablet } = await at(client, 1, ({ keyspace }) => tabletAt(keyspace, key));
    await until(client, { what: "the move is declared", withinMs: 10_000 }, async () => {
      const call = await client.call(1, ({ keyspace }) => keyspace.admin.move(tablet, [first, ...others]));
      return call.type === "response";
    });
    await until(client, { what: `node ${first} leads tablet ${tablet}`, withinMs: 30_000 }, () =>
      at(client, first, async ({ keyspace }) => {
        const group = [...keyspace.replicas].find((replica) => replica.tablet === tablet)?.group;
        const voters = group?.members.filter(({ role }) => role === "voter").map(({ id }) => id) ?? [];
        if (group?.members.length !== 3 || ![first, ...others].every((id) => voters.includes(id))) return false;
        if (!group.isLeader) await group.transferLeader(first).catch(() => undefined); // it is repeated
        return group.isReadyLeader;
      }),
    );
  };
  await Promise.all(starts.map(place));
}

export interface Traffic {
  /** Frames that a node sends per second while no client is active. */
  readonly idle: { readonly total: number; readonly median: number; readonly most: number };
  /** Frames in the whole cluster per transaction of one client, without the idle ones. The mean over five gateways. */
  readonly perTransaction: Readonly<Record<ScriptName, number>>;
}

const TRAFFIC_TABLETS = 10;
const ROWS_PER_TABLET = 64;
const GATEWAYS = 5;
const REPETITIONS_MIN = 20;
/** One period of the replication survey. */
const IDLE_MS = 10_000;

/** The same ten tablets at every size. In a large cluster most gateways have no vote, and no replica of a row. */
export function measureTraffic(options: LargeClusterOptions): Promise<Traffic> {
  return runLargeCluster(options, async (client, meters) => {
    await spreadEvenly(client, await createTables(client, TRAFFIC_TABLETS, ROWS_PER_TABLET));
    await client.sleep(3_000); // until the tablets are quiescent
    const before = meters.map(({ sent }) => sent);
    await client.sleep(IDLE_MS);
    const rates = meters.map(({ sent }, i) => ((sent - (before[i] ?? 0)) * 1_000) / IDLE_MS).sort((a, b) => a - b);
    const idle = { total: sum(rates), median: rates[rates.length >> 1] ?? 0, most: rates.at(-1) ?? 0 };
    const row = (): number => client.random.between(1, TRAFFIC_TABLETS * ROWS_PER_TABLET);
    const means = new Map<ScriptName, number>();
    // A survey or an entry of the meta log costs frames for every node, and would dominate a short measurement.
    const repetitions = Math.max(REPETITIONS_MIN, options.nodes);
    let unique = 0;
    for (let i = 1; i <= GATEWAYS; i++) {
      await at(client, Math.ceil((i * client.nodes) / GATEWAYS), async ({ sql }) => {
        const session = await openSession(sql);
        const repeat = async (name: ScriptName): Promise<void> => {
          for (let n = 0; n < repetitions; n++)
            for (const text of scripts[name](row, ++unique)) await rowsOf(session, text);
        };
        for (const name of scriptNames) await repeat(name); // plans, the catalog lease, and the leaders of the tablets
        for (const name of scriptNames) {
          const [beganMs, sentBefore] = [client.nowMs, sum(meters.map(({ sent }) => sent))];
          await repeat(name);
          const frames = sum(meters.map(({ sent }) => sent)) - sentBefore;
          const net = frames - (idle.total * (client.nowMs - beganMs)) / 1_000;
          means.set(name, (means.get(name) ?? 0) + net / repetitions / GATEWAYS);
        }
        await session.close();
      });
    }
    return { idle, perTransaction: Object.fromEntries(means) as Traffic["perTransaction"] }; // it has every name
  });
}

export interface ThroughputOptions extends LargeClusterOptions {
  readonly costs: CpuCosts;
  readonly sessionsPerNode: number;
  /** The length of each measurement in virtual time. A warm-up of the same length precedes it. */
  readonly durationMs: number;
  readonly scripts: readonly ScriptName[];
}

export interface Throughput {
  readonly perSecond: number;
  readonly framesPerTransaction: number;
  /** The share of time in which a node's CPU was busy. */
  readonly meanLoad: number;
  readonly oracleLoad: number;
}

/**
 * Every node leads two tablets, and has sessions that use random rows of all tablets without a pause. There are four
 * rows for each session, so conflicts are equally likely at every size.
 */
export function measureThroughput(options: ThroughputOptions): Promise<readonly Throughput[]> {
  return runLargeCluster(options, async (client, meters) => {
    await spreadEvenly(client, await createTables(client, 2 * options.nodes, 2 * options.sessionsPerNode));
    for (const meter of meters) meter.limit(options.costs, client);
    const results: Throughput[] = [];
    for (const name of options.scripts) results.push(await saturate(client, meters, { ...options, name }));
    return results;
  });
}

/** As the PostgreSQL protocol runs it, with the cached plan if there is one. */
async function simpleQuery(session: SqlSession, text: string): Promise<void> {
  const results = (await session.queryCached(text)) ?? session.query(text);
  if (!(Symbol.asyncIterator in results)) return;
  for await (const result of results) if (result.type === "rows") while ((await result.next()) !== undefined);
}

async function saturate(
  client: LargeClient,
  meters: readonly NodeMeter[],
  { name, nodes, sessionsPerNode, durationMs }: ThroughputOptions & { readonly name: ScriptName },
): Promise<Throughput> {
  const row = (): number => client.random.between(1, 4 * nodes * sessionsPerNode);
  const load = { begun: 0, done: 0, isOver: false };
  const sessions = meters.flatMap((meter, i) =>
    Array.from({ length: sessionsPerNode }, () =>
      at(client, i + 1, async ({ sql }) => {
        const session = await openSession(sql);
        for (; !load.isOver; load.done++) {
          for (const text of scripts[name](row, ++load.begun)) {
            await meter.statement();
            await simpleQuery(session, text);
          }
        }
        await session.close();
      }),
    ),
  );
  const oracle = await at(client, 1, ({ node }) => node.group.leader ?? 0);
  const sample = () => ({
    done: load.done,
    frames: sum(meters.map(({ sent }) => sent)),
    busyMs: sum(meters.map(({ busyMs }) => busyMs)),
    oracleMs: meters[oracle - 1]?.busyMs ?? 0,
  });
  await until(client, { what: "the nodes are warm", withinMs: 30_000 }, async () => load.done > 3 * sessions.length);
  await client.sleep(durationMs);
  const before = sample();
  await client.sleep(durationMs);
  const after = sample();
  load.isOver = true;
  await Promise.all(sessions);
  return {
    perSecond: ((after.done - before.done) * 1_000) / durationMs,
    framesPerTransaction: (after.frames - before.frames) / (after.done - before.done),
    meanLoad: (after.busyMs - before.busyMs) / durationMs / nodes,
    oracleLoad: (after.oracleMs - before.oracleMs) / durationMs,
  };
}

export const throughputDefaults: Omit<ThroughputOptions, keyof LargeClusterOptions> = {
  costs: { statementMs: 0.1, frameMs: 0.01 },
  sessionsPerNode: 128,
  durationMs: 100,
  scripts: ["select by key", "update by key"],
};
