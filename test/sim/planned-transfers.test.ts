/**
 * No transaction at READ COMMITTED fails while the leadership of the oracle and of the tablets is transferred. The
 * clients send what migrations and applications send: several statements in one transaction, which nobody retries.
 */
import { beforeAll, expect } from "vitest";
import { nodeId } from "../../src/base/ids.ts";
import { ignoreOperatingError } from "../../src/group/ignore-operating-error.ts";
import type { SimClient } from "../../src/sim/sim-client.ts";
import { SqlError } from "../../src/sql/sql-error.ts";
import { loadParser } from "../../src/sql/syntax/parse-statement.ts";
import type { KeyspaceNode } from "./lib/keyspace-scenario.ts";
import { story } from "./lib/read-stories.ts";
import { testSeeds } from "./lib/seeds.ts";
import { openSession, rowsOf } from "./lib/sql-load.ts";
import { runWithoutFaults } from "./lib/stalls.ts";
import { transferLeaders } from "./lib/tablet-stories.ts";

beforeAll(loadParser);

type Client = SimClient<KeyspaceNode>;

const RUN_MS = 4_000;
const SETUP = `create table counters (id int primary key, n int not null);
  create table log (id bigserial primary key, counter int not null references counters);
  create table events (id serial primary key, n int);
  insert into counters values (0, 0), (1, 0)`;

const migration = (name: string): readonly string[] => [
  `create table ${name} (id bigserial primary key, n int); create index on ${name} (n)`,
  `insert into ${name} (n) values (1), (2); alter table ${name} add m int; update ${name} set m = n`,
  `truncate ${name}; insert into ${name} (n) select generate_series(1, 60); create unique index on ${name} (n)`,
  `drop table ${name}; select 1`,
];

const increment = (id: number): readonly string[] => [
  "begin",
  `update counters set n = n + 1 where id = ${id}`,
  `insert into log (counter) values (${id})`,
  "select sum(n) from counters",
  `select n from counters where id = ${id}`,
  "commit",
];

/** Moves the oracle to a random node, or the tablets away from one. */
async function transferOnce(client: Client): Promise<void> {
  const node = client.anyNode();
  if (client.random.chance(0.5)) return await transferLeaders(client, node);
  await client.call(node, ({ node: { group } }) => group.transferLeader(nodeId(node)).catch(ignoreOperatingError));
}

async function run(seed: number): Promise<void> {
  const catalogLeases = { checksMin: 1, pauseMs: seed % 2 === 0 ? 0 : 20 };
  const errors: string[] = [];
  let increments = 0;
  let totals: unknown;
  await story(
    {
      seed,
      consensus: seed % 4 === 3 ? "paxos" : "raft",
      durationMs: RUN_MS + 6_000,
      catalogLeases,
      writeBufferRowsMax: 20,
    },
    async (client) => {
      const session = (node: number, work: (query: (text: string) => Promise<unknown>) => Promise<unknown>) =>
        client.call(node, async ({ sql }) => {
          const opened = await openSession(sql);
          let last = "";
          await work((text) => rowsOf(opened, (last = text))).catch((error: unknown) => {
            if (!(error instanceof SqlError)) throw error;
            errors.push(`${error.sqlState} at node ${node}: ${last}`);
          });
          await opened.close();
        });
      await session(1, (query) => query(SETUP));
      const endMs = client.nowMs + RUN_MS;
      const repeat = async (pauseMs: number, step: (round: number) => Promise<unknown>): Promise<void> => {
        for (let round = 0; client.nowMs < endMs; round++) {
          await step(round);
          await client.sleep(client.random.below(pauseMs));
        }
      };
      const migrate = (round: number) =>
        session(client.anyNode(), async (query) => {
          for (const text of migration(`t${round}`)) await query(text);
        });
      const count = (node: number) => () =>
        session(node, async (query) => {
          for (const text of increment(client.random.below(2))) await query(text);
          increments++;
          await query("insert into events (n) values (1)");
          await query("insert into events (n) values (2) returning id");
        });
      await Promise.all([
        repeat(200, () => transferOnce(client)),
        repeat(300, migrate),
        ...[1, 1, 2, 3].map((node) => repeat(40, count(node))),
      ]);
      await session(2, async (query) => {
        totals = await query("select sum(n)::int, (select count(*)::int from log) from counters");
      });
    },
    runWithoutFaults,
  );
  expect(errors).toEqual([]);
  expect(totals).toEqual([[increments, increments]]);
  expect(increments).toBeGreaterThan(10);
}

testSeeds("planned transfers fail no transaction", { usual: [5, 18], long: 100 }, run);
