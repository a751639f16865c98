/**
 * A rolling upgrade from an earlier commit under a load of all systems: forwards, back, forwards again, and finalized.
 * The races are in `test/sim/mixed-versions.test.ts`.
 *
 * The earlier commit is `ALTHING_UPGRADE_FROM`, else the last release tag, else release 0.1.0. If it has no older
 * cluster version of its own, it runs with `clusterVersionMax`.
 */
import { execFileSync } from "node:child_process";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { root } from "../../../scripts/lib/repository.ts";
import { CLI, type CliResult, runCli } from "../../../src/cli/testing/run-cli.ts";
import { supportedVersions } from "../../../src/config/cluster-version.ts";
import { DIRECTORY_FORMAT } from "../../../src/node/data-directory.ts";
import { althingSpec } from "../lib/althing-spec.ts";
import { Cluster, type ClusterNode, type ClusterSpec, type NodePlan } from "../lib/cluster.ts";
import { freePorts } from "../lib/free-ports.ts";
import { MixedLoad } from "../lib/mixed-load.ts";
import { until } from "../lib/until.ts";

interface Release {
  readonly program: string;
  readonly config: { readonly clusterVersionMax?: number };
  /** The newest format of data directories that it opens. */
  readonly format: number;
}

const RELEASE_0_1_0 = "d1dacc842";

const folder = mkdtempSync(join(tmpdir(), "althing-upgrade-"));
afterAll(() => rmSync(folder, { recursive: true, force: true }));

const git = (...args: readonly string[]): string => execFileSync("git", args, { cwd: root, encoding: "utf8" }).trim();

function earlierCommit(): string {
  const [tag = ""] = git("tag", "--merged", "HEAD^", "--sort=-version:refname", "--list", "v*").split("\n");
  return process.env["ALTHING_UPGRADE_FROM"] ?? (tag === "" ? RELEASE_0_1_0 : tag);
}

async function buildEarlier(): Promise<Release> {
  const checkout = join(folder, "earlier");
  const run = (file: string, ...args: readonly string[]): void => void execFileSync(file, args, { cwd: checkout });
  mkdirSync(checkout);
  git("archive", "--output", join(folder, "earlier.tar"), earlierCommit());
  run("tar", "-xf", "../earlier.tar");
  const lockOf = (directory: string): string => readFileSync(join(directory, "package-lock.json"), "utf8");
  if (lockOf(checkout) === lockOf(root)) symlinkSync(join(root, "node_modules"), join(checkout, "node_modules"));
  else run("npm", "ci");
  run(join(checkout, "node_modules/.bin/tsc"), "-b", "tsconfig.entries.json", "--noCheck");
  run(process.execPath, "scripts/bundle.ts");
  const versions = (await import(join(checkout, "src/config/cluster-version.ts"))) as {
    readonly supportedVersions: typeof supportedVersions;
  };
  const isOlder = versions.supportedVersions.max < supportedVersions.max;
  const config = isOlder ? {} : { clusterVersionMax: supportedVersions.max - 1 };
  const formats = (await import(join(checkout, "src/node/data-directory.ts"))) as {
    readonly DATA_FORMAT: number;
    readonly DIRECTORY_FORMAT?: number;
  };
  const format = formats.DIRECTORY_FORMAT ?? formats.DATA_FORMAT;
  return { program: join(checkout, "dist/bundle/main.js"), config, format };
}

/** A node runs what these two files name. */
function install(plan: NodePlan, { program, config }: Release): void {
  rmSync(join(plan.folder, "althing"), { force: true });
  symlinkSync(program, join(plan.folder, "althing"));
  writeFileSync(join(plan.folder, "althing.json"), JSON.stringify(config));
}

function specOf(first: Release): ClusterSpec {
  const spec = althingSpec({ flags: ["--shutdown-grace-ms", "15000"] }); // the default outside tests
  const command: ClusterSpec["command"] = (self, ...rest) => {
    install(self, first);
    const plain = spec.command(self, ...rest);
    const args = plain.args.map((arg) => (arg === CLI ? join(self.folder, "althing") : arg));
    return { ...plain, args: [...args, "--config", join(self.folder, "althing.json")] };
  };
  return { ...spec, command };
}

test("a cluster under load is upgraded, rolled back, upgraded and finalized, and loses nothing", async () => {
  const earlier = await buildEarlier();
  const current: Release = { program: CLI, config: {}, format: DIRECTORY_FORMAT };
  await using cluster = await Cluster.start(specOf(earlier), { ports: await freePorts(6) });
  await using load = await MixedLoad.start(cluster.endpoints);
  const upgrade = (command: string): Promise<CliResult> =>
    runCli(["upgrade", command, "--endpoints", cluster.endpoints.join(",")]);
  const isConverted = earlier.format < current.format;
  const restart = async (node: ClusterNode, release: Release): Promise<void> => {
    const okToStop = ["member", "ok-to-stop", String(node.plan.id), "--endpoints", cluster.endpoints.join(",")];
    await until(
      "ok-to-stop",
      300_000,
      async () => !node.process.running || (await runCli(okToStop)).code === 0 || undefined,
    );
    await node.process.stop(60_000);
    // docs/guide/upgrades.md#roll-back
    if (release === earlier && isConverted) rmSync(join(node.plan.folder, "data"), { recursive: true });
    install(node.plan, release);
    node.process.start();
    await cluster.ready();
    await load.advance();
  };
  const [first, second, third] = [cluster.node(1), cluster.node(2), cluster.node(3)];
  await load.advance();

  for (const node of [first, second]) await restart(node, current);
  expect(await upgrade("finalize")).toMatchObject({
    code: 5,
    stderr: expect.stringMatching(/node 3 \(.*\) supports only .*; nothing was changed/),
  });
  await restart(third, current);
  expect((await upgrade("status")).stdout).toContain(
    `upgrade finalize --endpoints ${cluster.endpoints.join(",")} activates version ${supportedVersions.max}`,
  );
  for (const node of cluster.nodes) await restart(node, earlier);
  for (const node of cluster.nodes.toReversed()) await restart(node, current);
  expect(await upgrade("finalize")).toMatchObject({ code: 0, stdout: expect.stringMatching(/version \d+ is active/) });
  await load.advance();

  await second.process.stop(60_000);
  const identity = (): string => readFileSync(join(second.plan.folder, "data", "identity"), "utf8");
  const before = identity();
  install(second.plan, earlier);
  second.process.start();
  await until("the end of the earlier build", 60_000, () => !second.process.running || undefined);
  expect(second.process.logTail(3)).toContain(
    isConverted
      ? `format ${current.format} was written by a newer version`
      : `it has cluster version ${supportedVersions.max}, and this build`,
  );
  expect(identity()).toBe(before);
  await restart(second, current);
  await load.finish();
  process.stderr.write(`Operations: ${load.summary}\n`);
}, 1_800_000);
