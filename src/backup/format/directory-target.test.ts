import { execFileSync } from "node:child_process";
import { closeSync, mkdtempSync, openSync, rmSync } from "node:fs";
import { stat } from "node:fs/promises";
import { tmpdir } from "node:os";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { expect, test } from "vitest";
import { DirectoryTarget } from "./directory-target.ts";

test("directory-target/bounded-threads: a directory that hangs times out, and other files stay usable", async () => {
  const directory = mkdtempSync(path.join(tmpdir(), "althing-target-"));
  const pipe = path.join(directory, "pipe");
  execFileSync("mkfifo", [pipe]); // opening it blocks until there is a writer
  try {
    const target = new DirectoryTarget(directory, undefined, 20);
    const reads = await Promise.allSettled(Array.from({ length: 64 }, () => target.get("pipe")));
    for (const read of reads) expect(read).toMatchObject({ reason: { code: "TIMEOUT" } });
    expect(await Promise.race([stat(directory), sleep(30_000, "blocked", { ref: false })])).not.toBe("blocked");
  } finally {
    const writer = openSync(pipe, "r+");
    rmSync(directory, { recursive: true });
    closeSync(writer);
  }
  expect(await new DirectoryTarget(directory).get("pipe")).toBeUndefined();
});
