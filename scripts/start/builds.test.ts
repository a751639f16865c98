import { cpSync, existsSync, mkdirSync, mkdtempSync, rmSync, statSync, utimesSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { pathToFileURL } from "node:url";
import { expect, onTestFinished, test, vi } from "vitest";
import { makeBuild } from "./build.ts";
import { currentBuild, mainOf } from "./builds.ts";

const build = (root: string): Promise<string> => makeBuild(root, join(root, "scripts/start/main.ts"));

function scratch(): string {
  const directory = mkdtempSync(join(tmpdir(), "althing-start-"));
  onTestFinished(() => rmSync(directory, { recursive: true, force: true }));
  return directory;
}

function clone(): string {
  const root = scratch();
  const files = {
    "package.json": '{ "type": "module" }',
    "package-lock.json": "{}",
    "scripts/lib/bundled-packages.ts": "",
    "scripts/start/build.ts": "",
    "scripts/start/main.ts": 'export const late = () => import("../../src/late.ts");',
    "src/late.ts": "export const value: number = 1, url = import.meta.url;",
  };
  for (const [path, text] of Object.entries(files)) {
    mkdirSync(dirname(join(root, path)), { recursive: true });
    writeFileSync(join(root, path), text);
  }
  return root;
}

test("a module of the build has the URL of its source", async () => {
  const root = clone();
  const { late } = (await import(mainOf(await build(root)))) as { readonly late: () => Promise<object> };
  expect({ ...(await late()) }).toEqual({ value: 1, url: pathToFileURL(join(root, "src/late.ts")).href });
});

test.each([
  ["just written", 0],
  ["old", 60_000],
])("start-build/never-stale after a change that keeps the size and date of a source that was %s", async (_, ageMs) => {
  const root = clone();
  const file = join(root, "src/late.ts");
  await new Promise((resolve) => setTimeout(resolve, 20)); // beyond a tick of the kernel's clock
  using _now = vi.spyOn(Date, "now").mockReturnValue(Date.now() + ageMs);
  expect(currentBuild(root)).toBeUndefined();
  const made = await build(root);
  expect(currentBuild(root)).toBe(made);
  const { atimeMs, mtimeMs } = statSync(file);
  writeFileSync(file, "export const value: number = 2, url = import.meta.url;");
  utimesSync(file, atimeMs / 1_000, mtimeMs / 1_000);
  expect(currentBuild(root)).toBeUndefined();
});

test("start-build/never-stale in a copy of the clone, after an installation, and without a source", async () => {
  const [root, copy] = [clone(), scratch()];
  await build(root);
  cpSync(root, copy, { recursive: true });
  expect(currentBuild(copy)).toBeUndefined();
  writeFileSync(join(root, "package-lock.json"), '{ "packages": {} }');
  expect(currentBuild(root)).toBeUndefined();
  await build(root);
  rmSync(join(root, "src/late.ts"));
  expect(currentBuild(root)).toBeUndefined();
  await expect(build(root)).rejects.toThrow("late.ts");
  expect(currentBuild(root)).toBeUndefined();
});

test("start-build/kept-while-used a new build removes only those that no process uses", async () => {
  const root = clone();
  const [used, unused] = [await build(root), await build(root)];
  rmSync(join(unused, `used-by-${process.pid}`));
  await build(root);
  expect([used, unused].map(existsSync)).toEqual([true, false]);
});
