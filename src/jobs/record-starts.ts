/** Aligns splits to zstd frames or CSV rows, which readers cannot find mid-file. It reads everything before them. */
import { checkSameColumns, type FileColumns } from "../formats/columns.ts";
import { RECORD_BYTES_MAX } from "../formats/text/record-reader.ts";
import { type Format, hasSchema } from "../mapreduce/formats/format.ts";
import type { AnyJob } from "../mapreduce/job.ts";
import { hasFrames, type JobStorage, type StoredFile } from "../mapreduce/job-storage.ts";
import type { Split, SplitStart } from "../mapreduce/master/task-messages.ts";
import { checkSameHeader, headerOf } from "./csv-headers.ts";
import { framesAt, pagesOf, sourceOf } from "./input-pages.ts";
import type { Storages } from "./storages.ts";

/** In the order of the splits. `onPage` is called for each page that was read. */
export async function recordStarts(
  { input: inputs }: AnyJob,
  splits: readonly Split[],
  storages: Pick<Storages, "at">,
  onPage: () => void,
): Promise<readonly SplitStart[]> {
  const format = splits[0]?.start === 0 ? inputs[splits[0].input]?.format : undefined;
  if (format !== undefined && hasSchema(format)) return await compareSchemas(format, splits, storages, onPage);
  const starts = new Map<Split, SplitStart>();
  const files = Map.groupBy(splits, ({ input, type, file }) => `${input} ${type} ${file.path}`);
  for (const ofFile of files.values()) {
    const [first] = ofFile;
    if (first === undefined) continue; // no group is empty
    const { input, type, file } = first;
    const storage = await storages.at(type);
    // Sorted and deduplicated, because a job may read the same file twice.
    const requested = [...new Set(ofFile.map(({ start }) => start))].sort((a, b) => a - b);
    const cuts = hasFrames(file.path)
      ? await frameCuts(storage, file, requested, onPage)
      : requested.map((start) => ({ start }));
    const offsets = cuts.flatMap((cut) => cut?.start ?? []);
    const startsOf = offsets.length === 0 ? undefined : inputs[input]?.format.startsOf;
    const finder = startsOf?.(offsets, RECORD_BYTES_MAX, file.path);
    if (finder !== undefined) {
      for await (const page of pagesOf(storage, file, 0)) {
        onPage();
        if (!finder.push(page)) break;
      }
      finder.end();
    }
    for (const split of ofFile) {
      const cut = cuts[requested.indexOf(split.start)] ?? null;
      if (cut === null) continue;
      const start = finder === undefined ? cut.start : finder.found[offsets.indexOf(cut.start)];
      if (start !== undefined) starts.set(split, { ...cut, start });
    }
  }
  return splits.map((split) => starts.get(split) ?? null);
}

/** The number of footers or headers that are read at the same time. */
const FILES_AT_ONCE = 8;

/** For whole files of one input. The result is null for a file that the format skips, or that has no rows. */
async function compareSchemas(
  format: Format<unknown>,
  splits: readonly Split[],
  storages: Pick<Storages, "at">,
  onPage: () => void,
): Promise<readonly SplitStart[]> {
  const starts: SplitStart[] = [];
  const { columnar } = format;
  let first: FileColumns | undefined;
  for (let at = 0; at < splits.length; at += FILES_AT_ONCE) {
    const reads = splits.slice(at, at + FILES_AT_ONCE).map(async ({ type, file }) => ({
      path: file.path,
      columns:
        columnar === undefined
          ? await headerOf(format, await storages.at(type), file)
          : await columnar.columnsOf(sourceOf(await storages.at(type), file)),
    }));
    for (const { path, columns } of await Promise.all(reads)) {
      starts.push(columns === undefined ? null : { start: 0 });
      if (columns === undefined) continue;
      first ??= { path, columns };
      (columnar === undefined ? checkSameHeader : checkSameColumns)(first, { path, columns });
    }
    onPage();
  }
  return starts;
}

/** A split starts one byte into its first frame: a line reader needs the byte before it (job-input/line-ownership). */
async function frameCuts(
  storage: JobStorage,
  file: StoredFile,
  requested: readonly number[],
  onPage: () => void,
): Promise<readonly SplitStart[]> {
  const frames = await framesAt(storage, file, requested, onPage);
  return frames.map((frame, i) => (frame.from === frames[i + 1]?.from ? null : { start: frame.unpacked + 1, frame }));
}
