/** The metrics of a complete node on disk, and the rules, dashboard and documents that name them. */
import { execFileSync, spawnSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type pg from "pg";
import { afterAll, beforeAll, describe, expect, test, vi } from "vitest";
import { filesBelow, root } from "../../../scripts/lib/repository.ts";
import { freePorts } from "../../cli/dev/port-check.ts";
import { runInProcess } from "../../cli/testing/run-in-process.ts";
import { MetricsObserver } from "../../host/observers/metrics-observer.ts";
import { whenInstalled } from "../../host/postgres/testing/when-installed.ts";
import { DatabaseJournal } from "../../saga/journals/database-journal.ts";
import { writeSchedule } from "../../saga/schedules/schedule-rows.ts";
import { SecuredNode } from "../testing/secured-node.ts";
import { countRuns } from "./run-counts.ts";

const dir = mkdtempSync(join(tmpdir(), "althing-monitoring-"));
const read = (path: string): string => readFileSync(join(root, path), "utf8");
const rules = read("deploy/monitoring/alerts.yml");
const dashboard = read("deploy/monitoring/dashboard.json");
let node: SecuredNode;
let sql: pg.Client;

beforeAll(async () => {
  const listen = `127.0.0.1:${await freePorts(1)}`;
  node = await SecuredNode.open({ listen, dir: join(dir, "node"), processMetrics: true });
  await node.addUser("ann", "admin");
  sql = await node.connectSql("ann");
});
afterAll(async () => {
  await node.close();
  rmSync(dir, { recursive: true });
});

const scrape = async (): Promise<string> => await (await node.fetch(node.root, "/metrics")).text();

/** Scrapes until the samples match. Their keys are as in the text format. */
function expectSamples(expected: Readonly<Record<string, unknown>>): Promise<void> {
  return vi.waitFor(
    async () => {
      const samples = [...(await scrape()).matchAll(/^(\w.*) (\S+)$/gm)].map(([, key, value]) => [key, Number(value)]);
      expect(Object.fromEntries(samples)).toMatchObject(expected);
    },
    { timeout: 60_000, interval: 200 },
  );
}

const between = (min: number, max = Number.POSITIVE_INFINITY): unknown =>
  expect.toSatisfy((value: number) => value >= min && value <= max);

describe("the metrics", () => {
  test("count sagas in every namespace, and jobs (census/paced)", async () => {
    const db = node.server.node.keyspace?.database;
    if (db === undefined) throw new Error("the node stores data");
    for (const [i, namespace] of ["default", "default", "default", "shop", "shop-2"].entries()) {
      const header = { id: `run-${i}`, saga: "trip", version: 1, input: undefined, seed: "1", createdMs: 0 };
      await new DatabaseJournal(db, undefined, namespace).create(header);
    }
    const flow = new DatabaseJournal(db, undefined, "flow");
    const starts = [{ queue: "mail" }, { queue: "mail", startMs: 10 ** 14 }, { key: "é" }, { key: "é" }];
    for (const [i, start] of starts.entries())
      await flow.create({
        id: `run-${i}`,
        saga: "trip",
        version: 1,
        input: undefined,
        seed: "1",
        createdMs: 0,
        ...start,
      });
    await flow.share((rows) => {
      const common = { cron: "* * * * *", timeZone: "UTC", saga: "trip", version: 1, overlap: "skip" } as const;
      const schedule = { ...common, catchupWindowMs: 0, paused: true, declared: false, missed: 2 };
      for (const id of ["a", "b"]) writeSchedule(rows, id, undefined, { ...schedule, id });
      return Promise.resolve();
    });
    expect(node.server.node.tasks.list().find(({ name }) => name === "run-census")?.steps).toBe(0);
    await expectSamples({
      'althing_saga_runs{saga_namespace="default",status="parked"}': 3,
      'althing_saga_runs{saga_namespace="shop",status="parked"}': 1,
      'althing_saga_runs{saga_namespace="shop-2",status="parked"}': 1,
      'althing_saga_delayed_runs{saga_namespace="flow"}': 1,
      'althing_saga_queue_waiting_runs{saga_namespace="flow",queue="mail"}': 1,
      'althing_saga_queue_waiting_runs{saga_namespace="flow",queue="(none)"}': 1,
      'althing_saga_queue_longest_wait_seconds{saga_namespace="flow",queue="mail"}': between(10 ** 9, 10 ** 10),
      'althing_saga_missed_starts{saga_namespace="flow"}': 4,
      'althing_jobs{status="running"}': 0,
    });
    await flow.admit(() => Promise.resolve({ begun: ["run-0"] }));
    await flow.join("worker");
    await flow.poll("worker", [{ saga: "trip", version: 1 }], 10);
    await flow.claim("worker", ["run-0"]);
    const status = { status: "running", data: undefined, note: undefined } as const;
    const change = { id: "run-0", from: 0, entries: "", received: [], status, endedMs: undefined, releases: true };
    await flow.write("worker", [{ ...change, eviction: { wakeMs: 10 ** 14, seen: [] } }]);
    const counting = countRuns(db, { wallMs: Date.now }, 1);
    let step = await counting.next();
    while (step.done !== true) step = await counting.next();
    expect(step.value.sagas.get("default")?.parked).toBe(3);
    expect(step.value.flows.get("flow")).toMatchObject({ delayed: 1, evicted: 1, missedStarts: 4 });
    expect(step.value.flows.get("flow")?.queues.get("mail")).toEqual({ waiting: 0, active: 1, longestWaitMs: 0 });
  });

  test("count the calls of the sagas' HTTP API, and the requests that wait", async () => {
    const stop = new AbortController();
    await node.fetch(node.root, "saga-runs/run-1/events?namespace=flow", { signal: stop.signal });
    await (await node.fetch(node.root, "saga-runs/run-1?namespace=flow")).json();
    await expectSamples({ althing_saga_http_waiters: 1, 'althing_request_seconds_count{service="sagas"}': 1 });
    stop.abort();
    await expectSamples({ althing_saga_http_waiters: 0, althing_saga_http_rejections_total: 0 });
  });

  test("and the status have the size of tables and files (directory-usage/bounded-cost)", async () => {
    const MB = 1_000_000;
    await sql.query("create table big (id int primary key, v bytea)");
    await sql.query("insert into big select g, $1 from generate_series(1, 8000) g", [randomBytes(1_000)]);
    await node.administer("files/create-bucket", { bucket: "aaa" });
    await node.fetch(node.root, "files/aaa/file", { method: "PUT", body: randomBytes(3 * MB) });
    await expectSamples({
      althing_tablet_bytes: between(8 * MB, 11 * MB),
      althing_files_bytes: between(3 * MB, 4 * MB),
      'althing_disk_used_bytes{part="blobs"}': between(3 * MB),
      althing_tablet_leaders: 1,
    });
    vi.stubEnv("ALTHING_TOKEN", node.root.token);
    const { stdout } = await runInProcess(["status", "--json", "--endpoints", node.endpoint]);
    vi.unstubAllEnvs();
    expect(JSON.parse(stdout)).toMatchObject({
      members: [{ size: { totalBytes: between(11 * MB, 16 * MB) }, diskBytes: between(11 * MB) }],
    });
  });

  test("show sessions, lock waits and deadlocks", async () => {
    const other = await node.connectSql("ann");
    await sql.query("begin; delete from big where id = 1");
    await other.query("begin; delete from big where id = 2");
    const waiting = Promise.allSettled([other.query("delete from big where id = 1")]);
    await expectSamples({
      'althing_sql_sessions{state="active"}': 1,
      'althing_sql_sessions{state="idle_in_transaction"}': 1,
      althing_sql_oldest_transaction_seconds: between(0.05, 120),
      althing_lock_waiters: 1,
      althing_lock_longest_wait_seconds: between(0.05, 120),
      althing_connections: between(3),
    });
    await Promise.allSettled([sql.query("delete from big where id = 2"), waiting]);
    await Promise.all([sql.query("rollback"), other.query("rollback")]);
    await expectSamples({
      althing_lock_waiters: 0,
      althing_lock_deadlocks_total: 1,
      althing_lock_waits_total: between(2),
      althing_lock_wait_seconds_total: between(0.1, 120),
      althing_sql_oldest_transaction_seconds: 0,
      althing_clock_offset_seconds: 0,
    });
  });

  test("show a replication slot that has exceeded its limit", async () => {
    await sql.query("create table fed (v text); create publication p for table fed");
    await sql.query("set max_slot_wal_keep_size = '1kB'; select pg_create_logical_replication_slot('s', 'pgoutput')");
    await sql.query("insert into fed values (repeat('x', 2000))");
    const labels = '{kind="slot",subscriber="althing/s"}';
    await expectSamples({ [`althing_change_log_invalid${labels}`]: 1, [`althing_change_log_bytes${labels}`]: 0 });
  });

  test("have as many series with 10,000 tablets as with one", async () => {
    const linesWith = async (tablets: number): Promise<number> => {
      const metrics = new MetricsObserver({ processMetrics: false });
      for (let group = 1_000; group < 1_000 + tablets; group++)
        for (const type of ["role", "checkpoint", "disk-stalled"]) metrics.observe({ type, group, role: "leader" });
      return (await metrics.collect()).text.split("\n").length;
    };
    expect(await linesWith(10_000)).toBe(await linesWith(1));
  });

  test("include every one that the rules, the dashboard and the guides name", async () => {
    const exported = new Set([...(await scrape()).matchAll(/^# TYPE (\w+)/gm)].map(([, name]) => name));
    const guides = filesBelow("docs/guide").map(read);
    const named = [
      ...`${rules}${dashboard}`.matchAll(/\b(?:althing|etcd|process|nodejs)_\w+/g),
      ...guides.join("").matchAll(/(?<=`)(?:althing|etcd)_[a-z]+_[a-z_]+[a-z]\b/g),
    ].map(([name]) => name);
    const exists = (name: string): boolean => exported.has(name) || exported.has(name.replace(/_(bucket|count)$/, ""));
    expect(named.length).toBeGreaterThan(100);
    expect([...new Set(named)].filter((name) => !exists(name))).toEqual([]);
  });
});

test("every alert has a test and a section in the runbook", () => {
  const namesIn = (text: string, pattern: RegExp): unknown[] => [...text.matchAll(pattern)].map(([, name]) => name);
  const alerts = namesIn(rules, /- alert: (\w+)/g);
  expect(namesIn(read("deploy/monitoring/alerts.test.yml"), /alertname="(\w+)"/g)).toEqual(alerts);
  expect(namesIn(read("docs/guide/runbook.md"), /^### (\w+)/gm)).toEqual(alerts);
  expect(namesIn(rules, /runbook\.md#(\w+)/g)).toEqual(alerts.map((name) => String(name).toLowerCase()));
});

whenInstalled(spawnSync("promtool", ["--version"]).error === undefined, "promtool (Debian: prometheus)", () => {
  const cwd = join(root, "deploy/monitoring");
  const promtool = (args: readonly string[], input = ""): string =>
    execFileSync("promtool", args, { cwd, input, encoding: "utf8", stdio: "pipe" });

  describe("promtool", () => {
    test("has no remark on the metrics", async () => expect(promtool(["check", "metrics"], await scrape())).toBe(""));

    test("passes the tests of the rules, and accepts the example configuration", () => {
      expect(promtool(["test", "rules", "alerts.test.yml"])).toContain("SUCCESS");
      expect(promtool(["check", "config", "--syntax-only", "prometheus.yml"])).toContain("SUCCESS");
    });

    test("accepts the queries of the dashboard", () => {
      const { panels } = JSON.parse(dashboard) as { panels: { targets?: { expr: string }[] }[] };
      const queries = panels.flatMap(({ targets = [] }) => targets);
      const list = queries.map(({ expr }, i) => ({ record: `q${i}`, expr: expr.replaceAll("$__rate_interval", "1m") }));
      writeFileSync(join(dir, "queries.yml"), JSON.stringify({ groups: [{ name: "dashboard", rules: list }] }));
      expect(promtool(["check", "rules", join(dir, "queries.yml")])).toContain(`${queries.length} rules found`);
    });
  });
});
