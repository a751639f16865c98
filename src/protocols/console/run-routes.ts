/** The console's routes for jobs and sagas, equivalent to `althing job` and `althing saga`. */
import * as v from "valibot";
import { AlthingError } from "../../base/errors.ts";
import { type JobSummary, type JobView, outputOf, queueOf } from "../../mapreduce/cluster/job-rows.ts";
import type { Ports } from "../../ports/ports.ts";
import type { Run } from "../../saga/engine/run-handle.ts";
import { decodeEntries } from "../../saga/entry.ts";
import type { RunView } from "../../saga/journal.ts";
import { answers, decisionConflict, decisionId, requestsOf } from "../../saga/run/approval.ts";
import { plainJson, waitsText } from "../../saga/run-json.ts";
import { nameOfPath, type TimelineRow, timelineOf } from "../../saga/timeline.ts";
import { parkedStackOf, waitsOf } from "../../saga/waits.ts";
import type { JobAccess } from "../../services/job-access.ts";
import type { PermittedRuns, RunPage, SagaAccess } from "../../services/saga-access.ts";
import { fields, flag, integerText, none, parseRequest, type Schema, text } from "../api/fields.ts";
import type { ApiCall, ApiRoute } from "../api/route.ts";
import { runQueryOf } from "../api/run-query.ts";
import { runHandles } from "../api/run-routes.ts";

export interface JobRow extends Pick<JobView["state"], "status" | "reason" | "counters" | "endedMs"> {
  readonly id: string;
  readonly name: string;
  readonly createdMs: number;
  readonly output: string;
  readonly queue: string;
  readonly submitter: string | null;
  readonly network: boolean;
  readonly stages: readonly string[];
  readonly summary: JobSummary | null;
}

export type SagaPage = RunPage;

export interface SagaRun {
  readonly run: RunView;
  /** What the run has published with `ctx.setState`, as JSON. */
  readonly state?: string;
  readonly timeline: readonly TimelineRow[];
  /** What it waits for, as a sentence. Empty: nothing. */
  readonly waiting: string;
  /** Of the error for which it is parked. */
  readonly stack?: string | undefined;
  /** True if older steps were omitted. */
  readonly isTruncated: boolean;
}

const JOBS_MAX = 200;
/** The maximum number of log lines per response. The newest lines are returned. */
const LINES_MAX = 2_000;
/** The maximum number of steps per response. The newest steps are returned. */
const TIMELINE_MAX = 1_000;
/** Limits how much of a job's log one request reads. It can exceed the node's memory. */
const READ_LIMITS = { rows: 2_000, chars: 8_000_000 };

const jobsFields = fields({ limit: v.exactOptional(integerText(1)) });
const namespace = v.exactOptional(text);
const runFields = fields({ namespace });
const stepFields = fields({ namespace, path: text });
const approvalFields = fields({ namespace, path: text, ok: flag });

export function jobPageRoutes(jobs: JobAccess): readonly ApiRoute[] {
  return [
    {
      method: "GET",
      path: "console/jobs",
      rule: "handler",
      handle: async ({ principal, input }) => {
        const { limit = JOBS_MAX } = parseRequest(jobsFields, input, "list the jobs");
        return { jobs: (await jobs.list(principal, Math.min(limit, JOBS_MAX))).map(jobOf) };
      },
    },
    {
      method: "GET",
      path: "console/jobs/{}",
      rule: "handler",
      handle: async (call) => {
        const id = nameOf(call);
        parseRequest(none, call.input, "get the job");
        const job = await jobs.view(call.principal, id);
        const [tasks, log] = await Promise.all([jobs.store.tasks(id), jobs.store.newestLines(id, READ_LIMITS)]);
        const isTruncated = log.isTruncated || log.lines.length > LINES_MAX;
        return { job: jobOf(job), tasks, lines: log.lines.slice(-LINES_MAX), isTruncated };
      },
    },
  ];
}

export function sagaPageRoutes(sagas: SagaAccess, ports: Pick<Ports, "clock" | "random">): readonly ApiRoute[] {
  const runOf = runHandles(ports);
  const change = <T extends { readonly namespace?: string }>(
    path: string,
    schema: Schema<T>,
    work: (run: Run, given: T, runs: PermittedRuns) => Promise<void>,
  ): ApiRoute => ({
    method: "POST",
    path: `console/sagas/{}/${path}`,
    rule: "handler",
    handle: async (call) => {
      const given = parseRequest(schema, call.input, `${path} the run`);
      const runs = sagas.runsOf(call.principal, given.namespace);
      await work(runOf(runs, runIdOf(call)), given, runs);
      return {};
    },
  });
  return [
    {
      method: "GET",
      path: "console/sagas",
      rule: "handler",
      handle: async ({ principal, input }): Promise<SagaPage> => {
        const query = runQueryOf(input);
        return await sagas.runsOf(principal, query.namespace).matching(query);
      },
    },
    {
      method: "GET",
      path: "console/sagas/{}",
      rule: "handler",
      handle: async (call): Promise<SagaRun> => {
        const runs = sagas.runsOf(call.principal, parseRequest(runFields, call.input, "get the run").namespace);
        const id = runIdOf(call);
        const [view, newest] = await Promise.all([runOf(runs, id).status(), runs.newestEntries(id)]);
        const entries = newest.entries.flatMap(decodeEntries);
        const timeline = timelineOf(entries);
        const causes = { waiting: waitsText(waitsOf(view, entries)), stack: parkedStackOf(view, entries) };
        const isTruncated = newest.isTruncated || timeline.length > TIMELINE_MAX;
        const [state] = await runs.updates(id, "state");
        const published = state && { state: plainJson(state.data) };
        return { run: view, ...published, ...causes, timeline: timeline.slice(-TIMELINE_MAX), isTruncated };
      },
    },
    change("retry", runFields, (run) => run.retry()),
    change("resume", runFields, (run) => run.resume()),
    change("pause", runFields, (run) => run.pause("paused from the console")),
    change("compensate", runFields, (run) => run.cancel("cancelled from the console")),
    change("skip", stepFields, (run, { path }) => run.skip(path)),
    change("decide", approvalFields, async (run, { path, ok }, runs) => {
      const name = nameOfPath(path);
      // The inbox is read first, because a signal moves from there to the entries.
      const pending = await runs.pendingSignals(run.id, name);
      const newest = await runs.newestEntries(run.id);
      const found = requestsOf(name, newest.entries.flatMap(decodeEntries));
      // In a truncated history, a later request may look like the run's first one.
      const requests = { ...found, hasEarlier: found.hasEarlier || newest.isTruncated };
      const isFirst = !requests.hasEarlier && requests.all[0]?.path === path;
      const isDecided = pending.some((signal) => answers(signal, path, isFirst));
      const obstacle =
        decisionConflict(requests, path, ports.clock.wallMs()) ??
        (isDecided ? "it already has a decision, which a worker has yet to receive" : undefined);
      if (obstacle !== undefined)
        throw new AlthingError("CONFLICT", `Cannot decide ${path} in the run ${run.id}: ${obstacle}; nothing was sent`);
      await run.signal(name, { by: "the console", ok }, { id: decisionId(requests, path) });
    }),
  ];
}

function jobOf({ header, state, summary }: JobView): JobRow {
  const { id, name, createdMs, stages } = header;
  const { status, reason, counters, endedMs } = state;
  return {
    ...{ id, name, createdMs, status, reason, counters, endedMs },
    output: outputOf(header),
    queue: queueOf(header),
    submitter: header.submitter ?? null,
    network: header.network === true,
    stages: stages.map((stage) => stage.name),
    summary: summary ?? null,
  };
}

/** The console sends the ids `.` and `..` with a slash before them. No id begins with one. */
const runIdOf = (call: ApiCall): string => nameOf(call).replace(/^\/(?=\.\.?$)/, "");

/** Decodes the id in the path, which the API passes on URL-encoded. */
function nameOf({ names }: ApiCall): string {
  const [name = ""] = names;
  try {
    return decodeURIComponent(name);
  } catch {
    return name; // malformed, so the lookup reports NOT_FOUND
  }
}
