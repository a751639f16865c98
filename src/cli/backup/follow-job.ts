/** Shows the progress of a backup or restore job until it ends. */
import { backupRoutes, type JobView } from "../../api/backups.ts";
import { AlthingError } from "../../base/errors.ts";
import { clock } from "../../client/clock.ts";
import type { ApiClient } from "../../client/http/api-client.ts";
import { sleep } from "../../ports/clock.ts";
import { retry } from "../../ports/retry.ts";
import type { CommandContext } from "../context.ts";
import { CliFailure } from "../failure.ts";
import { clusterHint } from "../invocation.ts";
import { showBytes, showDuration } from "../show.ts";

const POLL_MS = 200;
/** The job survives a change of leader and a restart of the node, so the command waits for them. */
const OUTAGE = { initialDelayMs: POLL_MS, maxDelayMs: 2_000, timeoutMs: 120_000 };

/** As in `rows: 40 %, 1.2 GiB of 3 GiB, 20 s left`. */
export function progressText({ progress, error, state, finishedAtMs }: JobView): string {
  if (finishedAtMs !== null || state === "stopping") return error?.message ?? "";
  if (error !== null) return `retrying: ${error.message}`;
  if (progress === null) return "starting";
  const { phase, doneBytes, totalBytes, etaMs } = progress;
  const percent = Math.min(100, Math.floor((100 * doneBytes) / Math.max(1, totalBytes)));
  const left = etaMs === null ? "" : `, ${showDuration(Math.ceil(etaMs / 1_000) * 1_000)} left`;
  return `${phase}: ${percent} %, ${showBytes(doneBytes)} of ${showBytes(totalBytes)}${left}`;
}

/** Resolves with the job when it has ended. Ctrl-C ends only the command. */
export async function awaitJob({ output, signal }: CommandContext, api: ApiClient, first: JobView): Promise<JobView> {
  const retryIf = (error: unknown): boolean => error instanceof AlthingError && error.retry !== "never";
  let job = first;
  try {
    while (job.finishedAtMs === null) {
      output.progress(progressText(job));
      await sleep(clock, POLL_MS, signal);
      job = await retry({ clock }, { ...OUTAGE, signal, retryIf }, () =>
        api.call(backupRoutes.job, { backup: first.id }),
      );
    }
    return job;
  } catch (error) {
    output.note(`The job continues in the cluster. Follow it: ${clusterHint(`backup show ${first.id} --wait`)}`);
    throw error;
  } finally {
    output.progress("");
  }
}

/** As `awaitJob`, but fails unless the job has succeeded. */
export async function followJob(context: CommandContext, api: ApiClient, first: JobView): Promise<JobView> {
  const job = await awaitJob(context, api, first);
  if (job.state === "succeeded") return job;
  const { message = `Job ${job.id} was canceled`, next, code } = job.error ?? {};
  // Other codes, such as TIMEOUT, would suggest that the command has failed, and not the job.
  const exit = code === "NOT_FOUND" ? "notFound" : code === "ALREADY_EXISTS" ? "conflict" : "failure";
  throw new CliFailure(exit, message, { next: next ?? undefined, code });
}
