/** One pass over the rows of all saga runs and the newest jobs, for `census.ts`. */
import type { Database } from "../../database/database.ts";
import type { JobStatus } from "../../mapreduce/cluster/job-rows.ts";
import { JobStore } from "../../mapreduce/cluster/job-store.ts";
import { withEffectiveStatus } from "../../saga/engine/unserved.ts";
import { DatabaseJournal } from "../../saga/journals/database-journal.ts";
import { rowValues, scanned } from "../../saga/journals/journal-rows.ts";
import { namespaceOf, SAGA_SPACE } from "../../saga/namespace.ts";
import type { RunStatus } from "../../saga/run/run-events.ts";

export interface RunCounts {
  readonly sagas: ReadonlyMap<string, Readonly<Record<RunStatus, number>>>;
  readonly jobs: Readonly<Record<JobStatus, number>>;
  /** The end of the newest failed job. */
  readonly jobFailedAtMs: number | undefined;
}

/** Further namespaces are counted together, under a name that none can have. */
const NAMESPACES_MAX = 50;
const OTHERS = "(other)";
const PAGE_RUNS = 200;
/** All running jobs come first, so this limits the ended ones. */
const JOBS_MAX = 200;

const noRuns = (): Record<RunStatus, number> => ({
  ...{ queued: 0, running: 0, compensating: 0, stuck: 0, paused: 0, parked: 0, completed: 0, aborted: 0 },
});

/** Yields after each page. The pages have different snapshots. */
export async function* countRuns(db: Database, pageRuns: number = PAGE_RUNS): AsyncGenerator<undefined, RunCounts> {
  const sagas = new Map<string, Record<RunStatus, number>>();
  for await (const namespace of namespaces(db)) {
    const label = sagas.size < NAMESPACES_MAX ? namespace : OTHERS;
    const counts = sagas.get(label) ?? noRuns();
    sagas.set(label, counts);
    const journal = new DatabaseJournal(db, undefined, namespace);
    for (let after: string | undefined; ; ) {
      const runs = await journal.list({ limit: pageRuns, ...(after === undefined ? {} : { from: after }) });
      for (const { status } of await withEffectiveStatus(journal, runs)) counts[status]++;
      after = runs.at(-1)?.id;
      yield;
      if (after === undefined) break;
    }
  }
  const jobs = { running: 0, done: 0, failed: 0, cancelled: 0 };
  const states = (await new JobStore(db).list(JOBS_MAX)).map(({ state }) => state);
  for (const { status } of states) jobs[status]++;
  return { sagas, jobs, jobFailedAtMs: states.find(({ status }) => status === "failed")?.endedMs ?? undefined };
}

/** Reads the first row of each namespace, and skips the rest. */
async function* namespaces(db: Database): AsyncGenerator<string> {
  const rows = db.withValues(rowValues, "reserved");
  for (let from = SAGA_SPACE; ; ) {
    const [first] = await scanned(rows, { from: [from], to: [`${SAGA_SPACE}!`], limit: 1, pageRows: 1 });
    const space: unknown = Array.isArray(first?.[0]) ? first[0][0] : undefined;
    if (typeof space !== "string") return;
    const namespace = namespaceOf(space);
    if (namespace !== undefined) yield namespace;
    from = `${space}\u0000`;
  }
}
