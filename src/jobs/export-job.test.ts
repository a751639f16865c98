/** Exports that fail, and the streams of an exported job. The examples: `examples/jobs.test.ts`. */
// @slow
import { spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { mkdir, mkdtemp, readdir, readFile, rm, writeFile } from "node:fs/promises";
import { registerHooks } from "node:module";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { text } from "node:stream/consumers";
import { expect, onTestFinished, test, vi } from "vitest";
import { exportJob } from "./export-job.ts";

test("an export of a broken job, or onto one of its modules, names the cause and writes nothing", async () => {
  const directory = await mkdtemp(join(tmpdir(), "althing-export-test-"));
  const sources = {
    "job.mjs": 'export { default } from "./é.mjs";',
    "é.mjs": "export default {};",
    "missing.mjs": 'export { default } from "not-installed";',
    "named.mjs": "export const job = {};",
  };
  const cases = [
    ["job.mjs", "job.mjs", /is a module of the job/],
    ["job.mjs", "é.mjs", /is a module of the job/],
    ["missing.mjs", "out.mjs", /not-installed/],
    ["named.mjs", "out.mjs", /"default" is not exported/],
  ] as const;
  try {
    for (const [name, source] of Object.entries(sources)) await writeFile(join(directory, name), source);
    for (const [file, output, message] of cases) {
      const exported = exportJob(join(directory, file), join(directory, output));
      await expect(exported).rejects.toMatchObject({
        code: "REQUEST_INVALID",
        message: expect.stringMatching(message),
      });
    }
    const left = (await readdir(directory)).map(async (name) => [name, await readFile(join(directory, name), "utf8")]);
    expect(Object.fromEntries(await Promise.all(left))).toEqual(sources);
  } finally {
    await rm(directory, { recursive: true, force: true });
  }
});

test("an exported job prints only its records to stdout, and all of them if stderr has no reader", async () => {
  const directory = await mkdtemp(join(tmpdir(), "althing-export-test-"));
  onTestFinished(() => rm(directory, { recursive: true, force: true }));
  const [file, output] = [join(directory, "job.mjs"), join(directory, "out.mjs")];
  const source = `import { job, lines } from "althing/mapreduce";
    import { stdout } from "node:process";
    stdout.write("loaded\\n");
    export default job({
      input: lines(),
      badRecords: { max: 9 },
      map(line, emit) {
        console.log("seen\\t7");
        if (line === "bad") throw new Error("rejected");
        emit(line, 1);
      },
    });`;
  await writeFile(file, source);
  await exportJob(file, output);
  const printed = spawnSync(process.execPath, [output, "map"], { input: "é\n", encoding: "utf8" });
  expect(printed).toMatchObject({ stdout: "é\t1\n", stderr: expect.stringMatching(/^loaded\nseen\t7\n/), status: 0 });

  const child = spawn(process.execPath, [output, "map"]);
  await once(child.stderr.destroy(), "close");
  child.stdin.end("bad\né\n");
  expect(await Promise.all([text(child.stdout), once(child, "exit")])).toEqual(["é\t1\n", [0, null]]);
});

test("an exported map that catches errors prints no part of a rejected record, and fails if a write failed", async () => {
  const directory = await mkdtemp(join(tmpdir(), "althing-export-test-"));
  onTestFinished(() => rm(directory, { recursive: true, force: true }));
  const [file, output] = [join(directory, "job.mjs"), join(directory, "out.mjs")];
  const source = `import fs from "node:fs";
    import { syncBuiltinESMExports } from "node:module";
    import { identityReduce, job, lines, str } from "althing/mapreduce";
    const original = fs.writeSync;
    const use = (call) => { fs.writeSync = call; syncBuiltinESMExports(); };
    const fail = () => { use(original); throw new Error("the disk is full"); };
    export default job({
      input: lines(),
      value: str,
      map(line, emit) {
        if (line.length > 1) use(fail);
        try { emit(line, line === "b" ? 7 : "!"); } catch {}
      },
      reduce: identityReduce,
    });`;
  await writeFile(file, source);
  await exportJob(file, output);
  const map = (input: string) => spawnSync(process.execPath, [output, "map"], { input, encoding: "utf8" });
  expect.soft(map("a\nb\nc\n")).toMatchObject({ stdout: "a\t21\nc\t21\n", status: 0 });
  const { stderr, status } = map(`${"a".repeat(300_000)}\nc\n`);
  expect({ stderr, status }).toEqual({ stderr: expect.stringContaining("the disk is full"), status: 1 });
});

test("an exported map rejects the keys and values that the default codecs reject", async () => {
  const directory = await mkdtemp(join(tmpdir(), "althing-export-test-"));
  onTestFinished(() => rm(directory, { recursive: true, force: true }));
  const [file, output] = [join(directory, "job.mjs"), join(directory, "out.mjs")];
  const source = `import { identityReduce, job, jsonl } from "althing/mapreduce";
    export default job({ input: jsonl(), map: ([key, value], emit) => emit(key, value), reduce: identityReduce });`;
  await writeFile(file, source);
  await exportJob(file, output);
  const cases = [
    ["[]", "Expected a string, but got undefined"],
    ["[null, 1]", "Expected a string, but got null"],
    ["[{}, 1]", "Expected a string, but got"],
    ['["\\ud800", 1]', "half a surrogate pair"],
    ['["a", "1"]', "Expected a number, but got"],
  ] as const;
  for (const [input, message] of cases) {
    const printed = spawnSync(process.execPath, [output, "map"], { input, encoding: "utf8" });
    expect.soft(printed, input).toMatchObject({ stdout: "", stderr: expect.stringContaining(message), status: 1 });
  }
});

test("an export does not contain the runtime behind run(), even if the job's file uses that function", async () => {
  const directory = await mkdtemp(join(tmpdir(), "althing-export-test-"));
  const [file, output] = [join(directory, "job.mjs"), join(directory, "out.mjs")];
  try {
    await writeFile(file, 'import { run } from "althing/mapreduce"; export default { run };');
    await exportJob(file, output);
    expect((await readFile(output, "utf8")).includes("ExecutorPool")).toBe(false);
  } finally {
    await rm(directory, { recursive: true, force: true });
  }
});

test("an export uses nothing that another user has put into the temporary directory", async () => {
  const directory = await mkdtemp(join(tmpdir(), "althing-export-test-"));
  const at = (name: string): string => join(directory, name);
  const files = {
    "own/job.mjs": "export default { word: import.meta.env.VITE_WORD };",
    "own/missing.mjs": 'export { default } from "planted";',
    "shared/package.json": "{}",
    "shared/postcss.config.js": `require("node:fs").writeFileSync(${JSON.stringify(at("executed"))}, "");`,
    "shared/tsconfig.json": "planted",
    "shared/.env": "VITE_WORD=planted-word",
    "shared/node_modules/planted/index.js": "module.exports = {};",
  };
  try {
    for (const [name, source] of Object.entries(files)) {
      await mkdir(dirname(at(name)), { recursive: true });
      await writeFile(at(name), source);
    }
    vi.stubEnv("TMPDIR", at("shared"));
    await exportJob(at("own/job.mjs"), at("own/out.mjs"));
    expect((await readFile(at("own/out.mjs"), "utf8")).includes("planted-word")).toBe(false);
    await expect(exportJob(at("own/missing.mjs"), at("own/out.mjs"))).rejects.toThrow(/"planted"/);
    expect((await readdir(directory)).sort()).toEqual(["own", "shared"]);
  } finally {
    vi.unstubAllEnvs();
    await rm(directory, { recursive: true, force: true });
  }
});

test("an export without vite, or with an old one, says what to install", async () => {
  let vite = "not-installed";
  const hooks = registerHooks({ resolve: (name, context, next) => next(name === "vite" ? vite : name, context) });
  onTestFinished(() => hooks.deregister());
  await expect(exportJob("job.ts", "job.mjs")).rejects.toThrow(/vite is missing.*npm install --save-dev vite@8/);
  vite = "data:text/javascript,export const version = '7.1.0'";
  await expect(exportJob("job.ts", "job.mjs")).rejects.toThrow(/vite 7.1.0 is too old.*vite@8/);
});
