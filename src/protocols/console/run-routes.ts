/** The console's routes for jobs and sagas, equivalent to `althing job` and `althing saga`. */

import type { jobPageRoutes, sagaPageRoutes } from "../../api/console.ts";
import type { JobRow } from "../../api/console-pages.ts";
import { AlthingError } from "../../base/errors.ts";
import { type JobView, outputOf, queueOf } from "../../mapreduce/cluster/job-rows.ts";
import type { Ports } from "../../ports/ports.ts";
import type { Run } from "../../saga/engine/run-handle.ts";
import { decodeEntries } from "../../saga/entry.ts";
import { answers, decisionConflict, decisionId, requestsOf } from "../../saga/run/approval.ts";
import { plainJson, waitsText } from "../../saga/run-json.ts";
import { nameOfPath, timelineOf } from "../../saga/timeline.ts";
import { parkedStackOf, waitsOf } from "../../saga/waits.ts";
import type { JobAccess } from "../../services/job-access.ts";
import type { PermittedRuns, SagaAccess } from "../../services/saga-access.ts";
import type { CallOf, Handlers } from "../api/route.ts";
import { runHandles } from "../api/run-routes.ts";

const JOBS_MAX = 200;
/** The maximum number of log lines per response. The newest lines are returned. */
const LINES_MAX = 2_000;
/** The maximum number of steps per response. The newest steps are returned. */
const TIMELINE_MAX = 1_000;
/** Limits how much of a job's log one request reads. It can exceed the node's memory. */
const READ_LIMITS = { rows: 2_000, chars: 8_000_000 };

export function jobPageHandlers(jobs: JobAccess): Handlers<typeof jobPageRoutes> {
  return {
    list: async ({ principal, input: { limit = JOBS_MAX } }) => ({
      jobs: (await jobs.list(principal, Math.min(limit, JOBS_MAX))).map(jobOf),
    }),
    show: async ({ principal, names: { job: id } }) => {
      const job = await jobs.view(principal, id);
      const [tasks, log] = await Promise.all([jobs.store.tasks(id), jobs.store.newestLines(id, READ_LIMITS)]);
      const isTruncated = log.isTruncated || log.lines.length > LINES_MAX;
      return { job: jobOf(job), tasks, lines: log.lines.slice(-LINES_MAX), isTruncated };
    },
  };
}

export function sagaPageHandlers(
  sagas: SagaAccess,
  ports: Pick<Ports, "clock" | "random">,
): Handlers<typeof sagaPageRoutes> {
  const handleOf = runHandles(ports);
  type Call = CallOf<typeof sagaPageRoutes.show>;
  const runsOf = ({ principal, input }: Call): PermittedRuns => sagas.runsOf(principal, input.namespace);
  const runOf = (call: Call): Run => handleOf(runsOf(call), call.names.run);
  return {
    show: async (call) => {
      const [runs, id] = [runsOf(call), call.names.run];
      const [view, newest] = await Promise.all([handleOf(runs, id).status(), runs.newestEntries(id)]);
      const entries = newest.entries.flatMap(decodeEntries);
      const timeline = timelineOf(entries);
      const causes = { waiting: waitsText(waitsOf(view, entries)), stack: parkedStackOf(view, entries) };
      const isTruncated = newest.isTruncated || timeline.length > TIMELINE_MAX;
      const [state] = await runs.updates(id, "state");
      const published = state && { state: plainJson(state.data) };
      return { run: view, ...published, ...causes, timeline: timeline.slice(-TIMELINE_MAX), isTruncated };
    },
    retry: (call) => runOf(call).retry(),
    resume: (call) => runOf(call).resume(),
    pause: (call) => runOf(call).pause("paused from the console"),

    skip: (call) => runOf(call).skip(call.input.path),
    decide: async (call) => {
      const [runs, run, { path, ok }] = [runsOf(call), runOf(call), call.input];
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
    },
  };
}

function jobOf({ header, state, summary }: JobView): JobRow {
  const { id, name, createdMs, stages } = header;
  const { status, reason, counters, endedMs } = state;
  return {
    ...{ id, name, createdMs, status, reason, counters, endedMs },
    output: outputOf(header),
    outputType: header.rows === null ? (header.sink ?? header.output).type : "keyspace",
    queue: queueOf(header),
    submitter: header.submitter ?? null,
    network: header.network === true,
    stages: stages.map((stage) => stage.name),
    summary: summary ?? null,
  };
}
