/**
 * Unmodified libraries and applications from npm, on three nodes. Each program in `lib/applications/` checks its own
 * results. Halfway it has the test kill a node other than its own, and then continues. It also runs on PostgreSQL,
 * which shows that its expectations are right.
 *
 * Only with ALTHING_LONG=1, because the packages are downloaded.
 */
import { execFile, fork } from "node:child_process";
import { once } from "node:events";
import { cpSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import pg from "pg";
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from "vitest";
import { PostgresServer, postgresBinDirectory } from "../../../src/host/postgres/testing/postgres-server.ts";
import { whenInstalled } from "../../../src/host/postgres/testing/when-installed.ts";
import { althingSpec } from "../lib/althing-spec.ts";
import { Cluster } from "../lib/cluster.ts";
import { freePorts } from "../lib/free-ports.ts";

/** Finds a hang, and says nothing about speed. */
const LIMIT_MS = 900_000;

const applications = [
  { name: "sequelize", packages: ["sequelize@6.37.8", "pg@8.23.1"] },
  { name: "typeorm", packages: ["typeorm@1.1.4", "pg@8.23.1"] },
  { name: "pg-boss", packages: ["pg-boss@12.40.0", "@opentelemetry/api@1.10.0"] },
  { name: "graphile-worker", packages: ["graphile-worker@0.18.0"] },
  { name: "unleash", packages: ["unleash-server@8.2.0"] },
];

const directory = mkdtempSync(join(tmpdir(), "althing-applications-"));
afterAll(() => rmSync(directory, { recursive: true }), LIMIT_MS);

async function install(name: string, packages: readonly string[]): Promise<void> {
  const cwd = join(directory, name);
  mkdirSync(cwd);
  writeFileSync(join(cwd, "package.json"), JSON.stringify({ private: true, type: "module" }));
  cpSync(join(import.meta.dirname, "../lib/applications"), cwd, { recursive: true });
  await promisify(execFile)("npm", ["install", "--ignore-scripts", "--no-audit", "--no-fund", ...packages], { cwd });
}

async function runProgram(name: string, url: string, killNode: () => Promise<void>): Promise<void> {
  const [port] = await freePorts(1);
  const env = { ...process.env, NODE_ENV: "production", DATABASE_URL: url, HTTP_PORT: String(port) };
  const child = fork(`${name}.js`, { cwd: join(directory, name), env, execArgv: [], silent: true });
  onTestFinished(() => void child.kill("SIGKILL"));
  let output = "";
  for (const stream of [child.stdout, child.stderr]) stream?.on("data", (text: Buffer) => (output += text.toString()));
  const closed = once(child, "close");
  await Promise.race([once(child, "message"), closed]);
  expect(child.exitCode, output).toBeNull();
  await killNode();
  child.send("killed");
  await closed;
  expect(child.exitCode, output).toBe(0);
}

/** Retries until the tablets have leaders again. */
async function awaitWrites(url: string): Promise<void> {
  const client = new pg.Client(url);
  await client.connect();
  const write = (): Promise<unknown> => client.query("CREATE TABLE probe AS SELECT 1; DROP TABLE probe");
  await expect.poll(write, { timeout: LIMIT_MS }).toBeDefined();
  await client.end();
}

describe.each(applications)("$name", { timeout: LIMIT_MS }, ({ name, packages }) => {
  beforeAll(() => install(name, packages), LIMIT_MS);

  test("runs on three nodes, of which one is killed", async () => {
    await using cluster = await Cluster.start(althingSpec(), { ports: await freePorts(6) });
    const first = await cluster.ready();
    const own = cluster.node((first.plan.id % 3) + 1);
    const url = `postgres://althing@${own.endpoint}/althing`;
    await runProgram(name, url, async () => {
      const leader = await cluster.ready();
      await (leader === own ? first : leader).process.kill();
      await awaitWrites(url);
    });
  });

  whenInstalled(postgresBinDirectory !== undefined, "postgresql", () => {
    test("runs on PostgreSQL", async () => {
      const server = await PostgresServer.start();
      onTestFinished(() => server.close());
      await runProgram(name, server.url, () => Promise.resolve());
    });
  });
});
