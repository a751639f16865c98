/**
 * The job calls of the JSON API, for `jobs/cluster/job-client.ts`.
 * Leaves  permissions to `job-access.ts`.
 */
import * as v from "valibot";
import { AlthingError, hasCode } from "../../base/errors.ts";
import { type JobHeader, unpack } from "../../mapreduce/cluster/job-rows.ts";
import { problemIn } from "../../mapreduce/cluster/row-schemas.ts";
import type { JobAccess } from "../../services/job-access.ts";
import { fields, integerText, none, parseRequest, text } from "./fields.ts";
import type { FileGuard } from "./file-guard.ts";
import type { ApiCall, ApiRoute } from "./route.ts";

const JOBS_MAX = 1_000;
/** Every worker reads the headers of all running jobs. */
const HEADER_CHARS_MAX = 256 * 1024;

const uploadFields = fields({ id: text, staging: v.pipe(text, v.maxLength(1_024, "is too long")) });
const s3Fields = fields({
  ...{ endpoint: v.exactOptional(text), region: v.exactOptional(text), sessionToken: v.exactOptional(text) },
  accessKey: v.exactOptional(fields({ id: text, secret: text })),
});
const submitFields = fields({ header: v.unknown(), s3: v.exactOptional(s3Fields) });
const listFields = fields({
  limit: v.exactOptional(v.pipe(integerText(1), v.maxValue(JOBS_MAX, `must be at most ${JOBS_MAX}`))),
});

export function jobRoutes(jobs: JobAccess, guard: FileGuard | undefined): readonly ApiRoute[] {
  const { store } = jobs;
  const byId = (
    method: ApiRoute["method"],
    path: string,
    handle: (principal: ApiCall["principal"], id: string) => Promise<object | void>,
  ): ApiRoute => ({
    ...{ method, path, rule: "handler" },
    handle: async ({ principal, names: [id = ""], input }) => {
      parseRequest(none, input, `use ${path}`);
      return (await handle(principal, id.slice(0, 100))) ?? {};
    },
  });
  return [
    {
      method: "POST",
      path: "job-uploads",
      rule: "handler",
      handle: async ({ principal, input, request }) => {
        const upload = parseRequest(uploadFields, input, "begin the upload");
        const checkPolicy = async (): Promise<void> => {
          try {
            await guard?.check(request, principal, [["s3:DeleteObject", `${upload.staging}/`, { isPrefix: true }]]);
          } catch (error) {
            if (!hasCode(error, "NOT_FOUND")) throw error; // a missing bucket has no policy
          }
        };
        await jobs.beginUpload(principal, upload, checkPolicy);
        return {};
      },
    },
    byId("POST", "job-uploads/{}/renew", async (principal, id) => {
      await jobs.requireUpload(principal, id);
      return { isRenewed: await store.renewUpload(id, Date.now()) };
    }),
    byId("POST", "job-uploads/{}/abandon", async (principal, id) => {
      await jobs.requireUpload(principal, id);
      await store.abandonUpload(id);
    }),
    byId("POST", "job-uploads/{}/delete", async (principal, id) => {
      await jobs.requireUpload(principal, id);
      await store.deleteUpload(id);
    }),
    {
      method: "POST",
      path: "jobs",
      rule: "handler",
      carriesData: true,
      actsLater: true,
      handle: async ({ principal, input }) => {
        const { header, s3 } = parseRequest(submitFields, input, "submit the job");
        await jobs.submit(principal, headerOf(header), s3 && JSON.stringify(s3));
        return {};
      },
    },
    {
      method: "GET",
      path: "jobs",
      rule: "handler",
      handle: async ({ principal, input }) => {
        const { limit = 20 } = parseRequest(listFields, input, "list the jobs");
        return { jobs: await jobs.list(principal, limit) };
      },
    },
    byId("GET", "jobs/{}", (principal, id) => jobs.view(principal, id)),
    byId("GET", "jobs/{}/log", async (principal, id) => {
      await jobs.view(principal, id);
      return { lines: await store.lines(id) };
    }),
    byId("POST", "jobs/{}/cancel", (principal, id) => jobs.cancel(principal, id)),
  ];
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
