// Generates the input of sort-records.ts and validates its output, like the Sort Benchmark's `gensort` and `valsort`.
// Run it:  node examples/sort-data.ts generate /tmp/records.bin 100
//          npx althing job run examples/sort-records.ts --input /tmp/records.bin --output /tmp/sorted --partitions 4
//          node examples/sort-data.ts validate /tmp/records.bin /tmp/sorted
import { createCipheriv } from "node:crypto";
import { closeSync, createReadStream, openSync, readdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";

const RECORD_BYTES = 100;
const PAGE_RECORDS = 40_000;

/** Writes 100-byte records, one per line: ten random characters, then padding. The seed determines the file. */
export function writeRecords(file: { readonly path: string; readonly megabytes: number; readonly seed: number }): void {
  const fd = openSync(file.path, "w");
  const random = createCipheriv("aes-128-ctr", Buffer.alloc(16, `${file.seed} `), Buffer.alloc(16));
  const page = Buffer.alloc(PAGE_RECORDS * RECORD_BYTES, `${"x".repeat(RECORD_BYTES - 1)}\n`);
  for (let left = Math.ceil((file.megabytes * 1_000_000) / RECORD_BYTES); left > 0; left -= PAGE_RECORDS) {
    const end = Math.min(left, PAGE_RECORDS) * RECORD_BYTES;
    const keys = random.update(Buffer.alloc(10 * PAGE_RECORDS));
    for (let at = 0, next = 0; at < end; at += RECORD_BYTES)
      for (let i = 0; i < 10; i++) page[at + i] = 48 + ((keys[next++] ?? 0) & 63);
    writeFileSync(fd, page.subarray(0, end));
  }
  closeSync(fd);
}

export interface RecordSum {
  readonly count: number;
  /** An order-independent checksum of all keys. */
  readonly sum: bigint;
  readonly isSorted: boolean;
}

/** Reads the files sequentially, as one stream of records. */
export async function sumOfRecords(paths: readonly string[]): Promise<RecordSum> {
  let count = 0;
  let sum = 0n;
  let isSorted = true;
  let [highBefore, lowBefore] = [0, 0];
  for (const path of paths) {
    let rest: Buffer = Buffer.alloc(0);
    for await (const chunk of createReadStream(path, { highWaterMark: 5_000 * RECORD_BYTES })) {
      const page = rest.length === 0 ? (chunk as Buffer) : Buffer.concat([rest, chunk as Buffer]);
      let at = 0;
      let [highs, lows] = [0, 0];
      for (; at + RECORD_BYTES <= page.length; at += RECORD_BYTES) {
        // Reads the ten bytes as two 40-bit numbers, whose sums over a page are exact.
        const high = page.readUIntBE(at, 5);
        const low = page.readUIntBE(at + 5, 5);
        if (high < highBefore || (high === highBefore && low < lowBefore)) isSorted = false;
        [highBefore, lowBefore] = [high, low];
        highs += high;
        lows += low;
        count++;
      }
      sum += BigInt(highs) + 3n * BigInt(lows);
      rest = page.subarray(at);
    }
    if (rest.length > 0) throw new Error(`Cannot use ${path}: it does not end with a whole record`);
  }
  return { count, sum, isSorted };
}

/** Throws unless the directory's files, concatenated, are sorted and match the input's key count and checksum. */
export async function checkSorted(input: RecordSum, folder: string): Promise<void> {
  const parts = readdirSync(folder).sort();
  const { count, sum, isSorted } = await sumOfRecords(parts.map((name) => join(folder, name)));
  if (count !== input.count) throw new Error(`${folder} has ${count} records, and the input ${input.count}`);
  if (sum !== input.sum) throw new Error(`${folder} has other keys than the input`);
  if (!isSorted) throw new Error(`${folder} is not in order`);
}

if (import.meta.main) {
  const [command, path = "", last = ""] = process.argv.slice(2);
  if (command === "generate" && Number(last) > 0) writeRecords({ path, megabytes: Number(last), seed: 1 });
  else if (command === "validate" && last !== "") {
    const input = await sumOfRecords([path]);
    await checkSorted(input, last);
    console.log(`${input.count} records, in order`);
  } else {
    console.error("Write: sort-data.ts generate FILE MEGABYTES, or: sort-data.ts validate FILE FOLDER");
    process.exitCode = 2;
  }
}
