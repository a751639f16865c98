/**
 * The lower bound for a job that sees each record as a string: one process that decodes a file, splits it into lines
 * and adds to a `Map`, without tasks, checksums or a shuffle. Usage: `node plain-loop.ts lines|jsonl FILE > OUTPUT`.
 */
import { openSync, readSync } from "node:fs";

const BLOCK_BYTES = 32 * 1024;
const NEWLINE = 10;
const [format, path = ""] = process.argv.slice(2);
const sums = new Map<string, { sum: number }>();

function add(key: string, value: number): void {
  const entry = sums.get(key);
  if (entry === undefined)
    sums.set(Buffer.from(key).toString(), { sum: value }); // a substring would keep its block
  else entry.sum += value;
}

function record(line: string): void {
  if (format === "lines") return add(line.slice(line.indexOf("\t") + 1), 1);
  const { city, cents } = JSON.parse(line) as { readonly city: string; readonly cents: number };
  add(city, cents);
}

const [file, block, decoder] = [openSync(path, "r"), Buffer.alloc(BLOCK_BYTES), new TextDecoder()];
for (let position = 0; ;) {
  const length = block.subarray(0, readSync(file, block, 0, BLOCK_BYTES, position)).lastIndexOf(NEWLINE) + 1;
  if (length === 0) break;
  const text = decoder.decode(block.subarray(0, length));
  for (let at = 0, end = text.indexOf("\n"); end !== -1; at = end + 1, end = text.indexOf("\n", at))
    record(text.slice(at, end));
  position += length;
}
process.stdout.write([...sums].map(([key, { sum }]) => `${key}\t${sum}\n`).join(""));
