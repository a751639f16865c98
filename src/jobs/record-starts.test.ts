/** Files of zstd, cut at their frames as the planner does it. With real processes: `run-job.test.ts`. */
// @slow
import { constants, zstdCompressSync } from "node:zlib";
import { expect, test } from "vitest";
import { Prng } from "../base/prng.ts";
import { fixed } from "../mapreduce/formats/binary.ts";
import { csv } from "../mapreduce/formats/csv.ts";
import { lines } from "../mapreduce/formats/lines.ts";
import { type AnyJob, type Input, job } from "../mapreduce/job.ts";
import type { JobStorage, StoredFile } from "../mapreduce/job-storage.ts";
import { planSplits } from "../mapreduce/master/plan-splits.ts";
import { moved } from "../mapreduce/master/stage-planner.ts";
import { storedBytes } from "../mapreduce/master/task-messages.ts";
import { pagesOf } from "./input-pages.ts";
import { recordStarts } from "./record-starts.ts";

const text = `a,b\n${Array.from({ length: 150 }, (_, i) => (i % 3 === 0 ? `${i},"x\n${i * i}"\n` : `${i},y\n`)).join("")}7,z`;
const skippable = Uint8Array.of(0x50, 0x2a, 0x4d, 0x18, 1, 0, 0, 0, 7);

const frameOf = (part: string, hasSize: boolean): Uint8Array =>
  zstdCompressSync(part, { params: { [constants.ZSTD_c_contentSizeFlag]: Number(hasSize) } });

/** Each record with its offset, and the number of tasks. */
async function read(
  input: Input<unknown>,
  path: string,
  bytes: Buffer,
  splitBytes: number,
): Promise<readonly [unknown[], number]> {
  const file = { path, size: bytes.length, version: "" };
  const storage = {
    async *read(_: StoredFile, from: number): AsyncGenerator<Uint8Array> {
      for (let at = from; at < bytes.length; at += 61) yield bytes.subarray(at, at + 61);
    },
  } as unknown as JobStorage; // nothing else is called
  const planned = planSplits([{ input: 0, type: "local", file }], [{ paths: [], canSplit: true }], 1, splitBytes);
  const later = planned.flat().filter(({ start }) => start > 0);
  const reading = job({ input, map: () => undefined }) as AnyJob;
  const starts = await recordStarts(reading, later, { at: () => Promise.resolve(storage) }, () => undefined);
  const tasks = moved(planned, new Map(later.map((split, i) => [split, starts[i] ?? null])));
  expect(storedBytes(tasks.flat())).toBe(file.size);
  const records: unknown[] = [];
  for (const { start, end = Number.POSITIVE_INFINITY, frames } of tasks.flat()) {
    const record = (found: unknown): void =>
      void records.push(`${reader.offset} ${JSON.stringify(found instanceof Uint8Array ? [...found] : found)}`);
    const options = { path, recordBytesMax: 1_000, head: Buffer.from(text) };
    const reader = input.format.open({ start, end }, { record, bad: record }, options);
    for await (const page of pagesOf(storage, file, reader.from, frames)) if (!reader.push(page)) break;
    reader.end();
  }
  return [records, tasks.length];
}

test.each([
  ["lines", lines()],
  ["CSV", csv()],
  ["records of one size", fixed(7)],
] as const)(
  "job-input/each-record-once %s in frames of zstd are each read once, wherever the frames end",
  async (_, input) => {
    const [expected] = await read(input, "plain", Buffer.from(text), 1e6);
    for (let seed = 1; seed <= 12; seed++) {
      const prng = new Prng(seed);
      const frames: Uint8Array[] = [];
      for (let at = 0; at <= text.length;) {
        const length = prng.pick([0, 1, 4, prng.below(60), 260]);
        frames.push(frameOf(text.slice(at, at + length), seed % 2 === 0 || prng.below(2) === 0));
        if (prng.below(4) === 0) frames.push(skippable);
        at += length;
      }
      const [records, tasks] = await read(input, "a.zst", Buffer.concat(frames), 35 + prng.below(100));
      expect(records, `seed ${seed}`).toEqual(expected);
      expect(tasks).toBeGreaterThan(2);
    }
    expect(await read(input, "a.zst", Buffer.from(frameOf(text, false)), 40)).toEqual([expected, 1]);
  },
);

test("a frame that lies about its size fails", async () => {
  const frames = Buffer.concat([frameOf("one\n", true), frameOf(text, true)]);
  frames[5] = 5;
  await expect(read(lines(), "a.zst", frames, 40)).rejects.toThrow("Cannot unpack a.zst");
});
