/** Compares the headers of CSV files. Otherwise `map` would read a renamed column as undefined, without an error. */
import type { Column, FileColumns } from "../formats/columns.ts";
import { FormatError } from "../formats/format-error.ts";
import { partitionValues } from "../formats/hive.ts";
import { RECORD_BYTES_MAX, WHOLE_FILE } from "../formats/text/record-reader.ts";
import type { Format } from "../mapreduce/formats/format.ts";
import type { JobStorage, StoredFile } from "../mapreduce/job-storage.ts";
import { pagesOf } from "./input-pages.ts";

/** Parsing stops after the slice that completes the first row. */
const SLICE_BYTES = 4 * 1024;

/** The columns of the first valid row of a format with `hasHeader`, if any. Bad records are left to the map tasks. */
export async function headerOf(
  format: Format<unknown>,
  storage: Pick<JobStorage, "read">,
  file: StoredFile,
): Promise<readonly Column[] | undefined> {
  const records: object[] = [];
  const sink = { record: (record: unknown) => void records.push(record as object), bad: () => undefined };
  const options = { path: file.path, head: new Uint8Array(0), recordBytesMax: RECORD_BYTES_MAX };
  const reader = format.open(WHOLE_FILE, sink, options);
  for await (const page of pagesOf(storage, file, 0)) {
    for (let at = 0; at < page.length && records.length === 0; at += SLICE_BYTES)
      reader.push(page.subarray(at, at + SLICE_BYTES));
    if (records.length > 0) break;
  }
  if (records.length === 0) reader.end();
  return records[0] && Object.keys(records[0]).map((name) => ({ name, type: { type: "string" } }));
}

/** Throws unless both files have the same columns, in any order. Columns from directories are not compared. */
export function checkSameHeader(first: FileColumns, other: FileColumns): void {
  const namesOf = ({ columns }: FileColumns): ReadonlySet<string> => new Set(columns.map(({ name }) => name));
  const [expected, found] = [namesOf(first), namesOf(other)];
  const ignored = new Set([first, other].flatMap(({ path }) => [...partitionValues(path).keys()]));
  const name = [...expected, ...found].find((one) => expected.has(one) !== found.has(one) && !ignored.has(one));
  if (name === undefined) return;
  const [here, there] = found.has(name) ? ["has", "lacks"] : ["lacks", "has"];
  throw new FormatError(
    `Cannot read ${other.path}: its header ${here} the column "${name}", which ${first.path} ${there}; ` +
      "correct the header, or give the job one `csv()` input for each set of columns",
  );
}
