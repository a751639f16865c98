import { spawnSync } from "node:child_process";
import { chmodSync, mkdirSync, mkdtempSync, readdirSync, renameSync, rmSync, statSync, symlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { expect, onTestFinished, test } from "vitest";
import { privateCompileCache } from "./compile-cache.ts";

function temporary(): string {
  const parent = mkdtempSync(join(tmpdir(), "althing-cache-"));
  onTestFinished(() => rmSync(parent, { recursive: true }));
  return parent;
}

test("compile-cache/own-directory a link, or a directory that is open to others, is not used", () => {
  const parent = temporary();
  const directory = privateCompileCache(parent) ?? "";
  expect(statSync(directory).mode & 0o777).toBe(0o700);
  expect(privateCompileCache(parent)).toBe(directory);
  chmodSync(directory, 0o777);
  expect(privateCompileCache(parent)).toBeUndefined();
  chmodSync(directory, 0o700);
  renameSync(directory, join(parent, "moved"));
  symlinkSync(join(parent, "moved"), directory);
  expect(privateCompileCache(parent)).toBeUndefined();
});

test("compile-cache/own-directory the command does not use the cache that all users share", () => {
  const parent = temporary();
  const shared = join(parent, "node-compile-cache");
  mkdirSync(shared);
  const main = fileURLToPath(new URL("../cli/main.ts", import.meta.url));
  expect(spawnSync(process.execPath, [main, "--version"], { env: { TMPDIR: parent } }).status).toBe(0);
  expect(readdirSync(shared)).toEqual([]);
  expect(readdirSync(privateCompileCache(parent) ?? "")).toContainEqual(expect.stringContaining(process.version));
});
