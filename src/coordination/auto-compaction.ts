/**
 * Compacts the history automatically, by age or by number of revisions; off by default. Only the leader proposes
 * compactions, but every node records which revision was the newest at which time, so that a new leader can continue.
 * The modes and the intervals are those of etcd's `--auto-compaction-mode`.
 */
import { BackgroundTask, type StepResult, type TaskPorts } from "../ports/background-task.ts";
import type { EtcdError } from "./etcd-error.ts";
import { CompactionRequest } from "./messages.ts";
import type { ReplicatedStore } from "./replicated-store.ts";
import { CommandTag, command } from "./store/command.ts";

export type AutoCompactionMode =
  | { readonly type: "off" }
  /** Keeps every revision that was the newest one less than `retentionMs` ago. */
  | { readonly type: "periodic"; readonly retentionMs: number }
  /** Keeps the last `retention` revisions. */
  | { readonly type: "revision"; readonly retention: number };

const REVISION_INTERVAL_MS = 5 * 60_000;
const SAMPLES_PER_RETENTION = 10;
const SAMPLE_MS_MIN = 100;
const SAMPLE_MS_MAX = 6 * 60_000;

export class AutoCompaction {
  readonly #store: ReplicatedStore;
  /** The newest revision at several times, oldest first. */
  #samples: { readonly atMs: number; readonly revision: number }[] = [];
  readonly #task: BackgroundTask | undefined;

  constructor(ports: TaskPorts, store: ReplicatedStore, mode: AutoCompactionMode) {
    this.#store = store;
    if (mode.type === "off") return;
    this.#task = new BackgroundTask(ports, {
      name: "auto-compaction",
      intervalMs: intervalMs(mode),
      step: async (): Promise<StepResult> => {
        await this.#compact(this.#due(mode) ?? 0);
        return "idle";
      },
    });
  }

  close(): void {
    this.#task?.stop();
  }

  /** The revision up to which the history can be compacted. */
  #due(mode: Exclude<AutoCompactionMode, { readonly type: "off" }>): number | undefined {
    const { local, clock } = this.#store;
    if (mode.type === "revision") return local.revision - mode.retention;
    const nowMs = clock.monotonicMs();
    this.#samples.push({ atMs: nowMs, revision: local.revision });
    const old = this.#samples.filter((sample) => sample.atMs <= nowMs - mode.retentionMs);
    const newest = old[old.length - 1];
    if (newest === undefined) return undefined;
    this.#samples = this.#samples.slice(old.length - 1); // `newest` stays until a newer sample is old enough
    return newest.revision;
  }

  async #compact(revision: number): Promise<void> {
    const { handle, local, observer } = this.#store;
    if (!handle.isReadyLeader || revision <= Math.max(local.compactRevision, 1)) return;
    const bytes = command(CommandTag.compact, CompactionRequest, { revision });
    const error = await new Promise<EtcdError | undefined>((resolve) => {
      // Urgent: it frees space on a full disk
      this.#store.submit(bytes, (failure, _result) => resolve(failure), { urgent: true });
    });
    if (error === undefined) observer.observe({ type: "auto-compacted", revision });
    else if (error.code !== "COMPACTED") throw error; // COMPACTED: a client has compacted the same revision
  }
}

function intervalMs(mode: Exclude<AutoCompactionMode, { readonly type: "off" }>): number {
  if (mode.type === "revision") return REVISION_INTERVAL_MS;
  return Math.min(Math.max(mode.retentionMs / SAMPLES_PER_RETENTION, SAMPLE_MS_MIN), SAMPLE_MS_MAX);
}
