/**
 * The lower bound for a job that sums a Parquet column: a loop over every second row group, with the decoder alone.
 * Usage: `node plain-parquet.ts FILE 0|1 > OUTPUT`.
 */
import { fstatSync, openSync, readSync } from "node:fs";

const built = (path: string): Promise<unknown> => import(new URL(`../../dist/${path}.js`, import.meta.url).href);
const [{ openParquet }, { nodeCompression }] = (await Promise.all([
  built("formats/parquet/parquet-reader"),
  built("host/node-compression"),
])) as [
  typeof import("../../src/formats/parquet/parquet-reader.ts"),
  typeof import("../../src/host/node-compression.ts"),
];

const [path = "", half] = process.argv.slice(2);
const fd = openSync(path, "r");
const read = (from: number, to: number): Promise<Uint8Array> => {
  const bytes = new Uint8Array(to - from);
  readSync(fd, bytes, 0, bytes.length, from);
  return Promise.resolve(bytes);
};

function sumOf(values: ArrayLike<unknown>): number {
  let sum = 0;
  for (let i = 0; i < values.length; i++) sum += values[i] as number; // the column has integers
  return sum;
}

const file = await openParquet({ path, size: fstatSync(fd).size, read }, { compression: nodeCompression });
let total = 0;
for (let group = Number(half); group < file.rowGroups.length; group += 2)
  for await (const { columns } of file.read(group, ["cents"])) total += sumOf(columns[0] ?? []);
process.stdout.write(`cents\t${total}\n`);
