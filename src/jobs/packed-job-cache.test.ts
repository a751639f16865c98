import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { type PackedJob, PackedJobEntry } from "./packed-job-cache.ts";

const folder = mkdtempSync(join(tmpdir(), "althing-packed-"));
afterAll(() => rmSync(folder, { recursive: true, force: true }));

const sourceOf = (input: string): string => `import {
  job, lines } from "althing/mapreduce";
export default job({ input: lines(${input}), map: (line, emit) => emit(JSON.parse(line), Math.abs(Number(line))) });`;

function entryOf(input: string): PackedJobEntry | undefined {
  const file = join(folder, "job.mjs");
  writeFileSync(file, sourceOf(input));
  return PackedJobEntry.of(file, folder);
}

const loaded = (input: string): PackedJob => ({
  stages: [],
  packed: { text: JSON.stringify([{ name: "job.mjs", source: sourceOf(input), imports: {} }]) },
});

test("packed-cache/same-source a file has an entry only while it is unchanged", () => {
  entryOf('"a"')?.write(loaded('"a"'));
  expect(entryOf('"a"')?.read()).toEqual(loaded('"a"'));
  expect(entryOf('"b"')?.read()).toBeUndefined();
  entryOf('"b"')?.write(loaded('"c"')); // it was edited between the two reads
  expect(entryOf('"b"')?.read()).toBeUndefined();
});

test.each([
  "new Date().toISOString()",
  "Temporal.Now.plainDateISO().toString()",
  "String(Math.random())",
  "process.cwd()",
  "import.meta.dirname",
  '(await import("./paths.js")).input',
  'require("node:os").hostname()',
  'console.log("loading")',
])("packed-cache/self-contained a file with %s is loaded each time", (input) => {
  expect(entryOf(input)).toBeUndefined();
});
