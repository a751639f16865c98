import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { requireNoOtherUse } from "./foreign-directory.ts";

test.each(["jobs/work", "jobs/runs"])("foreign-directory/rejected: a new node does not take over %s", (name) => {
  const dir = mkdtempSync(join(tmpdir(), "althing-foreign-"));
  onTestFinished(() => rmSync(dir, { recursive: true }));
  mkdirSync(join(dir, name), { recursive: true });
  expect(() => requireNoOtherUse(dir)).not.toThrow();
  writeFileSync(join(dir, name, "notes"), "");
  expect(() => requireNoOtherUse(dir)).toThrow(`it has files in ${name}`);
  writeFileSync(join(dir, "identity"), "{}");
  expect(() => requireNoOtherUse(dir)).not.toThrow();
});
