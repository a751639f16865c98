/**
 * Runs compaction and garbage collection on this node's disk, in bounded steps. The tablets take turns.
 * Owns    the schedule. Leaves which versions are removed to `keyspace/runs/`, and the rows
 *         of destroyed replicas to `keyspace/shared-engine.ts`.
 * Source  the compactions of Chang et al. 2006 (Bigtable), section 5.4.
 */
import { BackgroundTask, type StepResult, type TaskPorts } from "../../ports/background-task.ts";
import type { TabletEngine } from "./tablet-engine.ts";
import type { TabletReplica } from "./tablet-replicas.ts";

export interface GcWorkerOptions {
  readonly ports: TaskPorts;
  readonly engine: Pick<TabletEngine, "opened">;
  readonly replicas: () => Iterable<TabletReplica>;
  readonly everyMs: number;
  /** Whether writes were recently rejected because the disk is full. Rounds then follow each other quickly. */
  readonly isSpaceNeeded: () => boolean;
}

interface Collector {
  readonly isReady?: boolean;
  /** Removes some rows, and returns whether more remain. */
  gcStep(): Promise<boolean>;
}

const PAUSE_MS = 5;
const URGENT_MS = 1_000;

export class GcWorker {
  readonly #options: GcWorkerOptions;
  readonly #task: BackgroundTask;
  /** Those that may have more work in the current round, the next one first. */
  readonly #round = new Set<Collector>();
  #isWoken = false;

  constructor(options: GcWorkerOptions) {
    this.#options = options;
    const { ports, everyMs, isSpaceNeeded } = options;
    this.#task = new BackgroundTask(ports, {
      name: "gc",
      step: () => this.#step(),
      intervalMs: () => (isSpaceNeeded() ? Math.min(everyMs, URGENT_MS) : everyMs),
      busyDelayMs: PAUSE_MS,
      backlog: () => this.#round.size,
    });
  }

  close(): Promise<void> {
    return this.#task.close();
  }

  /** Called while a disk is full. Starts the next round early. */
  expedite(): void {
    if (this.#round.size === 0) this.#task.wake(URGENT_MS);
  }

  /** Gives every tablet another turn soon. */
  wake(): void {
    this.#isWoken = true;
    this.#task.wake(PAUSE_MS);
  }

  async #step(): Promise<StepResult> {
    const { engine, replicas } = this.#options;
    const { opened } = engine;
    const round = this.#round;
    if ((round.size === 0 || this.#isWoken) && opened !== undefined) {
      for (const { store } of replicas()) round.add(store);
      round.add(opened);
    }
    this.#isWoken = false;
    for (const collector of round) {
      if (this.#task.signal.aborted) break;
      try {
        const hasMore = collector.isReady !== false && (await collector.gcStep());
        round.delete(collector);
        if (!hasMore) continue;
        round.add(collector);
        return "busy";
      } catch (error) {
        round.delete(collector);
        this.#task.reportError(error); // a full disk or damage; the other tablets are still collected
      }
    }
    return "idle";
  }
}
