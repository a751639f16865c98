/** Commits over several tablets that one node leads (`txn/local/local-coordinator.ts`), on whole nodes under faults. */
import { afterEach, beforeAll, expect, vi } from "vitest";
import { assert } from "../../src/base/assert.ts";
import type { SimClient } from "../../src/sim/sim-client.ts";
import { runSimulation } from "../../src/sim/simulate.ts";
import { loadParser } from "../../src/sql/syntax/parse-statement.ts";
import { Coordinator } from "../../src/txn/gateway/coordinator.ts";
import { LocalParticipant } from "../../src/txn/local/local-participant.ts";
import { LocalTablet } from "../../src/txn/local/local-tablet.ts";
import type { Client, End, Load } from "./lib/keyspace-loads.ts";
import {
  hasSlowLinks,
  type KeyspaceNode,
  type KeyspaceRunOptions,
  keyspaceScenario,
  SLOW_HISTORY_MS,
  shapeOf,
} from "./lib/keyspace-scenario.ts";
import { changeTablets, QUEUE_STALL_MS } from "./lib/planned-changes.ts";
import { sumOf, testSeeds } from "./lib/seeds.ts";
import { inSession, rowsOf } from "./lib/sql-load.ts";
import { runSeeded, runWithoutFaults } from "./lib/stalls.ts";

beforeAll(loadParser);
afterEach(() => void vi.restoreAllMocks());

const ACCOUNTS = 6;
/** The filler makes splits separate the accounts. */
const SCHEMA = `
  create table if not exists account (id int primary key, balance int, moves int, filler text);
  create table if not exists history (id int primary key);
  insert into account select i, 0, 0, repeat('x', 1500) from generate_series(1, ${ACCOUNTS}) i on conflict do nothing`;
const TOTALS = "select sum(balance)::int, (sum(moves) - 2 * (select count(*) from history))::int from account";

const DEFINITIONS = [
  "create index if not exists by_moves on account (moves)",
  "drop index if exists by_moves",
  "alter table account add if not exists note float8 default random()",
  "alter table account drop if exists note",
];
/** An index entry for each row, or none. */
const INDEXED = "select count(*)::int from account where moves >= 0";

/** The scenario of this load has whole nodes. */
const wholeNodes = (client: Client): SimClient<KeyspaceNode> => client as SimClient<KeyspaceNode>;

/** Transfers at the oracle's node. Each snapshot has whole transfers, and the end exactly the committed ones. */
function transferLoad(mayFail: boolean, definitionChance = 0): Load {
  const ends: End[] = [];
  let isMade = false;

  const oracleOf = async (client: Client): Promise<number> => {
    const call = await wholeNodes(client).call(client.anyNode(), async ({ node }) => node.group.leader);
    return (call.type === "response" ? call.value : undefined) ?? client.anyNode();
  };

  const make = async (client: Client): Promise<boolean> => {
    if ((await inSession(client, (session) => rowsOf(session, SCHEMA))).end !== "committed") return false;
    await wholeNodes(client).call(client.anyNode(), async ({ keyspace: { admin } }) => {
      for (let i = 0; i < 2; i++)
        for (const { tablet } of (await admin.tablets()).slice(-1)) await admin.split(tablet, undefined);
    });
    return true;
  };

  const transfer = async (client: Client): Promise<End> => {
    const { random } = client;
    const from = random.between(1, ACCOUNTS - 1);
    const [id, to] = [ends.push("unknown") - 1, random.between(from + 1, ACCOUNTS)];
    const change = (account: number, amount: number): string =>
      `update account set balance = balance + ${amount}, moves = moves + 1 where id = ${account}
       ${random.chance(0.2) ? "returning balance" : ""}`;
    const statements = ["begin", change(from, id), change(to, -id), `insert into history values (${id})`, "commit"];
    const node = random.chance(0.1) ? client.anyNode() : await oracleOf(client);
    let last: string | undefined;
    const { end } = await inSession(
      client,
      async (session) => {
        for (last of statements) await rowsOf(session, last);
      },
      { node },
    );
    assert(mayFail || end === "committed", "isolation/no-retry: no transaction fails without a fault", { last });
    return (ends[id] = end);
  };

  const audit = async (client: Client): Promise<End> => {
    const { end, value = [[0, 0]] } = await inSession(client, (session) => rowsOf(session, TOTALS));
    assert(value.flat().map(String).join() === "0,0", "participant/version-origin: a snapshot has whole transfers", {
      value,
    });
    return end;
  };

  const define = async (client: Client): Promise<End> => {
    const { end, value = [[ACCOUNTS]] } = await inSession(client, async (session) => {
      await rowsOf(session, "set enable_seqscan = off");
      await rowsOf(session, client.random.pick(DEFINITIONS));
      return await rowsOf(session, INDEXED);
    });
    assert(value.flat().map(String).join() === `${ACCOUNTS}`, "a local transaction writes the entries of a new index", {
      value,
    });
    return end;
  };

  return {
    step: async (client) => {
      if (client.number === 1 && !isMade) isMade = await make(client);
      if (!isMade) return "aborted";
      if (client.number === 1 && definitionChance > 0 && client.random.chance(definitionChance))
        return await define(client);
      return client.random.chance(0.1) ? await audit(client) : await transfer(client);
    },
    last: async (client) => {
      if (!isMade) return true;
      const { value } = await inSession(client, (session) => rowsOf(session, "select id from history"));
      if (value === undefined) return false;
      const found = new Set(value.flat());
      const wrong = ends.findIndex((end, id) => end !== "unknown" && found.has(id) !== (end === "committed"));
      assert(wrong < 0, "commit/commit-point: each outcome is true", { id: wrong, end: ends[wrong] });
      return (await audit(client)) === "committed";
    },
    check: () => undefined,
  };
}

/** `single`: local commits in one tablet. */
type Counts = Record<"local" | "handed" | "single", number>;

async function run(seed: number, options: Partial<KeyspaceRunOptions>, simulate = runSeeded): Promise<Counts> {
  const commits = vi.spyOn(LocalTablet.prototype, "commit");
  const [ends, takeOvers] = [vi.spyOn(LocalParticipant.prototype, "end"), vi.spyOn(Coordinator.prototype, "takeOver")];
  const { tuning, ...shape } = shapeOf(seed);
  const nodes = seed % 3 === 0 ? 1 : 3;
  // With round trips of 15 ms the transfers, which wait for each other, take seconds: longer than the usual history.
  const isSlow = hasSlowLinks(seed, 2);
  const staged = {
    ...tuning,
    ...(isSlow && { controller: { historyMs: SLOW_HISTORY_MS } }),
    commitForm: "staged",
  } as const;
  const all = { ...shape, consensus: "raft", nodes, tuning: staged, ...options } as const;
  const commitsMin = isSlow ? 20 : 60;
  await simulate(keyspaceScenario(seed, { durationMs: 6_000, commitsMin, ...all }));
  const single = commits.mock.results.filter(({ value }) => value !== undefined).length;
  const counts = { local: ends.mock.calls.length, handed: takeOvers.mock.calls.length, single };
  vi.restoreAllMocks();
  return counts;
}

const operations = ["gather", "split", "gather", "split", "merge"] as const;

testSeeds(
  "transfers are atomic and their outcomes true, under faults, splits and merges",
  { usual: [1], long: 200, further: 8 },
  (seed) => run(seed, { loads: [transferLoad(true)], clients: 6, operations }),
  (runs) => expect(sumOf(runs, ({ local }) => local)).toBeGreaterThan(20),
);

testSeeds(
  "the same during DDL, in some seeds with moves or with room for one to three buffered writes",
  { usual: [3], long: 200, further: 8 },
  (seed) => {
    const limits = seed % 2 === 0 ? { writeBufferRowsMax: 1 + ((seed >> 1) % 3) } : {};
    const moves = seed % 4 === 1 ? ({ nodes: 4, operations: ["gather", "move", "gather", "split"] } as const) : {};
    return run(seed, { loads: [transferLoad(true, 0.2)], clients: 6, operations, ...moves, ...limits });
  },
  // A rewrite of the table moves all accounts to one tablet.
  (runs) => expect(sumOf(runs, ({ local, single }) => local + single)).toBeGreaterThan(20),
);

testSeeds(
  "the same when all nodes lose power, at the write that the seed counts",
  { usual: [], long: 120 },
  (seed) => {
    const nodes = seed % 3 === 0 ? 1 : 3;
    const kill = {
      type: "kill-at-write",
      atMs: 2_000,
      write: 1 + (((seed - 1) >> 1) % 60),
      mode: "power",
      downMs: 200,
    } as const;
    const when = seed % 2 === 0 ? "after" : "before";
    const faults = Array.from({ length: nodes }, (_, i) => ({ ...kill, node: i + 1, when }) as const);
    return run(
      seed,
      { loads: [transferLoad(true)], clients: 6, nodes, faults, operations: [], durationMs: 2_500 },
      runSimulation,
    );
  },
  (runs) => expect(sumOf(runs, ({ local }) => local)).toBeGreaterThan(0),
);

testSeeds(
  "the histories of db.transaction have no anomaly",
  { usual: [], long: 200 },
  (seed) => run(seed, { loads: ["bank", "append", "register"], clients: 3, operations }),
  (runs) => expect(sumOf(runs, ({ handed }) => handed)).toBeGreaterThan(0),
);

testSeeds(
  "no transfer fails because of a leader transfer, split or merge",
  { usual: [], long: 40 },
  (seed) => {
    const options = { loads: [transferLoad(false)], clients: 6, tuning: {}, operations: changeTablets };
    return run(seed, options, (scenario) => runWithoutFaults(scenario, QUEUE_STALL_MS));
  },
  (runs) => expect(sumOf(runs, ({ handed }) => handed)).toBeGreaterThan(0),
);
