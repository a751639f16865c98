/**
 * The steps of `docs/guide/data-format-2.md`, with the build that they make from this repository's history. Only the
 * ports differ from the page.
 */
import { execFile, spawn } from "node:child_process";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { pathToFileURL } from "node:url";
import { promisify } from "node:util";
import { afterAll, beforeAll, expect, test } from "vitest";
import { root } from "../../../scripts/lib/repository.ts";
import { freePorts } from "../../../src/cli/dev/port-check.ts";
import { runCli } from "../../../src/cli/testing/run-cli.ts";
import { byteValues, connect, float64 } from "../../../src/client.ts";
import { postgresBinDirectory } from "../../../src/host/postgres/testing/postgres-server.ts";
import { atExit } from "../lib/at-exit.ts";
import { describeWithNeeds, whenLong } from "../lib/faults/needs.ts";
import { pageBlocks } from "../lib/page-blocks.ts";
import { codeBlocks } from "../lib/page-code.ts";
import { until } from "../lib/until.ts";

const PAGE = "docs/guide/data-format-2.md";
const LIMIT_MS = 600_000;
const START_MS = 120_000;
/** More than one page of a scan or a range. */
const COUNT = 250;

const oldSaga = `
import { openEngine, saga } from "./old/src/saga.ts";
const order = saga("order", async (ctx) => await ctx.signal("paid"));`;

/** A program for the old build. It leaves one run waiting. */
const oldProgram = `${oldSaga}
import { execFileSync } from "node:child_process";
import { byteValues, float64, start } from "./old/src/althing.ts";
await using node = await start({ dir: "data", listen: "127.0.0.1:7400" });
const cli = (...args) => execFileSync("node", ["old/src/cli/main.ts", ...args, "--endpoints", node.address, "--timeout", "60s"], { input: "" });
const etcd = (call, request) => fetch("http://" + node.address + "/v3/" + call, { method: "POST", body: JSON.stringify(request) });

for (let i = 0; i < ${COUNT}; i++) await Promise.all([node.db.put(["größe", i], { i }), node.kv.put("größe/" + i, "😀" + i)]);
await node.db.put("text", ["é", null]);
await node.db.put([float64(1.5), 2n ** 60n], true);
await node.db.withValues(byteValues).put(Uint8Array.of(0, 255), Uint8Array.of(254, 0));
await node.kv.put("empty", "");
await etcd("kv/put", { key: "AP8=", value: "/gA=" });
await etcd("lease/grant", { ID: "42", TTL: 3600 });
await etcd("kv/put", { key: btoa("leased"), value: btoa("yes"), lease: "42" });

await node.files.createBucket("empty");
await node.files.createBucket("notes");
await node.files.write("notes/ä/東京 1.txt", "Þórsmörk", { contentType: "text/plain", metadata: { color: "red" } });
await node.files.write("notes/ä", "");
await node.files.write("notes/large", "0123456789".repeat(1_000_000));
await fetch("http://" + node.address + "/notes/folder/", { method: "PUT", body: "" });

cli("sql", "-c", \`create type mood as enum ('sad', 'glad');
  create table people (id serial primary key, name text unique, mood mood, tags jsonb);
  create table visits (person int references people, at timestamptz);
  create view glad as select name from people where mood = 'glad';
  insert into people (name, mood, tags) values ('Zoë 😀', 'glad', '{"é": [1]}'), ('Ása', 'sad', null);
  insert into visits select 1, '2026-03-01 09:30+00' from generate_series(1, ${COUNT})\`, "-c", "create database shop");
cli("sql", "-d", "shop", "-c", "create table stock as select 'stóll' as item");

await using engine = await openEngine(node, { sagas: [order] });
await engine.start(order, null, { id: "order-17" });
cli("user", "create", "anna", "--admin");
cli("backup", "old.snap");`;

const oldWorker = `${oldSaga}
import { connect } from "./old/src/client.ts";
await using client = await connect("127.0.0.1:7400");
await using engine = await openEngine(client, { sagas: [order] });
await engine.run("order-17").signal("paid", true);
await engine.run("order-17").result();`;

let project = "";
let [oldPort, newPort] = [0, 0];

const withPorts = (text: string): string =>
  text.replace(/\b7[45]00\b/g, (port) => String(port === "7400" ? oldPort : newPort));
const bashArguments = (script: string): readonly string[] => ["-e", "-o", "pipefail", "-c", withPorts(script)];
const bashOptions = (): { cwd: string; env: NodeJS.ProcessEnv } => {
  const inherited = Object.entries(process.env).filter(([name]) => !name.startsWith("ALTHING_"));
  const PATH = [dirname(process.execPath), postgresBinDirectory, process.env["PATH"]].join(":");
  return { cwd: project, env: { ...Object.fromEntries(inherited), PATH, REPOSITORY: root, npm_config_yes: "false" } };
};

/** Runs a script that must succeed. Returns its output. */
async function run(script: string): Promise<string> {
  return (await promisify(execFile)("bash", bashArguments(script), bashOptions())).stdout;
}

/** Runs a script whose last command is a server, until it is disposed. */
async function serve(script: string, port: number): Promise<AsyncDisposable> {
  const child = spawn("bash", bashArguments(script), { ...bashOptions(), detached: true });
  let output = "";
  for (const stream of [child.stdout, child.stderr]) stream.on("data", (chunk: Buffer) => (output += chunk.toString()));
  const closed = new Promise((resolve) => child.once("close", resolve));
  const kill = (): void => {
    if (child.exitCode === null && child.pid !== undefined) process.kill(-child.pid, "SIGTERM");
  };
  const forget = atExit(kill);
  await until(`a node on port ${port}`, START_MS, async () => {
    if (child.exitCode !== null) throw new Error(`Cannot start the node: ${output}`);
    return (await fetch(`http://127.0.0.1:${port}/readyz`).catch(() => undefined))?.ok === true || undefined;
  });
  return {
    [Symbol.asyncDispose]: async () => {
      forget();
      kill();
      await closed;
    },
  };
}

function write(path: string, text: string): void {
  mkdirSync(dirname(join(project, path)), { recursive: true });
  writeFileSync(join(project, path), withPorts(text));
}

/** Makes `npx althing` and `althing/client` run this checkout's sources. */
function installRelease(): void {
  write("package.json", "{}");
  write(
    "node_modules/althing/package.json",
    JSON.stringify({ type: "module", exports: { "./client": "./client.js" } }),
  );
  write("node_modules/althing/client.js", `export * from "${pathToFileURL(join(root, "src/client.ts")).href}";`);
  mkdirSync(join(project, "node_modules/.bin"));
  symlinkSync(join(root, "bin/althing.js"), join(project, "node_modules/.bin/althing"));
}

async function verify(endpoint: string): Promise<void> {
  await using client = await connect(endpoint);
  const { db, kv, files, sql } = client;
  const numbers = Array.from({ length: COUNT }, (_, i) => i);

  expect(await db.getMany(numbers.map((i) => ["größe", i]))).toEqual(numbers.map((i) => ({ i })));
  expect([await db.get("text"), await db.get([float64(1.5), 2n ** 60n])]).toEqual([["é", null], true]);
  expect([...((await db.withValues(byteValues).get(Uint8Array.of(0, 255))) ?? [])]).toEqual([254, 0]);
  let rows = 0;
  for await (const _ of db.withValues(byteValues).scan()) rows++;
  expect(rows).toBe(COUNT + 3);

  for (const i of numbers) expect(await kv.get(`größe/${i}`)).toBe(`😀${i}`);
  expect(await kv.get("empty")).toBe("");
  const range = async (request: object): Promise<unknown> =>
    await (await fetch(`http://${endpoint}/v3/kv/range`, { method: "POST", body: JSON.stringify(request) })).json();
  expect(await range({ key: "AA==", range_end: "AA==", limit: 1 })).toMatchObject({
    count: String(COUNT + 3),
    kvs: [{ key: "AP8=", value: "/gA=" }],
  });
  expect(await range({ key: btoa("leased") })).toMatchObject({ kvs: [{ value: btoa("yes"), lease: "42" }] });

  expect((await files.buckets()).map(({ name }) => name)).toEqual(["empty", "notes"]);
  const paths: string[] = [];
  for await (const { path } of files.list("notes")) paths.push(path);
  expect(paths).toEqual(["notes/folder/", "notes/large", "notes/ä", "notes/ä/東京 1.txt"]);
  expect(await files.text("notes/ä/東京 1.txt")).toBe("Þórsmörk");
  expect(await files.stat("notes/ä/東京 1.txt")).toMatchObject({
    contentType: "text/plain",
    metadata: { color: "red" },
  });
  expect((await files.text("notes/large")) === "0123456789".repeat(1_000_000)).toBe(true);

  expect([
    ...(await sql`select name, tags, (select count(*)::int from visits) from glad join people using (name)`),
  ]).toEqual([{ name: "Zoë 😀", tags: { é: [1] }, count: COUNT }]);
  expect([...(await sql`insert into people (name) values ('oli') returning id > 2 as fresh`)]).toEqual([
    { fresh: true },
  ]);
  await expect(sql`insert into visits values (-1, now())`).rejects.toMatchObject({ code: "23503" });
  await using shop = await connect(endpoint, { sql: { database: "shop" } });
  expect([...(await shop.sql`table stock`)]).toEqual([{ item: "stóll" }]);
}

whenLong(() => {
  const postgres = { name: "PostgreSQL 17", isMet: () => postgresBinDirectory !== undefined };
  describeWithNeeds("data of format 2", [postgres], () => {
    const steps = pageBlocks(readFileSync(join(root, PAGE), "utf8")).map(({ script }) => script);
    const [build = "", serveDirectory = "", serveBackup = "", listRuns = "", serveRelease = "", copy = ""] = steps;

    beforeAll(async () => {
      expect(steps).toHaveLength(6);
      project = mkdtempSync(join(tmpdir(), "althing-format-2-"));
      oldPort = await freePorts(2);
      newPort = oldPort + 10;
      installRelease();
      write("copy.mjs", codeBlocks(PAGE).join(""));
      write("program.mjs", oldProgram);
      write("worker.mjs", oldWorker);
      await run(`${build}node program.mjs`);
    }, LIMIT_MS);
    afterAll(() => rmSync(project, { recursive: true, force: true }));

    test.each([["node --dir data"], ["restore cluster old.snap --dir rejected"]])(
      "althing %s names the page",
      { timeout: START_MS },
      async (command) => {
        const listen = { ALTHING_LISTEN: `127.0.0.1:${newPort}` };
        const { code, stderr } = await runCli(command.split(" "), { cwd: project, env: listen });
        expect({ code, stderr }).toEqual({ code: 5, stderr: expect.stringContaining(PAGE) });
      },
    );

    test.each([
      ["a data directory", serveDirectory],
      ["a backup", serveBackup],
    ])("the steps copy the SQL, files, etcd keys and rows of %s", { timeout: LIMIT_MS }, async (_, serveOld) => {
      await using _old = await serve(serveOld, oldPort);
      expect(await run(listRuns)).toContain("order-17");
      await run("node worker.mjs");
      expect(await run(listRuns)).toBe("");
      rmSync(join(project, "new-data"), { recursive: true, force: true });
      await using _release = await serve(serveRelease, newPort);
      await run(copy);
      await verify(`127.0.0.1:${newPort}`);
    });
  });
});
