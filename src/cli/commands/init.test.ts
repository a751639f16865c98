import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import type { CommandContext } from "../context.ts";
import { init } from "./init.ts";

let parent: string;
let dir: string;

beforeEach(() => {
  parent = mkdtempSync(join(tmpdir(), "althing-init-"));
  dir = join(parent, "cluster");
  writeFileSync(join(parent, "password"), "a long enough password\n", { mode: 0o600 });
});

afterEach(() => rmSync(parent, { recursive: true }));

function run(options: { readonly dir?: string; readonly altNames?: readonly string[] } = {}): Promise<void> {
  const ignore = (): void => undefined;
  const context = { output: { record: ignore, line: ignore, note: ignore } } as unknown as CommandContext;
  return init(context, ["10.0.0.1"], { dir, user: "admin", passwordFile: join(parent, "password"), ...options });
}

test("init rejects an existing cluster by any spelling of its path", async () => {
  await run();
  const key = readFileSync(join(dir, "ca.key"), "utf8");
  await expect(run({ dir: `${parent}/missing/../cluster` })).rejects.toThrow("it is not empty");
  expect(readFileSync(join(dir, "ca.key"), "utf8")).toBe(key);
});

test("of two concurrent runs, one creates the cluster and the other changes nothing", async () => {
  const results = await Promise.allSettled([run(), run()]);
  expect(results.filter(({ status }) => status === "rejected")).toMatchObject([{ reason: { exit: "conflict" } }]);
  expect(readdirSync(dir).sort()).toEqual([".gitignore", "ca.crt", "ca.key", "node-1", "profile.json", "users"]);
});

test("init keeps what appears in the directory while it reads the password", async () => {
  const running = run();
  mkdirSync(join(dir, "node-1"), { recursive: true });
  await expect(running).rejects.toThrow("it is not empty");
  expect(readdirSync(dir)).toEqual(["node-1"]);
});

test("a failed run leaves the directory empty", async () => {
  await expect(run({ altNames: ["a b"] })).rejects.toThrow("a b");
  expect(readdirSync(dir)).toEqual([]);
});
