/**
 * Rewrites and new indexes on three real processes (design/sql.md#online-schema-changes), with writers at all nodes.
 * While a rewrite runs, the leader is killed with `kill -9`.
 *
 * `ALTHING_LONG=1` kills seven times, on a larger table: by turns the leader, and the node of the statement.
 */
import pg from "pg";
import { expect, test } from "vitest";
import { jsonLines, runCli } from "../../../src/cli/testing/run-cli.ts";
import { isLong } from "../../../src/sim/testing/engines.ts";
import { althingSpec } from "../lib/althing-spec.ts";
import { Cluster, type ClusterNode } from "../lib/cluster.ts";
import { freePorts } from "../lib/free-ports.ts";
import { sleep, until } from "../lib/until.ts";

/** Odd, so the last statement succeeds. */
const KILLS = isLong ? 7 : 1;
const ROWS = isLong ? 6_000 : 1_500;
const WRITERS = 3;
/** Finds a hang, and says nothing about speed. */
const LIMIT_MS = 100_000;

/** The errors that a client may receive while nodes die. */
const passing = new Set(["40001", "40003", "53400", "57014", "57P03"]);

/** undefined: the node is gone, or has said to try again. */
async function at<T>(node: ClusterNode, work: (client: pg.Client) => Promise<T>): Promise<T | undefined> {
  const client = new pg.Client({ connectionString: `postgres://althing@${node.endpoint}/althing` });
  client.on("error", () => undefined); // the query fails too
  try {
    await client.connect();
    return await work(client);
  } catch (error) {
    if (error instanceof pg.DatabaseError && !passing.has(error.code ?? "")) throw error;
    return undefined;
  } finally {
    await client.end();
  }
}

const surely = <T>(node: ClusterNode, work: (client: pg.Client) => Promise<T>): Promise<T> =>
  until("an answer", LIMIT_MS, () => at(node, work));

/**
 * A transaction also counts itself in `turns`, which is not rewritten. So the sums agree, whichever of them have
 * committed.
 */
async function write(node: ClusterNode, writer: number, state: { isOver: boolean; commits: number }): Promise<void> {
  for (let turn = 0; !state.isOver; await sleep(50)) {
    await at(node, async (client) => {
      for (; !state.isOver; state.commits++) {
        const id = ((++turn * 97 * WRITERS) % ROWS) + writer;
        const change =
          turn % 3 === 0
            ? `with old as (delete from stock where id = ${id} returning n) update turns set n = n + (select count(*) from old), moved = (select n from old) where writer = ${writer};
               insert into stock (id, n) select ${id}, moved + 1 from turns where writer = ${writer}`
            : `update stock set n = n + 1 where id = ${id}; update turns set n = n + 1 where writer = ${writer}`;
        await client.query(change);
        await sleep(5);
      }
    });
  }
}

async function leaderOf(cluster: Cluster): Promise<ClusterNode> {
  const flags = ["--quiet", "--endpoints", cluster.endpoints.join(), "--json"];
  return await until("a leader", LIMIT_MS, async () => {
    const [listed] = jsonLines((await runCli(["tablet", "list", ...flags])).stdout);
    // As http-api.md says
    const [first] = (listed?.["tablets"] ?? []) as readonly { leader: { node: number } | null }[];
    return cluster.nodes.find(({ plan }) => plan.id === first?.leader?.node);
  });
}

/**
 * The statement is at the 1,000th row when the victim dies: `progress` reports that. Returns whether it has succeeded.
 */
async function rewrite(cluster: Cluster, node: ClusterNode, victim: ClusterNode): Promise<boolean> {
  const watcher = cluster.nodes.find((it) => it !== node && it !== victim) ?? node;
  const progress = (): Promise<number> =>
    surely(watcher, async (client) =>
      Number((await client.query<{ n: string }>("select last_value as n from progress")).rows[0]?.n),
    );
  const before = await progress();
  const using = `case when id = 1000 then setval('progress', ${before + 1}) * 0 + (pg_sleep(0.3) is null)::int else 0 end`;
  const text = `alter table stock alter n type numeric using n + ${using}, drop if exists tag, add tag serial unique`;
  const result = at(node, (client) => client.query(text));
  const isThere = until("the copy", LIMIT_MS, async () => (await progress()) > before || undefined);
  await Promise.race([isThere, result.then(() => isThere)]);
  await victim.process.kill();
  return (await result) !== undefined;
}

test("rewrites lose no update while nodes are killed", { timeout: 3 * LIMIT_MS }, async () => {
  await using cluster = await Cluster.start(althingSpec(), { ports: await freePorts(6) });
  await surely(cluster.node(1), (client) =>
    client.query(`drop table if exists stock, turns; create sequence if not exists progress start 0 minvalue 0;
      create table stock (id int primary key, n int); insert into stock select i, 0 from generate_series(0, ${ROWS - 1}) i;
      create table turns (writer int primary key, n int, moved int); insert into turns select i, 0 from generate_series(0, ${WRITERS - 1}) i`),
  );
  const state = { isOver: false, commits: 0 };
  const writing = Promise.all(cluster.nodes.map((node, writer) => write(node, writer, state)));
  writing.catch(() => undefined); // seen below
  let node = cluster.node(1);
  try {
    for (let kill = 0; kill < KILLS; kill++) {
      for (const { process } of cluster.nodes) if (!process.running) process.start();
      await cluster.ready();
      const [leader, killsLeader] = [await leaderOf(cluster), kill % 2 === 0];
      node = cluster.nodes.find((it) => it !== leader) ?? leader;
      const hasSucceeded = await rewrite(cluster, node, killsLeader ? leader : node);
      expect(hasSucceeded).toBe(killsLeader);
      if (killsLeader) await surely(node, (client) => client.query("create index if not exists by_n on stock (n)"));
    }
  } finally {
    state.isOver = true;
    await writing;
  }
  const { rows } = await surely(node, (client) =>
    client.query<
      Record<string, number>
    >(`select count(*)::int as rows, count(distinct tag)::int as tags, sum(n)::int as sum,
      (select sum(n)::int from turns) as turns, (select sum(n)::int from stock where n between 1 and 1000) as "byIndex" from stock`),
  );
  const turns = rows[0]?.["turns"];
  expect(rows).toEqual([{ rows: ROWS, tags: ROWS, sum: turns, turns, byIndex: turns }]);
  expect(turns).toBeGreaterThanOrEqual(Math.max(1, state.commits));
});
