import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { snapshotFileContent } from "./snapshot-content.ts";

const older = { code: "DATA_OLDER", details: { next: expect.stringContaining("docs/guide/data-format-2.md") } };

test.each([
  ["ALTBAK01", older],
  ["ALTBAK02", older],
  ["ALTBAK03", { code: "DATA_CORRUPT", message: expect.stringContaining("not a snapshot of Althing") }],
])("snapshotFileContent() names the guide only for a backup of format 2: %s", async (magic, error) => {
  const directory = mkdtempSync(join(tmpdir(), "althing-snapshot-"));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const file = join(directory, "old.snap");
  writeFileSync(file, magic.padEnd(1_024, "\0"));
  await expect(snapshotFileContent(file)).rejects.toMatchObject(error);
});
