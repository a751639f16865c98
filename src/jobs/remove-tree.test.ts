import { chmodSync, existsSync, mkdirSync, readdirSync, renameSync, symlinkSync, writeFileSync } from "node:fs";
import files from "node:fs/promises";
import { syncBuiltinESMExports } from "node:module";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { afterAll, expect, test, vi } from "vitest";
import { removeTree } from "./remove-tree.ts";

const folder = await files.mkdtemp(join(tmpdir(), "althing-remove-"));
afterAll(() => files.rm(folder, { recursive: true, force: true }));

function directoryWithFile(path: string): string {
  mkdirSync(join(folder, path), { recursive: true });
  writeFileSync(join(folder, path, "file"), "");
  return join(folder, path);
}

test("removes directories without permissions, names that are not UTF-8, and links but not their targets", async () => {
  const [kept, locked] = [directoryWithFile("kept"), directoryWithFile("tree/locked")];
  symlinkSync(kept, join(locked, "link"));
  mkdirSync(Buffer.concat([Buffer.from(`${locked}/`), Buffer.of(0xff)]));
  chmodSync(locked, 0);
  expect(await removeTree(join(folder, "tree"))).toBe(true);
  expect([existsSync(join(folder, "tree")), readdirSync(kept)]).toEqual([false, ["file"]]);
  expect(await removeTree(join(folder, "tree"))).toBe(true);
});

test("removes a tree of any depth", async () => {
  const deepest = directoryWithFile(`deep${"/d".repeat(800)}`);
  for (let path = deepest; path !== folder; path = dirname(path)) chmodSync(path, 0);
  expect(await removeTree(join(folder, "deep"))).toBe(true);
  expect(existsSync(join(folder, "deep"))).toBe(false);
});

test("remove-tree/no-links a directory that becomes a link after it was listed does not lead elsewhere", async () => {
  const [data, own] = [directoryWithFile("data"), directoryWithFile("own")];
  const spy = vi.spyOn(files, "readdir").mockImplementation((path) => {
    spy.mockRestore();
    syncBuiltinESMExports();
    const names = readdirSync(path, { encoding: "buffer" });
    renameSync(own, join(folder, "moved"));
    symlinkSync(data, own);
    return Promise.resolve(names as never); // the mock has the type of the last overload
  });
  syncBuiltinESMExports();
  await removeTree(own);
  expect([readdirSync(data), readdirSync(join(folder, "moved"))]).toEqual([["file"], []]);
});
