/** Jobs and schedules as the JSON API shows them. They contain no credentials and no keys. */
import * as v from "valibot";

export type Schema<T> = v.GenericSchema<unknown, T>;

export interface JobProgress {
  /** What the job is doing, such as `rows` or `files`. The other fields refer to this phase. */
  readonly phase: string;
  readonly doneBytes: number;
  /** An estimate. */
  readonly totalBytes: number;
}

export interface JobError {
  readonly code: string;
  readonly message: string;
  readonly next: string | null;
}

export interface JobView {
  readonly id: string;
  readonly kind: string;
  /** `stopping`: the job has failed or was canceled, and its effects are being removed. */
  readonly state: "running" | "stopping" | "succeeded" | "failed" | "canceled";
  readonly target: string;
  readonly schedule: string | null;
  readonly createdAtMs: number;
  readonly finishedAtMs: number | null;
  readonly progress: (JobProgress & { readonly etaMs: number | null }) | null;
  /** While the job is running: the error that it is retrying. */
  readonly error: JobError | null;
  /** Depends on the kind. Null unless the job has succeeded. */
  readonly result: unknown;
}

export interface ScheduleView {
  readonly name: string;
  readonly target: string;
  /** In UTC. */
  readonly cron: string;
  readonly isEncrypted: boolean;
  readonly fullEveryMs: number;
  readonly retainMs: number;
  /** Null: until an hour after the run after next, and at least a day. */
  readonly keepHistoryMs: number | null;
  readonly createdAtMs: number;
  readonly nextAtMs: number;
  /** When the newest successful backup began. */
  readonly lastSuccessAtMs: number | null;
  /** Since the last success. */
  readonly failures: number;
  readonly error: JobError | null;
}

const error = v.nullable(v.object({ code: v.string(), message: v.string(), next: v.nullable(v.string()) }));
const optionalNumber = v.nullable(v.number());

export const jobViewSchema: Schema<JobView> = v.object({
  id: v.string(),
  kind: v.string(),
  state: v.picklist(["running", "stopping", "succeeded", "failed", "canceled"]),
  target: v.string(),
  schedule: v.nullable(v.string()),
  createdAtMs: v.number(),
  finishedAtMs: optionalNumber,
  progress: v.nullable(
    v.object({ phase: v.string(), doneBytes: v.number(), totalBytes: v.number(), etaMs: optionalNumber }),
  ),
  error,
  result: v.unknown(),
});

export const scheduleViewSchema: Schema<ScheduleView> = v.object({
  name: v.string(),
  target: v.string(),
  cron: v.string(),
  isEncrypted: v.boolean(),
  fullEveryMs: v.number(),
  retainMs: v.number(),
  keepHistoryMs: optionalNumber,
  createdAtMs: v.number(),
  nextAtMs: v.number(),
  lastSuccessAtMs: optionalNumber,
  failures: v.number(),
  error,
});
