/** Lists the background tasks of one node, for `GET /_althing/v1/tasks` and the metrics. */
import { assert } from "../base/assert.ts";

/** A task needs the attention of an operator once this many steps in a row have failed. */
export const FAILURES_TO_WARN = 4;

/** The status of one background task. Counters start at 0 when the node starts. Times are in ms since 1970. */
export interface TaskStatus {
  readonly name: string;
  /** `busy`: a step is running or more work is ready. `backoff`: the last step failed, and will be retried. */
  readonly state: "busy" | "idle" | "backoff" | "done";
  /** The number of steps that have ended, including failed ones. */
  readonly steps: number;
  /** The number of errors. One step can report several. */
  readonly errors: number;
  /** The number of failed steps since the last successful one. */
  readonly consecutiveFailures: number;
  /** When a step last ended without an error. */
  readonly lastSuccessAtMs: number | null;
  readonly lastError: { readonly atMs: number; readonly message: string } | null;
  /** The number of waiting items. Null if the task does not count them. */
  readonly backlog: number | null;
  /** Null while a step is running, and while the task waits for an event. */
  readonly nextStepInMs: number | null;
}

export class TaskRegistry {
  readonly #tasks = new Map<string, () => TaskStatus>();

  /** Returns the function that removes the task. */
  add(name: string, status: () => TaskStatus): () => void {
    assert(!this.#tasks.has(name), "the name of a task is unique on its node", { name });
    this.#tasks.set(name, status);
    return () => {
      if (this.#tasks.get(name) === status) this.#tasks.delete(name);
    };
  }

  /** Sorted by name. */
  list(): readonly TaskStatus[] {
    return [...this.#tasks.values()].map((status) => status()).sort((a, b) => (a.name < b.name ? -1 : 1));
  }
}
