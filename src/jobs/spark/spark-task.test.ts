/** The parts of the Spark engine that need no Spark. `test/e2e/jobs/spark.test.ts` runs whole jobs. */
// @slow
import { spawn } from "node:child_process";
import { once } from "node:events";
import { cpSync, mkdirSync, readdirSync, readFileSync, realpathSync, writeFileSync } from "node:fs";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { createInterface } from "node:readline";
import { fileURLToPath } from "node:url";
import { afterAll, afterEach, expect, test, vi } from "vitest";
import { pack } from "../../mapreduce/cluster/job-rows.ts";
import type { RunJobOptions } from "../job-options.ts";
import { LocalStorage } from "../local-storage.ts";
import { runJobFile } from "../run-job.ts";
import { hashOf } from "../shipped-program.ts";
import { runtimeFiles } from "./runtime-files.ts";
import { PROGRAM_FILE, type SparkJob, type SparkWork, type TaskResponse } from "./spark-messages.ts";

const root = fileURLToPath(new URL("../../../", import.meta.url));
const folder = realpathSync(await mkdtemp(join(tmpdir(), "althing-spark-test-")));
afterAll(() => rm(folder, { recursive: true, force: true }));
afterEach(() => vi.unstubAllEnvs());

function write(path: string, text: string): string {
  mkdirSync(dirname(join(folder, path)), { recursive: true });
  writeFileSync(join(folder, path), text);
  return join(folder, path);
}

const wordCount = join(root, "examples/word-count.ts");
const onSpark = { engine: "spark", master: "local[2]" } as const;

test.each<readonly [RunJobOptions, string]>([
  [{ master: "yarn" }, "need --engine spark"],
  [{ engine: "spark" }, "Spark needs --master"],
  [{ ...onSpark, master: "sc://host" }, "Spark Connect"],
  [{ ...onSpark, detach: true }, "--detach cannot be used with Spark"],
  [{ ...onSpark, executors: 2 }, "spark.cores.max"],
  [{ ...onSpark, where: "here" }, "--here"],
  [{ ...onSpark, sparkConf: { "spark.submit.deployMode": "cluster" } }, "cluster deploy mode"],
  [{ ...onSpark, sparkConf: { cores: "2" } }, 'does not start with "spark."'],
])("rejects %o before it starts anything", async (options, message) => {
  await expect(runJobFile("missing.ts", options)).rejects.toThrow(message);
});

test("a missing or failing spark-submit is reported, leaves nothing, and gets no credentials", async () => {
  const options = { ...onSpark, input: write("failing/in", "a"), output: join(folder, "failing/out") };
  vi.stubEnv("SPARK_HOME", join(folder, "home"));
  await expect(runJobFile(wordCount, options)).rejects.toThrow("put spark-submit in PATH or set SPARK_HOME");
  mkdirSync(join(folder, "home/bin"), { recursive: true });
  const script = `#!/bin/sh\n(env; echo "$@") > ${folder}/seen\necho "JAVA_HOME is not set" >&2\nexit 1\n`;
  writeFileSync(join(folder, "home/bin/spark-submit"), script, { mode: 0o755 });
  for (const name of ["ALTHING_TOKEN", "AWS_SECRET_ACCESS_KEY"]) vi.stubEnv(name, "geheim");
  await expect(runJobFile(wordCount, options)).rejects.toThrow(/spark-submit exited \(1\).*JAVA_HOME is not set/s);
  expect(readdirSync(join(folder, "failing"))).toEqual(["in"]);
  const seen = readFileSync(join(folder, "seen"), "utf8");
  expect(seen).toContain("--master local[2,4]");
  expect(seen, "spark/no-credentials-in-conf").not.toContain("geheim");
}, 120_000);

test("runtimeFiles() follows imports, and nests a dependency only if its name is taken", () => {
  const manifest = (...names: readonly string[]): string =>
    JSON.stringify({ dependencies: Object.fromEntries(names.map((name) => [name, "1"])) });
  write("package/package.json", manifest("a", "b", "unused"));
  write("package/node_modules/a/package.json", manifest("b", "c"));
  for (const name of ["a/node_modules/b", "b", "c", "unused"])
    write(`package/node_modules/${name}/package.json`, manifest());
  write("package/lazy.js", 'import "b/part";');
  write("package/types.js", "");
  const main = write("package/main.js", 'import a from "a";\nimport type T from "./types.js";\nimport("./lazy.js");');
  const packages = ["a/node_modules/b", "a", "b", "c"].map((name) => `node_modules/${name}/package.json`);
  const names = Object.keys(runtimeFiles(join(folder, "package"), [main]));
  expect(names.sort()).toEqual(["lazy.js", "main.js", ...packages, "package.json"]);
});

test("a task runs from the archive alone, with its side file, and a probe names what it does not see", async () => {
  const archive = join(folder, "archive");
  const entries = ["mapreduce.ts", "jobs/spark/spark-task.ts", "jobs/job-executor.ts"];
  const files = runtimeFiles(
    root,
    entries.map((name) => join(root, "src", name)),
  );
  for (const [name, path] of Object.entries(files)) cpSync(path, join(archive, name));
  const source = `import { readFile } from "node:fs/promises";
    import { job, lines } from "althing/mapreduce";
    export default job({
      input: lines(),
      setup: ({ sideFile }) => readFile(sideFile("word"), "utf8"),
      async map(line, emit, { state }) { emit(line, state) },
      teardown: () => console.log("done"),
    });`;
  const program = JSON.stringify([{ name: "job.mjs", source, imports: { "althing/mapreduce": null } }]);
  write(`archive/${PROGRAM_FILE}`, program);
  write("archive/side/0", "語");
  const job: SparkJob = {
    ...{ programHash: hashOf(program), access: { urls: [] }, heapMb: 256, taskTimeoutMs: 2 ** 40, env: {} },
    sideFiles: { "/elsewhere": "side/0" },
  };
  const respond = async (work: SparkWork): Promise<TaskResponse> => {
    const task = spawn(process.execPath, [join(archive, "src/jobs/spark/spark-task.ts")], { stdio: "pipe" });
    const request = {
      job: pack(job),
      work: pack(work),
      attempt: 7,
      archive,
      directory: join(folder, "task"),
      runs: [],
    };
    task.stdin.write(`${JSON.stringify(request)}\n`);
    const [line] = (await once(createInterface({ input: task.stdout }), "line")) as [string];
    task.stdin.end();
    await once(task, "exit");
    return JSON.parse(line) as TaskResponse;
  };

  const inputs = await new LocalStorage().list(write("input", "é\n"));
  const response = await respond({
    ...{ type: "map", stage: 0, taskKey: "0/map-00000", attempt: "map-00000.0", params: {}, runsAt: "here" },
    splits: inputs.map((file) => ({ input: 0, type: "local", file, start: 0, end: undefined })),
    sideFiles: { word: { type: "local", file: { path: "/elsewhere", size: 3, version: "other" } } },
    ...{ partitioning: undefined, compress: false, output: { type: "local", path: join(folder, "staging") } },
  });
  expect(response).toMatchObject({ report: { type: "done", attempt: "map-00000.0.7" }, lines: ["done"] });
  expect(readFileSync(join(folder, "staging/map-00000.0.7/part"), "utf8")).toBe("é\t語\n");
  const { report } = await respond({ type: "probe", locations: [{ type: "local", path: "/elsewhere" }] });
  expect(report).toMatchObject({ isFinal: true, reason: expect.stringContaining("does not see /elsewhere") as string });
}, 120_000);
