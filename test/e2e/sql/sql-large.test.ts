/**
 * Large statements on real processes (design/sql.md#large-statements): `kill -9` during an UPDATE, failures in the last
 * row, and the restore of a dump with foreign keys.
 *
 * `ALTHING_LONG=1` updates 5,000,000 rows, and kills at more points.
 */
import { execFile } from "node:child_process";
import { existsSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import pg from "pg";
import { expect, onTestFinished, test } from "vitest";
import { start } from "../../../src/althing.ts";
import { whenInstalled } from "../../../src/host/postgres/testing/when-installed.ts";
import { isLong } from "../../../src/sim/testing/engines.ts";
import { althingSpec } from "../lib/althing-spec.ts";
import { Cluster, type ClusterNode } from "../lib/cluster.ts";
import { freePorts } from "../lib/free-ports.ts";
import { until } from "../lib/until.ts";

/** More than the write buffer of a transaction, and several segments. */
const ROWS = isLong ? 5_000_000 : 40_000;
/** Finds a hang, and says nothing about speed. */
const LIMIT_MS = isLong ? 1_800_000 : 100_000;
/** The errors that a client may receive while nodes die. */
const passing = new Set(["40001", "40003", "53400", "57014", "57P03"]);

/** Returns the first row as text. undefined: the node is gone, or has said to try again. */
async function run(node: ClusterNode, text: string): Promise<string | undefined> {
  const client = new pg.Client({ connectionString: `postgres://althing@${node.endpoint}/althing` });
  client.on("error", () => undefined); // the query fails too
  try {
    await client.connect();
    const results = [await client.query({ text, rowMode: "array" })].flat();
    return results.findLast(({ rows }) => rows.length > 0)?.rows[0]?.join() ?? "";
  } catch (error) {
    if (error instanceof pg.DatabaseError && !passing.has(error.code ?? "")) return error.code;
    return undefined;
  } finally {
    await client.end();
  }
}

const surely = (node: ClusterNode, text: string): Promise<string> => until(text, LIMIT_MS, () => run(node, text));

test("kill -9 during a large UPDATE leaves all of it or none", { timeout: 6 * LIMIT_MS }, async () => {
  await using cluster = await Cluster.start(althingSpec(), { ports: await freePorts(6) });
  const [first, second] = [cluster.node(1), cluster.node(2)];
  await surely(
    first,
    `drop table if exists t; create sequence if not exists progress start 0 minvalue 0;
     create table t (id int primary key, n int, k int unique, s text);
     insert into t select i, 0, i, repeat('s', 80) from generate_series(1, ${ROWS}) i`,
  );
  /** The number of updates that have taken effect. Rows and index entries must agree on it. */
  const generation = async (): Promise<number> => {
    const [count, min, max] = (await surely(second, "select count(*), min(n), max(n) from t")).split(",").map(Number);
    expect([count, min]).toEqual([ROWS, max]);
    const k = (id: number): number => id + (max ?? 0) * ROWS;
    expect(await surely(second, `select count(*) from t where k in (${k(1)}, ${k(ROWS / 2)}, ${k(ROWS)})`)).toBe("3");
    return max ?? 0;
  };
  const kills: readonly (readonly [at: number | "commit", victim: "gateway" | "leader" | "all"])[] = [
    [ROWS / 2, "leader"],
    [0.75 * ROWS, "gateway"],
    ["commit", "all"],
    ...(isLong
      ? ([
          ["commit", "leader"],
          [ROWS, "all"],
          ["commit", "gateway"],
        ] as const)
      : []),
  ];
  let before = 0;
  for (const [round, [at, victim]] of kills.entries()) {
    const leader = await cluster.ready();
    const gateway = leader === first ? second : first;
    const victims = { gateway: [gateway], leader: [leader], all: cluster.nodes }[victim];
    const signal = `setval('progress', ${round + 1})`;
    const step =
      at === "commit" ? "1" : `case id when ${at} then 1 + 0 * ${signal} + (pg_sleep(1) is null)::int else 1 end`;
    const update = `begin; update t set n = n + ${step}, k = k + ${ROWS}; select ${signal}; commit`;
    const result = run(gateway, update);
    const hasArrived = async (): Promise<true | undefined> =>
      (await run(second, "select last_value from progress")) === String(round + 1) || undefined;
    await until("the UPDATE", LIMIT_MS, hasArrived);
    await Promise.all(victims.map(({ process }) => process.kill()));
    const hasCommitted = (await result) !== undefined;
    for (const { process } of victims) process.start();
    await cluster.ready();
    const now = await generation();
    expect(hasCommitted ? [before + 1] : [before, before + 1]).toContain(now);
    before = now;
  }
  // Both wait for the locks of an update whose node has died, until recovery has ended it.
  expect(await surely(first, `update t set k = case id when ${ROWS} then -1 else -id end`)).toBe("23505");
  expect(await run(second, `update t set n = n + 1, k = k + ${ROWS}`)).toBe("");
  expect(await generation()).toBe(before + 1);
});

const hasTools = (process.env["PATH"] ?? "").split(":").some((folder) => existsSync(join(folder, "pg_restore")));

whenInstalled(hasTools, "pg_dump and pg_restore, of Debian's postgresql-client", () => {
  test("pg_dump | psql and pg_restore -j 2 restore tables with foreign keys", { timeout: 3 * LIMIT_MS }, async () => {
    const dir = mkdtempSync(join(tmpdir(), "althing-sql-"));
    const node = await start({ dir });
    onTestFinished(async () => {
      await node.close();
      rmSync(dir, { recursive: true });
    });
    const url = (database: string): string => `postgres://althing@${node.address}/${database}`;
    const shell = async (command: string): Promise<string> =>
      (await promisify(execFile)("bash", ["-o", "pipefail", "-c", command], { cwd: dir })).stdout;
    const psql = (database: string): string => `psql -XqAt -v ON_ERROR_STOP=1 ${url(database)}`;
    const [customers, orders] = isLong ? [100_000, 1_000_000] : [3_000, 12_000];
    await shell(`${psql("althing")} -c "create database piped" -c "create database restored" -c "
      create table customers (id serial primary key, name text not null unique, since date);
      create table orders (id bigserial primary key, customer int references customers, total numeric(9, 2), at timestamptz);
      create index on orders (customer, at desc);
      insert into customers (name, since) select 'Zoë ' || i, date '2020-01-01' + i % 999 from generate_series(1, ${customers}) i;
      insert into orders (customer, total, at) select 1 + i::int8 * 7919 % ${customers}, i / 7.0, to_timestamp(i * 1.5) from generate_series(1, ${orders}) i"`);
    await shell(`pg_dump ${url("althing")} | ${psql("piped")}`);
    await shell(`pg_dump -Fc -f dump ${url("althing")} && pg_restore -j 2 -d ${url("restored")} dump`);
    const digest = (database: string): Promise<string> =>
      shell(`pg_dump ${url(database)} | grep -v 'restrict ' | sha256sum`); // without a random key
    expect([await digest("piped"), await digest("restored")]).toEqual(Array(2).fill(await digest("althing")));
    await expect(shell(`${psql("restored")} -c "delete from customers where id = 7"`)).rejects.toThrow("foreign key");
  });
});
