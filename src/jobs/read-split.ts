/** Reads one split of a stored file into a map task. */
import type { MapTask } from "../mapreduce/engine/map-task.ts";
import type { AnyJob } from "../mapreduce/job.ts";
import { isCompressed, type JobStorage } from "../mapreduce/job-storage.ts";
import type { Split } from "../mapreduce/master/task-messages.ts";
import { firstBytes, pagesOf, sourceOf } from "./input-pages.ts";

/** `onBytes` is called for each page or batch. It stops after about `sampleBytes`, for a sample. */
export async function readSplit(
  task: MapTask,
  job: AnyJob,
  storage: Pick<JobStorage, "read">,
  { input, file, start, end = Number.POSITIVE_INFINITY, frames }: Split,
  onBytes: (length: number) => void,
  sampleBytes: number = Number.POSITIVE_INFINITY,
): Promise<void> {
  const format = job.input[input]?.format;
  const bytesMax = Math.max(sampleBytes, format?.headBytes ?? 0); // a reader has no records before its head is complete
  const split = { input, path: file.path, start, end };
  let length = 0;
  if (format?.columnar !== undefined && !isCompressed(file.path)) {
    for await (const bytes of task.scan(split, format.columnar, sourceOf(storage, file))) {
      length += bytes;
      onBytes(bytes);
      await task.settle();
      if (length >= bytesMax && task.recordCount > 0) return;
    }
    return;
  }
  const headBytes = start === 0 ? 0 : (format?.headBytes ?? 0);
  const head = headBytes === 0 ? new Uint8Array(0) : await firstBytes(pagesOf(storage, file, 0), headBytes);
  const reader = task.open(split, head);
  for await (const page of pagesOf(storage, file, reader.from, frames)) {
    length += page.length;
    onBytes(page.length);
    if (!reader.push(length > bytesMax ? page.subarray(0, page.length - (length - bytesMax)) : page)) break;
    await task.settle();
    if (length >= bytesMax) return; // the record at the cut is incomplete, so do not signal the end to the reader
  }
  reader.end();
  await task.settle();
}
