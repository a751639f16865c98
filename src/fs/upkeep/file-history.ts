/**
 * Decides whether the blobs of a past snapshot still exist, and retains them while a branch is created from it.
 * Leaves  what a hold retains to `holds.ts`, and the blobs of existing branches to `node/files/branch-blobs.ts`.
 *
 * file-history/horizon. Before a node reads the holds to delete a blob, it raises the horizon to a timestamp at which
 *     the blob had no reference. So all blobs of a later snapshot exist, and a past time needs no history if nothing
 *     was deleted since.
 * file-history/covered. A branch of an earlier snapshot needs a hold that existed at that snapshot, and is still alive.
 *     The transaction that checks this, or the horizon, begins the branch's own hold (blob-hold/new-branch).
 * file-history/overlapping. One node begins a hold whenever a quarter of `gc.file_history` has passed, and ends one
 *     only when the next is older than that setting.
 */
import { AlthingError, hasCode } from "../../base/errors.ts";
import type { Timestamp } from "../../base/timestamp.ts";
import type { Database } from "../../database/database.ts";
import { ignoreOperatingError, type LivenessPorts, newSessionId } from "../../database/liveness.ts";
import { timeText, transactionsAt } from "../../database/past-reads.ts";
import { retryIdempotent } from "../../database/retry-idempotent.ts";
import { jsonOf, textValues } from "../../database/value-codec.ts";
import { BackgroundTask, type StepResult, type TaskPorts } from "../../ports/background-task.ts";
import { sessionCount } from "../contents/sessions.ts";
import { FILE_HORIZON } from "../objects/object-keys.ts";
import { BRANCH_HOLD, blobHoldRows, HEARTBEAT_MS } from "./holds.ts";

export interface FileHistoryOptions {
  /** That of `main`. */
  readonly database: Database;
  readonly ports: LivenessPorts & TaskPorts;
  /** False while the cluster version has no branches. Older nodes delete blobs without raising the horizon. */
  readonly isActive: () => boolean;
  /** The setting `gc.file_history`. */
  readonly historyMs: () => number;
  /** Whether this node maintains the holds. It is harmless if several do. */
  readonly isResponsible: () => boolean;
}

/** The ids of the history's holds continue with a timestamp from just before their commit. */
const HISTORY_HOLD = "history-";
const HOLDS_PER_HISTORY = 4;

/** Methods fail as transactions do. */
export class FileHistory {
  readonly #options: FileHistoryOptions;
  readonly #horizon: Database<number>;
  readonly #holds: ReturnType<typeof blobHoldRows>;
  readonly #task: BackgroundTask;
  #hasHorizon = false;
  /** The monotonic time before the timestamp was taken to which this node has last raised the horizon. */
  #raisedMs = Number.NEGATIVE_INFINITY;
  #hasHolds = false;

  constructor(options: FileHistoryOptions) {
    this.#options = options;
    this.#horizon = options.database.withValues(jsonOf<number>(), "reserved");
    this.#holds = blobHoldRows(options.database);
    this.#task = new BackgroundTask(options.ports, {
      name: "file-history",
      step: () => this.#maintain(),
      intervalMs: () => (options.historyMs() > 0 || this.#hasHolds ? HEARTBEAT_MS : undefined),
    });
  }

  /** Call when `gc.file_history` has changed. */
  wake(): void {
    this.#task.wake();
  }

  close(): void {
    this.#task.stop();
  }

  /** Writes the first horizon. A cluster that has had blobs before may have deleted some until now. */
  async begin(): Promise<void> {
    if (this.#hasHorizon || !this.#options.isActive()) return;
    if ((await this.#horizon.get(FILE_HORIZON)) === undefined)
      await this.#raiseTo((await sessionCount(this.#options.database)) === 0 ? 0 : await newTimestamp(this.#horizon));
    this.#hasHorizon = true;
  }

  /** file-history/horizon, for blobs that had no reference before this monotonic time. */
  async raise(unreferencedMs: number): Promise<void> {
    if (unreferencedMs < this.#raisedMs || !this.#options.isActive()) return;
    const nowMs = this.#options.ports.clock.monotonicMs();
    await this.#raiseTo(await newTimestamp(this.#horizon));
    this.#raisedMs = nowMs;
  }

  async #raiseTo(at: number): Promise<void> {
    await retryIdempotent(() => this.#horizon.update(FILE_HORIZON, (horizon = 0) => Math.max(horizon, at)));
  }

  /** As `BranchFiles.hold`. */
  async holdForBranch(past: Timestamp | undefined): Promise<AsyncDisposable> {
    const { database, ports } = this.#options;
    const id = BRANCH_HOLD + newSessionId(ports.random);
    const earlier = past === undefined ? [] : await this.#holdsAt(past);
    await retryIdempotent(() =>
      this.#horizon.transaction(async (tx) => {
        this.#holds.createIn(tx, id, {});
        if (past === undefined) return;
        const horizon = await tx.get(FILE_HORIZON);
        if (horizon === undefined ? (await sessionCount(database)) === 0 : horizon <= past) return;
        // file-history/covered
        for (const hold of earlier) if ((await this.#holds.get(hold, tx.withValues(textValues))) !== undefined) return;
        throw contentsDeleted(past, horizon);
      }),
    );
    // Otherwise it expires.
    return { [Symbol.asyncDispose]: () => this.#holds.end(id).then(() => undefined, ignoreOperatingError) };
  }

  async #holdsAt(at: Timestamp): Promise<readonly string[]> {
    const rows = blobHoldRows(this.#options.database.through((service) => transactionsAt(service, at)));
    return (await rows.scan()).sessions.map(({ id }) => id);
  }

  /** file-history/overlapping */
  async #maintain(): Promise<StepResult> {
    const { historyMs, isResponsible, isActive } = this.#options;
    const historyUs = 1_000 * historyMs();
    if (!isResponsible() || !isActive()) this.#hasHolds = false;
    else if (historyUs > 0 || this.#hasHolds) {
      this.#hasHolds = true;
      const at = await newTimestamp(this.#horizon);
      const begins = (await this.#holds.scan()).sessions
        .flatMap(({ id }) => (id.startsWith(HISTORY_HOLD) ? [Number(id.slice(HISTORY_HOLD.length))] : []))
        .toSorted((a, b) => a - b);
      const isReplaced = (next: number = at): boolean => next + historyUs + 1_000 * HEARTBEAT_MS <= at;
      for (const [index, begin] of begins.entries()) {
        const id = HISTORY_HOLD + begin;
        if (historyUs === 0 || isReplaced(begins[index + 1])) await this.#holds.end(id);
        else await this.#holds.heartbeat(id, at).catch(ignoreEnded);
      }
      if (historyUs > 0 && (begins.at(-1) ?? 0) + historyUs / HOLDS_PER_HISTORY <= at)
        await this.#holds.create(HISTORY_HOLD + at, {});
      this.#hasHolds = historyUs > 0;
    }
    return "idle";
  }
}

export const newTimestamp = async (database: Pick<Database, "now">): Promise<number> =>
  Math.round(1_000 * (await database.now()));

function ignoreEnded(error: unknown): void {
  if (!hasCode(error, "SESSION_EXPIRED")) throw error;
}

function contentsDeleted(past: Timestamp, horizon: number | undefined): AlthingError {
  const later = horizon === undefined ? "a later time" : `a time after ${timeText(horizon + 1_000)}`;
  const why = "files were deleted or overwritten since then, and their contents are gone; nothing was changed";
  const next = `choose ${later}, or omit the files with files: false (--no-files); \`althing setting set gc.file_history 10m\` retains contents from now on`;
  return new AlthingError("SNAPSHOT_TOO_OLD", `Cannot branch the files at ${timeText(past)}: ${why}; ${next}`);
}
