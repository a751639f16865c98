/** Jobs whose command is killed, and is run again. The job itself kills it, so that it happens at a known task. */
// @slow
import { spawn } from "node:child_process";
import { once } from "node:events";
import { appendFile, mkdir, mkdtemp, readdir, readFile, rm, symlink, utimes, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { claimDirectory, machine, markResumable, resumableDirectories } from "./abandoned-directories.ts";
import { WORK } from "./executor-messages.ts";
import { JobJournal } from "./job-journal.ts";
import type { RunJobOptions } from "./job-options.ts";
import { runJobFile } from "./run-job.ts";

/** Each job starts processes, which takes long on a busy machine. */
const SLOW_MS = 180_000;
/** No system has such a process. */
const DEAD = 2 ** 30;

let directory = "";
const path = (name: string): string => join(directory, name);
beforeEach(async () => {
  directory = await mkdtemp(join(tmpdir(), "althing-journal-"));
  for (const name of ["temporary", "outputs"]) await mkdir(path(name));
  vi.stubEnv("TMPDIR", path("temporary"));
});
afterEach(async () => {
  vi.unstubAllEnvs();
  await rm(directory, { recursive: true, force: true, maxRetries: 5 });
});

const program =
  (): string => `import { appendFileSync, readFileSync } from "node:fs"; import { job, lines } from "althing/mapreduce";
  let last;
  function note({ taskKey }) {
    if (taskKey !== last) appendFileSync(${JSON.stringify(path("begun"))}, taskKey + " ");
    last = taskKey;
    if (readFileSync(${JSON.stringify(path("deadly"))}, "utf8") !== taskKey) return;
    for (const pid of [process.ppid, process.pid]) process.kill(pid, "SIGKILL");
  }
  const stage = job({ input: lines(), partitions: 1,
    map(line, emit, context) { note(context); emit(line.split("\\t")[0], 1); },
    reduce(key, values, emit, context) { note(context); emit(key, [...values].length); } });
  export default [stage, stage];`;

const options = (): RunJobOptions => ({
  input: [path("a"), path("b")],
  output: path("outputs/result"),
  executors: 1,
  splitMb: 0.01,
});

/** Runs the command, which is killed by that task. Returns the tasks that it has begun. */
async function runUntil(deadly: string): Promise<string> {
  await writeFile(path("deadly"), deadly);
  await writeFile(path("begun"), "");
  const code = `import { runJobFile } from ${JSON.stringify(import.meta.resolve("./run-job.ts"))};
    await runJobFile(${JSON.stringify(path("job.ts"))}, ${JSON.stringify(options())});`;
  if (deadly === "") await runJobFile(path("job.ts"), options());
  else {
    const command = spawn(process.execPath, ["--input-type=module", "-e", code], { stdio: "inherit" });
    expect(await once(command, "exit")).toEqual([null, "SIGKILL"]);
  }
  return (await readFile(path("begun"), "utf8")).trim();
}

async function prepare(): Promise<void> {
  await writeFile(path("job.ts"), program());
  await writeFile(path("a"), "x\ny\n");
  await writeFile(path("b"), "y\nz\n");
}

async function expectOnly(output: string): Promise<void> {
  expect(await readFile(path("outputs/result/part-00000"), "utf8")).toBe(output);
  expect(await readdir(path("outputs"))).toEqual(["result"]);
  expect((await readdir(path("temporary"))).filter((name) => name.startsWith("althing"))).toEqual([]);
}

test(
  "job-resume/same-job job-journal/single-heir a job that is killed again and again does no finished task twice",
  async () => {
    await prepare();
    expect(await runUntil("0/map-00001")).toBe("0/map-00000 0/map-00001");
    expect(await runUntil("1/reduce-00000")).toBe("0/map-00001 0/reduce-00000 1/map-00000 1/reduce-00000");
    expect(await runUntil("")).toBe("1/reduce-00000");
    await expectOnly("x\t1\ny\t1\nz\t1\n");
  },
  SLOW_MS,
);

test(
  "job-resume/same-job it begins again if its program or its input has changed, or its folder beside the output is gone",
  async () => {
    await prepare();
    const both = "0/map-00000 0/map-00001";
    await runUntil("0/map-00001");
    await appendFile(path("job.ts"), "\n");
    expect(await runUntil("0/map-00001")).toBe(both);
    await rm(path("outputs"), { recursive: true });
    expect(await runUntil("0/map-00001")).toBe(both);
    await writeFile(path("a"), "w\n");
    expect(await runUntil("")).toContain(both);
    await expectOnly("w\t1\ny\t1\nz\t1\n");
  },
  SLOW_MS,
);

/** A folder with a journal, of a process that is gone. */
async function leave(name: string): Promise<JobJournal> {
  await mkdir(path(name));
  await writeFile(join(path(name), ".process"), `${DEAD} ${await machine()}`);
  const journal = new JobJournal(path(name), "output");
  journal.begin({ id: "a", fingerprint: "f" }, []);
  return journal;
}

test("job-journal/single-heir job-journal/write-ahead one of two processes gets a journal, without the line that is not whole", async () => {
  const entry = { type: "master", epoch: 1 } as const;
  await (await leave("job-dead")).logOf(0).append([entry]);
  await appendFile(join(path("job-dead"), WORK, "journal"), '{"type":"entr');
  for (const name of ["one", "two"]) await mkdir(path(name));
  expect(await new JobJournal(path("one"), "another output").takeOver("job-")).toBeUndefined();
  const journals = ["one", "two"].map((name) => new JobJournal(path(name), "output"));
  await Promise.all(journals.map((journal) => journal.takeOver("job-")));
  expect(journals.flatMap((journal) => journal.logOf(0).entries)).toEqual([entry]);
});

test("job-directory/resumable job-journal/not-synced a folder with a journal is kept from other jobs, but not forever", async () => {
  for (const name of ["job-new", "job-old", "job-used"]) await leave(name);
  for (const name of ["job-old", "job-used"]) await utimes(join(path(name), ".kept"), 1, 1);
  markResumable(path("job-used"), "output");
  expect((await resumableDirectories(directory, "job-", "output")).toSorted()).toEqual([
    path("job-new"),
    path("job-used"),
  ]);
  await claimDirectory(path("job-own"), "job-");
  const left = (await readdir(directory)).filter((name) => name.startsWith("job-"));
  expect(left.sort()).toEqual(["job-new", "job-own", "job-used"]);
});

test("job-directory/resumable a link to a mark of ours, which any user can make, does not make a folder ours", async () => {
  for (const name of ["own", "job-foreign"]) await leave(name);
  await rm(path("job-foreign/.kept"));
  await symlink(path("own/.kept"), path("job-foreign/.kept"));
  expect(await resumableDirectories(directory, "job-", "output")).toEqual([]);
});

test("job-directory/own-user a folder of another user, or a link to one of ours, is neither resumed nor removed", async () => {
  await leave("own");
  await symlink(path("own"), path("job-link"));
  expect(await resumableDirectories(directory, "job-", "output")).toEqual([]);
  await mkdir(path("job-foreign"));
  await writeFile(path("job-foreign/.process"), `${DEAD} ${await machine()}`);
  const uid = vi.spyOn(process, "getuid").mockReturnValue(54_321);
  await claimDirectory(path("job-new"), "job-").finally(() => uid.mockRestore());
  const left = (await readdir(directory)).filter((name) => name.startsWith("job-"));
  expect(left.sort()).toEqual(["job-foreign", "job-link", "job-new"]);
});
