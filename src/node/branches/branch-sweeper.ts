/**
 * On the leader of the meta group: deletes expired branches, ends the forks of nodes that have failed, and removes the
 * directory entries of keyspaces that are gone. Each node destroys its own replicas of those.
 *
 * branch-sweeper/majority-clock. A branch expires only when the clocks of a majority of the voters have passed its
 *     time, so one wrong clock deletes nothing.
 */
import type { Directory } from "../../coordination/directory.ts";
import { DIRECTORY_CHANGES_MAX } from "../../coordination/store/directory-state.ts";
import type { TimeBounds } from "../../coordination/timestamps/clock-quorum.ts";
import { BRANCH_ENTRIES, branchIn } from "../../keyspace/branch-ids.ts";
import type { BranchId } from "../../keyspace/tablet-descriptor.ts";
import { endFork, forkingBranches, phaseOf } from "../../keyspace/tablet-maps.ts";
import { BackgroundTask, type StepResult, type TaskPorts } from "../../ports/background-task.ts";
import type { BranchRecords } from "./branch-records.ts";

export interface BranchSweeperOptions {
  readonly ports: TaskPorts;
  readonly directory: Directory;
  readonly records: BranchRecords;
  readonly meta: { readonly isReadyLeader: boolean; onChange(listener: () => void): () => void };
  readonly timeBounds: () => Promise<TimeBounds | undefined>;
  /** A fork that takes longer is ended. */
  readonly abandonedMs: number;
}

/** The bounds of the time between two checks while anything is due later. */
const CHECK_MS_MIN = 200;
const CHECK_MS_MAX = 60_000;

export class BranchSweeper {
  readonly #options: BranchSweeperOptions;
  readonly #task: BackgroundTask;
  readonly #stopListening: readonly (() => void)[];
  /** When this node first saw each fork in progress. */
  #forksSeenMs = new Map<BranchId, number>();
  /** The time of the majority, minus that of this node. */
  #skewMs = 0;

  constructor(options: BranchSweeperOptions) {
    this.#options = options;
    const { ports, directory, meta } = options;
    this.#task = new BackgroundTask(ports, { name: "branch-sweeper", step: (signal) => this.#step(signal) });
    const schedule = (): void => this.#schedule();
    this.#stopListening = [directory.onChange(schedule), meta.onChange(schedule)];
    schedule();
  }

  async close(): Promise<void> {
    for (const stop of this.#stopListening) stop();
    await this.#task.close();
  }

  #schedule(): void {
    const { ports, directory, records, meta, abandonedMs } = this.#options;
    if (!meta.isReadyLeader) return;
    const [nowMs, wallMs] = [ports.clock.monotonicMs(), ports.clock.wallMs() + this.#skewMs];
    this.#forksSeenMs = new Map(forkingBranches(directory).map((id) => [id, this.#forksSeenMs.get(id) ?? nowMs]));
    const delays = [
      ...records.all.flatMap(({ expiresMs }) => (expiresMs === undefined ? [] : [expiresMs - wallMs])),
      ...this.#forksSeenMs.values().map((seenMs) => seenMs + abandonedMs - nowMs),
      ...(this.#leftovers().length > 0 ? [0] : []),
    ];
    if (delays.length > 0) this.#task.wake(Math.max(CHECK_MS_MIN, Math.min(CHECK_MS_MAX, ...delays)));
  }

  #leftovers(): readonly string[] {
    const { directory } = this.#options;
    const byBranch = Map.groupBy(directory.list(BRANCH_ENTRIES), ({ name }) => branchIn(name, BRANCH_ENTRIES));
    const gone = [...byBranch].filter(([branch]) => phaseOf(directory, branch) === "gone");
    return gone.flatMap(([, entries]) => entries.map(({ name }) => name));
  }

  async #step(signal: AbortSignal): Promise<StepResult> {
    const { ports, directory, meta, abandonedMs } = this.#options;
    if (!meta.isReadyLeader) return "idle";
    await this.#expire(signal);
    for (const [branch, seenMs] of this.#forksSeenMs) {
      const update = ports.clock.monotonicMs() - seenMs >= abandonedMs ? endFork(directory, branch) : undefined;
      if (update !== undefined) await directory.update(update, { signal });
    }
    const names = this.#leftovers().slice(0, DIRECTORY_CHANGES_MAX);
    const changes = names.map((name) => ({ name, bytes: undefined }));
    if (changes.length > 0) await directory.update({ expect: [], changes }, { signal });
    this.#schedule();
    return "idle";
  }

  async #expire(signal: AbortSignal): Promise<void> {
    const { ports, directory, records, timeBounds } = this.#options;
    const bounds = records.all.some(({ expiresMs }) => expiresMs !== undefined) ? await timeBounds() : undefined;
    if (bounds === undefined) return;
    const nowMs = bounds.earliestMs; // branch-sweeper/majority-clock
    this.#skewMs = nowMs - ports.clock.wallMs();
    for (const { name } of records.all) {
      const branch = records.get(name);
      if (branch?.expiresMs === undefined || branch.expiresMs > nowMs) continue;
      if (await directory.update(records.removal(branch), { signal }))
        ports.observer.observe({ type: "branch-expired", level: "info", branch: name });
    }
  }
}
