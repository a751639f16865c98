// @slow
import { type ChildProcess, fork } from "node:child_process";
import { once } from "node:events";
import { mkdir, mkdtemp, readdir, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { expect, onTestFinished, test } from "vitest";
import type { TaskCommand } from "../mapreduce/master/task-messages.ts";
import type { ExecutorReport, LoadCommand } from "./executor-messages.ts";
import { LocalStorage } from "./local-storage.ts";

async function answerTo(executor: ChildProcess, order: LoadCommand | TaskCommand): Promise<ExecutorReport> {
  executor.send(order);
  for (;;) {
    const [message] = (await once(executor, "message")) as readonly unknown[];
    const report = message as ExecutorReport; // our own program sends it
    if (report.type !== "progress") return report;
  }
}

test("executor/exits-with-parent what a function has started ends with the process that started the executor", async () => {
  const directory = await mkdtemp(join(tmpdir(), "althing-executor-"));
  const program = join(directory, "starts.mjs");
  // It keeps the executor's output open, so that is closed when it has ended too.
  const code = `import { spawn } from "node:child_process";
    spawn("sleep", ["60"], { stdio: ["ignore", "inherit", "ignore"] }).on("spawn", () => console.log("started"));
    await new Promise(() => setInterval(() => undefined, 1_000));`;
  await writeFile(program, code);
  const file = fileURLToPath(new URL("./job-executor.ts", import.meta.url));
  const executor = fork(file, [], {
    detached: true,
    serialization: "advanced",
    stdio: ["ignore", "pipe", "ignore", "ipc"],
  });
  const { pid = 0 } = executor;
  try {
    const output = executor.stdout ?? expect.unreachable("it has a pipe");
    const closed = once(output, "close");
    const order: LoadCommand = { type: "load", program, directory, access: { urls: [] }, packs: false };
    executor.send(order);
    const [text] = (await once(output, "data")) as readonly unknown[];
    expect(String(text)).toBe("started\n");
    executor.disconnect();
    await closed;
  } finally {
    try {
      process.kill(-pid, "SIGKILL");
    } catch {
      // all have ended
    }
    await rm(directory, { recursive: true, force: true });
  }
});

test("executor/no-leftover-files with a node, an attempt leaves nothing but the runs that the node keeps", async () => {
  const directory = await mkdtemp(join(tmpdir(), "althing-executor-"));
  const program = join(directory, "count.mjs");
  const code = `import { job, lines, sum } from "althing/mapreduce";
    const map = (line, emit) => { if (line === "bad") throw new Error("no"); emit(line, 1); };
    export default job({ input: lines(), map, reduce: sum() });`;
  await writeFile(program, code);
  const own = join(directory, "executor-0");
  await mkdir(own);
  const executor = fork(fileURLToPath(new URL("./job-executor.ts", import.meta.url)), [], {
    cwd: own,
    detached: true,
    serialization: "advanced",
    stdio: ["ignore", "ignore", "inherit", "ipc"],
  });
  try {
    const runs = join(directory, "runs");
    const runStorage = { job: "a", node: "1", directory: runs, url: "http://127.0.0.1:1", reserveBytes: 1 };
    await answerTo(executor, { type: "load", program, directory, access: { urls: [] }, packs: false, runStorage });
    const before = await readdir(directory);
    const mapOf = async (attempt: string, text: string): Promise<ExecutorReport> => {
      const path = join(directory, "input.txt");
      await writeFile(path, text);
      const [file = expect.unreachable("it was just written")] = await new LocalStorage().list(path);
      const common = {
        stage: 0,
        taskKey: "0/map-00000",
        params: {},
        memoryBytes: 1_000,
        sideFiles: {},
        compress: false,
      };
      const output = { type: "local", path: join(directory, "output") } as const;
      const splits = [{ input: 0, type: "local", file, start: 0, end: undefined }] as const;
      const partitioning = { type: "job", count: 2 } as const;
      return await answerTo(executor, {
        type: "map",
        ...common,
        attempt,
        output,
        runsAt: "node",
        splits,
        partitioning,
      });
    };
    expect(await mapOf("map-00000.0.1.0", "a\nb\n")).toMatchObject({ type: "done", output: { stored: ["run-0"] } });
    await expect.poll(() => readdir(own)).toEqual([]);
    expect(await mapOf("map-00000.0.1.1", `${"a\n".repeat(99)}bad\n`)).toMatchObject({ type: "failed" });
    await expect.poll(() => readdir(own)).toEqual([]);
    expect((await readdir(directory)).sort()).toEqual([...before, "input.txt", "runs"].sort());
    expect(await readdir(runs)).toEqual(["map-00000.0.1.0"]);
  } finally {
    executor.kill("SIGKILL");
    await rm(directory, { recursive: true, force: true });
  }
});

test.for([
  [
    "opening a named output",
    "openSync",
    "badRecords: { max: 9 }, outputs: { more: text() }",
    'ctx.write("more", line, 1)',
  ],
  ["opening a spill", "openSync", "reduce: sum()", "emit(line, 1)"],
  ["closing a spill", "closeSync", "reduce: sum()", "emit(line, 1)"],
] as const)(
  "task-disk/write-errors an error in %s is retried, and is no bad record",
  async ([, call, options, body]) => {
    const directory = await mkdtemp(join(tmpdir(), "althing-executor-"));
    onTestFinished(() => rm(directory, { recursive: true, force: true }));
    const [program, path] = [join(directory, "job.mjs"), join(directory, "input.txt")];
    const code = `import fs from "node:fs";
    import { syncBuiltinESMExports } from "node:module";
    import { job, lines, sum, text } from "althing/mapreduce";
    const original = fs.${call};
    const use = (call) => { fs.${call} = call; syncBuiltinESMExports(); };
    const fail = () => { use(original); throw Object.assign(new Error("full"), { code: "ENOSPC" }); };
    const map = (line, emit, ctx) => { if (line === "a") use(fail); ${body}; };
    export default job({ input: lines(), map, ${options} });`;
    await writeFile(program, code);
    await writeFile(path, `a\n${Array.from({ length: 2_000 }, (_, i) => `${i}\n`).join("")}`);
    const executor = fork(fileURLToPath(new URL("./job-executor.ts", import.meta.url)), [], {
      detached: true,
      serialization: "advanced",
      stdio: ["ignore", "ignore", "inherit", "ipc"],
    });
    onTestFinished(() => void executor.kill("SIGKILL"));
    await answerTo(executor, { type: "load", program, directory, access: { urls: [] }, packs: false });
    const [file = expect.unreachable("it was just written")] = await new LocalStorage().list(path);
    const report = await answerTo(executor, {
      type: "map",
      stage: 0,
      taskKey: "0/map-00000",
      attempt: "map-00000.0.1.0",
      params: {},
      memoryBytes: 1_000,
      sideFiles: {},
      compress: false,
      output: { type: "local", path: join(directory, "output") },
      runsAt: "here",
      splits: [{ input: 0, type: "local", file, start: 0, end: undefined }],
      partitioning: options.startsWith("reduce") ? { type: "job", count: 1 } : undefined,
    });
    const reason = "Cannot store the output of a task: the disk is full (ENOSPC)";
    expect(report).toMatchObject({ type: "failed", isFinal: false, reason });
  },
);

test("executors are killed, and yet the next one finds what they have compiled", async () => {
  const directory = await mkdtemp(join(tmpdir(), "althing-executor-"));
  const program = join(directory, "job.ts");
  await writeFile(
    program,
    `import { job, lines } from "althing/mapreduce"; export default job({ input: lines(), map() {} });`,
  );
  const cache = join(directory, "cache");
  const file = fileURLToPath(new URL("./job-executor.ts", import.meta.url));
  const executor = fork(file, [], {
    detached: true,
    serialization: "advanced",
    stdio: ["ignore", "ignore", "ignore", "ipc"],
    env: { ...process.env, NODE_COMPILE_CACHE: cache },
  });
  try {
    const exited = once(executor, "exit");
    const order: LoadCommand = { type: "load", program, directory, access: { urls: [] }, packs: false };
    executor.send(order);
    const [response] = (await once(executor, "message")) as readonly unknown[];
    expect(response).toMatchObject({ type: "ready" });
    executor.kill("SIGKILL");
    await exited;
    const compiled = await readdir(cache, { recursive: true });
    expect(compiled.length).toBeGreaterThan(1); // a folder for this version of Node.js, and the modules in it
  } finally {
    executor.kill("SIGKILL");
    await rm(directory, { recursive: true, force: true });
  }
});
