/**
 * This build opens the data directory and restores the backup of every release, and has all of its public names. Before
 * a version is released, `npm run freeze` writes its fixtures. `ALTHING_LONG=1` adds those of Paxos and of
 * three nodes, a restore to three nodes, and a crash after the first start.
 */
import { execFileSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, expect, onTestFinished, test } from "vitest";
import { apiPagePath, qualifiedNames } from "../../../scripts/lib/api-page.ts";
import { root } from "../../../scripts/lib/repository.ts";
import { type ConsensusEngine, consensusEngines } from "../../../src/config/node-config.ts";
import { whenLong } from "../lib/faults/needs.ts";
import { contents } from "./contents.ts";
import {
  althing,
  archiveOf,
  backupKeyFlags,
  type FixtureNode,
  type FixtureRecord,
  frozenVersions,
  namesOf,
  startNode,
  startNodes,
  threeNodes,
} from "./fixture.ts";

const engines: readonly ConsensusEngine[] = process.env["ALTHING_LONG"] === "1" ? consensusEngines : ["raft"];

function unpack(version: string, fixture: ConsensusEngine | "cluster"): string {
  const directory = mkdtempSync(join(tmpdir(), "althing-release-"));
  onTestFinished(() => rmSync(directory, { recursive: true, force: true }));
  execFileSync("tar", ["-xzf", archiveOf(version), "--strip-components=1", "-C", directory, fixture]);
  return directory;
}

async function verify(directory: string, node: FixtureNode, from: "data" | "backup"): Promise<void> {
  onTestFinished(() => node.stop("SIGKILL"));
  const record = JSON.parse(readFileSync(join(directory, "fixture.json"), "utf8")) as FixtureRecord; // see freeze.ts
  for (const name of record.contents) {
    const content = contents[name];
    if (content === undefined) throw new Error(`Cannot verify "${name}": contents.ts no longer has it`);
    await expect.soft(content.verify(node, record.values, from), name).resolves.toBeUndefined();
  }
}

async function verifyBackup(version: string, engine: ConsensusEngine, nodes: 1 | 3): Promise<void> {
  const directory = unpack(version, engine);
  const [restored, cluster] = [join(directory, "restored"), ["--cluster", "restored"]];
  await althing([
    ...["restore", "cluster", join(directory, "backup"), "--dir", restored, "--nodes", `${nodes}`, "--keep-revisions"],
    ...["--old-secret-file", join(directory, "data/identity"), ...cluster, ...backupKeyFlags(directory, engine)],
  ]);
  await verify(directory, await startNodes(directory, threeNodes(restored, cluster).slice(0, nodes)), "backup");
}

test("the first release has fixtures", () => {
  expect(frozenVersions()).toContain("0.1.0");
});

describe.each(frozenVersions())("release %s", (version) => {
  test.each(engines)("its data directory opens with all contents (%s)", async (engine) => {
    const directory = unpack(version, engine);
    const node = await startNode(directory, ["--dir", join(directory, "data"), "--consensus", engine]);
    await verify(directory, node, "data");
  });

  test.each(engines)("its backup is restored with all contents (%s)", (engine) => verifyBackup(version, engine, 1));

  whenLong(() => {
    test("its backup is restored to three nodes", () => verifyBackup(version, "raft", 3));

    test("its data directory keeps all contents in a crash after the first start", async () => {
      const directory = unpack(version, "raft");
      const start = (): Promise<FixtureNode> => startNode(directory, ["--dir", join(directory, "data")]);
      await (await start()).stop("SIGKILL");
      await verify(directory, await start(), "data");
    });

    // For 0.1.0, cluster/upgrade.test.ts builds the release.
    if (version !== "0.1.0")
      test("the data directories of its cluster open with all contents", async () => {
        const directory = unpack(version, "cluster");
        await verify(directory, await startNodes(directory, threeNodes(directory)), "data");
      });
  });

  test("none of its public names is removed", () => {
    const current = new Set(qualifiedNames(readFileSync(join(root, apiPagePath), "utf8")));
    const ownVersion = `version: "${version}"`; // the value of that export, which each release changes
    const frozen = qualifiedNames(readFileSync(namesOf(version), "utf8")).filter((name) => name !== ownVersion);
    expect(frozen).toEqual(expect.arrayContaining(["althing/saga: openEngine", "SagaEngine: start"]));
    expect(frozen.filter((name) => !current.has(name))).toEqual([]);
  });
});
