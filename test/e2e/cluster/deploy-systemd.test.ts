/** systemd's own checks of `deploy/systemd`. Only with ALTHING_LONG=1. */
import { spawnSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { root } from "../../../scripts/lib/repository.ts";
import { describeWithNeeds } from "../lib/faults/needs.ts";

const analyze = (...args: readonly string[]) => spawnSync("systemd-analyze", args, { encoding: "utf8" });

describeWithNeeds("deploy/systemd", [{ name: "systemd", isMet: () => analyze("--version").status === 0 }], () => {
  test.for([
    { files: ["althing.service"], exposureMax: 18 },
    { files: ["althing.service", "jobs.conf"], exposureMax: 35 },
  ])("$files is valid and hardened", ({ files, exposureMax }) => {
    const directory = mkdtempSync(join(tmpdir(), "althing-unit-"));
    onTestFinished(() => rmSync(directory, { recursive: true }));
    const unit = join(directory, "althing.service");
    const text = files.map((name) => readFileSync(join(root, "deploy/systemd", name), "utf8")).join("");
    writeFileSync(unit, text.replace("/opt/althing/node_modules/.bin/althing", join(root, "bin/althing.js")));
    expect(analyze("verify", unit)).toMatchObject({ status: 0, stderr: "" });
    expect(analyze("security", "--offline=true", `--threshold=${exposureMax}`, unit)).toMatchObject({ status: 0 });
  });
});
