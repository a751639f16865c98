/** `althing debug bundle` on three real processes with planted secrets, also after one and then two are killed. */
import { execFileSync } from "node:child_process";
import { readFileSync, statSync } from "node:fs";
import { join } from "node:path";
import pg from "pg";
import { expect, test } from "vitest";
import { type CliResult, runCli } from "../../../src/cli/testing/run-cli.ts";
import { althingSpec } from "../lib/althing-spec.ts";
import { Cluster, type ClusterNode } from "../lib/cluster.ts";
import { freePorts } from "../lib/free-ports.ts";
import { until } from "../lib/until.ts";

const SECRET = "hunter2";

test("has the state of all nodes that respond (bundle/best-effort), and no secret (bundle/no-secrets)", async () => {
  await using cluster = await Cluster.start(althingSpec(), { ports: await freePorts(6) });
  const leader = await cluster.ready();
  const [second, third] = cluster.nodes.filter((node) => node !== leader) as [ClusterNode, ClusterNode];
  const run = (...args: readonly string[]): Promise<CliResult> =>
    runCli([...args, "--endpoints", leader.endpoint, "--json"], { cwd: cluster.folder });
  const api = (path: string, body?: object): Promise<Record<string, unknown>> =>
    until(path, 60_000, async () => {
      const init = body === undefined ? {} : { method: "POST", body: JSON.stringify(body) };
      const response = await fetch(`http://${leader.endpoint}/_althing/v1/${path}`, init);
      return response.ok ? ((await response.json()) as Record<string, unknown>) : undefined;
    });
  const tar = (...args: readonly string[]): string => execFileSync("tar", args, { cwd: cluster.folder }).toString();

  await api("settings/sql.log_min_duration_statement/set", { value: "0" });
  await api("users", { name: "ann", password: SECRET });
  const credentials = [
    (await api("users/ann/tokens", {}))["token"],
    ...Object.values(await api("users/ann/access-keys", {})),
  ];
  const target = { url: join(cluster.folder, "backups"), key: Buffer.alloc(32, SECRET).toString("base64") };
  await api("backups/schedules", { name: "nightly", target, cron: "0 3 * * *" });
  credentials.push(target.key);
  const holder = new pg.Client(`postgres://althing@${leader.endpoint}/althing`);
  const waiter = new pg.Client(`postgres://althing@${leader.endpoint}/althing`);
  for (const client of [holder, waiter]) await client.on("error", () => undefined).connect();
  await holder.query(`create extension pg_stat_statements; create table vault (id text primary key, v text)`);
  await holder.query(`create role bob password '${SECRET}' /* ${SECRET} */`);
  await api("tablets/1000/split", { at: { text: SECRET } });
  await third.process.kill(); // before the lock is taken, which would be lost if this node led the tablet
  await holder.query(`begin; insert into vault values ('${SECRET}', '${SECRET}')`);
  waiter.query("insert into vault values ($1, $1)", [SECRET]).catch(() => undefined);
  const locked = await until("the wait", 60_000, async () => {
    const text = JSON.stringify(await api("transactions"));
    return text.includes(`"waitsFor":{`) && text.includes(SECRET) ? /"stored":"(.*?)"/.exec(text)?.[1] : undefined;
  });

  const first = await run("debug", "bundle", "a.tar.gz", "--timeout", "30s");
  expect([first.code, JSON.parse(first.stdout)]).toMatchObject([3, { missing: [{ part: `node-${third.plan.id}` }] }]);
  for (const { plan } of [leader, second])
    for (const file of ["config.json", "log.jsonl", "metrics.txt", "node.json", "process.json", "tasks.json"])
      expect(tar("-tzf", "a.tar.gz")).toContain(`/node-${plan.id}/${file}\n`);
  const text = tar("-xzOf", "a.tar.gz");
  for (const wanted of [
    "table public.vault",
    "create role bob password $1",
    '"slow-statement"',
    "althing_lock_waiters 1",
    '"cron": "0 3 * * *"',
    '"kind": "backup"',
  ])
    expect(text).toContain(wanted);
  const adminToken = readFileSync(join(leader.plan.folder, "data", "admin.token"), "utf8").trim();
  const long = credentials.filter((it): it is string => typeof it === "string" && it.length >= 16);
  expect(long.length).toBeGreaterThanOrEqual(2);
  expect([SECRET, '"event":"audit"', locked, adminToken, ...long].filter((secret) => text.includes(secret))).toEqual(
    [],
  );
  expect(statSync(join(cluster.folder, "a.tar.gz")).mode & 0o777).toBe(0o600);

  await second.process.kill();
  expect((await run("debug", "bundle", "b.tar.gz")).code).toBe(3);
  expect(tar("-xzOf", "b.tar.gz", "--wildcards", "*/log.jsonl")).toContain('"slow-statement"');
  await Promise.allSettled([holder.end(), waiter.end()]);
});
