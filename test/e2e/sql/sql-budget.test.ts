/** Hostile statements against three real processes: each fails alone, and the leader stays (design/sql.md#budgets). */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import pg from "pg";
import { expect, onTestFinished, test } from "vitest";
import { althingSpec } from "../lib/althing-spec.ts";
import { Cluster, type ClusterNode } from "../lib/cluster.ts";
import { freePorts } from "../lib/free-ports.ts";

const MB = 1024 * 1024;
/** A step is CPU time and an election timeout is not, so the distance between them allows for a busy machine. */
const config = { limits: { sqlMemoryBytesMax: 200 * MB }, timings: { electionMs: 4_000, sqlStepMs: 100 } };

async function connect(node: ClusterNode): Promise<(text: string) => Promise<string>> {
  const client = new pg.Client({ connectionString: `postgres://althing@${node.endpoint}/althing` });
  client.on("error", () => undefined); // the cluster stops first
  await client.connect();
  onTestFinished(() => client.end());
  return (text) =>
    client.query(text).then(
      () => "ok",
      (error: unknown) => (error instanceof pg.DatabaseError ? `${error.code}` : String(error)),
    );
}

test("no statement ends a node, blocks it, or keeps the catalog from other sessions", async () => {
  const directory = mkdtempSync(join(tmpdir(), "althing-budget-"));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const file = join(directory, "node.json");
  writeFileSync(file, JSON.stringify(config));
  await using cluster = await Cluster.start(althingSpec({ flags: ["--config", file] }), { ports: await freePorts(6) });
  const leader = await cluster.ready();
  const run = await connect(leader);
  const before = await leader.status(30_000);

  expect(await run("SELECT cardinality(string_to_array(repeat(',', 300000000), ','))")).toBe("54000");
  expect(await run("SELECT repeat('a', 5000000) LIKE '%' || repeat('a_', 2000) || 'b%'")).toBe("54000");
  expect(
    await run("SELECT array_agg(repeat('é', 1000000) || g) FROM generate_series(1, 10000) g GROUP BY g % 50"),
  ).toBe("53200");
  expect(
    await run(`SELECT ${new Array(120).fill("v").join(", ")} FROM (SELECT repeat('x', 10000000) v OFFSET 0) s`),
  ).toBe("54000");
  await run("SET statement_timeout = 300");
  expect(await run("SELECT md5(repeat('x', 1000000) || g) FROM generate_series(1, 100000) g")).toBe("57014");
  expect(await run("SELECT pg_sleep(1000) FROM pg_am LIMIT 1")).toBe("57014");
  expect(await (await connect(leader))("SELECT count(*) FROM pg_am")).toBe("ok");

  expect(await leader.status(30_000)).toMatchObject({ leader: before?.memberId, raftTerm: before?.raftTerm });
  const metrics = await (await fetch(`http://${leader.endpoint}/metrics`)).text();
  expect(metrics.split("\n").filter((line) => line.startsWith("althing_sql_"))).toEqual(
    expect.arrayContaining([
      "althing_sql_memory_bytes 0",
      `althing_sql_memory_limit_bytes ${200 * MB}`,
      'althing_sql_budget_rejections_total{limit="statement-memory"} 1',
      'althing_sql_budget_rejections_total{limit="step-time"} 1',
    ]),
  );
});
