/** `althing fs` against a real protocol server over an object store in memory. */
// @slow
import { spawn } from "node:child_process";
import { once } from "node:events";
import {
  link,
  mkdir,
  mkdtemp,
  open,
  readdir,
  readFile,
  readlink,
  rm,
  stat,
  symlink,
  writeFile,
} from "node:fs/promises";
import os from "node:os";
import path from "node:path";
import { afterEach, beforeEach, describe, expect, test, vi } from "vitest";
import { diskFull, FileWorld, type PacedContents } from "../../fs/testing/file-world.ts";
import { memoryEtcd } from "../../protocols/testing/memory-etcd.ts";
import { type MemoryKeyspace, memoryKeyspace } from "../../protocols/testing/memory-keyspace.ts";
import type { ProtocolServer } from "../../server/protocol-server.ts";
import { openTestServer } from "../../server/testing/test-server.ts";
import { CLI, type CliResult, jsonLines, runCli } from "../testing/run-cli.ts";
import { runInProcess } from "../testing/run-in-process.ts";

let keyspace: MemoryKeyspace;
let world: FileWorld;
let contents: PacedContents;
let server: ProtocolServer;
let folder: string;

const run = (...args: readonly string[]): Promise<CliResult> =>
  runInProcess(["fs", ...args, "--endpoints", server.address]);
const ok = async (...args: readonly string[]): Promise<string> => {
  const { code, stdout, stderr } = await run(...args);
  expect([code, stderr]).toEqual([0, ""]);
  return stdout;
};
const at = (...names: readonly string[]): string => path.join(folder, ...names);

beforeEach(async () => {
  keyspace = memoryKeyspace();
  world = new FileWorld();
  ({ contents } = world);
  folder = await mkdtemp(path.join(os.tmpdir(), "althing-fs-"));
  server = await openTestServer({
    coordination: memoryEtcd(),
    keyspace,
    objects: world.objects,
  });
  await ok("mkdir", "box");
});

afterEach(async () => {
  await server.close({ graceMs: 0 });
  await keyspace.close();
  world.close();
  await rm(folder, { recursive: true, force: true });
});

test.each(["put - box/a", "append box/a"])(
  "%s does not take a directory on stdin for empty input",
  { timeout: 60_000 },
  async (command) => {
    await ok("append", "box/a", "old");
    await using directory = await open(folder);
    const args = [CLI, "fs", ...command.split(" "), "--endpoints", server.address];
    const child = spawn(process.execPath, args, { stdio: [directory.fd, "ignore", "pipe"] });
    let stderr = "";
    child.stderr?.on("data", (chunk: Buffer) => (stderr += chunk.toString()));
    await once(child, "close");
    expect([child.exitCode, await ok("cat", "box/a")]).toEqual([1, "old"]);
    expect(stderr).toContain("Cannot read stdin: it is a directory");
  },
);

test("a file goes in, is listed and described, moves, and comes back", async () => {
  await writeFile(at("cat.txt"), "meow\n");
  expect(await ok("put", at("cat.txt"), "box")).toMatch(/^stored 1 file, 5 B in /);
  expect(await ok("cat", "box/cat.txt")).toBe("meow\n");
  expect(await ok("append", "box/cat.txt", "purr")).toBe("appended 4 B to box/cat.txt at 5\n");
  expect(await ok("cp", "box/cat.txt", "box/old/")).toBe("copied box/cat.txt to box/old/cat.txt\n");
  expect(await ok("mv", "box/old/", "box/2024/")).toBe("moved box/old/ to box/2024/\n");
  expect((await ok("ls", "box")).split("\n").map((line) => line.trim().split(/\s+/).at(-1))).toEqual([
    "NAME",
    "2024/",
    "cat.txt",
    "",
  ]);
  expect(await ok("stat", "box/cat.txt")).toMatch(
    /^path {6}box\/cat.txt\nsize {6}9 B .*on nodes {2}inline in the metadata\n$/s,
  );
  expect(await ok("du")).toMatch(/18 B +2 +box\n$/);
  expect(await ok("get", "box/2024/cat.txt", at("back"))).toMatch(/^fetched 1 file/);
  expect(await readFile(at("back"), "utf8")).toBe("meow\npurr");
  expect(await ok("rm", "box/cat.txt")).toBe("removed box/cat.txt\n");
  expect(await ok("rm", "-r", "box")).toBe("removed box, 1 files\n");
  expect(await ok("ls")).toMatch(/^BUCKET +CREATED \(UTC\)\n$/);
});

describe("mv between buckets", () => {
  /** Moves box/in/, while another client writes a file just after the first copy. */
  async function moveWhileWriting(key: string): Promise<CliResult> {
    await ok("mkdir", "other");
    await ok("append", "box/in/a", "old");
    const { objects } = world;
    const copy = objects.copy.bind(objects);
    vi.spyOn(objects, "copy").mockImplementationOnce(async (...args) => {
      const result = await copy(...args);
      await objects.append({ bucket: "box", key }, { type: "inline", bytes: new TextEncoder().encode("new") });
      return result;
    });
    return await run("mv", "box/in/", "other/out/");
  }

  test("leaves a file that is added meanwhile", async () => {
    expect((await moveWhileWriting("in/b")).code).toBe(0);
    expect(await ok("cat", "other/out/a", "box/in/b")).toBe("oldnew");
    expect((await run("stat", "box/in/a")).code).not.toBe(0);
  });

  test("leaves a file that is changed just before its removal", async () => {
    await ok("mkdir", "other");
    await ok("append", "box/a", "old");
    const { objects } = world;
    const remove = objects.delete.bind(objects);
    vi.spyOn(objects, "delete").mockImplementationOnce(async (...args) => {
      await objects.append({ bucket: "box", key: "a" }, { type: "inline", bytes: new TextEncoder().encode("new") });
      return await remove(...args);
    });
    expect((await run("mv", "box/a", "other/a")).stderr).toContain("it was changed");
    expect(await ok("cat", "box/a")).toBe("oldnew");
  });

  test("leaves a file that is changed meanwhile, and fails", async () => {
    expect((await moveWhileWriting("in/a")).stderr).toContain("Cannot move box/in/a: it was changed");
    expect(await ok("cat", "box/in/a")).toBe("oldnew");
    await ok("mv", "--force", "box/in/", "other/out/");
    expect(await ok("cat", "other/out/a")).toBe("oldnew");
    expect((await run("mv", "box/in/", "other/out/")).stderr).toContain("there is no such folder");
  });
});

test("cp -r and mv take a created folder to the root of a bucket, and cp -r rejects its own subfolder", async () => {
  await ok("mkdir", "other");
  await ok("mkdir", "box/in");
  await ok("append", "box/in/a", "x");
  expect((await run("cp", "-r", "box/in/", "box/in/sub/")).stderr).toContain("into itself");
  expect((await run("cp", "-r", "box/in", "box/")).stderr).toContain("onto itself");
  expect((await run("cp", "box/in/a", "box/in/")).stderr).toContain("onto itself");
  await ok("cp", "-r", "box/in/", "box/");
  await ok("mv", "box/in/", "other");
  expect(await ok("cat", "box/a", "other/a")).toBe("xx");
  expect(await ok("du", "box")).toMatch(/1 B +1 +box\n$/);
});

test("cp -r rejects a copy to a parent folder that would overwrite its own source", async () => {
  await ok("append", "box/a/b/x", "outer");
  await ok("append", "box/a/b/b/x", "inner");
  expect((await run("cp", "-r", "box/a/b/", "box/a/")).stderr).toContain("box/a/b/b/ would be copied into the source");
  expect(await ok("cat", "box/a/b/x")).toBe("outer");
  expect((await run("stat", "box/a/x")).code).not.toBe(0);
  await ok("snapshot", "box/a/b/", "monday");
  await ok("cp", "-r", "box/a/b/.snapshot/monday/", "box/a/");
  expect(await ok("cat", "box/a/x", "box/a/b/x")).toBe("outerinner");
});

test("mv between buckets merges created folders, and replaces no file", async () => {
  for (const name of ["other", "other/out", "other/out/sub", "box/in", "box/in/sub"]) await ok("mkdir", name);
  await ok("append", "box/in/sub/a", "x");
  await ok("mv", "box/in/", "other/out/");
  expect(await ok("cat", "other/out/sub/a")).toBe("x");
  expect(await ok("du", "box")).toMatch(/0 B +0 +box\n$/);
  await ok("append", "box/in/sub/a", "y");
  expect((await run("mv", "box/in/", "other/out/")).code).toBe(5);
  expect(await ok("cat", "other/out/sub/a", "box/in/sub/a")).toBe("xy");
});

test("put and get reject a device, which they would take for an empty file or replace", async () => {
  await symlink("/dev/zero", at("device"));
  await ok("append", "box/a", "x");
  expect((await run("put", at("device"), "box/a")).stderr).toContain("it is not a regular file");
  expect((await run("put", "/proc/version", "box/a")).code).not.toBe(0); // its size is 0 too
  expect((await run("get", "box/a", at("device"))).stderr).toContain("it is not a regular file");
  expect([await ok("cat", "box/a"), await readlink(at("device"))]).toEqual(["x", "/dev/zero"]);
});

test("get does not replace a link to a file descriptor, as /dev/stdout is when it is redirected to a file", async () => {
  await using redirected = await open(at("out"), "w");
  await symlink(`/dev/fd/${redirected.fd}`, at("stdout"));
  await ok("append", "box/a", "x");
  expect((await run("get", "box/a", at("stdout"))).stderr).toContain("it is not a regular file");
  expect(await readlink(at("stdout"))).toBe(`/dev/fd/${redirected.fd}`);
});

test("put rejects two files with one destination, and continues after a directory that it cannot read", async () => {
  await mkdir(at("tree"));
  await mkdir(Buffer.concat([Buffer.from(at("tree", "a")), Buffer.of(0xff)])); // not UTF-8
  for (const name of ["b", "c"]) await writeFile(at("tree", name), name);
  expect(await run("put", at("tree", "b"), at("tree", "c"), "box/both")).toMatchObject({ code: 2 });
  expect(await run("cat", "box/both")).toMatchObject({ code: 4 });
  expect(await run("put", "-r", at("tree"), "box")).toMatchObject({ code: 1 });
  expect(await ok("ls", "box/tree/")).toMatch(/ b\n.* c\n$/);
});

test("put and append store no data under the name of a folder, and get reports such data", async () => {
  expect(await run("append", "box/backups/", "x")).toMatchObject({ code: 2 });
  expect(await runCli(["fs", "put", "-", "box/backups/", "--endpoints", server.address], { input: "x" })).toMatchObject(
    {
      code: 2,
      stderr: expect.stringContaining("add a file name"),
    },
  );
  await world.objects.append({ bucket: "box", key: "backups/" }, { type: "inline", bytes: Buffer.from("tar") });
  await ok("append", "box/backups/a", "a");
  expect(await run("get", "box/backups/", at("out"))).toMatchObject({ code: 2 });
  expect((await run("get", "-r", "box/none/", "")).stderr).toContain("to an empty path");
  expect(await run("get", "-r", "box/backups/", at("out"))).toMatchObject({
    code: 1,
    stderr: expect.stringContaining("Cannot fetch box/backups/: it has data"),
  });
  expect([await readdir(at("out")), await ok("cat", "box/backups/")]).toEqual([["a"], "tar"]);
});

describe("two sources with a common name", () => {
  const collides = { code: 1, stderr: expect.stringContaining("it would replace the copy of") };

  beforeEach(async () => {
    for (const side of ["a", "b"]) {
      await mkdir(at(side, "site"), { recursive: true });
      for (const name of ["x", side]) await writeFile(at(side, "site", name), side);
    }
  });

  test("put merges them, and keeps the first file", async () => {
    expect(await run("put", "-r", at("a", "site"), at("b", "site"), "box")).toMatchObject(collides);
    expect(await run("put", "-r", `${at("a")}/`, at("b", "site"), "box")).toMatchObject(collides);
    expect(await ok("cat", "box/site/x", "box/site/a", "box/site/b")).toBe("aab");
    expect(await run("put", "-r", at("a", "site", "x"), `${at("b", "site")}/`, "box")).toMatchObject(collides);
    expect(await ok("cat", "box/x")).toBe("a");
    await ok("put", "-r", at("a"), at("a"), "box");
    const args = ["fs", "put", "-", "-", "box/x", "--endpoints", server.address];
    expect([(await runCli(args, { input: "new" })).code, await ok("cat", "box/x")]).toEqual([2, "a"]);
  });

  test.each([
    ["box/a/site/x box/b/site/x", "x"],
    ["-r box/a/site box/b/site", "site/x"],
    ["-r box/a/ box/b/site", "site/x"],
  ])("get %s keeps the first file, also when it is repeated", async (sources, file) => {
    await ok("put", "-r", at("a"), at("b"), "box");
    for (const _ of [1, 2]) {
      expect(await run("get", ...sources.split(" "), `${at("out")}/`)).toMatchObject(collides);
      expect(await readFile(at("out", file), "utf8")).toBe("a");
    }
    await ok("get", "box/a/site/x", "box/a/site/x", at("out"));
  });
});

test("download/atomic-rename: get syncs a file before it replaces another", async () => {
  await ok("append", "box/a", "new");
  await writeFile(at("a"), "old");
  await using handle = await open(at("a"));
  const seen: string[] = [];
  using _ = vi.spyOn(Object.getPrototypeOf(handle) as typeof handle, "sync").mockImplementation(async () => {
    seen.push(await readFile(at("a"), "utf8"));
  });
  await ok("get", "box/a", at("a"));
  expect(seen).toEqual(["old"]);
});

test.each([0o400, 0o750])("download/keeps-mode: get replaces a file with the mode %i", async (mode) => {
  await ok("append", "box/secret", "new");
  await writeFile(at("secret"), "old", { mode });
  await ok("get", "box/secret", at("secret"));
  expect([await readFile(at("secret"), "utf8"), (await stat(at("secret"))).mode & 0o777]).toEqual(["new", mode]);
});

test("rm and cp need -r for a folder with files", async () => {
  await ok("mkdir", "box/d");
  await ok("append", "box/d/a", "a");
  expect([(await run("rm", "box/d/")).code, (await run("cp", "box/d/", "box/e/")).code]).toEqual([5, 2]);
  await ok("rm", "box/d/a", "box/d/");
  expect(await run("stat", "box/d/")).toMatchObject({ code: 4 });
});

test("rm -r of a bucket that keeps data does not suggest itself", async () => {
  await ok("append", "box/a", "x");
  await ok("snapshot", "box", "monday");
  expect(await run("rm", "-r", "box")).toMatchObject({ code: 5, stderr: expect.stringContaining("-r leaves") });
  expect(await ok("cat", "box/a")).toBe("x");
});

test("rm -r and trash empty affect no name that only begins with their path", async () => {
  await ok("trash", "keep", "box", "1");
  for (const name of ["report", "report-final", "logs/a", "logs-keep/b"]) await ok("append", `box/${name}`, "x");
  expect(await ok("rm", "-r", "box/report")).toBe("removed box/report, 1 files\n");
  expect((await run("rm", "-r", "box")).stderr).toContain("its trash is not empty; nothing was changed");
  expect(await ok("rm", "-r", "box/")).toBe("removed box/, 3 files\n");
  expect(await run("trash", "empty", "box/logs")).toMatchObject({ code: 4 });
  for (const path of ["box/report", "box/logs/"])
    expect(await ok("trash", "empty", path)).toBe("permanently deleted 1 files\n");
  expect(await ok("trash", "list", "box")).toMatch(/ box\/logs-keep\/b\n.* box\/report-final\n$/);
});

test("get -r writes neither through a link to a directory, nor beside a directory with a file's name", async () => {
  for (const name of ["d/sub/f", "d/taken"]) await ok("append", `box/${name}`, "new");
  for (const name of ["outside", "into/taken"]) await mkdir(at(name), { recursive: true });
  await symlink(at("outside"), at("into/sub"));
  expect(await run("get", "-r", "box/d/", at("into"))).toMatchObject({ code: 1 });
  expect([await readdir(at("outside")), (await readdir(at("into"))).sort()]).toEqual([[], ["sub", "taken"]]);
});

test("a move between buckets that fails says what it has done", async () => {
  await ok("mkdir", "second");
  await ok("append", "box/a", "x");
  await ok("snapshot", "box", "monday");
  expect((await run("mv", "box/.snapshot/monday/a", "second/a")).stderr).toContain(
    "1 file copied and 0 of them removed",
  );
});

describe("a folder", () => {
  beforeEach(async () => {
    await mkdir(at("site", "img"), { recursive: true });
    await writeFile(at("site", "index.html"), "<p>hi");
    await writeFile(at("site", "img", "a.png"), "png");
    await writeFile(at("site", "large"), Buffer.alloc(20 * 1024 * 1024, "x"));
  });

  test("goes in and out whole, and what is there already is not sent again", async () => {
    expect(await run("put", at("site"), "box")).toMatchObject({ code: 2, stderr: expect.stringContaining("add -r") });
    expect(await ok("put", "-r", at("site"), "box")).toMatch(/^stored 3 files, 20 MiB in [^;]*\n$/);
    expect(await ok("put", "-r", `${at("site")}/`, "box/site/")).toMatch(
      /^stored 3 files, 20 MiB in .*; 3 unchanged\n$/,
    );
    await ok("get", "-r", "box/site", at("."));
    expect(await ok("get", "-r", "box/site", at("copy"))).toMatch(/^fetched 3 files/);
    expect((await readdir(at("copy"), { recursive: true })).sort()).toEqual([
      "img",
      "img/a.png",
      "index.html",
      "large",
    ]);
    expect((await readFile(at("copy", "large"))).equals(await readFile(at("site", "large")))).toBe(true);
    expect(jsonLines((await run("stat", "box/site/index.html", "--json")).stdout)).toMatchObject([
      { size: 5, contentType: "text/html; charset=utf-8" },
    ]);
    expect(await ok("stat", "box/site/large")).toMatch(/^on nodes {2}1, 2, 3, 4$/m);
  });

  test("that was interrupted resumes with the parts that are missing, in and out", async () => {
    // Only the last part fails. A count of pieces could fail all three, because they travel at the same time.
    await writeFile(at("site", "large"), Buffer.alloc(20 * 1024 * 1024, "x").fill("y", 19 * 1024 * 1024));
    contents.pace = (piece) => (piece.includes("y".charCodeAt(0)) ? diskFull() : Promise.resolve());
    expect(await run("put", at("site", "large"), "box")).toMatchObject({
      code: 1,
      stderr: expect.stringContaining("the disk is full"),
    });
    let sent = 0;
    contents.pace = (piece) => {
      sent += piece.length;
      return Promise.resolve();
    };
    expect(await ok("put", at("site", "large"), "box")).toMatch(/^stored 1 file, 20 MiB/);
    expect(sent).toBeLessThan(20 * 1024 * 1024);

    let pieces = 0;
    contents.pace = () => (++pieces > 18 ? diskFull() : Promise.resolve());
    expect(await run("get", "box/large", at("out"))).toMatchObject({ code: 1 });
    const partials = (await readdir(folder)).filter((name) => name.endsWith(".part"));
    expect(partials).toHaveLength(1);
    // download/keeps-mode, also while it resumes
    await writeFile(at("out"), "old", { mode: 0o600 });
    contents.pace = diskFull;
    expect(await run("get", "box/large", at("out"))).toMatchObject({ code: 1 });
    expect((await stat(at(partials[0] ?? ""))).mode & 0o777).toBe(0o600);
    sent = 0;
    contents.pace = (piece) => {
      sent += piece.length;
      return Promise.resolve();
    };
    await ok("get", "box/large", at("out"));
    expect(sent).toBeLessThan(20 * 1024 * 1024);
    expect((await readFile(at("out"))).equals(await readFile(at("site", "large")))).toBe(true);
    expect((await readdir(folder)).sort()).toEqual(["out", "site"]);
  });

  test("is complete after short writes to the local disk", async () => {
    await ok("append", "box/log", "its ETag does not verify this text");
    await using handle = await open(at("other"), "w");
    const handles = Object.getPrototypeOf(handle) as { write(...args: [Uint8Array, number, number, number]): unknown };
    const write = Reflect.get(handles, "write");
    using _ = vi.spyOn(handles, "write").mockImplementation(function (this: typeof handles, bytes, from, count, to) {
      return write.call(this, bytes, from, Math.min(count, 5), to);
    });
    await ok("get", "box/log", at("out"));
    expect(await readFile(at("out"), "utf8")).toBe("its ETag does not verify this text");
  });

  test("download/own-partial-file is not written through a link that has the name of the partial file", async () => {
    await writeFile(at("large"), Buffer.alloc(1024 * 1024, "x"));
    await ok("put", at("large"), "box");
    contents.pace = diskFull;
    expect(await run("get", "box/large", at("out"))).toMatchObject({ code: 1 });
    contents.pace = () => Promise.resolve();
    const partial = at((await readdir(folder)).find((name) => name.endsWith(".part")) ?? "missing");
    await writeFile(at("victim"), "unchanged");
    for (const plant of [symlink, link]) {
      await rm(partial, { force: true });
      await plant(at("victim"), partial);
      await ok("get", "box/large", at("out"));
      expect((await readFile(at("victim"), "utf8")).slice(0, 20)).toBe("unchanged");
      expect((await readFile(at("out"))).equals(await readFile(at("large")))).toBe(true);
      await rm(at("out"));
    }
  });

  test("of names that would leave it is not written anywhere else", async () => {
    await ok("append", "box/x/../../evil", "evil");
    await ok("append", "box/x/good", "good");
    expect(await run("get", "-r", "box/x", at("out"))).toMatchObject({
      code: 1,
      stderr: expect.stringMatching(/^error: Cannot fetch box\/x\/..\/..\/evil: its name is not a valid local path/),
    });
    expect(await readdir(folder, { recursive: true })).not.toContain("evil");
    expect(await readFile(at("out", "good"), "utf8")).toBe("good");
  });
});

test("a folder comes back from a snapshot, deleted files from the trash, and quotas say which limit it was", async () => {
  await ok("append", "box/a/one", "1");
  await ok("append", "box/a/two", "2");
  expect(await ok("snapshot", "box/a", "monday")).toBe("created box/a/.snapshot/monday/\n");
  await ok("rm", "-r", "box/a/");
  expect(await ok("snapshot", "box")).toMatch(/box\/a\/\.snapshot\/monday\/\n$/);
  expect(await ok("ls", "box/a/.snapshot/monday/")).toMatch(/ one\n.* two\n$/);
  expect(await ok("cp", "box/a/.snapshot/monday/one", "box/a/")).toMatch(/^copied /);
  expect(await ok("cat", "box/a/one")).toBe("1");
  expect(await run("rm", "box/a/.snapshot/monday/two")).toMatchObject({
    stderr: expect.stringMatching(/snapshots are read-only(?!.*AWS_ACCESS_KEY_ID)/),
  });
  expect(await run("snapshot", "box/a/", "monday")).toMatchObject({ code: 5 });
  expect(await run("rm", "-r", "box")).toMatchObject({ stderr: expect.stringContaining("it has 1 snapshots") });
  await ok("rm", "box/a/one");
  await ok("snapshot", "box/a/", "monday", "--delete");

  expect((await run("trash", "keep", "box", "36501")).stderr).toContain("at most 36500 days");
  expect(await ok("trash", "keep", "box", "1")).toBe("box: deleted files can be restored for 1 day\n");
  await ok("append", "box/a/one", "1");
  await ok("append", "box/a/two", "two");
  await ok("rm", "-r", "box/a/");
  expect(await ok("trash", "list", "box/a/")).toMatch(/ box\/a\/one\n.* box\/a\/two\n$/);
  expect(await ok("trash", "restore", "box/a/two")).toBe("restored box/a/two\n");
  expect(await ok("cat", "box/a/two")).toBe("two");
  await ok("append", "box/a/one", "new");
  expect(await ok("trash", "restore", "-r", "box")).toMatch(
    /^restored 0 files of box; skipped 1 that have a newer file/,
  );
  expect(await ok("trash", "restore", "-rf", "box/a")).toBe("restored 1 files of box/a/\n");
  expect(await run("trash", "restore", "-rf", "box/a")).toMatchObject({
    stdout: expect.stringMatching(/^restored 0 files of box\/a\/; skipped 1 /),
    stderr: "skipped box/a/one; without -r, -f replaces it in any case\n",
  });
  expect(await ok("cat", "box/a/one")).toBe("1");
  expect(await ok("trash", "empty", "box")).toBe("permanently deleted 1 files\n");
  expect(await ok("trash", "keep", "box", "none")).toBe("box: the trash is disabled\n");

  expect(await ok("quota", "box/a", "--files", "2")).toBe("box/a/: 4 B used, limit none\n        2 files, limit 2\n");
  expect(await run("append", "box/a/b/c", "1")).toMatchObject({
    stderr: expect.stringMatching(/the quota of the folder a\/ is 2 objects, and 2 are there.*--files COUNT/),
  });
  expect(await ok("quota", "box")).toMatch(/QUOTA OF\n +2 +box\/a\/\n$/);
});

test("object-lock enables the lock only when configured to, and an append adds a version to a locked file", async () => {
  await ok("mkdir", "vault");
  expect(await run("object-lock", "vault", "--compliance", "1")).toMatchObject({ code: 2 });
  expect(await ok("object-lock", "vault")).toBe("vault: object lock is disabled\n");
  expect(await ok("object-lock", "vault", "--enable", "--governance", "30")).toBe(
    "vault: new files are retained for 30 days in governance mode\n",
  );
  await ok("append", "vault/a", "1");
  await ok("append", "vault/a", "2");
  expect(await ok("cat", "vault/a")).toBe("12");
  expect(await ok("du", "vault")).toMatch(/3 B +2 +vault/);
});

test("erasure rejects a layout with the reason, and changes nothing", async () => {
  expect(await run("erasure", "box", "four")).toMatchObject({ code: 2, stderr: expect.stringContaining("like 4+2") });
  expect((await run("erasure", "box", "13+2")).stderr).toContain("a layout has 2 to 12 data shards");
  expect((await run("erasure", "box", "4+2")).stderr).toContain("nothing was changed; add nodes");
  expect(await ok("erasure", "box")).toBe("box: replicated\n");
});

test("errors say what to do next, and have their exit codes", async () => {
  expect(await run("cat", "box/none")).toMatchObject({ code: 4, stderr: expect.stringContaining("fs ls BUCKET") });
  expect(await run("cat", "none/none")).toMatchObject({ code: 4, stderr: expect.stringContaining("fs mkdir BUCKET") });
  expect(await run("mkdir", "box")).toMatchObject({ code: 5 });
  await ok("append", "box/a", "12345");
  expect(await run("rm", "box")).toMatchObject({ code: 5, stderr: expect.stringContaining("fs rm -r BUCKET") });
  expect(JSON.parse(await ok("doctor", "--json"))).toMatchObject({ healthy: true, problems: [] });
  expect(await ok("quota", "box", "--bytes", "6")).toBe("box: 5 B used, limit 6 B\n     1 files, limit none\n");
  expect(await run("append", "box/a", "123")).toMatchObject({
    code: 1,
    stderr: expect.stringContaining("fs quota PATH"),
  });
  await ok("quota", "box", "--files", "9");
  expect(await ok("quota", "box", "--bytes", "none", "--files", "none")).toMatch(/used, limit none\n.* limit none\n$/);
  expect(await run("put", at("none"), "box")).toMatchObject({ code: 4 });
  expect(await run("put", at("none"))).toMatchObject({ code: 2 });
  expect(await runInProcess(["fs", "ls", "--endpoints", "127.0.0.1:1"])).toMatchObject({
    code: 7,
    stderr: expect.stringContaining("starts a local cluster"),
  });
});
