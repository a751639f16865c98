/**
 * Statements of SQL at a tablet's leader that has been replaced and does not know it yet
 * (`txn/gateway/locked-read.ts`).
 *
 * Node 1 leads, and has open transactions. It is paused; the others elect a leader, which changes the rows. Then node 1
 * continues, briefly receives nothing, and gets the next statement of each transaction. It still has the old rows, and
 * nothing that a client sees or commits may come from them.
 */
import { assert } from "../../../src/base/assert.ts";
import type { ConsensusEngine } from "../../../src/config/node-config.ts";
import type { SimClient } from "../../../src/sim/sim-client.ts";
import type { SqlSession } from "../../../src/sql/contract/sql-session.ts";
import { SqlError } from "../../../src/sql/sql-error.ts";
import { tableRange } from "../../../src/sql/storage/row-keys.ts";
import { hasSlowLinks, type KeyspaceNode, type KeyspaceRunOptions } from "./keyspace-scenario.ts";
import { inSession, openSession, rowsOf } from "./sql-load.ts";
import { lead, toFirst } from "./tablet-stories.ts";

const [OLD, NEW] = [1, 2];
const OLD_ALONE = [2, 3].flatMap((other) => [[OLD, other] as const, [other, OLD] as const]);
/** On slow links, the statements before and during the pause take longer. */
const pauseOf = (seed: number) =>
  hasSlowLinks(seed) ? { atMs: 16_000, forMs: 14_000 } : { atMs: 8_000, forMs: 7_000 };
/** So long after the pause no message reaches the old leader. */
const DEAF_MS = 50;

const TABLE = `create table t (id int primary key, n int check (n >= 0));
  insert into t select id, 10 from generate_series(1, 6) id`;
const CHANGES = "update t set n = 100; insert into t values (7, 100)";
const DEFINITION = "alter table t alter n set default 100";

/** The statements of each transaction, and what its client may hear in addition to an error that tells it to try again. */
const updatesAndReads: readonly (readonly [statements: string, right: string])[] = [
  ["update t set n = n + 1 where id = 1; commit; select n from t where id = 1", "UPDATE 1; COMMIT; 101"],
  ["update t set n = n + 1 where id = 2 returning n", "101"],
  ["update t set n = n + 1 where id = 3; select n from t where id = 3", "UPDATE 1; 101"],
  ["update t set n = n + 1 where id = 4; select n from t where id + 0 = 4", "UPDATE 1; 101"],
  ["update t set n = n - 50 where id = 5", "UPDATE 1"],
  ["update t set n = n + 1 where id = 7", "UPDATE 1"],
  ["select n from t where id = 6 for share", "100"],
  ["select n from t where id = 6 for key share", "100"],
];
const INSERT = ["insert into t values (8); commit; select n from t where id = 8", "INSERT 0 1; COMMIT; 100"] as const;

/** `leased`: the old leader has a catalog lease throughout, no DDL runs, and the rows have a tablet of their own. */
export function deposedLeader(
  seed: number,
  consensus: ConsensusEngine,
  catalog: "guarded" | "leased" = "guarded",
): KeyspaceRunOptions {
  const isLeased = catalog === "leased";
  const { atMs, forMs } = pauseOf(seed);
  return {
    catalogLeases: isLeased ? { checksMin: 1, leaseMs: 90_000 } : { checksMin: Number.POSITIVE_INFINITY },
    consensus,
    durationMs: atMs + forMs + 2_000,
    loads: ["counter"],
    clients: 1,
    operations: (client) => story(client, seed, isLeased),
    tuning: { controller: { splitBytes: 2 ** 20, oracleWorkPerSecond: 0 } }, // the story places the leaders
    network: { datagram: undefined },
    faults: [
      { type: "pause", atMs, node: OLD, forMs },
      { type: "partition", shape: "isolate", atMs, cuts: OLD_ALONE, forMs: forMs + DEAF_MS },
    ],
  };
}

async function story(client: SimClient<KeyspaceNode>, seed: number, isLeased: boolean): Promise<void> {
  const pause = pauseOf(seed);
  const transactions = isLeased ? updatesAndReads : [...updatesAndReads, INSERT];
  const beganMs = client.nowMs;
  const until = (ms: number): Promise<void> => {
    assert(client.nowMs < beganMs + ms, "each part of the story ends in time", { ms });
    return client.sleep(beganMs + ms - client.nowMs);
  };
  await lead(client, undefined, NEW);
  await commit(client, NEW, TABLE);
  await toFirst(client, NEW, async (admin, tablet) => {
    const rows = isLeased ? (await admin.split(tablet, tableRange(1).from)).right : tablet;
    await lead(client, rows, OLD);
  });
  const sessions: SqlSession[] = [];
  for (const _ of transactions) {
    const call = await client.call(OLD, async ({ sql }) => {
      const session = await openSession(sql);
      await rowsOf(session, "begin; select n from t where id = 6"); // now it needs no timestamp for its id
      sessions.push(session);
    });
    assert(call.type === "response", "a transaction begins", call);
  }
  await until(pause.atMs);
  await client.sleep(1_500);
  await commit(client, NEW, isLeased ? CHANGES : `${CHANGES}; ${DEFINITION}`);
  await until(pause.atMs + pause.forMs - 10);
  await Promise.all(
    transactions.map(async ([statements, right], i) => {
      const session = sessions[i] as SqlSession; // one for each
      const call = await client.call(OLD, () => heard(session, statements), { timeoutMs: 60_000 });
      assert(call.type === "response", "the old leader answers", { statements, call });
      const { text, isAgain } = call.value;
      assert(isAgain ? right.startsWith(text) : right === text, "nothing comes of old rows", { statements, text });
    }),
  );
}

/**
 * A client of node 3 sends one statement after the other, without BEGIN, while the tablet's leader hands over, is cut
 * off, and is killed. None may fail.
 */
export function writesWithoutBlocks(consensus: ConsensusEngine): KeyspaceRunOptions {
  const gateway = 3;
  const [cutAtMs, killAtMs, endMs] = [5_000, 11_000, 15_000];
  const write = async (client: SimClient<KeyspaceNode>, untilMs: number): Promise<void> => {
    let n = 10;
    const work = async (session: SqlSession): Promise<void> => {
      for (; client.nowMs < untilMs; await client.sleep(100)) {
        const [row] = await rowsOf(session, "update t set n = n + 1 where id = 1 returning n");
        assert(row?.[0] === ++n, "each statement counts once", { row, n });
      }
    };
    const { end } = await inSession(client, work, { node: gateway, timeoutMs: 60_000 });
    assert(end === "committed", "a statement without BEGIN is retried automatically", { end, n });
  };
  return {
    consensus,
    durationMs: endMs,
    loads: ["counter"],
    clients: 1,
    operations: async (client) => {
      const beganMs = client.nowMs;
      const handOver = (to: number): Promise<void> => toFirst(client, gateway, (_, tablet) => lead(client, tablet, to));
      await lead(client, undefined, gateway);
      await commit(client, gateway, TABLE);
      const moves = async (): Promise<void> => {
        for (const to of [NEW, gateway, OLD]) await handOver(to);
        await client.sleep(Math.max(0, beganMs + killAtMs - 1_000 - client.nowMs));
        await handOver(NEW);
      };
      await Promise.all([write(client, beganMs + endMs), moves()]);
    },
    tuning: { controller: { splitBytes: 2 ** 20, oracleWorkPerSecond: 0 } },
    network: { datagram: undefined },
    faults: [
      { type: "partition", shape: "isolate", atMs: cutAtMs, cuts: OLD_ALONE, forMs: 3_000 },
      { type: "crash", atMs: killAtMs, node: NEW, mode: "process", downMs: 3_000 },
    ],
  };
}

async function commit(client: SimClient<KeyspaceNode>, node: number, text: string): Promise<void> {
  for (let end; end !== "committed"; await client.sleep(20)) {
    ({ end } = await inSession(client, (session) => rowsOf(session, text), { node }));
    assert(end !== "unknown", "the story knows its rows");
  }
}

/** Tags and rows, up to the first error. */
async function heard(
  session: SqlSession,
  statements: string,
): Promise<{ readonly text: string; readonly isAgain: boolean }> {
  const all: string[] = [];
  let isAgain = false;
  try {
    for await (const result of session.query(statements)) {
      if (result.type === "done") all.push(result.tag);
      else if (result.type === "rows") all.push(JSON.stringify((await result.next())?.[0]?.[0]));
    }
  } catch (error) {
    if (!(error instanceof SqlError)) throw error;
    isAgain = ["40001", "57P03"].includes(error.sqlState);
    if (!isAgain) all.push(`${error.sqlState} ${error.message}`);
  }
  await session.close();
  return { text: all.join("; "), isAgain };
}
