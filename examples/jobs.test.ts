/** The jobs of this directory do what their first lines say, also as a program of its own. */
import { execFileSync } from "node:child_process";
import { mkdir, mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { expect, test } from "vitest";
import { exportJob } from "../src/jobs/export-job.ts";
import { type Job, run } from "../src/mapreduce.ts";
import grep from "./grep.ts";
import invertedIndex from "./inverted-index.ts";
import joined from "./join.ts";
import pageRank from "./page-rank.ts";
import sessions from "./sessions.ts";
import { checkSorted, sumOfRecords } from "./sort-data.ts";
import sortRecords from "./sort-records.ts";
import wordCount from "./word-count.ts";

const pathOf = (name: string): string => fileURLToPath(new URL(name, import.meta.url));

async function textOf<R, K, V>(job: Job<R, K, V>, input: string | readonly R[], params = {}): Promise<string> {
  return (await run(job, { inline: true, input, params })).text;
}

test("the examples", async () => {
  expect(await textOf(wordCount, "to be or\nnot to be\n")).toBe("be\t2\nnot\t1\nor\t1\nto\t2\n");
  expect(await textOf(grep, "one\ntwo\n", { pattern: "w" })).toBe("input:4:two\t1\n");
  expect(await textOf(invertedIndex, "One one\ntwo\n")).toBe("one\tinput\ntwo\tinput\n");
  const log = "ann 9000 /c\nbob 5 /\nann 10 /a\nann 20 /b\n";
  expect(await textOf(sessions, log)).toBe("ann\t10\t20\t2\nann\t9000\t9000\t1\nbob\t5\t5\t1\n");
});

test("the join gets each input in its own format, and the name before the visits", async () => {
  const users = "id,name\n7,Ann\n8,Bob\n";
  const visits =
    '{"user":"8","page":"/"}\n{"user":"7","page":"/a"}\n{"user":"9","page":"/b"}\n{"user":"7","page":"/c"}\n';
  const { text } = await run(joined, { inline: true, inputs: [users, visits] });
  expect(text).toBe("Ann\t/a\nAnn\t/c\nBob\t/\nunknown user 9\t/b\n");
});

test("PageRank gives what ten rounds over a table give", async () => {
  const links: Readonly<Record<string, readonly string[]>> = { a: ["c"], b: ["c", "a"], c: ["a"] };
  let ranks: Readonly<Record<string, number>> = { a: 1, b: 1, c: 1 };
  for (let round = 0; round < 10; round++) {
    const before = ranks;
    const shareOf = (from: string, to: string): number =>
      links[from]?.includes(to) === true ? (before[from] ?? 0) / links[from].length : 0;
    const next = Object.keys(before).map((page) => [
      page,
      0.15 + 0.85 * Object.keys(before).reduce((sum, from) => sum + shareOf(from, page), 0),
    ]);
    ranks = Object.fromEntries(next) as typeof ranks;
  }
  let text = "a c\nb c\nb a\nc a\n";
  for (const stage of pageRank) text = await textOf(stage as Job<unknown, unknown, unknown>, text);
  const expected = Object.entries(ranks)
    .sort(([, x], [, y]) => y - x)
    .map(([page, rank]) => `${page}\t${rank.toFixed(4)}\n`);
  expect(text).toBe(expected.join(""));
});

test("records are sorted by their first ten bytes", async () => {
  const records = Array.from({ length: 50 }, (_, i) => `${String((i * 37) % 50).padStart(10, "0")}${"x".repeat(90)}`);
  expect(await textOf(sortRecords, records.join(""))).toBe([...records].sort().join(""));
});

test("the validator takes what the job makes of generated records, and nothing else", async () => {
  const folder = await mkdtemp(join(tmpdir(), "althing-sort-data-"));
  const [input, output] = [join(folder, "records"), join(folder, "sorted")];
  const command = (...words: readonly string[]): string =>
    execFileSync(process.execPath, [pathOf("./sort-data.ts"), ...words], { encoding: "utf8" });
  const write = async (...parts: readonly string[]): Promise<void> => {
    for (const [i, part] of parts.entries()) await writeFile(join(output, `part-${i}`), part);
  };
  command("generate", input, "0.01");
  const sorted = await textOf(sortRecords, await readFile(input, "utf8"));
  const [low, high] = [sorted.slice(0, 5_000), sorted.slice(5_000)];
  await mkdir(output);
  await write(low, high);
  expect(command("validate", input, output)).toBe("100 records, in order\n");
  const sum = await sumOfRecords([input]);
  for (const [first, second, why] of [
    [high, low, "is not in order"],
    [low, high.slice(100), "has 99 records"],
    [`!${low.slice(1)}`, high, "has other keys"],
  ] as const) {
    await write(first, second);
    await expect(checkSorted(sum, output)).rejects.toThrow(why);
  }
  await rm(folder, { recursive: true });
}, 120_000);

test("each example, exported, gives the same between `sort` and a shell", async () => {
  const folder = await mkdtemp(join(tmpdir(), "althing-export-test-"));
  const names = ["word-count", "inverted-index", "grep", "sessions", "sort-records", "join", "page-rank"];
  const imports = names.map((name, i) => `import j${i} from ${JSON.stringify(pathOf(`./${name}.ts`))};`);
  // One file for all: each example is a stage, and PageRank has the last ones.
  await writeFile(
    join(folder, "all.ts"),
    `${imports.join("")} export default [${names.map((_, i) => `j${i}`).join()}].flat();`,
  );
  await exportJob(join(folder, "all.ts"), join(folder, "job.mjs"));
  const shell = (command: string, input: string, variables = {}): string =>
    execFileSync("sh", ["-c", command.replaceAll("JOB", `"${process.execPath}" job.mjs`)], {
      cwd: folder,
      input,
      env: { PATH: process.env["PATH"], LC_ALL: "C", mapreduce_map_input_file: "input", ...variables },
      encoding: "utf8",
      stdio: "pipe",
    });
  const piped = (stage: number, input: string): string => shell(`JOB map ${stage} | sort | JOB reduce ${stage}`, input);

  const prose = await readFile(pathOf("../LICENSE"), "utf8");
  expect(shell("JOB map | sort | JOB combine | JOB reduce", prose)).toBe(await textOf(wordCount, prose));
  expect(piped(1, prose)).toBe(await textOf(invertedIndex, prose));
  expect(shell("JOB map 2", prose, { pattern: "Work" })).toBe(await textOf(grep, prose, { pattern: "Work" }));
  const log = "ann 9000 /c\nbob 5 /\nanna 7 /\nann 10 /a\nann 20 /b\n";
  expect(piped(3, log)).toBe(await textOf(sessions, log));
  expect(() => shell("JOB map 3 | sort -s -k1,1 | JOB reduce 3", log)).toThrow("KeyFieldBasedPartitioner");
  const records = ["b", "\t", "a"].map((letter) => letter.repeat(100)).join("");
  expect(piped(4, records)).toBe(await textOf(sortRecords, records));

  const [users, visits] = ["id,name\n7,Ann\n", '{"user":"7","page":"/a"}\n'];
  const lines =
    shell("JOB map 5", visits, { mapreduce_map_input_file: "hdfs://h/a/visits.jsonl" }) + shell("JOB map 5 0", users);
  expect(shell("sort | JOB reduce 5", lines)).toBe("Ann\t/a\n");
  expect(() => shell("JOB map 5", "")).toThrow("Cannot determine which input");
  expect(() => shell("JOB map 5 0", "", { mapreduce_map_input_start: "9" })).toThrow("from its middle");

  let ranks = "a c\nb a\nb c\nc a\n";
  for (const i of [0, 1, pageRank.length - 1]) {
    const expected = await textOf(pageRank[i] as Job<unknown, unknown, unknown>, ranks);
    expect(piped(6 + i, ranks)).toBe(expected);
    ranks = expected;
  }
  await rm(folder, { recursive: true });
}, 180_000);
