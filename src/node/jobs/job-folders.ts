/** Where a node has the files of jobs, in its data directory. */

/** What maps have left for reduces. */
export const RUNS_FOLDER = "jobs/runs";
/** What tasks need while they run. */
export const WORK_FOLDER = "jobs/work";
