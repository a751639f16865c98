/** The commands of `docs/guide/migrating.md`, from PostgreSQL 15 to three real processes. */
import { execFile } from "node:child_process";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import pg from "pg";
import { expect, test } from "vitest";
import { root } from "../../../scripts/lib/repository.ts";
import { runCli } from "../../../src/cli/testing/run-cli.ts";
import { PostgresServer, postgresBinDirectory } from "../../../src/host/postgres/testing/postgres-server.ts";
import { whenInstalled } from "../../../src/host/postgres/testing/when-installed.ts";
import { althingSpec } from "../lib/althing-spec.ts";
import { Cluster } from "../lib/cluster.ts";
import { freePorts } from "../lib/free-ports.ts";

const run = promisify(execFile);
const page = readFileSync(join(root, "docs/guide/migrating.md"), "utf8");
const commands = [...page.matchAll(/^```sh\n(.*?)^```/gms)].map(([, code]) => code).join("");

/** Creates the application, and returns the address for the superuser `postgres`, without a database. */
async function prepareSource({ url }: PostgresServer): Promise<string> {
  const as = (user: string): string => url.replace("althing@", `${user}@`);
  const psql = (user: string, ...args: readonly string[]): Promise<unknown> =>
    run("psql", ["-X", "-v", "ON_ERROR_STOP=1", "-d", as(user), ...args]);
  await psql("althing", "-c", "create role renamer superuser login");
  await psql("renamer", "-c", "alter role althing rename to postgres");
  await psql("postgres", "-c", "drop role renamer", "-f", join(import.meta.dirname, "migrated-shop.sql"));
  return as("postgres").replace(/\/postgres$/, "");
}

async function rowsOf(url: string, text: string): Promise<unknown> {
  const client = new pg.Client({ connectionString: url });
  try {
    await client.connect();
    return [await client.query({ text, rowMode: "array" })].flat().at(-1)?.rows;
  } catch (error) {
    return (error as pg.DatabaseError).code;
  } finally {
    await client.end();
  }
}

whenInstalled(postgresBinDirectory !== undefined, "migration (PostgreSQL, Debian: postgresql)", () => {
  test("a dump with roles, functions, triggers and policies runs on three nodes", { timeout: 180_000 }, async () => {
    const source = await PostgresServer.start();
    try {
      await using cluster = await Cluster.start(althingSpec(), { ports: await freePorts(6) });
      const [first = "", second = "", third = ""] = cluster.endpoints;
      const create = ["user", "create", "migrator", "--admin", "--password", "--endpoints", first];
      expect(await runCli(create, { input: "secret\n" })).toMatchObject({ code: 0 });
      const variables = { OLD: await prepareSource(source), NEW: `postgres://migrator:secret@${first}`, DB: "shop" };
      const options = { cwd: cluster.folder, env: { ...process.env, ...variables } };
      const output = await run("bash", ["-e", "-o", "pipefail", "-c", commands], options).catch(
        (error: unknown) => error,
      );
      expect(output).toEqual({ stdout: "", stderr: "" });
      expect(readFileSync(join(cluster.folder, "new.txt"), "utf8")).toMatch(/SCRAM.*CREATE POLICY.*\norders\|200\|/s);

      const app = (endpoint: string, password = "pässword"): string =>
        `postgres://app:${encodeURIComponent(password)}@${endpoint}/shop`;
      const order = "insert into orders (total) values (10); call pay(201); select count(*), revenue() from orders";
      expect(await rowsOf(app(second), order)).toEqual([["101", "10.00"]]);
      expect(await rowsOf(app(third), "set app.tenant = 2; select count(*) from open_orders")).toEqual([["100"]]);
      expect(await rowsOf(app(third), "table audit.log")).toBe("42501");
      expect(await rowsOf(app(third, "wrong"), "select")).toBe("28P01");
      const logged = "select id, what from audit.log where who = 'app' order by id";
      expect(await rowsOf(`${variables.NEW}/shop`, logged)).toEqual([
        [201, "INSERT"],
        [202, "UPDATE"],
      ]);
    } finally {
      await source.close();
    }
  });
});
