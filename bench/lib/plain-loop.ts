/**
 * The lower bound for a job that sees each record as a string. It decodes half of a file, slices each key and value as
 * the job's map does, and collects them in a `Map`: there are no tasks, checks, sort or disk. With `sum` it does not
 * even group. Usage: `node plain-loop.ts count|join|skew|csv group|sum FILE 0|1 > OUTPUT`.
 */
import { fstatSync, openSync, readFileSync, readSync } from "node:fs";

const BLOCK_BYTES = 32 * 1024;
const NEWLINE = 10;
const QUOTE = 34;
const [job = "", mode, path = "", half] = process.argv.slice(2);
/** Like the jobs, `join` and `skew` have no combiner. */
const keepsValues = job === "join" || job === "skew";
const groups = new Map<string, number[]>();
let total = 0;

function group(key: string, value: number): void {
  const values = groups.get(key);
  if (values === undefined)
    groups.set(Buffer.from(key).toString(), [value]); // a substring would keep its block
  else if (keepsValues) values.push(value);
  else values[0] = (values[0] ?? 0) + value;
}

const emit = mode === "group" ? group : (key: string, value: number): void => void (total += key === "" ? 0 : value);

/** The index of the comma after the field at `at`, or −1. */
function fieldEnd(line: string, at: number): number {
  let from = at;
  while (line.charCodeAt(from) === QUOTE) from = line.indexOf('"', from + 1) + 1;
  return line.indexOf(",", from);
}

const [file, block, decoder] = [openSync(path, "r"), Buffer.alloc(BLOCK_BYTES), new TextDecoder()];
const read = (position: number): Buffer => block.subarray(0, readSync(file, block, 0, BLOCK_BYTES, position));
const header = read(0).toString().split("\n", 1)[0] ?? "";
const [cityColumn = 0, centsColumn = 0] = ["city", "cents"].map((name) => header.split(",").indexOf(name));

const maps: Readonly<Record<string, (line: string) => void>> = {
  skew(line) {
    const tab = line.indexOf("\t");
    emit(line.slice(tab + 1), tab);
  },
  csv(line) {
    let [city, at] = ["", 0];
    for (let column = 0; column < centsColumn; column++) {
      const end = fieldEnd(line, at);
      if (column === cityColumn) city = line.slice(at, end);
      at = end + 1;
    }
    const end = line.indexOf(",", at);
    emit(city, Number(line.slice(at, end === -1 ? line.length : end)));
  },
};
const map = maps[job] ?? ((line: string): void => emit(line.slice(line.indexOf("\t") + 1), 1));

function mapLines(text: string): void {
  for (let at = 0, end = text.indexOf("\n"); end !== -1; at = end + 1, end = text.indexOf("\n", at))
    map(text.slice(at, end));
}

const lineAfter = (position: number): number => position + read(position).indexOf(NEWLINE) + 1;
const { size } = fstatSync(file);
const middle = lineAfter(Math.floor(size / 2));
const [first, last] = half === "0" ? [job === "csv" ? lineAfter(0) : 0, middle] : [middle, size];
for (let position = first; position < last;) {
  const length = read(position).lastIndexOf(NEWLINE, Math.min(BLOCK_BYTES, last - position) - 1) + 1;
  mapLines(decoder.decode(block.subarray(0, length)));
  position += length;
}

const packages = job === "join" ? readFileSync("packages.tsv", "utf8").split("\n") : [];
const sizes = new Map(packages.map((line) => line.split("\t")).map(([name, , bytes]) => [name, Number(bytes)]));
const sums = [...groups].map(([key, values]) => `${key}\t${(sizes.get(key) ?? 1) * values.reduce((a, b) => a + b)}\n`);
process.stdout.write(`${sums.join("")}\t${total}\n`);
