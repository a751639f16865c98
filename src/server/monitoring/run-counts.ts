/** One pass over the rows of all saga runs and the newest jobs, for `census.ts`. */
import { hasCode } from "../../base/errors.ts";
import type { Database } from "../../database/database.ts";
import type { JobStatus } from "../../mapreduce/cluster/job-rows.ts";
import { JobStore } from "../../mapreduce/cluster/job-store.ts";
import type { Clock } from "../../ports/clock.ts";
import { withEffectiveStatus } from "../../saga/engine/unserved.ts";
import type { RunView } from "../../saga/journal.ts";
import { DatabaseJournal } from "../../saga/journals/database-journal.ts";
import { namespacesIn } from "../../saga/journals/journal-rows.ts";
import { hasEnded, isSuspended } from "../../saga/journals/journal-rules.ts";
import type { RunStatus } from "../../saga/run/run-events.ts";
import { SCHEDULES, scheduleIn } from "../../saga/schedules/schedule-rows.ts";

export interface QueueCounts {
  waiting: number;
  active: number;
  longestWaitMs: number;
}

/** The flow control of one namespace. */
export interface FlowCounts {
  delayed: number;
  evicted: number;
  /** The sum over its schedules. */
  missedStarts: number;
  readonly queues: Map<string, QueueCounts>;
}

export interface RunCounts {
  readonly sagas: ReadonlyMap<string, Readonly<Record<RunStatus, number>>>;
  readonly flows: ReadonlyMap<string, FlowCounts>;
  readonly jobs: Readonly<Record<JobStatus, number>>;
  /** The end of the newest failed job. */
  readonly jobFailedAtMs: number | undefined;
}

/** Further namespaces and queues are counted together, under a name that none can have. */
const NAMESPACES_MAX = 50;
const OTHERS = "(other)";
const QUEUES_MAX = 50;
/** The runs that wait only for earlier runs with their key. */
const NO_QUEUE = "(none)";
const PAGE_RUNS = 200;
/** All running jobs come first, so this limits the ended ones. */
const JOBS_MAX = 200;

const noRuns = (): Record<RunStatus, number> => ({
  ...{ queued: 0, running: 0, compensating: 0, stuck: 0, paused: 0, parked: 0, completed: 0, aborted: 0 },
});

/** Yields after each page. The pages have different snapshots. */
export async function* countRuns(
  db: Database,
  clock: Pick<Clock, "wallMs">,
  pageRuns: number = PAGE_RUNS,
): AsyncGenerator<undefined, RunCounts> {
  const sagas = new Map<string, Record<RunStatus, number>>();
  const flows = new Map<string, FlowCounts>();
  let queueCount = 0;
  for await (const namespace of namespacesIn(db)) {
    const label = sagas.size < NAMESPACES_MAX ? namespace : OTHERS;
    const counts = sagas.getOrInsertComputed(label, () => noRuns());
    const flow = flows.getOrInsertComputed(label, () => ({
      delayed: 0,
      evicted: 0,
      missedStarts: 0,
      queues: new Map(),
    }));
    const queueOf = (given: string): QueueCounts => {
      const name = flow.queues.has(given) || ++queueCount <= QUEUES_MAX ? given : OTHERS;
      return flow.queues.getOrInsertComputed(name, () => ({ waiting: 0, active: 0, longestWaitMs: 0 }));
    };
    const journal = new DatabaseJournal(db, undefined, namespace);
    try {
      for (let after: string | undefined; ;) {
        const runs = await journal.list({ limit: pageRuns, ...(after === undefined ? {} : { from: after }) });
        for (const { status } of await withEffectiveStatus(journal, runs)) counts[status]++;
        for (const run of runs) countFlow(run, clock.wallMs(), flow, queueOf);
        after = runs.at(-1)?.id;
        yield;
        if (after === undefined) break;
      }
      flow.missedStarts += yield* missedStarts(journal, pageRuns);
    } catch (error) {
      // Its workers can write keys that are too long to continue from. That must not stop the other counts.
      if (!hasCode(error, "REQUEST_TOO_LARGE")) throw error;
    }
  }
  const jobs = { running: 0, done: 0, failed: 0, cancelled: 0 };
  const states = (await new JobStore(db).list(JOBS_MAX)).map(({ state }) => state);
  for (const { status } of states) jobs[status]++;
  return { sagas, flows, jobs, jobFailedAtMs: states.find(({ status }) => status === "failed")?.endedMs ?? undefined };
}

function countFlow(run: RunView, nowMs: number, flow: FlowCounts, queueOf: (name: string) => QueueCounts): void {
  const { status, queue, createdMs, startMs = createdMs } = run;
  if (run.wakeMs !== undefined) flow.evicted++;
  if (status !== "queued") {
    if (queue !== undefined && !hasEnded(status) && !isSuspended(status)) queueOf(queue).active++;
  } else if (run.startMs !== undefined && (startMs > nowMs || (queue ?? run.key) === undefined)) flow.delayed++;
  else {
    const counts = queueOf(queue ?? NO_QUEUE);
    counts.waiting++;
    counts.longestWaitMs = Math.max(counts.longestWaitMs, nowMs - startMs);
  }
}

async function* missedStarts(journal: DatabaseJournal, limit: number): AsyncGenerator<undefined, number> {
  let missed = 0;
  for (let after: string | undefined; ;) {
    const page = await journal.share((rows) => rows.scan(SCHEDULES, limit, after));
    for (const [row, text] of page) {
      after = row.slice(SCHEDULES.length);
      missed += scheduleIn(after, text)?.missed ?? 0;
    }
    if (page.length < limit) return missed;
    yield;
  }
}
