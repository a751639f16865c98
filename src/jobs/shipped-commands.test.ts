import { mkdir, mkdtemp, readdir, rm, stat, utimes, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test, vi } from "vitest";
import { packCommands } from "./shipped-commands.ts";
import { hashOf, unpackProgram } from "./shipped-program.ts";

test("programs travel with the files that they name and with those that are added, and with no others", async () => {
  const root = await mkdtemp(join(tmpdir(), "althing-commands-"));
  onTestFinished(() => rm(root, { recursive: true, force: true }));
  const [directory, node] = [join(root, "user"), join(root, "node")];
  await mkdir(join(directory, "lib"), { recursive: true });
  for (const name of ["map.py", "stop words", "sum.awk", "lib/a.py", "secret", "../outside"])
    await writeFile(join(directory, name), name, { mode: 0o700 });
  const commands = { mapper: `./map.py --stop="stop words"`, reducer: "/bin/sh -c 'awk -f sum.awk|cat'", directory };
  const packed = packCommands({ ...commands, files: ["lib"] });
  const text = "text" in packed ? packed.text : expect.unreachable(packed.unshippable);
  expect(unpackProgram(text, hashOf(text), node)).toEqual({ ...commands, directory: node });
  const names = await readdir(node, { recursive: true });
  expect(names.sort()).toEqual(["lib", "lib/a.py", "map.py", "stop words", "sum.awk"]);
  expect((await stat(join(node, "map.py"))).mode & 0o100).toBe(0o100);
  expect(packCommands({ ...commands, combiner: "../outside" })).toEqual({
    unshippable: "it needs ../outside, which is outside this directory",
  });
  const absolute = { ...commands, combiner: join(root, "outside") };
  const before = packCommands(absolute);
  await utimes(absolute.combiner, 1, 1);
  expect(packCommands(absolute), "job-resume/same-job").not.toEqual(before);
  expect(() => packCommands({ ...commands, files: ["missing"] })).toThrow("Cannot send missing");
  expect(() => packCommands({ ...commands, files: [""] })).toThrow("Cannot send an empty path");
});

test.each([
  ["./my\\ map", "my map"],
  [`"./it's"`, "it's"],
  ["installed --fast", "bin/installed"],
])("job-resume/same-job: the mapper %s is another program when its file has changed", async (mapper, name) => {
  const directory = await mkdtemp(join(tmpdir(), "althing-commands-"));
  vi.stubEnv("PATH", join(directory, "bin"));
  onTestFinished(async () => {
    vi.unstubAllEnvs();
    await rm(directory, { recursive: true, force: true });
  });
  await mkdir(join(directory, "bin"));
  await writeFile(join(directory, name), "old");
  await utimes(join(directory, name), 1, 1);
  const before = packCommands({ mapper, reducer: undefined, directory });
  await writeFile(join(directory, name), "new");
  expect(packCommands({ mapper, reducer: undefined, directory })).not.toEqual(before);
});

test("job-program/own-directory a submitted file name cannot leave the job's directory", async () => {
  const root = await mkdtemp(join(tmpdir(), "althing-commands-"));
  onTestFinished(() => rm(root, { recursive: true, force: true }));
  for (const name of ["../identity", "a/../../job-2/x"]) {
    const text = JSON.stringify({ commands: { mapper: "cat" }, files: [{ name, mode: 0o600, base64: "" }] });
    expect(() => unpackProgram(text, hashOf(text), join(root, "job"))).toThrow("outside its directory");
  }
  expect(await readdir(root, { recursive: true })).toEqual(["job"]);
});

test("a program with too many JSON values is rejected before it is parsed", () => {
  const text = "[{},".repeat(400_000);
  expect(() => unpackProgram(text, hashOf(text), join(tmpdir(), "althing-unused"))).toThrow(
    "too many files and imports",
  );
});

test.each([
  ["more than 32 levels", [`${"a/".repeat(32)}file`]],
  ["more than 2000 directories", Array.from({ length: 1_001 }, (_, i) => `${i}/a/file`)],
])("a program with %s is rejected before a file is written", (reason, names) => {
  const files = names.map((name) => ({ name, mode: 0o600, base64: "" }));
  const text = JSON.stringify({ commands: { mapper: "cat" }, files });
  expect(() => unpackProgram(text, hashOf(text), "/dev/null/unwritable")).toThrow(reason);
});
