/** The background tasks of a real node, through the command line and the metrics. */
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { root } from "../../../scripts/lib/repository.ts";
import { type CliResult, runCli } from "../../../src/cli/testing/run-cli.ts";
import type { TaskStatus } from "../../../src/ports/task-registry.ts";
import { section } from "../../repository/lib/documented.ts";
import { althingSpec } from "../lib/althing-spec.ts";
import { Cluster } from "../lib/cluster.ts";
import { freePorts } from "../lib/free-ports.ts";

let cluster: Cluster;
const run = (...args: readonly string[]): Promise<CliResult> =>
  runCli([...args, "--timeout", "30s"], { env: { ALTHING_ENDPOINTS: cluster.endpoints.join(",") } });

beforeAll(async () => {
  cluster = await Cluster.start(althingSpec(), { ports: await freePorts(2) });
});
afterAll(async () => {
  await cluster?.close();
});

test("a node that has served SQL and files lists every documented task", async () => {
  const file = join(cluster.folder, "large");
  writeFileSync(file, new Uint8Array(1024 * 1024));
  expect(await run("sql", "-c", "select 1")).toMatchObject({ code: 0 });
  expect(await run("fs", "mkdir", "files")).toMatchObject({ code: 0 });
  expect(await run("fs", "put", file, "files/large")).toMatchObject({ code: 0 });

  const page = section(readFileSync(join(root, "docs/guide/monitoring.md"), "utf8"), "Background tasks");
  const documented = [...page.matchAll(/^\| `([a-z-]+)` \|(?![^|]*if configured)/gm)].map(([, name]) => name);
  const { code, stdout } = await run("status", "--tasks", "--json");
  const [member] = (JSON.parse(stdout) as { members: { tasks: TaskStatus[] }[] }).members;
  expect(member?.tasks.map(({ name }) => name)).toEqual(documented);
  expect([code, member?.tasks.filter(({ errors }) => errors > 0)]).toEqual([0, []]);
}, 120_000);

test("the table and the metrics show the last success, the backlog and the errors", async () => {
  const { stdout } = await run("status", "--tasks");
  expect(stdout).toMatch(/^NODE +TASK +STATE +LAST SUCCESS +BACKLOG +ERRORS +LAST ERROR\n/);
  expect(stdout).toMatch(/^1 +resource-metrics +(idle|busy) +[\d.]+ m?s ago +- +0 +-$/m);
  const metrics = await (await fetch(`http://${cluster.node(1).endpoint}/metrics`)).text();
  expect(metrics).toMatch(/^althing_task_last_success_timestamp_seconds\{task="resource-metrics"\} \d{10}/m);
  expect(metrics).toContain('althing_task_errors_total{task="gc"} 0\n');
  expect(metrics).toContain('althing_task_backlog{task="blob-handoff"} 0\n');
});
