/**
 * The job calls of the JSON API, for `jobs/cluster/job-client.ts`.
 * Leaves  permissions to `job-access.ts`.
 */

import type { jobRoutes } from "../../api/jobs.ts";
import { AlthingError, hasCode } from "../../base/errors.ts";
import { type JobHeader, unpack } from "../../mapreduce/cluster/job-rows.ts";
import { problemIn } from "../../mapreduce/cluster/row-schemas.ts";
import type { JobAccess } from "../../services/job-access.ts";
import type { FileGuard } from "./file-guard.ts";
import type { Handlers } from "./route.ts";

/** Every worker reads the headers of all running jobs. */
const HEADER_CHARS_MAX = 256 * 1024;

export function jobHandlers(jobs: JobAccess, guard: FileGuard | undefined): Handlers<typeof jobRoutes> {
  const { store } = jobs;
  return {
    beginUpload: async ({ principal, input: upload, request }) => {
      const checkPolicy = async (): Promise<void> => {
        try {
          await guard?.check(request, principal, [["s3:DeleteObject", `${upload.staging}/`, { isPrefix: true }]]);
        } catch (error) {
          if (!hasCode(error, "NOT_FOUND")) throw error; // a missing bucket has no policy
        }
      };
      await jobs.beginUpload(principal, upload, checkPolicy);
    },
    renewUpload: async ({ principal, names: { job } }) => {
      await jobs.requireUpload(principal, job);
      return { isRenewed: await store.renewUpload(job, Date.now()) };
    },
    abandonUpload: async ({ principal, names: { job } }) => {
      await jobs.requireUpload(principal, job);
      await store.abandonUpload(job);
    },
    deleteUpload: async ({ principal, names: { job } }) => {
      await jobs.requireUpload(principal, job);
      await store.deleteUpload(job);
    },
    submit: ({ principal, input: { header, s3 } }) =>
      jobs.submit(principal, headerOf(header), s3 && JSON.stringify(s3)),
    list: async ({ principal, input: { limit = 20 } }) => ({ jobs: await jobs.list(principal, limit) }),
    view: ({ principal, names }) => jobs.view(principal, names.job),
    log: async ({ principal, names: { job } }) => {
      await jobs.view(principal, job);
      return { lines: await store.lines(job) };
    },
    cancel: ({ principal, names }) => jobs.cancel(principal, names.job),
  };
}

/** Decodes the header as workers will, so that the permission check and the workers see the same job. */
function headerOf(given: unknown): JobHeader {
  const json = JSON.stringify(given ?? null);
  if (json.length > HEADER_CHARS_MAX) {
    const reason = `its inputs and parameters have more than ${HEADER_CHARS_MAX} characters; use patterns or side files`;
    throw new AlthingError("REQUEST_TOO_LARGE", `Cannot submit the job: ${reason}`);
  }
  const problem = json.includes('"$bytes"') ? "the name $bytes is reserved" : problemIn("job", given);
  if (problem !== undefined) throw new AlthingError("REQUEST_INVALID", `Cannot submit the job: ${problem}`);
  return unpack<JobHeader>(json);
}
