/** The routes that only the console uses. They are not a public API, and may change in any release. */

import * as v from "valibot";
import { OPERATE } from "../access/access-rule.ts";
import { ALL_ETCD_KEYS } from "../access/principal.ts";
import { encodings } from "../formats/text/encoding.ts";
import type { JobStore } from "../mapreduce/cluster/job-store.ts";
import { overlapPolicies, type ScheduleView } from "../saga/schedules/schedule-rows.ts";
import type {
  FileSample,
  ImportOutcome,
  JobRow,
  KeyPage,
  LeasePage,
  SagaRun,
  SqlOutcome,
  SqlOutline,
  VersionRow,
} from "./console-pages.ts";
import { devActions } from "./dev-actions.ts";
import {
  fields,
  flag,
  integer,
  integerText,
  list,
  matching,
  nullable,
  oneOf,
  optional,
  record,
  text,
  textUpTo,
  typed,
  unchecked,
} from "./fields.ts";
import { route } from "./route.ts";
import type { EventStreamBody } from "./saga-runs.ts";

const namespace = optional(text);
const limit = optional(integerText(1));
const database = v.optional(text, "althing");

export const keyPageRoutes = {
  keys: route("GET console/keys", "handler", "list the keys", {
    request: fields({
      prefix: v.optional(matching(/^[^\u0100-\uffff]*$/, "must have one character per byte"), ""),
      ...{ from: optional(text), limit },
    }),
    response: typed<KeyPage>(),
  }),
  leases: route("GET console/leases", ["read", ALL_ETCD_KEYS], "list the leases", { response: typed<LeasePage>() }),
};

export const filePageRoutes = {
  versions: route("POST console/versions", "handler", "list the versions", {
    request: fields({ path: text }),
    response: record({ versions: list(typed<VersionRow>()) }),
  }),
  parquet: route("POST console/parquet", "handler", "preview the file", {
    effect: "read",
    request: fields({ path: text }),
    response: typed<FileSample>(),
  }),
};

/** A random name that the page gives to a request, with which it can cancel it (console/sql-at-most-once). */
const requestId = textUpTo(64);

const csvOptions = fields({
  delimiter: optional(matching(/^[^"\r\n\P{ASCII}]$/u, "must be one ASCII character, and no quote or line end")),
  ...{ header: optional(flag), skip: optional(integer(0)), skipTotals: optional(flag) },
  ...{ decimalSeparator: optional(oneOf([".", ","])), dateFormat: optional(textUpTo(100)) },
  ...{ nullTexts: optional(list(text)), textColumns: optional(list(text)), encoding: optional(oneOf(encodings)) },
});
export type CsvOptions = v.InferOutput<typeof csvOptions>;

export const sqlPageRoutes = {
  outline: route("GET console/sql", "handler", "list the tables", {
    request: fields({ database }),
    response: typed<SqlOutline>(),
  }),
  run: route("POST console/sql", "handler", "run the statements", {
    carriesData: true,
    request: fields({ database, text, id: optional(requestId) }),
    response: typed<SqlOutcome>(),
  }),
  cancel: route("POST console/sql/cancel", "authenticated", "cancel the statement", {
    request: fields({ id: requestId }),
    response: record({ wasRunning: flag }),
  }),
  /** The plan of one statement, which may have parameters. It is not run. */
  plan: route("POST console/sql/plan", "handler", "plan the statement", {
    effect: "read",
    request: fields({ database, text }),
    response: typed<SqlOutcome>(),
  }),
  /** All rows of one query, in a read-only transaction. The events are of the type `ExportEvent`. */
  export: route("POST console/sql/export", "handler", "export the rows", {
    ...{ effect: "read", carriesData: true, isLongPoll: true },
    request: fields({ database, text }),
    response: typed<EventStreamBody>(),
  }),
  import: route("POST console/sql/import", "handler", "import the file", {
    carriesData: true,
    request: fields({
      ...{ database, id: optional(requestId), isPreview: flag },
      ...{ schema: optional(text), table: text, fileName: textUpTo(1_024), base64: text, options: csvOptions },
    }),
    response: typed<ImportOutcome>(),
  }),
};

export const jobPageRoutes = {
  list: route("GET console/jobs", "handler", "list the jobs", {
    request: fields({ limit }),
    response: record({ jobs: list(typed<JobRow>()) }),
  }),
  show: route("GET console/jobs/{job}", "handler", "get the job", {
    response: record({
      job: typed<JobRow>(),
      tasks: unchecked<Awaited<ReturnType<JobStore["tasks"]>>>(),
      lines: list(text),
      isTruncated: flag,
    }),
  }),
};

const changeRun = <Verb extends string, E extends v.ObjectEntries>(verb: Verb, entries: E) =>
  route(`POST console/sagas/{run}/${verb}`, "handler", `${verb} the run`, {
    request: fields({ namespace, ...entries }),
  });

/** The page lists and cancels runs with `saga-runs`. */
export const sagaPageRoutes = {
  show: route("GET console/sagas/{run}", "handler", "get the run", {
    request: fields({ namespace }),
    response: typed<SagaRun>(),
  }),
  retry: changeRun("retry", {}),
  resume: changeRun("resume", {}),
  pause: changeRun("pause", {}),

  skip: changeRun("skip", { path: text }),
  decide: changeRun("decide", { path: text, ok: flag }),
};

const changeSchedule = <Verb extends string, E extends v.ObjectEntries>(verb: Verb, entries: E) =>
  route(`POST console/schedules/${verb}`, "handler", `${verb} the schedule`, {
    request: fields({ namespace, id: text, ...entries }),
  });
const definition = {
  ...{ saga: optional(text), input: optional(v.unknown()) },
  ...{ timeZone: optional(text), overlap: optional(oneOf(overlapPolicies)) },
};

export const schedulePageRoutes = {
  list: route("GET console/schedules", "handler", "list the schedules", {
    request: fields({ namespace, from: optional(text) }),
    response: record({ schedules: list(typed<ScheduleView>()), next: nullable(text) }),
  }),
  create: changeSchedule("create", { ...definition, cron: text }),
  update: changeSchedule("update", { ...definition, cron: optional(text) }),
  pause: changeSchedule("pause", {}),
  resume: changeSchedule("resume", {}),
  delete: changeSchedule("delete", {}),
};

export const devRoutes = {
  control: route("POST console/dev", OPERATE, "control the node", {
    request: fields({ action: oneOf(devActions), node: integer(1) }),
  }),
};
