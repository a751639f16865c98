/** The calls with which jobs are submitted, hold snapshots, read queries and load tables (design/jobs.md). */

import * as v from "valibot";
import { OPERATE } from "../access/access-rule.ts";
import type { JobView } from "../mapreduce/cluster/job-rows.ts";
import { tableModes } from "../mapreduce/output-sink.ts";
import {
  fields,
  flag,
  integer,
  integerText,
  list,
  matching,
  nullable,
  number,
  oneOf,
  optional,
  record,
  text,
  textUpTo,
  typed,
} from "./fields.ts";
import { boundary } from "./key-fields.ts";
import { route } from "./route.ts";

const effect = "idempotent";
const view = typed<JobView>({ header: typed(), state: typed() });
const s3 = fields({
  ...{ endpoint: optional(text), region: optional(text), sessionToken: optional(text) },
  accessKey: optional(fields({ id: text, secret: text })),
});

export const jobRoutes = {
  beginUpload: route("POST job-uploads", "handler", "begin the upload", {
    effect,
    request: fields({ id: text, staging: textUpTo(1_024, "is too long") }),
  }),
  renewUpload: route("POST job-uploads/{job}/renew", "handler", "use job-uploads/{}/renew", {
    effect,
    response: record({ isRenewed: flag }),
  }),
  abandonUpload: route("POST job-uploads/{job}/abandon", "handler", "use job-uploads/{}/abandon", { effect }),
  deleteUpload: route("POST job-uploads/{job}/delete", "handler", "use job-uploads/{}/delete", { effect }),
  submit: route("POST jobs", "handler", "submit the job", {
    ...{ effect, carriesData: true, actsLater: true },
    request: fields({ header: v.unknown(), s3: optional(s3) }),
  }),
  list: route("GET jobs", "handler", "list the jobs", {
    request: fields({ limit: optional(integerText(1, 1_000)) }),
    response: record({ jobs: list(view) }),
  }),
  view: route("GET jobs/{job}", "handler", "use jobs/{}", { response: view }),
  log: route("GET jobs/{job}/log", "handler", "use jobs/{}/log", { response: record({ lines: list(text) }) }),
  cancel: route("POST jobs/{job}/cancel", "handler", "use jobs/{}/cancel", { effect }),
};

const id = matching(/^[\w-]{1,64}$/, "is not a valid id");
/** Stored keys in base64. */
const range = { from: text, to: text };

export const snapshotRoutes = {
  /** The snapshots that delay garbage collection, oldest first. `user` is null for a SQL transaction. */
  list: route("GET snapshots", OPERATE, "list the held snapshots", {
    response: record({ holds: list(record({ id: text, user: nullable(text), at: number, ageMs: number })) }),
  }),
  hold: route("POST snapshots/hold", "handler", "hold a snapshot", {
    effect,
    request: fields({ id, input: text, at: optional(integer(1)) }),
    response: record({ at: number }),
  }),
  heartbeat: route("POST snapshots/heartbeat", "handler", "renew the held snapshot", {
    effect,
    request: fields({ id, beat: integer(0) }),
  }),
  release: route("POST snapshots/release", "handler", "release the held snapshot", { effect, request: fields({ id }) }),
  parts: route("POST snapshots/parts", "handler", "split the input", {
    effect: "read",
    request: fields({ from: boundary, to: boundary, at: integer(1) }),
    response: record({ parts: list(record({ ...range, bytes: number })) }),
  }),
};

const target = { table: text, mode: v.picklist(tableModes, "must be append or replace") };
const query = { input: text, at: integer(1) };

/** The requests of `PUT job-sql/load` and `POST job-sql/rows`, which stream their rows. */
export const loadRequest = fields({ ...target, job: id });
export const rowsRequest = fields({ ...query, range: optional(fields({ from: boundary, to: boundary })) });

const settled = record({ outcome: oneOf(["delivered", "withdrawn"]) });
const rejected = record({
  outcome: v.literal("rejected"),
  message: text,
  detail: v.optional(text),
  where: v.optional(text),
});
export const loadResponse = v.union([settled, rejected]);
export type LoadResponse = v.InferOutput<typeof loadResponse>;

export const jobSqlRoutes = {
  check: route("POST job-sql/check", "handler", "check the table", {
    ...{ effect: "read", carriesData: true },
    request: fields(target),
    response: record({ columns: list(text) }),
  }),
  withdraw: route("POST job-sql/withdraw", "handler", "withdraw the load", {
    ...{ effect, carriesData: true },
    request: fields({ table: text, job: id }),
    response: settled,
  }),
  ranges: route("POST job-sql/ranges", "handler", "split the query", {
    ...{ effect: "read", carriesData: true },
    request: fields(query),
    response: record({ ranges: nullable(list(record(range))) }),
  }),
};
