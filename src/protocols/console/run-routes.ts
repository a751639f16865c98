/** The console's routes for jobs and sagas, equivalent to `althing job` and `althing saga`. */

import * as v from "valibot";
import { ANY } from "../../access/principal.ts";
import { type Database, openDatabase } from "../../database/database.ts";
import { NodeClock } from "../../host/node-clock.ts";
import { NodeRandom } from "../../host/node-random.ts";
import { type JobSummary, type JobView, outputOf } from "../../mapreduce/cluster/job-rows.ts";
import { JobStore, unknownJob } from "../../mapreduce/cluster/job-store.ts";
import type { Ports } from "../../ports/ports.ts";
import type { Run } from "../../saga/engine/run-handle.ts";
import { SagaEngine } from "../../saga/engine/saga-engine.ts";
import { decodeEntries } from "../../saga/entry.ts";
import type { RunView } from "../../saga/journal.ts";
import { DatabaseJournal } from "../../saga/journals/database-journal.ts";
import { rowValues } from "../../saga/journals/journal-rows.ts";
import { readNewestEntries } from "../../saga/journals/run-histories.ts";
import type { RunStatus } from "../../saga/run/run-events.ts";
import { type TimelineRow, timelineOf } from "../../saga/timeline.ts";
import type { TransactionService } from "../../txn/transaction-service.ts";
import { fields, flag, integerText, none, oneOf, parseRequest, type Schema, text } from "../api/fields.ts";
import type { ApiCall, ApiRoute } from "../api/route.ts";

export interface JobRow extends Pick<JobView["state"], "status" | "reason" | "counters" | "endedMs"> {
  readonly id: string;
  readonly name: string;
  readonly createdMs: number;
  readonly output: string;
  readonly stages: readonly string[];
  readonly summary: JobSummary | null;
}

export interface SagaPage {
  readonly runs: readonly RunView[];
  readonly next: string | null;
}

export interface SagaRun {
  readonly run: RunView;
  readonly timeline: readonly TimelineRow[];
  /** True if older steps were omitted. */
  readonly isTruncated: boolean;
}

const JOBS_MAX = 200;
/** The maximum number of log lines per response. The newest lines are returned. */
const LINES_MAX = 2_000;
const RUNS = 100;
/** The maximum number of runs scanned per page, which bounds the cost of a selective filter. */
const SCANNED_MAX = 1_000;
/** The maximum number of steps per response. The newest steps are returned. */
const TIMELINE_MAX = 1_000;
/** Limits how much of a journal or job log one request reads. Both can exceed the node's memory. */
const READ_LIMITS = { rows: 2_000, chars: 8_000_000 };

const statuses = ["queued", "running", "compensating", "stuck", "paused", "parked", "completed", "aborted"] as const;
statuses satisfies readonly RunStatus[];

const jobsFields = fields({ limit: v.exactOptional(integerText(1)) });
const runsFields = fields({ from: v.exactOptional(text), status: v.exactOptional(oneOf(statuses)) });
const stepFields = fields({ path: text });
const approvalFields = fields({ name: text, ok: flag });

export function runRoutes(
  service: TransactionService,
  ports: Pick<Ports, "clock" | "random"> = { clock: new NodeClock(), random: new NodeRandom() },
): readonly ApiRoute[] {
  const db: Database = openDatabase(service, ports);
  return [...jobRoutes(new JobStore(db)), ...sagaRoutes(db, ports)];
}

function jobRoutes(jobStore: JobStore): readonly ApiRoute[] {
  return [
    {
      method: "GET",
      path: "console/jobs",
      rule: ["read", { type: "queue", name: ANY }],
      handle: async ({ input }) => {
        const { limit = JOBS_MAX } = parseRequest(jobsFields, input, "list the jobs");
        return { jobs: (await jobStore.list(Math.min(limit, JOBS_MAX))).map(jobOf) };
      },
    },
    {
      method: "GET",
      path: "console/jobs/{}",
      rule: ["read", { type: "queue", name: ANY }],
      handle: async (call) => {
        const id = nameOf(call);
        parseRequest(none, call.input, "get the job");
        const [job, tasks, log] = await Promise.all([
          jobStore.view(id),
          jobStore.tasks(id),
          jobStore.newestLines(id, READ_LIMITS),
        ]);
        if (job === undefined) throw unknownJob(id);
        const isTruncated = log.isTruncated || log.lines.length > LINES_MAX;
        return { job: jobOf(job), tasks, lines: log.lines.slice(-LINES_MAX), isTruncated };
      },
    },
    {
      method: "POST",
      path: "console/jobs/{}/cancel",
      rule: ["cancel", { type: "queue", name: ANY }],
      handle: async (call) => {
        parseRequest(none, call.input, "cancel the job");
        await jobStore.cancel(nameOf(call));
        return {};
      },
    },
  ];
}

function sagaRoutes(db: Database, ports: Pick<Ports, "clock" | "random">): readonly ApiRoute[] {
  let opened: SagaEngine | undefined;
  // This engine has no registered sagas and executes nothing, so it is never opened or closed.
  const engine = (): SagaEngine =>
    (opened ??= new SagaEngine(
      { journal: new DatabaseJournal(db), ...ports },
      { sagas: [], maxRuns: 1, retentionMs: Number.POSITIVE_INFINITY, onEvent: () => undefined },
    ));
  const change = <T>(path: string, schema: Schema<T>, work: (run: Run, given: T) => Promise<void>): ApiRoute => ({
    method: "POST",
    path: `console/sagas/{}/${path}`,
    rule: ["signal", { type: "saga", name: ANY }],
    handle: async (call) => {
      const given = parseRequest(schema, call.input, `${path} the run`);
      await work(engine().run(nameOf(call)), given);
      return {};
    },
  });
  return [
    {
      method: "GET",
      path: "console/sagas",
      rule: ["read", { type: "saga", name: ANY }],
      handle: async ({ input }): Promise<SagaPage> => {
        const { from, status } = parseRequest(runsFields, input, "list the runs");
        return await runsFrom(engine(), from, status);
      },
    },
    {
      method: "GET",
      path: "console/sagas/{}",
      rule: ["read", { type: "saga", name: ANY }],
      handle: async (call): Promise<SagaRun> => {
        parseRequest(none, call.input, "get the run");
        const id = nameOf(call);
        const [view, newest] = await Promise.all([
          engine().run(id).status(),
          db.withValues(rowValues, "reserved").snapshot((snapshot) => readNewestEntries(snapshot, id, READ_LIMITS)),
        ]);
        const timeline = timelineOf(newest.entries.flatMap(decodeEntries));
        const isTruncated = newest.isTruncated || timeline.length > TIMELINE_MAX;
        return { run: view, timeline: timeline.slice(-TIMELINE_MAX), isTruncated };
      },
    },
    change("retry", none, (run) => run.retry()),
    change("resume", none, (run) => run.resume()),
    change("pause", none, (run) => run.pause("paused from the console")),
    change("compensate", none, (run) => run.cancel("cancelled from the console")),
    change("skip", stepFields, (run, { path }) => run.skip(path)),
    change("answer", approvalFields, (run, { name, ok }) =>
      ok ? run.approve(name, { by: "the console" }) : run.reject(name, { by: "the console" }),
    ),
  ];
}

async function runsFrom(
  engine: SagaEngine,
  first: string | undefined,
  status: RunStatus | undefined,
): Promise<SagaPage> {
  const runs: RunView[] = [];
  let from = first;
  for (let scanned = 0; scanned < SCANNED_MAX; scanned += RUNS) {
    const page = await engine.list({ limit: RUNS, ...(from === undefined ? {} : { from }) });
    for (const run of page) if ((status ?? run.status) === run.status) runs.push(run);
    from = page.at(-1)?.id;
    if (page.length < RUNS) return { runs, next: null };
    if (runs.length >= RUNS) break;
  }
  return { runs, next: from ?? null };
}

function jobOf({ header, state, summary }: JobView): JobRow {
  const { id, name, createdMs, stages } = header;
  const { status, reason, counters, endedMs } = state;
  return {
    ...{ id, name, createdMs, status, reason, counters, endedMs },
    output: outputOf(header),
    stages: stages.map((stage) => stage.name),
    summary: summary ?? null,
  };
}

/** Decodes the id in the path, which the API passes on URL-encoded. */
function nameOf({ names }: ApiCall): string {
  const [name = ""] = names;
  try {
    return decodeURIComponent(name);
  } catch {
    return name; // malformed, so the lookup reports NOT_FOUND
  }
}
