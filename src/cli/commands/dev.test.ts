import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test, vi } from "vitest";
import { DEV_PROFILE_FILE } from "../../client/client-profile.ts";
import { ClusterDirectory } from "../certs/cluster-directory.ts";
import type { CommandContext } from "../context.ts";
import { planCluster, profileOf } from "../dev/plan.ts";
import { writeProfile } from "../profile.ts";
import { runDev } from "./dev.ts";

test("dev rejects a cluster of an older format before it writes anything", async () => {
  const directory = mkdtempSync(join(tmpdir(), "althing-dev-"));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  await writeProfile(
    directory,
    profileOf(planCluster({ directory, nodes: 1, port: 7400, consensus: "raft" }, undefined)),
  );
  mkdirSync(join(directory, "node-1"));
  writeFileSync(join(directory, "node-1", "identity"), JSON.stringify({ format: 2 }));
  const contents = () => [readdirSync(directory, { recursive: true }), readFileSync(join(directory, DEV_PROFILE_FILE))];
  const before = contents();
  const startsNoNode = (): never => expect.unreachable("a node was started");
  const options = { dir: directory, port: 17_400 };
  await expect(runDev({} as CommandContext, options, startsNoNode)).rejects.toMatchObject({ code: "DATA_OLDER" });
  expect(contents()).toEqual(before);
});

test("dev does not replace a file of AWS credentials", async () => {
  const dir = mkdtempSync(join(tmpdir(), "althing-dev-"));
  onTestFinished(() => rmSync(dir, { recursive: true }));
  writeFileSync(join(dir, "credentials"), "[default]\naws_access_key_id = AKIA\naws_secret_access_key = secret\n");
  const startsNoNode = (): never => expect.unreachable("a node was started");
  await expect(runDev({} as CommandContext, { dir, port: 17_400 }, startsNoNode)).rejects.toThrow("credentials");
  expect(readdirSync(dir)).toEqual(["credentials"]);
});

test("dev does not replace the certificate of another CA", async () => {
  const [dir, state] = [mkdtempSync(join(tmpdir(), "althing-dev-")), mkdtempSync(join(tmpdir(), "althing-state-"))];
  vi.stubEnv("XDG_STATE_HOME", state);
  onTestFinished(() => {
    vi.unstubAllEnvs();
    for (const directory of [dir, state]) rmSync(directory, { recursive: true });
  });
  new ClusterDirectory(dir).addAuthority([]);
  const contents = () => [readdirSync(dir), readFileSync(join(dir, "ca.crt"), "utf8")];
  const before = contents();
  const startsNoNode = (): never => expect.unreachable("a node was started");
  await expect(runDev({} as CommandContext, { dir, port: 17_400 }, startsNoNode)).rejects.toThrow("another CA");
  expect(contents()).toEqual(before);
});
