/** The comparison of CSV headers, as the planner requests it. */
import { gzipSync } from "node:zlib";
import { expect, test } from "vitest";
import { csv } from "../mapreduce/formats/csv.ts";
import { type AnyJob, type Input, job } from "../mapreduce/job.ts";
import type { JobStorage, StoredFile } from "../mapreduce/job-storage.ts";
import { recordStarts } from "./record-starts.ts";

/** For each file, whether it has columns. */
async function compare(files: Readonly<Record<string, string | Uint8Array>>, input: Input<unknown> = csv()) {
  const storage = {
    async *read({ path }: StoredFile): AsyncGenerator<Uint8Array> {
      yield new Uint8Array(Buffer.from(files[path] ?? ""));
    },
  } as unknown as JobStorage; // nothing else is called
  const splits = Object.keys(files).map(
    (path) => ({ input: 0, type: "local", file: { path, size: 1, version: "" }, start: 0, end: undefined }) as const,
  );
  const reading = job({ input, map: () => undefined }) as AnyJob;
  const starts = await recordStarts(reading, splits, { at: () => Promise.resolve(storage) }, () => undefined);
  return starts.map((start) => start !== null);
}

test("headers may differ in order, compression and partitions, and files without rows are skipped", async () => {
  const files = {
    empty: "",
    a: "città,n\nKöln,1",
    "year=2026/b.gz": gzipSync(`\ufeffn,"città"\r\nbad\r\n2,${"é".repeat(9_000)}\r\n`),
    c: "other\n",
  };
  expect(await compare(files)).toEqual([false, true, true, false]);
});

test("a missing or an additional column is an error that names both files", async () => {
  await expect(compare({ a: "città,n\nKöln,1\n", b: "town,n\nBonn,2\n" })).rejects.toThrow(
    'Cannot read b: its header lacks the column "città", which a has; correct the header',
  );
  const wide = { a: Buffer.from("n\n1\n", "utf16le"), b: Buffer.from("n,é\n1,2\n", "utf16le") };
  await expect(compare(wide, csv([], { encoding: "utf-16" }))).rejects.toThrow('has the column "é", which a lacks');
});
