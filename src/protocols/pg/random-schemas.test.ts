/**
 * Random statements on partitioned tables, and random queries with mixed collations and domains, against PostgreSQL 17.
 * `ALTHING_LONG=1` runs many seeds. `SQL_SEED=17` runs one.
 */
import { expect, test } from "vitest";
import { Prng } from "../../base/prng.ts";
import { postgresBinDirectory } from "../../host/postgres/testing/postgres-server.ts";
import { whenInstalled } from "../../host/postgres/testing/when-installed.ts";
import { withBatchesOf } from "../../sql/session/testing/memory-server.ts";
import { CollationGenerator } from "./testing/random-collations.ts";
import { PartitionGenerator } from "./testing/random-partitions.ts";
import { query, TestPort } from "./testing/raw-client.ts";
import { ServerPair } from "./testing/server-pair.ts";

const only = process.env["SQL_SEED"];
const count = process.env["ALTHING_LONG"] === "1" ? 60 : 3;
const seeds = only === undefined ? Array.from({ length: count }, (_, i) => 1 + i) : [Number(only)];
const STEPS = 250;

/** Without pruning, the reference cannot share a fault in it. */
async function open(seed: number): Promise<ServerPair> {
  const path = ([undefined, "short", "general"] as const)[seed % 3];
  const port = new TestPort({}, seed % 2 === 0 ? withBatchesOf(3) : {}, path);
  const pair = await ServerPair.open({ jit: "off", enable_partition_pruning: "off" }, port);
  if (seed % 4 === 1) await pair.prepare("set althing.generated_loops = on");
  return pair;
}

function linesOf(sql: string, outcome: string): readonly string[] {
  const lines = outcome.split("\n");
  return /order by [^()]*$/.test(sql) ? lines : lines.sort();
}

whenInstalled(postgresBinDirectory !== undefined, "random schemas (PostgreSQL 17)", () => {
  test.each(seeds)("partitioned tables: seed %i", async (seed) => {
    await using pair = await open(seed);
    const generator = new PartitionGenerator(new Prng(seed));
    const statements = [...generator.setup(), ...Array.from({ length: STEPS }, () => [...generator.step()]).flat()];
    const script: string[] = [];
    let failed = 0;
    for (const sql of statements) {
      const { althing, postgres } = await pair.send(query(sql));
      // Only Althing can move a row within a referenced partition that has partitions. The contents differ from here on.
      if (postgres === "ERROR 0A000" && /^(UPDATE|MERGE) /m.test(althing)) break;
      // Of several errors, either may be reported.
      const isSingleRow = sql.startsWith("insert into p (");
      const comparable = (outcome: string): readonly string[] =>
        linesOf(
          sql,
          isSingleRow
            ? outcome
            : outcome.replace(/\bupdate |unique index/.test(sql) ? /^ERROR (2.*|0A000)/ : /^ERROR 23.*/, "ERROR 23"),
        );
      expect(comparable(althing), [...script, sql].join(";\n")).toEqual(comparable(postgres));
      if (postgres.startsWith("ERROR")) failed++;
      else if (!/^(select|deallocate)/.test(sql)) script.push(sql);
      // After a change of bounds, PostgreSQL keeps the old constraints of the partitions of a default partition.
      if (/^(drop|alter|create table .* partition of)/.test(sql)) await pair.invalidatePostgresCaches();
    }
    expect(failed).toBeLessThan(statements.length / 2);
  });

  test.each(seeds)("collations and domains: seed %i", async (seed) => {
    await using pair = await open(seed);
    const generator = new CollationGenerator(new Prng(seed));
    const script = [...generator.setup()].join(";\n");
    await pair.prepare(script);
    let compared = 0;
    for (let step = 0; step < STEPS; step++) {
      const sql = generator.query();
      const { althing, postgres } = await pair.send(query(sql));
      // PostgreSQL finds a conflict of collations only when it compares two values, but also if it tests equality.
      if (/^ERROR 42P2[12]/.test(althing) || postgres === "ERROR 42P22") continue;
      if (postgres === "ERROR 42P21" && sql.includes(" in (")) continue;
      // Either of two equal values, such as 1 and 1.0, may represent them.
      const comparable = (outcome: string): readonly string[] =>
        linesOf(sql, outcome.replace(/\.0+\b| +(?=[|"]|$)|"/gm, ""));
      expect(comparable(althing), `${script};\n${sql}`).toEqual(comparable(postgres));
      if (!postgres.startsWith("ERROR")) compared++;
    }
    expect(compared).toBeGreaterThan(STEPS / 2);
  });
});
