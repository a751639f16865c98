/**
 * This build opens the data directory and restores the backup of every release, and has all of its public names. Before
 * a version is released, `npm run freeze` writes its fixtures. `ALTHING_LONG=1` adds those of Paxos.
 */
import { execFileSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, expect, onTestFinished, test } from "vitest";
import { apiPagePath, qualifiedNames } from "../../../scripts/lib/api-page.ts";
import { root } from "../../../scripts/lib/repository.ts";
import { type ConsensusEngine, consensusEngines } from "../../../src/config/node-config.ts";
import { contents } from "./contents.ts";
import {
  althing,
  archiveOf,
  backupKeyFlags,
  type FixtureRecord,
  frozenVersions,
  namesOf,
  startNode,
} from "./fixture.ts";

const engines: readonly ConsensusEngine[] = process.env["ALTHING_LONG"] === "1" ? consensusEngines : ["raft"];

function unpack(version: string, engine: ConsensusEngine): string {
  const directory = mkdtempSync(join(tmpdir(), "althing-release-"));
  onTestFinished(() => rmSync(directory, { recursive: true, force: true }));
  execFileSync("tar", ["-xzf", archiveOf(version), "--strip-components=1", "-C", directory, engine]);
  return directory;
}

async function verify(directory: string, flags: readonly string[], from: "data" | "backup"): Promise<void> {
  const record = JSON.parse(readFileSync(join(directory, "fixture.json"), "utf8")) as FixtureRecord; // see freeze.ts
  const node = await startNode(directory, flags);
  onTestFinished(() => node.stop("SIGKILL"));
  for (const name of record.contents) {
    const content = contents[name];
    if (content === undefined) throw new Error(`Cannot verify "${name}": contents.ts no longer has it`);
    await expect.soft(content.verify(node, record.values, from), name).resolves.toBeUndefined();
  }
}

test("the first release has fixtures", () => {
  expect(frozenVersions()).toContain("0.1.0");
});

describe.each(frozenVersions())("release %s", (version) => {
  test.each(engines)("its data directory opens with all contents (%s)", async (engine) => {
    const directory = unpack(version, engine);
    await verify(directory, ["--dir", join(directory, "data"), "--consensus", engine], "data");
  });

  test.each(engines)("its backup is restored with all contents (%s)", async (engine) => {
    const directory = unpack(version, engine);
    const [restored, cluster] = [join(directory, "restored"), ["--cluster", "restored"]];
    await althing([
      ...["restore", "cluster", join(directory, "backup"), "--dir", restored, "--nodes", "1", "--keep-revisions"],
      ...["--old-secret-file", join(directory, "data/identity"), ...cluster, ...backupKeyFlags(directory, engine)],
    ]);
    await verify(directory, ["--dir", join(restored, "node-1"), ...cluster], "backup");
  });

  test("none of its public names is removed", () => {
    const current = new Set(qualifiedNames(readFileSync(join(root, apiPagePath), "utf8")));
    const frozen = qualifiedNames(readFileSync(namesOf(version), "utf8"));
    expect(frozen).toEqual(expect.arrayContaining(["althing/saga: openEngine", "SagaEngine: start"]));
    expect(frozen.filter((name) => !current.has(name))).toEqual([]);
  });
});
