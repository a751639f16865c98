/** Backup and restore jobs, and schedules. No response contains credentials or keys. */

import * as v from "valibot";
import { BACKUP, MONITOR } from "../access/access-rule.ts";
import {
  fields,
  flag,
  integer,
  list,
  matching,
  nullable,
  number,
  oneOf,
  optional,
  record,
  text,
  textUpTo,
} from "./fields.ts";
import { route } from "./route.ts";

const error = record({ code: text, message: text, next: nullable(text) });
export type JobError = v.InferOutput<typeof error>;

/** `phase` is what the job is doing, such as `rows` or `files`. The other fields are estimates for this phase. */
const progress = record({ phase: text, doneBytes: number, totalBytes: number, etaMs: nullable(number) });
export type JobProgress = Omit<v.InferOutput<typeof progress>, "etaMs">;

/** The rows of jobs and schedules (`backup/jobs/job-rows.ts`) contain these fields too. */
export const jobViewSchema = record({
  id: text,
  kind: text,
  /** `stopping`: the job has failed or was canceled, and its effects are being removed. */
  state: oneOf(["running", "stopping", "succeeded", "failed", "canceled"]),
  ...{ target: text, schedule: nullable(text), createdAtMs: number, finishedAtMs: nullable(number) },
  progress: nullable(progress),
  /** While the job is running: the error that it is retrying. */
  error: nullable(error),
  /** Depends on the kind. Null unless the job has succeeded. */
  result: v.unknown(),
});
export type JobView = v.InferOutput<typeof jobViewSchema>;

/** The `result` of a restore. `count` is the number of its rows or objects. */
export const restoreResult = record({ backup: text, at: number, name: text, count: number, warnings: list(text) });
export type RestoreResult = v.InferOutput<typeof restoreResult>;

export const scheduleViewSchema = record({
  ...{ name: text, target: text, cron: text, isEncrypted: flag, fullEveryMs: number, retainMs: number },
  /** Null: until an hour after the run after next, and at least a day. */
  keepHistoryMs: nullable(number),
  createdAtMs: number,
  nextAtMs: number,
  /** When the newest successful backup began. */
  lastSuccessAtMs: nullable(number),
  /** Since the last success. */
  failures: number,
  error: nullable(error),
});
export type ScheduleView = v.InferOutput<typeof scheduleViewSchema>;

const header = matching(/^[\x21-\x7e]*$/, "must be printable ASCII");
const target = fields({
  url: textUpTo(900),
  s3: optional(
    fields({
      endpoint: optional(text),
      region: optional(matching(/^[\w-]+$/, "must be the name of a region")),
      accessKey: optional(fields({ id: header, secret: text })),
      sessionToken: optional(header),
      ca: optional(textUpTo(512 * 1024, "must have at most 512 KiB")), // enough for the bundle of an operating system
      nodeCredentials: optional(flag),
    }),
  ),
  key: optional(matching(/^[A-Za-z0-9+/]{43}=$/, "must be 32 bytes in base64")),
});
const keepHistoryMs = optional(integer(0, 30 * 24 * 3_600_000));
const name = v.pipe(textUpTo(63), v.nonEmpty("must not be empty"));
const withJob = { carriesData: true, response: jobViewSchema };
const READ = "read the state of backups";

export const backupRoutes = {
  create: route("POST backups/jobs", BACKUP, "create the backup", {
    ...withJob,
    request: fields({ target, incremental: optional(flag), keepHistoryMs }),
  }),
  /** Restores a `database`, a `table` of it, or a `bucket`. Also needs `users`. */
  restore: route("POST backups/restores", BACKUP, "restore the backup", {
    ...withJob,
    request: fields({
      ...{ target, backup: optional(name), atMs: optional(integer(0, 2 ** 43)) },
      ...{ database: optional(name), table: optional(fields({ schema: name, name })), intoDatabase: optional(name) },
      ...{ bucket: optional(name), newName: optional(name) },
    }),
  }),
  /** The running jobs and the last 100 that have ended, newest first. */
  jobs: route("GET backups/jobs", MONITOR, READ, { response: record({ jobs: list(jobViewSchema) }) }),
  /** `state` is `running`, `stopping`, `succeeded`, `failed` or `canceled`. */
  job: route("GET backups/jobs/{backup}", MONITOR, READ, { response: jobViewSchema }),
  cancel: route("POST backups/jobs/{backup}/cancel", BACKUP, "cancel the job", { ...withJob, effect: "idempotent" }),
  /** `replace` keeps omitted values. */
  createSchedule: route("POST backups/schedules", BACKUP, "create the schedule", {
    carriesData: true,
    request: fields({
      name: matching(/^[A-Za-z0-9][\w-]{0,62}$/, "must have 1 to 63 letters, digits, hyphens or underscores"),
      ...{ target, cron: textUpTo(200), fullEveryMs: optional(integer(0)), retainMs: optional(integer(0)) },
      ...{ keepHistoryMs, replace: optional(flag) },
    }),
    response: scheduleViewSchema,
  }),
  schedules: route("GET backups/schedules", MONITOR, READ, {
    response: record({ schedules: list(scheduleViewSchema) }),
  }),
  deleteSchedule: route("POST backups/schedules/{schedule}/delete", BACKUP, "delete the schedule", {
    carriesData: true,
  }),
};
