/** Jobs in real processes, with functions that misbehave. The decisions of the master: `src/mapreduce/master/`. */
// @slow

import { spawnSync } from "node:child_process";
import { existsSync, readdirSync } from "node:fs";
import { mkdir, mkdtemp, readdir, readFile, rm, writeFile } from "node:fs/promises";
import { hostname, tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { gzipSync, zstdCompressSync } from "node:zlib";
import { afterAll, beforeAll, expect, test, vi } from "vitest";
import { csv } from "../mapreduce/formats/csv.ts";
import { type AnyJob, job } from "../mapreduce/job.ts";
import { uncaughtErrors } from "../sim/testing/uncaught-errors.ts";
import { claimDirectory, machine } from "./abandoned-directories.ts";
import type { JobRunEvent, RunJobOptions } from "./job-options.ts";
import { LocalStorage } from "./local-storage.ts";
import { recordStarts } from "./record-starts.ts";
import { runJobFile } from "./run-job.ts";
import { splitCommand } from "./shipped-commands.ts";
import { Storages } from "./storages.ts";

const oddJob = fileURLToPath(new URL("./testing/odd-job.ts", import.meta.url));
const chainJob = fileURLToPath(new URL("./testing/chain-job.ts", import.meta.url));

/** Each job starts processes, which takes long on a busy machine. */
const SLOW_MS = 180_000;

let directory = "";
beforeAll(async () => {
  directory = await mkdtemp(join(tmpdir(), "althing-run-job-"));
});
afterAll(() => rm(directory, { recursive: true, force: true }));

/** Runs the job over the given input, and returns the lines of its output in the order of its files. */
async function outputOf(
  name: string,
  text: string,
  options: RunJobOptions = {},
  file: string = oddJob,
): Promise<readonly string[]> {
  const input = join(directory, `${name}.txt`);
  await writeFile(input, text);
  const output = join(directory, name, "result");
  await runJobFile(file, { input, output, executors: 2, ...options });
  const parts = (await readdir(output)).sort();
  const texts = await Promise.all(parts.map((part) => readFile(join(output, part), "utf8")));
  return texts.join("").trimEnd().split("\n");
}

const vocabulary = Array.from({ length: 2_000 }, (_, i) => `w${(i * 7919) % 2_000}`);

function textOf(wordCount: number): string {
  let text = "";
  for (let i = 0; i < wordCount; i++)
    text += `${vocabulary[(i * i + (i >> 3)) % vocabulary.length]}${i % 9 === 8 ? "\n" : " "}`;
  return text;
}

function countsOf(text: string): readonly string[] {
  const counts = new Map<string, number>();
  for (const word of text.match(/\w+/g) ?? []) counts.set(word, (counts.get(word) ?? 0) + 1);
  return [...counts].sort(([a], [b]) => (a < b ? -1 : 1)).map(([word, count]) => `${word}\t${count}`);
}

test(
  "job-stage/one-rename executor/kills-descendants a job over several splits is what a sequential run gives, although a task dies",
  async () => {
    const text = `${textOf(600_000)}DIE_ONCE\n`; // 3.6 MB
    const uncaught = uncaughtErrors();
    const onEvent = (event: JobRunEvent): void => {
      if (event.type === "stage") expect(event).toMatchObject({ name: "odd", reduces: 3, maps: 3 });
      if (event.type === "retry") throw new Error(event.reason); // which must not prevent the retry
    };
    const mark = join(directory, "died");
    expect(await outputOf("large", text, { params: { mark }, splitMb: 1, compress: true, onEvent })).toEqual(
      countsOf(text),
    );
    expect(existsSync(mark)).toBe(true);
    expect(uncaught.map(String)).toEqual([expect.stringContaining("SIGKILL")]);
    expect(await readdir(join(directory, "large")), "nothing is left beside the output").toEqual(["result"]);
  },
  SLOW_MS,
);

test("job-input/each-record-once job-input/row-end a CSV file with quoted line ends is read by several tasks", async () => {
  const file = join(directory, "csv-job.ts");
  const program = `import { csv, job, sum } from "althing/mapreduce";
    export default job({ input: csv(), map: (row, emit) => emit(row["text"] ?? "", Number(row["n"])), reduce: sum() });`;
  await writeFile(file, program);
  const rows = Array.from({ length: 60 }, (_, i) => `"a\n${i % 3}, ""b""\n",${i}\n`);
  let maps = 0;
  const onEvent = (event: JobRunEvent): void => {
    if (event.type === "stage") maps = event.maps;
  };
  const output = await outputOf("rows", `text,n\n${rows.join("")}`, { splitMb: 1e-4, partitions: 1, onEvent }, file);
  expect(maps).toBeGreaterThan(5);
  expect(output.join("\n")).toBe([0, 1, 2].map((i) => `a\n${i}, "b"\n\t${570 + 20 * i}`).join("\n"));
});

test("job-input/row-end a CSV file that a job reads twice is cut in the same way both times", async () => {
  const path = join(directory, "twice.csv");
  await writeFile(path, "1234\n".repeat(10));
  const [file = expect.unreachable("it was written")] = await new LocalStorage().list(path);
  const splits = [10, 21, 10, 21].map((start) => ({ input: 0, type: "local", file, start, end: undefined }) as const);
  const input = csv([path, path], { header: false });
  const twice = job({ input, map: (row, emit) => emit(row[0] ?? "", 1) }) as unknown as AnyJob;
  expect(await recordStarts(twice, splits, new Storages({ urls: [] }), () => undefined)).toEqual(
    [10, 25, 10, 25].map((start) => ({ start })),
  );
});

test("stages follow each other, and a compressed file is unpacked", async () => {
  const packed = join(directory, "packed.txt.gz");
  await writeFile(packed, gzipSync("a b c\na b\na\n"));
  const temporary = join(directory, "temporary");
  await mkdir(temporary);
  const left: string[][] = [];
  const onEvent = ({ type }: JobRunEvent): void => {
    if (type === "stage")
      left.push(
        readdirSync(temporary, { recursive: true })
          .map(String)
          .filter((name) => /run-\d/.test(name)),
      );
  };
  vi.stubEnv("TMPDIR", temporary);
  try {
    const options = { input: packed, onEvent };
    expect(await outputOf("chain", "", options, chainJob)).toEqual(["1\t1", "2\t1", "3\t1"]);
  } finally {
    vi.unstubAllEnvs();
  }
  expect(left, "the runs of the first stage are gone when the second one begins").toEqual([[], []]);
});

test(
  "whatever a function does, the job ends with the reason, and there is no output",
  async () => {
    const broken = join(directory, "broken.gz");
    await writeFile(broken, gzipSync("some text").subarray(0, 15));
    const later = join(directory, "later.txt");
    const syntax = join(directory, "syntax.ts");
    await writeFile(syntax, "export default job({");
    const commonJs = join(directory, "common.cjs");
    await writeFile(commonJs, 'import "node:fs";');
    const noJob = join(directory, "no-job.ts");
    await writeFile(noJob, "export default 1;");
    const edited = join(directory, "edited.ts");
    await writeFile(edited, `export { default } from ${JSON.stringify(oddJob)};`);
    const cases: readonly (readonly [name: string, why: RegExp, options?: RunJobOptions, file?: string])[] = [
      [
        "THROW",
        /^Cannot map the record at 5 of .*THROW\.txt: a word that I do not like \(.*odd-job\.ts:\d+:\d+\)\. The record is "THROW"/,
      ],
      ["LEAVE", /was ended with exit code 8/, { maxAttempts: 1, params: { late: "1", mark: syntax } }],
      [
        "EDIT",
        /^Cannot start another process for the job: its file has changed/,
        { executors: 1, params: { late: "1", mark: edited } },
        edited,
      ],
      [
        "EXIT",
        /^Cannot finish a task: Its process was ended with exit code 7 \(map-00000, 2 times\)/,
        { maxAttempts: 2, params: { late: "1" } },
      ],
      [
        "EXIT",
        /^Cannot finish a task: Its process was ended with exit code 7 \(sampling the keys, 2 times\)/,
        { maxAttempts: 2 },
      ],
      [
        "LOOP",
        /^Cannot finish a task: It has not finished a record for 2 s/,
        { taskTimeoutMs: 2_000, maxAttempts: 1, params: { late: "1" } },
      ],
      [
        "GROW",
        /^Cannot finish a task: It needs more than 64 MiB of memory/,
        { memoryMb: 64, maxAttempts: 1, params: { late: "1" } },
      ],
      [
        "CHANGE",
        /^Cannot read .*CHANGE\.txt: it has changed/,
        { params: { late: "1", mark: join(directory, "CHANGE.txt") } },
      ],
      [
        "VANISH",
        /^Cannot read .*later\.txt: it has changed or vanished/,
        { params: { late: "1", mark: later }, input: [join(directory, "VANISH.txt"), later] },
      ],
      ["many", /needs 1 to 10000 partitions, not 20000/, { partitions: 20_000, input: later }, chainJob],
      ["broken", /^Cannot unpack .*broken\.gz: unexpected end of file/, { input: broken }],
      ["syntax", /^Cannot load .*syntax\.ts: /, {}, syntax],
      ["common", /outside a module.*; run `npm pkg set type=module`/, {}, commonJs],
      ["no-file", /^Cannot load .*absent\.ts: there is no such file$/, {}, join(directory, "absent.ts")],
      ["no-job", /its default export is not a job/, {}, noJob],
      [
        "missing",
        /^Cannot read .*nowhere: there is no such file on this machine/,
        { input: join(directory, "nowhere") },
      ],
    ];
    for (const [name, why, options, file] of cases) {
      await writeFile(later, "text");
      await expect(outputOf(name, `good\n${name}\n`, options, file), name).rejects.toThrow(why);
      expect(existsSync(join(directory, name)) ? await readdir(join(directory, name)) : [], name).toEqual([]);
    }
  },
  SLOW_MS,
);

test("of a line without an end that a function prints, only the beginning is kept", async () => {
  const lengths: number[] = [];
  const onEvent = (event: JobRunEvent): void => {
    if (event.type === "line") lengths.push(event.text.length);
  };
  await outputOf("loud", "SHOUT", { executors: 1, params: { late: "1" }, onEvent });
  await expect.poll(() => lengths).toEqual([10_000]);
});

test("programs get and print lines as under Hadoop Streaming", async () => {
  const input = join(directory, "streamed.txt");
  await writeFile(input, "b a\nc a\n");
  const output = join(directory, "streamed");
  const mapper = `sh -c 'tr " " "\\n" | sed "s/$/\\t$kind/"; echo reporter:counter:my,maps,2 >&2'`;
  const commands = { mapper, reducer: "uniq -c", directory };
  const { counters } = await runJobFile(commands, { input, output, params: { kind: "x" } });
  expect(await readFile(join(output, "part-00000"), "utf8")).toBe("      2 a\tx\n      1 b\tx\n      1 c\tx\n");
  expect(counters).toMatchObject({ "my: maps": 2, "Records emitted": 4, "Records out": 3 });
  const adder = `awk -F '\\t' '{ sum[$1] += $2 } END { for (key in sum) print key "\\t" sum[key] }'`;
  const counting = { mapper: `sh -c 'tr " " "\\n" | sed "s/$/\\t1/"'`, combiner: adder, reducer: "cat", directory };
  await runJobFile(counting, { input, output: `${output}-3` });
  expect(await readFile(join(`${output}-3`, "part-00000"), "utf8")).toBe("a\t2\nb\t1\nc\t1\n");
  const failing = runJobFile(
    { mapper: "sh -c 'exit 3'", reducer: undefined, directory },
    { input, output: `${output}-2`, maxAttempts: 1 },
  );
  await expect(failing).rejects.toThrow(/^Cannot finish sh -c 'exit 3': it has ended with exit code 3/);
  const text = runJobFile({ mapper: input, reducer: undefined, directory }, { input, output: `${output}-4` });
  await expect(text).rejects.toThrow("it is not executable");
});

test("side-files/same-bytes named outputs are folders of the output, and functions find their side files", async () => {
  const list = join(directory, "list.txt");
  await writeFile(list, "2");
  const file = join(directory, "named.ts");
  const code = `import { readFileSync } from "node:fs"; import { job, jsonlOutput, lines, sum } from "althing/mapreduce";
    export default job({ input: lines(), outputs: { odd: jsonlOutput() }, reduce: sum(), sideFiles: { list: ${JSON.stringify(list)} },
      map(line, emit, context) {
        if (Number(line) % 2 === 1) context.write("odd", null, Number(line));
        emit(line === readFileSync(context.sideFile("list"), "utf8") ? "listed" : "all", 1);
      } });`;
  await writeFile(file, code);
  const [input, output] = [join(directory, "numbers.txt"), join(directory, "named")];
  await writeFile(input, "1\n2\n3\n");
  await runJobFile(file, { input, output, executors: 1 });
  expect(await readFile(join(output, "part-00000"), "utf8")).toBe("all\t2\nlisted\t1\n");
  expect(await readFile(join(output, "odd/part-00000.jsonl"), "utf8")).toBe("1\n3\n");
  const chained = join(directory, "named-chain.ts");
  await writeFile(
    chained,
    `import first from "./named.ts"; import { job, lines, sum, text } from "althing/mapreduce";
    const next = (name) => job({ input: lines(), outputs: { [name]: text() }, reduce: sum(),
      map(line, emit, context) { context.write(name, line); emit("lines", 1); } });
    export const same = [first, next("odd")];
    export default [first, next("seen")];`,
  );
  await runJobFile(chained, { input, output: `${output}-3`, executors: 1 });
  const written = ["part-00000", "odd/part-00000.jsonl", "seen/part-00000"].map((name) => join(`${output}-3`, name));
  expect(await Promise.all(written.map((path) => readFile(path, "utf8")))).toEqual([
    "lines\t2\n",
    "1\n3\n",
    "all\t2\nlisted\t1\n",
  ]);
  const same = join(directory, "named-twice.ts");
  await writeFile(same, `export { same as default } from "./named-chain.ts";`);
  await expect(runJobFile(same, { input, output: `${output}-4` })).rejects.toThrow('two stages have an output "odd"');
  await rm(list);
  await expect(runJobFile(file, { input, output: `${output}-2`, executors: 1 })).rejects.toMatchObject({
    code: "NOT_FOUND",
  });
});

test("job-directory/owner-exited a job removes what killed ones have left next to it, and nothing of those that run", async () => {
  const place = join(directory, "shared");
  const dead = spawnSync("true").pid;
  const here = await machine();
  for (const [name, mark] of Object.entries({
    ".althing-job-container": `${dead} ${hostname()} pid:[1]`,
    ".althing-job-dead": `${dead} ${here}`,
    ".althing-job-live": `${process.pid} ${here}`,
    ".althing-job-elsewhere": `${dead} another-machine`,
    "other-job-dead": `${dead} ${here}`,
  })) {
    await mkdir(join(place, name), { recursive: true });
    await writeFile(join(place, name, ".process"), mark);
  }
  await claimDirectory(join(place, ".althing-job-new"), ".althing-job-");
  const left = [
    ".althing-job-container",
    ".althing-job-elsewhere",
    ".althing-job-live",
    ".althing-job-new",
    "other-job-dead",
  ];
  expect((await readdir(place)).sort()).toEqual(left);
});

test("splitCommand() follows the quotes of a shell, and nothing else", () => {
  expect(splitCommand(`a  'b "c' "d 'e" f\\ g "h\\"i" "" | $X`)).toEqual([
    "a",
    'b "c',
    "d 'e",
    "f g",
    'h"i',
    "",
    "|",
    "$X",
  ]);
  expect(() => splitCommand("a 'b")).toThrow(/not closed/);
});

test("SPARK-28945 SPARK-29037 of two jobs with one output, one is done and one fails", async () => {
  const output = join(directory, "contested");
  const input = join(directory, "contested.txt");
  await writeFile(input, "a\n");
  const ends = await Promise.allSettled([1, 2].map(() => runJobFile(chainJob, { input, output, executors: 1 })));
  expect(ends.map(({ status }) => status).sort()).toEqual(["fulfilled", "rejected"]);
  expect(String(ends.find(({ status }) => status === "rejected")?.["reason" as never])).toMatch(/exists/);
  expect(await readdir(output)).toEqual(["part-00000"]);
});

test("a pipeline saves the bad records of every stage", { timeout: SLOW_MS }, async () => {
  const [file, input] = [join(directory, "picky-job.ts"), join(directory, "picky.txt")];
  const program = `import { job, lines } from "althing/mapreduce";
    export default ["a", "b"].map((bad) => job({ input: lines(), badRecords: { max: 1 },
      map(line, emit) { if (line === bad) throw new Error("no"); emit(line); } }));`;
  await writeFile(file, program);
  await writeFile(input, "a\nb\nc\n");
  const output = join(directory, "picky");
  await runJobFile(file, { input, output, executors: 1 });
  expect(await readFile(join(output, "part-00000"), "utf8")).toBe("c\n");
  expect(await readFile(join(output, "_bad/stage-0-map-00000.jsonl"), "utf8")).toContain('"record":"a"');
  expect(await readFile(join(output, "_bad/map-00000.jsonl"), "utf8")).toContain('"record":"b"');
});

test("an input is rejected if the job names its own", { timeout: SLOW_MS }, async () => {
  const file = join(directory, "own-input.mjs");
  const code = `import { job, lines } from "althing/mapreduce";
    export default job({ input: lines(${JSON.stringify(file)}), map: (line, emit) => emit(line, 1) });`;
  await writeFile(file, code);
  await expect(outputOf("own-input", "a\n", {}, file)).rejects.toThrow("the job names its own input");
});

test("an output path is rejected on a stage that is not the last", { timeout: SLOW_MS }, async () => {
  const file = join(directory, "middle-path.mjs");
  const code = `import { job, lines, text } from "althing/mapreduce";
    const map = (line, emit) => emit(line, 1);
    export default [job({ input: lines(), map, output: text("./middle") }), job({ input: lines(), map })];`;
  await writeFile(file, code);
  await expect(outputOf("middle-path", "a\n", {}, file)).rejects.toThrow("only the last stage writes its output path");
});

test("iterate() writes the output path of its job in the last round", { timeout: SLOW_MS }, async () => {
  const [file, output] = [join(directory, "rounds.mjs"), join(directory, "rounds")];
  const code = `import { iterate, job, lines, text } from "althing/mapreduce";
    const map = (_, emit) => emit("a");
    export default iterate(job({ input: lines(), map, output: text(${JSON.stringify(output)}) }), { rounds: 2 });`;
  await writeFile(file, code);
  await runJobFile(file, { input: file, executors: 1 });
  expect(await readFile(join(output, "part-00000"), "utf8")).toBe("a\na\na\n");
});

test.each(["csv", "byteCsv"])("%s() cannot expect a header from csvOutput()", { timeout: SLOW_MS }, async (format) => {
  const runWith = async (header: boolean): Promise<readonly string[]> => {
    const name = `${format}-header-${header}`;
    const file = join(directory, `${name}.mjs`);
    const code = `import { ${format}, csvOutput, job, lines, sum } from "althing/mapreduce";
      const map = (_, emit) => emit("rows", 1);
      export default [
        job({ input: lines(), map, output: csvOutput() }),
        job({ input: ${format}([], { header: ${header} }), map, reduce: sum() }),
      ];`;
    await writeFile(file, code);
    return await outputOf(name, "a\nb\nc\n", {}, file);
  };
  await expect(runWith(true)).rejects.toThrow(`use \`${format}([], { header: false })\``);
  expect(await runWith(false)).toEqual(["rows\t3"]);
});

test("an output that exists is left alone", async () => {
  const output = join(directory, "there");
  await writeFile(output, "mine");
  await expect(runJobFile(oddJob, { input: oddJob, output })).rejects.toMatchObject({ code: "ALREADY_EXISTS" });
  expect(await readFile(output, "utf8")).toBe("mine");
});

test("a cancelled job leaves nothing, and no process", async () => {
  const stop = new AbortController();
  const mark = join(directory, "child");
  const running = outputOf("cancelled", "FORK\nLOOP", { params: { mark }, signal: stop.signal });
  await expect.poll(() => existsSync(mark)).toBe(true);
  stop.abort();
  await expect(running).rejects.toMatchObject({ code: "ABORTED" });
  const child = Number(await readFile(mark, "utf8"));
  await expect.poll(() => existsSync(`/proc/${child}/cmdline`) && !isZombie(child)).toBe(false);
});

test("a job that exceeds timeoutMs is cancelled, and has no output", async () => {
  await expect(outputOf("timed-out", "LOOP", { timeoutMs: 1_500 })).rejects.toMatchObject({ code: "TIMEOUT" });
  expect(await readdir(join(directory, "timed-out")).catch(() => [])).toEqual([]);
  await expect(outputOf("timed-out", "", { timeoutMs: -1 })).rejects.toMatchObject({ code: "REQUEST_INVALID" });
});

test("an empty input path is rejected, and does not name the working directory", async () => {
  const cwd = await mkdtemp(join(directory, "cwd-"));
  await writeFile(join(cwd, "unrelated.txt"), "a\n");
  const expected = { code: "REQUEST_INVALID", message: expect.stringContaining("an empty path") };
  await expect(runJobFile(oddJob, { input: "", output: "../of-cwd", cwd })).rejects.toMatchObject(expected);
});

test.each([
  { taskTimeoutMs: 0.5 },
  { maxAttempts: 0 },
  { memoryMb: 1 },
  { priority: 101 },
  { splitMb: 0 },
  { executors: Number.NaN },
  { partitions: Number.NaN },
])("a job with %o is rejected", async (options) => {
  const message = expect.stringContaining(`\`${Object.keys(options).join()}\` is`);
  await expect(outputOf("invalid", "", options)).rejects.toMatchObject({ code: "REQUEST_INVALID", message });
});

test("`partitions` is rejected for a job without `reduce`, which would ignore it", async () => {
  const file = join(directory, "map-only.ts");
  const program = `import { job, lines } from "althing/mapreduce";
    export default job({ input: lines(), map: (line, emit) => emit(null, line) });`;
  await writeFile(file, program);
  await expect(outputOf("map-only", "a\n", { partitions: 5 }, file)).rejects.toThrow("`partitions` needs a `reduce`");
});

test.each([{ input: 5 }, { input: [undefined] }, { output: 5 }, { params: new Map([["a", "b"]]) }, { params: "a=b" }])(
  "a job with %o, which has another type, is rejected",
  async (options) => {
    const message = expect.stringContaining(`\`${Object.keys(options).join()}\` must be`);
    await expect(runJobFile("job.ts", options as never)).rejects.toMatchObject({ code: "REQUEST_INVALID", message });
  },
);

function isZombie(pid: number): boolean {
  try {
    process.kill(pid, 0);
    return false;
  } catch {
    return true;
  }
}

test(
  "a file of zstd is split at its frames, for functions and for programs",
  async () => {
    const text = `${textOf(9_000)}\n`;
    const input = join(directory, "frames.zst");
    await writeFile(input, Buffer.concat((text.match(/.{1,9000}/gs) ?? []).map((part) => zstdCompressSync(part))));
    const maps: number[] = [];
    const onEvent = (event: JobRunEvent): void => {
      if (event.type === "stage") maps.push(event.maps);
    };
    const options = { input, splitMb: 0.004, executors: 1, onEvent };
    expect(await outputOf("frames", "", options)).toEqual(countsOf(text));
    const output = join(directory, "frames-cat");
    await runJobFile({ mapper: "cat", reducer: undefined, combiner: undefined, directory }, { ...options, output });
    const parts = await Promise.all((await readdir(output)).sort().map((part) => readFile(join(output, part), "utf8")));
    expect(parts.join("")).toBe(text);
    expect(maps.map((count) => count > 1)).toEqual([true, true]);
  },
  SLOW_MS,
);
