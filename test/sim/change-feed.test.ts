/**
 * A change feed on whole nodes under random faults, splits, merges and moves. Writers run small and large transactions
 * and DDL. The slot is created while they run. A consumer copies the table at the slot's snapshot, applies the feed
 * through any node, and sometimes restarts.
 */
import { beforeAll, expect } from "vitest";
import { assert } from "../../src/base/assert.ts";
import { ChangeLogs } from "../../src/database/changes/change-logs.ts";
import { defaultLink } from "../../src/sim/network/topology.ts";
import type { SqlSession } from "../../src/sql/contract/sql-session.ts";
import { FeedReplica } from "../../src/sql/feed/testing/feed-replica.ts";
import { hasState, SqlError } from "../../src/sql/sql-error.ts";
import { defaultBatchSizes } from "../../src/sql/storage/batch-sizes.ts";
import { loadParser } from "../../src/sql/syntax/parse-statement.ts";
import type { Client, End, Load } from "./lib/keyspace-loads.ts";
import { type KeyspaceNode, keyspaceScenario, shapeOf } from "./lib/keyspace-scenario.ts";
import { testSeeds } from "./lib/seeds.ts";
import { inSession, rowsOf } from "./lib/sql-load.ts";
import { runSeeded } from "./lib/stalls.ts";

const ACCOUNTS = 12;
const changePages = { rows: 4, bytes: 2_000 };

beforeAll(loadParser);

const SETUP = `create table if not exists accounts (id int primary key, balance int not null, note text);
  insert into accounts select g, 0 from generate_series(1, ${ACCOUNTS}) g on conflict do nothing;
  do $$ begin create publication p for table accounts; exception when duplicate_object then null; end $$`;

/** Every transaction keeps the sum of the balances at zero. */
function writeOf({ random }: Client): string {
  const [a, b, amount] = [1 + random.below(ACCOUNTS), 1 + random.below(ACCOUNTS), random.below(100)];
  const transfer = `update accounts set balance = balance + ${amount} where id = ${a};
    update accounts set balance = balance - ${amount} where id = ${b}`;
  const extra = 100 + random.below(20);
  return random.pick([
    ...Array.from({ length: 4 }, () => `begin; ${transfer}; commit`),
    `begin; update accounts set balance = 1; rollback`,
    `update accounts set note = repeat('ü', ${random.below(200)})`,
    `insert into accounts values (${extra}, 0, 'é') on conflict (id) do update set note = null`,
    `delete from accounts where id > ${extra}`,
    random.pick([
      "alter table accounts add column if not exists mark int",
      "alter table accounts drop column if exists mark",
      `alter table accounts alter column balance type ${random.pick(["int", "bigint"])}`,
    ]),
  ]);
}

const SELECT = "select id::text, balance::text, note from accounts";

const textsOf = async (session: SqlSession, text: string): Promise<(string | null)[][]> =>
  (await rowsOf(session, text)).map((row) => row.map((value) => (typeof value === "string" ? value : null)));

/** A busy slot, and a snapshot that garbage collection has passed, are retried like conflicts. */
const asConflict = (error: unknown): never => {
  throw hasState(error, "55006", "72000") ? new SqlError("40001", "retry") : error;
};

function feedLoad(): Load & { readonly replica: FeedReplica } {
  const replica = new FeedReplica();
  let [isMade, isCopied, isConsuming, slots] = [false, false, false, 0];

  const copy = async (session: SqlSession, slot: string): Promise<(string | null)[][]> => {
    const [[lsn] = []] = await textsOf(
      session,
      `select lsn::text from pg_create_logical_replication_slot('${slot}', 'pgoutput')`,
    );
    return await textsOf(
      session,
      `begin isolation level repeatable read; set transaction snapshot '${lsn}'; ${SELECT}`,
    );
  };

  /** Returns whether the replica has reached the end of the feed. */
  const consume = async (client: Client): Promise<{ readonly end: End; readonly isCurrent?: boolean }> => {
    if (!isCopied) {
      const slot = `s${++slots}`;
      const { end, value } = await inSession(client, (session) => copy(session, slot).catch(asConflict));
      const rows = value?.map(([id = null, balance = null, note = null]) => ({ id, balance, note }));
      if (rows !== undefined) replica.load("accounts", ["id"], rows);
      isCopied = rows !== undefined;
      return { end };
    }
    if (client.random.chance(0.05)) replica.restart();
    const acknowledge = `select althing_acknowledge_changes('s${slots}', '${replica.position}');`;
    const text = (client.random.chance(0.3) ? acknowledge : "") + replica.query(`s${slots}`, "p");
    // feed/whole-transactions: after a restart, it may have acknowledged a transaction that it is receiving again.
    const isRepeating = replica.after.endsWith(" open") && (replica.after.split(" ")[0] ?? "") <= replica.position;
    const failed = (error: unknown): never => {
      if (!isRepeating || !hasState(error, "55000") || !String(error).includes("was advanced"))
        return asConflict(error);
      replica.restart();
      throw new SqlError("40001", "retry");
    };
    const { end, value } = await inSession(client, (session) => textsOf(session, text).catch(failed));
    const page = value?.at(-1)?.[0];
    if (typeof page !== "string") return { end };
    const isCurrent = !replica.add(page);
    const sum = replica.rows("accounts").reduce((total, row) => total + Number(row["balance"]), 0);
    assert(sum === 0, "feed/whole-transactions, changes/commit-order: the replica is a snapshot", { sum });
    return { end, isCurrent };
  };

  /** The task of a real node, here on any node and concurrently with the reader. */
  const maintain = async (client: Client): Promise<End> => {
    const random = { unit: () => 0.5, below: () => 0, bytes: (length: number) => new Uint8Array(length) };
    await client.call(client.anyNode(), (node) => {
      const { keyspace, clock } = node as KeyspaceNode; // the nodes of this scenario
      return new ChangeLogs(keyspace.service, { clock, random }, changePages).maintain(() => undefined);
    });
    return "aborted";
  };

  return {
    replica,
    step: async (client) => {
      if (!isMade) {
        const { end } = await inSession(client, (session) => rowsOf(session, SETUP));
        isMade ||= end === "committed";
        return end;
      }
      if (client.random.chance(0.05)) return await maintain(client);
      if (isConsuming || client.random.chance(0.5)) {
        const text = writeOf(client);
        return (await inSession(client, (session) => rowsOf(session, text))).end;
      }
      isConsuming = true;
      const { end } = await consume(client);
      isConsuming = false;
      return end;
    },
    last: async (client) => {
      if (!isMade) return true;
      let read = await consume(client);
      while (read.end === "committed" && read.isCurrent !== true) read = await consume(client);
      const { value } = await inSession(client, (session) => textsOf(session, SELECT));
      if (read.isCurrent !== true || value === undefined) return false;
      const copied = replica.rows("accounts").map((row) => JSON.stringify([row["id"], row["balance"], row["note"]]));
      expect(copied.sort()).toEqual(value.map((row) => JSON.stringify(row)).sort());
      return true;
    },
    check: () => undefined,
  };
}

testSeeds(
  "under faults, a replica of the feed equals the table",
  { usual: 1, long: 100 },
  async (seed) => {
    const load = feedLoad();
    const sizes = {
      changePages,
      batchSizes: { ...defaultBatchSizes, largeKeys: 8, firstPageRows: 4 },
      writeBufferRowsMax: 6,
    };
    const options = { ...shapeOf(seed), ...sizes, network: { link: defaultLink }, durationMs: 6_000, clients: 3 };
    await runSeeded(keyspaceScenario(seed, { ...options, loads: [load], commitsMin: 80 }));
    return load.replica.transactions;
  },
  (transactions) => expect(Math.max(...transactions)).toBeGreaterThan(0),
);
