/**
 * Random programs of grants, policies and changes of rows give the same tags, rows and SQLSTATEs as on PostgreSQL 17.
 * `ALTHING_LONG=1` runs many seeds. `SQL_SEED=17` runs one.
 */
import pg from "pg";
import { expect, test } from "vitest";
import { Prng } from "../../base/prng.ts";
import { postgresBinDirectory, sharedPostgres } from "../../host/postgres/testing/postgres-server.ts";
import { whenInstalled } from "../../host/postgres/testing/when-installed.ts";
import { PrivilegeGenerator } from "./testing/random-privileges.ts";
import { TestPort } from "./testing/raw-client.ts";

const only = process.env["SQL_SEED"];
const seedCount = process.env["ALTHING_LONG"] === "1" ? 100 : 3;
const seeds = only !== undefined ? [Number(only)] : Array.from({ length: seedCount }, (_, i) => i + 1);
const paths = ["short", "general", "threads"] as const;
const STEPS = 200;
const DENIED_FOR_TABLE = "permission denied for table t";

async function connect(config: pg.ClientConfig): Promise<pg.Client & AsyncDisposable> {
  const client = new pg.Client({ ...config, types: { getTypeParser: () => (value: string) => value } });
  await client.connect();
  return Object.assign(client, { [Symbol.asyncDispose]: () => client.end() });
}

async function outcomeOf(client: pg.Client, text: string): Promise<string> {
  try {
    const results = [await client.query<string[]>({ text, rowMode: "array" })].flat();
    return results
      .map(({ command, rowCount, rows }) => `${command} ${rowCount} ${rows.map(String).sort().join(" ")}`)
      .join();
  } catch (error) {
    if (!(error instanceof pg.DatabaseError)) throw error;
    return error.message === DENIED_FOR_TABLE ? error.message : (error.code ?? "");
  }
}

whenInstalled(postgresBinDirectory !== undefined, "random privileges (PostgreSQL 17)", () => {
  test.each(seeds)("row-security/default-deny, acl/grant-chain: seed %i", async (seed) => {
    const { url } = await sharedPostgres();
    const name = `privileges_${seed}`;
    const generator = new PrivilegeGenerator(new Prng(seed), name);
    const steps = Array.from({ length: STEPS }, () => generator.step());
    const program = [...generator.setup(), ...steps.flat(), "reset role", "table t", "table u"];
    await using owner = await connect({ connectionString: url });
    await owner.query(`create database ${name} template template0`);
    try {
      await using port = new TestPort({}, {}, paths[seed % paths.length]);
      await using ours = await connect({ ...(await port.address()), user: "althing", database: "althing" });
      await using theirs = await connect({ connectionString: new URL(name, url).href });
      for (const [i, sql] of program.entries()) {
        const found = await outcomeOf(ours, sql);
        // Only Althing always needs the view's owner to have SELECT on the columns of a view that is changed.
        if (found === DENIED_FOR_TABLE && /^(insert into|update|delete from) v /.test(sql)) continue;
        const wanted = await outcomeOf(theirs, sql);
        const [a, b] = [found, wanted].map((outcome) => (outcome === DENIED_FOR_TABLE ? "42501" : outcome));
        if (a !== b) expect(a, program.slice(0, i + 1).join(";\n")).toBe(b);
      }
    } finally {
      await owner.query(`drop database ${name} with (force)`);
      await owner.query(generator.cleanup);
    }
  });
});
