/** Reads a file through a format as the tasks of a job would, for any split size and page size. */
import type { ByteRow } from "../formats/byte-csv.ts";
import type { Input } from "../job.ts";
import { Slice } from "../slice.ts";

export interface Read {
  readonly records: unknown[];
  readonly bad: string[];
  readonly offsets: number[];
}

/** Reads a file in splits of `splitBytes`, each in pages of `pageBytes`. */
export function read(
  input: Input<unknown>,
  file: Uint8Array,
  splitBytes: number,
  pageBytes: number,
  recordBytesMax = 1_000,
  path = "f",
): Read {
  const out: Read = { records: [], bad: [], offsets: [] };
  const { format } = input;
  const size = format.canSplit ? splitBytes : Math.max(1, file.length);
  const offsets = Array.from({ length: Math.ceil(file.length / size) }, (_, i) => i * size).slice(1);
  const finder = format.startsOf?.(offsets, recordBytesMax, path);
  for (let at = 0; finder !== undefined && at < file.length; at += pageBytes) {
    if (!finder.push(file.subarray(at, at + pageBytes))) break;
  }
  finder?.end();
  const starts = [0, ...offsets.map((start, i) => (finder === undefined ? start : (finder.found[i] ?? file.length)))];
  for (const [i, start] of starts.entries()) {
    const end = starts[i + 1] ?? Number.POSITIVE_INFINITY;
    const sink = {
      record(record: unknown) {
        out.records.push(retained(record));
        out.offsets.push(reader.offset);
      },
      bad(reason: string) {
        out.bad.push(reason);
      },
    };
    const head = file.subarray(0, format.headBytes);
    const reader = format.open({ start, end }, sink, { path, recordBytesMax, head });
    const page = new Uint8Array(pageBytes); // reused, like real pages
    for (let at = reader.from; at < file.length; at += pageBytes) {
      const piece = file.subarray(at, at + pageBytes);
      page.set(piece);
      if (!reader.push(page.subarray(0, piece.length))) break;
    }
    reader.end();
  }
  return out;
}

/** Returns the part of a record that a map may retain. The rest is reused. */
function retained(record: unknown): unknown {
  if (record instanceof Uint8Array) return record.slice();
  if (record instanceof Slice) return record.toString();
  const isRow = typeof record === "object" && record !== null && "field" in record;
  return isRow
    ? { name: String((record as ByteRow).field("name")), n: String((record as ByteRow).field("n")) }
    : record;
}
