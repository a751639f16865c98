/**
 * The package as other package managers install it, and on other runtimes and systems.
 *
 * Only with ALTHING_LONG=1, because the tools are downloaded. The Git URL names the commit that is checked out.
 */
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import {
  closeSync,
  cpSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  openSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { basename, dirname, join } from "node:path";
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from "vitest";
import { root } from "../../../scripts/lib/repository.ts";
import { describeWithNeeds } from "../lib/faults/needs.ts";
import { freePorts } from "../lib/free-ports.ts";

/** Finds a hang, and says nothing about speed. */
const LIMIT_MS = 900_000;

const directory = mkdtempSync(join(tmpdir(), "althing-platforms-"));
afterAll(() => rmSync(directory, { recursive: true }), LIMIT_MS);

const registry = execFileSync("npm", ["config", "get", "registry"], { encoding: "utf8" }).trim();
/** As in a user's shell. The settings of the npm that runs the tests would apply to the other projects too. */
const environment = {
  ...Object.fromEntries(
    Object.entries(process.env).filter(([name]) => !/^(?:npm_|INIT_CWD$|CI$|NODE_ENV$)/.test(name)),
  ),
  ...{
    npm_config_registry: registry,
    YARN_NPM_REGISTRY_SERVER: registry,
    YARN_UNSAFE_HTTP_WHITELIST: new URL(registry).hostname,
  },
  ...{ YARN_ENABLE_TELEMETRY: "0", DENO_NO_UPDATE_CHECK: "1", DO_NOT_TRACK: "1" },
};

/** Returns the last line of the output. That goes to a file, because Node.js under Wine cannot open a pipe of Linux. */
async function run(cwd: string, [program = "", ...args]: readonly string[], env: object = {}): Promise<string> {
  const log = join(directory, "output.log");
  const file = openSync(log, "w");
  const child = spawn(program, args, { cwd, env: { ...environment, ...env }, stdio: ["ignore", file, file] });
  closeSync(file);
  const [code] = (await once(child, "exit")) as readonly unknown[];
  const output = readFileSync(log, "utf8").trim();
  expect(code, output.slice(-5_000)).toBe(0);
  return output.split("\n").at(-1) ?? "";
}

function newProject(files: Readonly<Record<string, string>> = {}): string {
  const project = mkdtempSync(join(directory, "project-"));
  const all = { "package.json": '{ "name": "app", "private": true, "type": "module" }', ...files };
  for (const [name, text] of Object.entries(all)) writeFileSync(join(project, name), text);
  return project;
}

/** Installs a program from npm, and returns its path. */
async function download(spec: string, command: string): Promise<string> {
  const project = newProject();
  await run(project, ["npm", "install", spec]);
  return join(project, "node_modules/.bin", command);
}

let tarball = "";
beforeAll(async () => {
  tarball = join(
    directory,
    await run(root, ["npm", "pack", "--silent", "--ignore-scripts", "--pack-destination", directory]),
  );
}, LIMIT_MS);

const commit = execFileSync("git", ["rev-parse", "HEAD"], { cwd: root, encoding: "utf8" }).trim();
const gitUrl = `git+file://${join(root, ".git")}#${commit}`;
/** pnpm builds a package from Git only if the project approves that. The tarball needs no approval. */
const pnpmApproval = JSON.stringify({ allowBuilds: { [`althing@${gitUrl}`]: true } });

/** Yarn 4 accepts no URL without a host. */
async function servedGitUrl(): Promise<string> {
  const [port] = await freePorts(1);
  const options = ["--verbose", "--export-all", "--listen=127.0.0.1", `--port=${port}`, `--base-path=${dirname(root)}`];
  const daemon = spawn("git", ["daemon", ...options, root], { stdio: ["ignore", "ignore", "pipe"] });
  onTestFinished(() => void daemon.kill());
  await once(daemon.stderr, "data");
  return `git://127.0.0.1:${port}/${basename(root)}/.git#${commit}`;
}
const yarnFiles = { "yarn.lock": "", ".yarnrc.yml": 'approvedGitRepositories: ["git://127.0.0.1:*/**"]' };

const QUERY =
  'start({ dir: "data", listen: false }).then(async (node) => { console.log(await node.sql`select 1 as one`); await node.close(); })';

describe.each([
  { name: "npm", spec: "npm@11", command: "npm", files: {} },
  { name: "pnpm", spec: "pnpm@12", command: "pnpm", files: { "pnpm-workspace.yaml": pnpmApproval } },
  { name: "Yarn 1", spec: "yarn@1", command: "yarn", files: {} },
  { name: "Yarn 4", spec: "@yarnpkg/cli-dist@4", command: "yarn", files: yarnFiles },
])("$name", ({ name, spec, command, files }) => {
  test.each(["the tarball", "a Git URL"])(
    "installs %s, which works from an ES module, from CommonJS and as a command",
    async (source) => {
      const manager = await download(spec, command);
      const project = newProject({
        ...files,
        "app.mjs": `import { start } from "althing"; ${QUERY}`,
        "app.cjs": `const { start } = require("althing"); ${QUERY}`,
      });
      const url = source === "the tarball" ? `file:${tarball}` : name === "Yarn 4" ? await servedGitUrl() : gitUrl;
      await run(project, [manager, "add", `althing@${url}`]);
      const hasPnp = existsSync(join(project, ".pnp.cjs")); // Yarn 4 creates no node_modules
      const node = hasPnp ? [manager, "node"] : [process.execPath];
      const althing = hasPnp ? [manager, "althing"] : ["node_modules/.bin/althing"];
      for (const file of ["app.mjs", "app.cjs"]) expect(await run(project, [...node, file])).toBe("[ { one: 1 } ]");
      expect(await run(project, [...althing, "--version"])).toMatch(/^\d+\.\d+\.\d+$/);
    },
    LIMIT_MS,
  );
});

describe("the services", () => {
  let project = "";
  beforeAll(async () => {
    project = newProject();
    cpSync(join(import.meta.dirname, "../lib/platforms"), project, { recursive: true });
    await run(project, ["npm", "install", tarball]);
  }, LIMIT_MS);

  async function expectServices(
    runtime: readonly string[],
    storage: "disk" | "memory",
    env?: object,
    cwd = project,
  ): Promise<void> {
    const [port] = await freePorts(1);
    expect(JSON.parse(await run(cwd, [...runtime, "services.js", `${port}`, storage], env))).toEqual({
      ...{ parquet: { count: 5_000 }, longStatement: { count: 30_000 }, join: { count: 200_000 } },
      ...{ file: "größe", overTcp: { count: 5_000 }, saga: 7, jobs: ["oak\t7\n", "oak\t7\n"] },
      tablesAfterRestart: { count: storage === "disk" ? 1 : 0 },
    });
  }

  test("work on Node.js", () => expectServices([process.execPath], "disk"));
  test("work on Bun", async () => expectServices([await download("bun@1.5.0", "bun")], "disk"));
  test("work on Deno", async () => expectServices([await download("deno@2.9.10", "deno"), "run", "-A"], "disk"));

  test("work under Yarn's Plug'n'Play", async () => {
    const yarn = await download("@yarnpkg/cli-dist@4", "yarn");
    const other = newProject({ "yarn.lock": "", "services.js": readFileSync(join(project, "services.js"), "utf8") });
    await run(other, [yarn, "add", `althing@file:${tarball}`]);
    await expectServices([yarn, "node"], "disk", {}, other);
  });

  test("need AWS's providers only for a role, and name them", async () => {
    const env = {
      HOME: project,
      AWS_ENDPOINT_URL: "http://127.0.0.1:1",
      AWS_CONTAINER_CREDENTIALS_FULL_URI: "http://127.0.0.1:1",
    };
    const list = ["sh", "-c", "! node_modules/.bin/althing backup list s3://backups/all"];
    const keys = { AWS_ACCESS_KEY_ID: "", AWS_PROFILE: "" };
    expect(await run(project, list, { ...env, ...keys })).toContain("npm install @aws-sdk/credential-providers");
    expect(await run(project, list, { ...env, ...keys, AWS_ACCESS_KEY_ID: "k", AWS_SECRET_ACCESS_KEY: "s" })).toContain(
      "the backup target",
    );
  });

  const program = (path: string) => ({ name: path, isMet: () => existsSync(path) });

  describeWithNeeds("with 39-bit addresses", [program("/usr/bin/cc")], () => {
    test("work", async () => {
      await run(project, ["cc", "-shared", "-fPIC", "-o", "small.so", "small-address-space.c"]);
      await expectServices([process.execPath], "disk", { LD_PRELOAD: join(project, "small.so") });
    });
  });

  describeWithNeeds("with BusyBox", [program("/bin/busybox")], () => {
    test("have a command that its env starts", async () => {
      const command = join(project, "node_modules/.bin/althing");
      const [, argument = ""] = /^#!\/usr\/bin\/env (.*)/.exec(readFileSync(command, "utf8")) ?? [];
      expect(await run(project, ["busybox", "env", argument, command, "--version"])).toMatch(/^\d+\.\d+\.\d+$/);
    });
  });

  // LMDB does not run under Wine.
  const windowsNode = process.env["ALTHING_TEST_WINDOWS_NODE"] ?? "a node.exe in ALTHING_TEST_WINDOWS_NODE";
  describeWithNeeds("under Wine", [program("/usr/bin/wine"), program(windowsNode)], () => {
    test("work in memory", async () => {
      const env = { WINEPREFIX: join(directory, "wine"), WINEDEBUG: "-all" };
      mkdirSync(env.WINEPREFIX);
      await run(project, ["wine", "winecfg", "-v", "win10"], env);
      await expectServices(["wine", windowsNode], "memory", env);
    });
  });
});
