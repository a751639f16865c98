/** An operator loses one of four real nodes permanently, and follows the advice of `althing status`. */
import { afterAll, beforeAll, expect, test } from "vitest";
import { type CliResult, runCli } from "../../../src/cli/testing/run-cli.ts";
import type { ReplicationReport } from "../../../src/node/replication/replication-report.ts";
import { callApi } from "../../../src/protocols/testing/json-client.ts";
import { althingSpec } from "../lib/althing-spec.ts";
import { Cluster } from "../lib/cluster.ts";
import { freePorts } from "../lib/free-ports.ts";
import { until } from "../lib/until.ts";

const LIMIT_MS = 90_000;

let cluster: Cluster;
beforeAll(async () => {
  cluster = await Cluster.start(althingSpec(), { ports: await freePorts(8) });
});
afterAll(async () => {
  await cluster?.close();
});

test("a dead node's tablet is re-replicated, and the node is removed without --force", async () => {
  const runAt = (id: number, ...args: readonly string[]): Promise<CliResult> =>
    runCli([...args, "--timeout", "30s", "--endpoints", cluster.node(id).endpoint]);
  const reportWhen = (id: number, what: string, isDone: (report: ReplicationReport) => boolean) =>
    until(what, LIMIT_MS, async () => {
      const { json } = await callApi(cluster.node(id).endpoint, "GET", "replication");
      const report = json as unknown as ReplicationReport; // as http-api.md says
      return isDone(report) ? report : undefined;
    });
  const isWhole = ({ tablets }: ReplicationReport): boolean =>
    tablets.total === 1 && tablets.underReplicated + tablets.unavailable + tablets.moving === 0;

  await until(
    "the keyspace",
    LIMIT_MS,
    async () => (await runAt(1, "db", "put", "stock", "10")).code === 0 || undefined,
  );
  const { nodes } = await reportWhen(1, "three copies", isWhole);
  const [lost = 0, other = 0] = nodes.filter(({ replicas }) => replicas === 1).map(({ node }) => node);
  const run = (...args: readonly string[]): Promise<CliResult> => runAt(other, ...args);
  const probe = async (): Promise<number> =>
    (await fetch(`http://${cluster.node(other).endpoint}/_althing/ok-to-stop`)).status;
  await until("a passing probe", LIMIT_MS, async () => (await probe()) === 200 || undefined);

  await cluster.node(lost).process.kill();
  const status = await until("the missing copy in the status", LIMIT_MS, async () => {
    const result = await run("status");
    return result.stderr.includes("is under-replicated") ? result : undefined;
  });
  expect(status.code).toBe(3);
  expect(status.stderr).toMatch(new RegExp(`member drain ${lost}.*, and then .*member remove ${lost}`));
  expect(await run("member", "ok-to-stop", String(other))).toMatchObject({
    code: 3,
    stdout: expect.stringContaining("1 of 1 tablets would be unavailable"),
  });
  expect(await probe()).toBe(503);

  expect(await run("setting", "set", "replication.dead_node_timeout", "10s")).toMatchObject({ code: 0 });
  await reportWhen(other, "the repair", isWhole);
  expect(await run("member", "drain", String(other))).toMatchObject({ code: 5 });
  expect(await run("member", "drain", String(lost))).toMatchObject({ code: 0 });
  expect(await run("member", "remove", String(lost))).toMatchObject({ code: 0 });
  expect(await run("member", "ok-to-stop", String(other), "--retry-for", "1m")).toMatchObject({ code: 0 });
}, 240_000);
