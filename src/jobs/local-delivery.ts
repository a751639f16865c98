/** Delivers the output of a job that runs on this machine to a table or to another S3. */
import { AlthingError } from "../base/errors.ts";
import { NodeClock } from "../host/node-clock.ts";
import type { StorageLocation } from "../mapreduce/job-storage.ts";
import { deliverOutput, type SinkLocation, unknownOutcome, withRetries } from "../mapreduce/output-sink.ts";
import type { Storages } from "./storages.ts";

/** Fails with JOB_FAILED or ABORTED, and the sink is then unchanged; or with OUTCOME_UNKNOWN. */
export async function deliverHere(
  storages: Storages,
  location: SinkLocation,
  {
    job,
    staged,
    signal,
  }: { readonly job: string; readonly staged: StorageLocation; readonly signal: AbortSignal | undefined },
): Promise<void> {
  const clock = new NodeClock({ keepsAlive: true });
  const output = { storage: await storages.at(staged.type), folder: staged.path };
  const asMaster = <T>(withdraw: () => Promise<T>): Promise<T> => withRetries(clock, withdraw);
  const sink = await storages.sink(location);
  const outcome = await deliverOutput(sink, { job, output, clock, signal, asMaster }).catch((cause: unknown) => {
    throw new AlthingError("OUTCOME_UNKNOWN", unknownOutcome(location.path, cause), { cause });
  });
  if (outcome.type === "failed") throw new AlthingError("JOB_FAILED", outcome.reason);
  if (outcome.type === "cancelled")
    throw new AlthingError("ABORTED", `Cannot write ${location.path}: the job was cancelled; there is no output`);
}
