/** The public interface of an engine. The class in `saga-engine.ts` also has methods for startup and for tests. */
import { type WaitOptions } from "../../ports/deadline.ts";
import type { Saga } from "../context.ts";
import type { RunView } from "../journal.ts";
import type { AnySaga } from "../saga.ts";
import type { Schedules } from "../schedules/schedules.ts";
import type { StartRunOptions } from "./engine-options.ts";
import type { ForkOptions } from "./fork.ts";
import type { RunFilter } from "./run-filter.ts";
import type { Run } from "./run-handle.ts";

export interface ListRunsOptions extends RunFilter, WaitOptions {
  /** Lists the runs after this id, for pagination. */
  readonly from?: string;
  /** The maximum number of runs. Default 100. */
  readonly limit?: number;
}

/** Starts and inspects runs, and executes those whose sagas are registered in this process. */
export interface SagaEngine extends AsyncDisposable {
  /** Creates, changes, pauses and deletes schedules at run time. */
  readonly schedules: Schedules;
  /**
   * Starts a run, or returns the existing run with the same id and input. When this resolves, the run is durable and
   * continues even if this process dies. Fails with `AlthingError` REQUEST_INVALID for an invalid input,
   * REQUEST_TOO_LARGE, CONFLICT if the id belongs to a run of another saga or with another input, or CLOSED. After
   * ABORTED or TIMEOUT the run may still start: retry with the same id.
   */
  start<I, O>(saga: Saga<I, O>, input: I, options?: StartRunOptions): Promise<Run<O>>;
  /**
   * Replaces the definitions with the same name and version, as after a hot reload, and adds the others. A run gets
   * the new code as soon as it only waits, as for a retry or a signal. A definition that was replaced before is
   * skipped, so that an older module cannot bring it back. A new name or version restarts the worker, which waits for
   * attempts as `close` does. Fails with REQUEST_INVALID if the engine was opened without sagas.
   */
  register(sagas: readonly AnySaga[]): Promise<void>;
  /** Returns a handle for a run, which any process may have started. It does not check that the run exists. */
  run(id: string): Run;
  /**
   * Starts a new run from a prefix of another run's history. The steps in that prefix are not executed again. Fails
   * with `AlthingError` NOT_FOUND, or CONFLICT if the new id exists, or if the other run is executing or has yet to
   * compensate a step of the prefix.
   */
  fork(from: string, options?: ForkOptions): Promise<Run>;
  /** Lists matching runs in id order. Large inputs and results may be omitted; `run(id).status()` returns them. */
  list(options?: ListRunsOptions): Promise<readonly RunView[]>;
  /**
   * Starts no more attempts, and waits until the running ones have ended and are recorded. After `shutdownTimeoutMs`
   * it aborts them. Other workers then resume the runs immediately. A second call waits for the first. It does not
   * fail if the journal is unavailable: the runs are then taken over as after a crash.
   */
  close(): Promise<void>;
}
