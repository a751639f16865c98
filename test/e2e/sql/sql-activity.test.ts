/** The activity views and signals on three real processes, of which one is suspended and then killed. */
import pg from "pg";
import { expect, test } from "vitest";
import { runCli } from "../../../src/cli/testing/run-cli.ts";
import { althingSpec } from "../lib/althing-spec.ts";
import { Cluster, type ClusterNode } from "../lib/cluster.ts";
import { freePorts } from "../lib/free-ports.ts";
import { until } from "../lib/until.ts";

/** Finds a hang, and says nothing about speed. */
const LIMIT_MS = 30_000;

async function connect(node: ClusterNode, name: string, database = "althing"): Promise<pg.Client> {
  const client = new pg.Client({
    connectionString: `postgres://althing@${node.endpoint}/${database}?application_name=${name}`,
  });
  client.on("error", () => undefined); // its sessions are ended on purpose
  await client.connect();
  return client;
}

const stateOf = (query: Promise<unknown>): Promise<unknown> =>
  query.then(
    () => "done",
    (error: unknown) => (error as pg.DatabaseError).code,
  );

test("shows and ends the sessions of other nodes, and leaves out one that does not respond", {
  timeout: 120_000,
}, async () => {
  await using cluster = await Cluster.start(althingSpec(), { ports: await freePorts(6) });
  const leader = await cluster.ready();
  const [second, third] = cluster.nodes.filter((node) => node !== leader) as [ClusterNode, ClusterNode];
  const observer = await connect(leader, "observer");
  const rows = async (text: string): Promise<unknown[][]> => (await observer.query({ text, rowMode: "array" })).rows;
  const signal = (action: string, name: string): Promise<unknown> =>
    rows(`select pg_${action}_backend(pid) from pg_stat_activity where application_name = '${name}'`);
  const cli = (...args: readonly string[]) => runCli([...args, "--endpoints", leader.endpoint, "--timeout", "30s"]);
  await observer.query("create extension pgcrypto; create table t (n int); insert into t values (1)");
  const [holder, waiter] = [await connect(second, "holder"), await connect(third, "waiter")];

  await holder.query("begin; update t set n = 2");
  const update = stateOf(waiter.query("update t set n = $1", [3]));
  const blocked = `select w.query, h.application_name, h.state, host(h.client_addr)
    from pg_stat_activity w join pg_stat_activity h on h.pid = any (pg_blocking_pids(w.pid))`;
  expect(await until("a blocked session", LIMIT_MS, async () => (await rows(blocked))[0])).toEqual([
    "update t set n = $1",
    "holder",
    "idle in transaction",
    "127.0.0.1",
  ]);
  const { code, stdout: listed, stderr } = await cli("tx", "list");
  expect(code, stderr).toBe(0);
  expect(listed).toMatch(/\(waiter\), active[^]*waits for row without a primary key of table public\.t[^]*\(holder\)/);
  expect(await signal("terminate", "holder")).toEqual([[true]]);
  expect(await update).toBe("done");

  // This hash would take days. Its node keeps responding.
  const hash = stateOf(waiter.query("select crypt('a', gen_salt('bf', 31))"));
  const running = "select 1 from pg_stat_activity where state = 'active' and query like 'select crypt%'";
  await until("the hash", LIMIT_MS, async () => (await rows(running))[0]);
  expect(await signal("cancel", "waiter")).toEqual([[true]]);
  expect(await hash).toBe("57014");

  await observer.query("create database shop");
  const shopper = await connect(second, "shopper", "shop");
  expect(await stateOf(observer.query("drop database shop"))).toBe("55006");
  await observer.query("drop database shop with (force)");
  await expect(shopper.query("select 1")).rejects.toThrow(/connection/i);

  const warnings: unknown[] = [];
  observer.on("notice", ({ message }) => warnings.push(message));
  const names = "select application_name from pg_stat_activity";
  const afterFailover = (): Promise<unknown> => until("a result", LIMIT_MS, () => rows(names).catch(() => undefined));
  third.process.pause();
  expect(await afterFailover()).toEqual([["observer"]]);
  await third.process.kill();
  expect(await afterFailover()).toEqual([["observer"]]);
  expect(warnings).toContain(`node ${third.plan.id} did not respond, so its sessions are not included`);
  const silent = { code: 3, stderr: expect.stringContaining(`node ${third.plan.id} did not respond`) };
  expect(await cli("session", "list")).toMatchObject({
    ...silent,
    stdout: expect.stringContaining("pg_stat_activity"),
  });
  await Promise.all([observer, holder, waiter, shopper].map((client) => client.end()));
});
