/**
 * The restores of tables, databases and buckets that were running when a backup was taken.
 *
 * restore/no-orphans. A backup has the data that such a restore had staged, but not its job, which alone can remove
 *     that data (restore-job/no-leak). So the new cluster gets a job with the same id, which only cleans up.
 */
import { fromUtf8, utf8 } from "../../base/bytes.ts";
import type { RestoreSource } from "../../database/restore-source.ts";
import { stagingName } from "../../fs/objects/bucket-names.ts";
import { bucketKey } from "../../fs/objects/object-keys.ts";
import { prefixRange } from "../../keyspace/key-range.ts";
import { encodeTuple } from "../../keyspace/tuple.ts";
import { stateIn, stateKey } from "../../sql/restore/staged-rows.ts";
import { type JobRow, jobKey } from "../jobs/job-rows.ts";
import type { RowChange } from "../keyspace-rows.ts";
import type { RestoredObject } from "./restore-job.ts";

const INTERRUPTED = {
  code: "ABORTED",
  message: "Cannot continue the restore: it was running when this cluster's backup was taken",
  next: "start it again",
};

/** restore/no-orphans: the rows of those jobs. Fails as `source` does. */
export async function cleanUpJobs(source: RestoreSource, createdAtMs: number): Promise<readonly RowChange[]> {
  const requests = new Map<string, RestoredObject>();
  const staging = encodeTuple(bucketKey(stagingName(""))).slice(0, -1); // without the end of the string
  for await (const page of source.pages(prefixRange(staging))) {
    // A discarded bucket has a suffix.
    for (const [key] of page)
      requests.set(fromUtf8(key.subarray(staging.length, -1)).replace(/\/.*/, ""), { bucket: "" });
  }
  const states = stateKey("");
  for await (const page of source.pages(prefixRange(states))) {
    for (const [key, value] of page)
      if (stateIn(value)?.type === "loading") requests.set(fromUtf8(key.subarray(states.length)), { database: "" });
  }
  return Array.from(requests, ([id, request]) => {
    const job: JobRow = {
      ...{ id, kind: "restore", target: "", schedule: null, request, sealed: "", createdAtMs, finishedAtMs: null },
      ...{ attempt: 0, isCancellable: true, progress: null, result: null, error: INTERRUPTED },
      state: "stopping",
    };
    return { key: encodeTuple(jobKey(id)), value: utf8(JSON.stringify(job)), isNew: true };
  });
}
