/**
 * The recipes of docs/guide/frameworks.md, as written, in an empty project that has installed the packed tarball.
 * Only with ALTHING_LONG=1, because the frameworks are downloaded.
 */
import { execFile } from "node:child_process";
import { cp, mkdir, mkdtemp, readFile, realpath, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { promisify } from "node:util";
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from "vitest";
import { root } from "../../../scripts/lib/repository.ts";
import { type RunningCli, startCli } from "../../../src/cli/testing/run-cli.ts";
import { althingSpec } from "../lib/althing-spec.ts";
import { Cluster } from "../lib/cluster.ts";
import { freePorts } from "../lib/free-ports.ts";
import { codeBlocks } from "../lib/page-code.ts";

/** Finds a hang, and says nothing about speed. */
const LIMIT_MS = 900_000;
const PATIENT = { timeout: 180_000, interval: 200 };
vi.setConfig({ testTimeout: LIMIT_MS, hookTimeout: LIMIT_MS });

const packages = [
  ...["next@16.5.3", "react@19", "react-dom@19", "drizzle-orm@0.45.4", "pg@8.23.1"],
  ...["typescript@5", "@types/node@26", "@types/react@19", "@types/pg@8", "vite@8", "vitest@5", "jest@30"],
];
/** Each block begins with its path. */
const recipe = new Map(codeBlocks("docs/guide/frameworks.md").map((code) => [/^\/\/ (.*)/.exec(code)?.[1], code]));

let directory = "";

beforeAll(async () => {
  directory = await realpath(await mkdtemp(join(tmpdir(), "althing-frameworks-")));
  const npm = async (cwd: string, ...args: readonly string[]): Promise<string> =>
    (await promisify(execFile)("npm", [...args, "--silent", "--ignore-scripts"], { cwd })).stdout.trim();
  const tarball =
    process.env["ALTHING_TEST_TARBALL"] ?? `./${await npm(root, "pack", "--pack-destination", directory)}`;
  await writeFile(join(directory, "package.json"), '{ "private": true }');
  await npm(directory, "install", "--no-audit", "--no-fund", "--prefer-offline", tarball, ...packages);
});
afterAll(() => rm(directory, { recursive: true, force: true, maxRetries: 5 }));

/** Writes files of the recipe, and removes them after the test. */
async function follow(...paths: readonly string[]): Promise<void> {
  for (const path of paths) {
    expect(recipe.has(path), path).toBe(true);
    await write(path, recipe.get(path) ?? "");
  }
}

async function write(path: string, text: string): Promise<void> {
  await mkdir(dirname(join(directory, path)), { recursive: true });
  await writeFile(join(directory, path), text);
  onTestFinished(() => rm(join(directory, path), { force: true }));
}

function run(script: string, args: readonly string[], env: Readonly<Record<string, string>> = {}): RunningCli {
  const path = script.startsWith("/") ? script : join(directory, script);
  const program = startCli(args, { script: path, cwd: directory, env: { NEXT_TELEMETRY_DISABLED: "1", ...env } });
  onTestFinished(() => stop(program));
  return program;
}

async function stop({ child, done }: RunningCli): Promise<void> {
  child.kill("SIGTERM");
  await done;
}

async function succeeds({ done }: RunningCli): Promise<string> {
  const { code, stdout, stderr } = await done;
  expect(code, stdout + stderr).toBe(0);
  return stdout;
}

async function failure({ done }: RunningCli): Promise<string> {
  const { code, stdout, stderr } = await done;
  expect(code, stdout + stderr).not.toBe(0);
  return stdout + stderr;
}

const NEXT = "node_modules/next/dist/bin/next";
const NEXT_FILES = ["next.config.ts", "lib/backend.ts", "app/notes/route.ts"];
const PRERENDERED = `import { open } from "althing";
  const app = await open(process.env.ALTHING_URL ?? "file:data");
  export const dynamic = "force-static";
  export const GET = async () => Response.json(await app.sql.query("select max(words) from notes"));`;

/** Starts a server of the Next.js application. */
async function serve(script: string, args: readonly string[], env: Readonly<Record<string, string>>) {
  const [port] = await freePorts(1);
  const server = run(script, args, { ...env, PORT: String(port), HOSTNAME: "127.0.0.1" });
  const url = `http://127.0.0.1:${port}/notes`;
  const counts = async (): Promise<readonly number[]> =>
    ((await (await fetch(url)).json()) as readonly { readonly words: number }[]).map(({ words }) => words);
  await vi.waitFor(counts, PATIENT);
  const upload = async (words: number): Promise<void> => {
    const response = await fetch(url, { method: "POST", body: Array(words).fill("word").join(" ") });
    expect(response.status, await response.text()).toBe(200);
  };
  const shows = (words: number): Promise<void> => expect.poll(counts, PATIENT).toContain(words);
  return { server, counts, upload, shows };
}

test("Next.js: next dev with edits, then a standalone build on a directory and on three nodes", async () => {
  await follow(...NEXT_FILES);
  const dev = await serve(NEXT, ["dev", "--hostname", "127.0.0.1"], { NODE_ENV: "development" });
  await dev.upload(3);
  await dev.shows(3);
  const source = await readFile(join(directory, "lib/backend.ts"), "utf8");
  await write("lib/backend.ts", source.replace('.split(" ").length', '.split(" ").length * 100'));
  await vi.waitFor(async () => {
    await dev.upload(2);
    expect(await dev.counts()).toContain(200);
  }, PATIENT);
  const query = ["sql", "-c", "select max(words) from notes"];
  expect(await succeeds(run("node_modules/althing/bin/althing.js", query))).toContain("200");

  // The workers of the build attach to the development server.
  await write("lib/backend.ts", source);
  await write("app/built/route.ts", PRERENDERED);
  await succeeds(run(NEXT, ["build"], { NODE_ENV: "production" }));
  expect(await readFile(join(directory, ".next/server/app/built.body"), "utf8")).toBe('[{"max":200}]');
  await stop(dev.server);
  expect((await dev.server.done).stderr).not.toMatch(/Warning|Error/);
  const deployed = await mkdtemp(join(tmpdir(), "althing-standalone-")); // without the project's node_modules above it
  onTestFinished(() => rm(deployed, { recursive: true }));
  await cp(join(directory, ".next/standalone"), deployed, { recursive: true, verbatimSymlinks: true });
  const standalone = (url: string) => serve(join(deployed, "server.js"), [], { ALTHING_URL: url });

  const alone = await standalone(`file:${join(directory, "data")}`);
  await alone.upload(4);
  await alone.shows(4);
  await alone.shows(200);
  await stop(alone.server);

  await using cluster = await Cluster.start(althingSpec({ preferBuilt: true }), { ports: await freePorts(6) });
  const production = await standalone(cluster.endpoints.join());
  await production.upload(5);
  await production.shows(5);
  await cluster.node(1).process.kill(); // it has all connections of the pool
  await vi.waitFor(() => production.upload(6), PATIENT);
  await production.shows(6);
  expect(production.server.child.exitCode).toBeNull();
});

test("Next.js: without the setting, the build names it", async () => {
  await follow("lib/backend.ts", "app/notes/route.ts");
  expect(await failure(run(NEXT, ["build"], { NODE_ENV: "production" }))).toContain(
    "althing to serverExternalPackages",
  );
});

test("Vite: the development server with an edit, and a server build", async () => {
  await follow("src/visits.ts");
  await write(
    "vite-dev.mjs",
    `import { appendFileSync } from "node:fs";
    import { createServer } from "vite";
    const server = await createServer({ server: { middlewareMode: true, ws: false }, appType: "custom" });
    const load = () => server.environments.ssr.runner.import("/src/visits.ts");
    console.log("visit", await (await load()).visit());
    appendFileSync("src/visits.ts", "export const isEdited = true;");
    while (!(await load()).isEdited) await new Promise((resolve) => setTimeout(resolve, 100));
    console.log("visit", await (await load()).visit());
    process.exit();`,
  );
  const env = { ALTHING_URL: "file:vite-data" };
  expect(await succeeds(run("vite-dev.mjs", [], env))).toMatch(/visit 1\n.*visit 2\n/s);

  await write("vite-built.mjs", 'console.log(await (await import("./dist/visits.mjs")).visit()); process.exit();');
  const build = () => succeeds(run("node_modules/vite/bin/vite.js", ["build", "--ssr", "src/visits.ts"]));
  await build();
  expect(await succeeds(run("vite-built.mjs", [], env))).toBe("3\n");
  await write("vite.config.mjs", 'export default { ssr: { noExternal: ["althing"], external: ["vite"] } };');
  await build();
  expect(await failure(run("vite-built.mjs", [], env))).toContain("ssr.external in Vite");
});

test("vitest", async () => {
  await follow("sum.test.ts");
  expect(await succeeds(run("node_modules/vitest/vitest.mjs", ["run", "sum.test.ts"]))).toContain("1 passed");
});

test("Jest, on all that it can open by itself, and without the flag", async () => {
  await follow("sum.test.cjs");
  await write("directory.test.cjs", recipe.get("sum.test.cjs")?.replace("memory:", "file:jest-data") ?? "");
  const jest = (flags: string) =>
    run("node_modules/jest/bin/jest.js", ["--runInBand", "--testMatch", "<rootDir>/*.test.cjs"], {
      NODE_OPTIONS: flags,
    });
  await succeeds(jest("--experimental-vm-modules"));
  expect(await failure(jest(""))).toContain("--experimental-vm-modules");
});
