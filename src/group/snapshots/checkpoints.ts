/**
 * Checkpoints: the applied state is made durable, after which the log before it is no longer needed.
 * Owns    when a checkpoint is due; writing one at a time; how much of the log is retained for lagging followers.
 *
 * checkpoint/only-applied. A checkpoint never claims more than is applied, and everything applied is committed and
 *     durable in the WAL. The WAL retains the entry at which the checkpoint ends (`walTrimIndex`).
 *
 * Example: the state machine has applied entry 100.
 *   1. The state, the sessions and the index 100 are written to the machine's store and synced.
 *   2. Only now may the WAL drop entries up to 99. In the other order, a crash in between would lose them.
 *   3. After a restart the node loads the checkpoint and applies entries from 101 on.
 * Entry 100 stays in the WAL as evidence. If the checkpoint were lost and the log were empty, this node would look like
 * a new one, and would vote without the 100 entries that it has acknowledged.
 *
 * If no entry follows for a while, a record "the log starts after 100" replaces entry 100 (`#recordEnd`). The WAL
 * copies such a record into new segments. The entry itself would pin its segment and all later ones, which all groups
 * share.
 *
 * checkpoint/retained-if-useful. A long tail of entries is not retained if no follower can lack it. Otherwise every
 *     tablet that a load has filled would keep megabytes in memory permanently.
 * checkpoint/retained-across-restarts. While `retainsLog` holds, the core keeps its entries, and each checkpoint says
 *     where those in the WAL begin, so that a restart restores them. A follower needs no earlier ones: in Paxos it
 *     records with each slot which earlier ones are chosen. A disk that is short of space keeps them in memory only.
 */
import { assert } from "../../base/assert.ts";
import { hasCode } from "../../base/errors.ts";
import { type LogIndex, logIndex } from "../../base/ids.ts";
import type { LogStart } from "../../consensus/contract/core.ts";
import type { LogRecord } from "../../consensus/contract/record.ts";
import { startRecord } from "../../consensus/contract/start-record.ts";
import type { Applier } from "../applier.ts";
import type { CoreDriver } from "../driver.ts";
import { FULL_RETRY_MS, retryWhileDiskFull } from "../retry-while-disk-full.ts";
import type { DurableState } from "../state-machine.ts";
import type { CheckpointFile } from "./checkpoint-file.ts";
import { StoreSpace } from "./store-space.ts";

const CHECKPOINT_IDLE_MS = 30_000;
/** The interval while space is short: only a checkpoint reclaims deleted data in the store's file. */
const CHECKPOINT_FULL_MS = 1_000;
/** Retained entries stay in memory, where a small one takes many times its size. So their number is limited too. */
export const RETAINED_ENTRIES_MAX = 8_192;

export interface CheckpointsPort {
  readonly state: Pick<Applier, "applied" | "isComplete" | "isMidEntry" | "entryEnded">;
  encodeMeta(start: LogStart, retained: LogStart | undefined): Uint8Array;
  /** How far the log may be trimmed, at most to `target` (transfer/log-retained). */
  trimmable(target: LogIndex): LogIndex;
  /** checkpoint/retained-if-useful: there is no follower, or all of them have the whole log. */
  hasNoLaggards(): boolean;
  /** The disk has become full, or has free space again. */
  spaceChanged(): void;
}

export interface CheckpointsStart {
  readonly durable: DurableState;
  /** The same object, if the machine keeps its state in memory. */
  readonly file: CheckpointFile | undefined;
  /** Set if the log has harmless damage. A checkpoint at this index or later allows removing those segments. */
  readonly cleanUpTo: LogIndex | undefined;
  /** The log has a record that says "the log starts after this index" (checkpoint/only-applied). */
  readonly recordedEnd: LogIndex | undefined;
}

/** How far the WAL may be trimmed for a checkpoint at `index`: up to the entry before it (checkpoint/only-applied). */
export function walTrimIndex(index: LogIndex): LogIndex {
  return logIndex(Math.max(0, index - 1));
}

export class Checkpoints {
  readonly space: StoreSpace;
  readonly #driver: CoreDriver;
  readonly #durable: DurableState;
  readonly #file: CheckpointFile | undefined;
  readonly #port: CheckpointsPort;
  /** Sizes of applied entries, to decide how much log to retain. */
  #recent: { readonly index: LogIndex; readonly bytes: number }[] = [];
  #writing: Promise<void> | undefined;
  #wasFull = false;
  #last: LogIndex;
  #lastMs: number;
  /** Set when the disk had no space for a checkpoint. */
  #notBeforeMs = 0;
  /** The log is repaired up to here, but a restart would still find the damaged records on the disk. */
  #cleanUpTo: LogIndex | undefined;
  /** The index of the newest "the log starts after" record (checkpoint/only-applied). */
  #recordedEnd: LogIndex | undefined;
  /** The WAL may have dropped the entries up to here, although the core still has them. */
  #droppedUpTo = 0;
  /** `retainsLog` held at the last checkpoint. The group may never write another one. */
  #isTrimPostponed = false;

  constructor(driver: CoreDriver, recovered: CheckpointsStart, port: CheckpointsPort) {
    this.#driver = driver;
    this.space = new StoreSpace(driver.settings.wal, recovered.durable);
    this.#durable = recovered.durable;
    this.#file = recovered.file;
    this.#cleanUpTo = recovered.cleanUpTo;
    this.#recordedEnd = recovered.recordedEnd;
    this.#port = port;
    this.#last = port.state.applied;
    this.#lastMs = driver.ports.clock.monotonicMs();
  }

  get last(): LogIndex {
    return this.#last;
  }

  /** False if applied changes, and a compaction's deletions of old records, are only in memory. */
  get isUpToDate(): boolean {
    return this.#last >= this.#port.state.applied && !(this.#durable.dirtyBytes() > 0 && this.space.needsReclaim);
  }

  /** checkpoint/retained-across-restarts: true while the WAL must keep the entries below the checkpoint. */
  get isRetaining(): boolean {
    return this.#driver.settings.retainsLog?.() === true && !this.space.needsReclaim;
  }

  /** Called by housekeeping, so that the other nodes learn of a full disk quickly: until then they send new data. */
  checkSpace(): void {
    const { isFull } = this.space;
    if (isFull === this.#wasFull) return;
    this.#wasFull = isFull;
    this.#port.spaceChanged();
  }

  entryApplied(entry: LogRecord): void {
    this.#recent.push({ index: entry.index, bytes: entry.body.length });
    this.#file?.note(entry.body.length);
  }

  /** The log is repaired up to here. Once a checkpoint covers that, the damaged segments may be removed. */
  repaired(upTo: LogIndex): void {
    this.#cleanUpTo = upTo;
  }

  /** Writes a checkpoint. If one is being written, waits for that one. */
  write(): Promise<void> {
    this.#writing ??= this.#writeNow().finally(() => {
      this.#writing = undefined;
    });
    return this.#writing;
  }

  /** Waits for the checkpoint in progress, if any. Its errors go to the caller that started it. */
  idle(): Promise<void> | undefined {
    return this.#writing?.catch(() => undefined);
  }

  /** Called by housekeeping. A full disk does not stop the node: the log still has all that is not checkpointed. */
  writeIfDue(nowMs: number): void {
    if (nowMs < this.#notBeforeMs) return;
    if (this.#isTrimPostponed && this.#driver.settings.retainsLog?.() !== true) this.#trim(this.#last);
    this.#recordEnd();
    const isDirty = this.#cleanUpTo !== undefined && this.#port.state.applied >= this.#cleanUpTo;
    let work: Promise<void>;
    if (isDirty && this.#writing === undefined) work = this.#cleanLog();
    else if (this.#isDue(nowMs)) work = this.write();
    else return;
    const { ports, settings } = this.#driver;
    work.catch((error: unknown) => {
      if (!hasCode(error, "DISK_FULL")) return settings.fatal(error);
      this.space.checkpointEnded(false);
      this.#notBeforeMs = ports.clock.monotonicMs() + FULL_RETRY_MS;
      ports.observer.observe({ type: "checkpoint-delayed", level: "warn", group: settings.group });
    });
  }

  /** Makes a snapshot's state durable. On a full disk, reports that and retries; nothing is applied meanwhile. */
  writeWithRetry(meta: Uint8Array, onDelay: () => void): Promise<void> {
    const { ports, settings } = this.#driver;
    const wait = (): void => {
      this.space.checkpointEnded(false);
      onDelay();
      ports.observer.observe({ type: "checkpoint-delayed", level: "warn", group: settings.group });
    };
    return retryWhileDiskFull(this.#driver, wait, () => this.#durable.checkpoint(meta));
  }

  /** A snapshot replaced the state. The new one ends at `index` and is durable. */
  replaced(index: LogIndex): void {
    this.space.checkpointEnded(true);
    this.#last = index;
    this.#lastMs = this.#driver.ports.clock.monotonicMs();
    this.#recent = [];
  }

  #isDue(nowMs: number): boolean {
    if (this.#writing !== undefined || !this.#port.state.isComplete || this.isUpToDate) return false;
    const dirty = this.#durable.dirtyBytes();
    const idleMs = this.space.needsReclaim ? CHECKPOINT_FULL_MS : CHECKPOINT_IDLE_MS;
    return dirty > this.#driver.settings.limits.dirtyBytesMax || nowMs - this.#lastMs > idleMs;
  }

  async #writeNow(): Promise<void> {
    if (this.#port.state.isMidEntry) await this.#port.state.entryEnded();
    const { applied, isComplete, isMidEntry } = this.#port.state;
    if (!isComplete || isMidEntry || this.isUpToDate) return;
    const { core, ports, settings } = this.#driver;
    const start = core.startAt(applied);
    assert(start !== undefined, "checkpoint/only-applied: the applied point is in the log", { applied });
    await this.#durable.checkpoint(this.#port.encodeMeta(start, this.#retainedStart()));
    this.#last = start.index;
    this.#lastMs = ports.clock.monotonicMs();
    this.space.checkpointEnded(true);
    ports.observer.observe({ type: "checkpoint", group: settings.group, index: start.index });
    if (!this.#driver.closed) this.#trim(start.index);
  }

  #retainedStart(): LogStart | undefined {
    if (!this.isRetaining) return undefined;
    const { core } = this.#driver;
    return core.startAt(logIndex(Math.max(core.status().first - 1, this.#droppedUpTo)));
  }

  /**
   * checkpoint/only-applied: if the log ends exactly at the checkpoint, a record that says so replaces the last entry
   * in the WAL. The core's in-memory entries stay, for lagging followers.
   */
  #recordEnd(): void {
    const last = this.#last;
    if (last === 0 || last === this.#recordedEnd || last !== this.#port.state.applied || !this.#port.state.isComplete)
      return;
    const { core, ports, settings } = this.#driver;
    const status = core.status();
    const start = status.last === last && !status.damaged ? core.startAt(last) : undefined;
    if (start === undefined || this.isRetaining) return;
    this.#recordedEnd = last;
    this.#droppedUpTo = last;
    settings.wal.trim(settings.group, walTrimIndex(last), last);
    settings.wal.append(settings.group, [startRecord(start, (bytes) => ports.kernels.crc32(bytes))]);
    settings.wal.flush().then(
      () => settings.wal.trim(settings.group, last),
      (error: unknown) => this.#driver.failed(error),
    );
  }

  /**
   * Lets the WAL recycle the damaged segments. The checkpoint covers everything in them, perhaps also the entry at
   * which it ends. From the next entry on there is evidence again (checkpoint/only-applied).
   */
  async #cleanLog(): Promise<void> {
    await this.write();
    if (this.#driver.closed || this.#cleanUpTo === undefined || this.#last < this.#cleanUpTo) return;
    this.#cleanUpTo = undefined;
    const { settings } = this.#driver;
    this.#droppedUpTo = this.#last;
    settings.wal.trim(settings.group, this.#last);
  }

  /** Trims the log up to the checkpoint, but retains some entries for lagging followers. */
  #trim(checkpoint: LogIndex): void {
    const { core, settings } = this.#driver;
    this.#isTrimPostponed = settings.retainsLog?.() === true;
    if (this.isRetaining) return;
    let retainedBytes = 0;
    let keepFrom = this.#recent.length;
    while (keepFrom > 0) {
      const entry = this.#recent[keepFrom - 1];
      if (entry === undefined) break;
      const isOverLimit =
        retainedBytes + entry.bytes > settings.limits.logRetentionBytes ||
        this.#recent.length - keepFrom >= RETAINED_ENTRIES_MAX;
      if (isOverLimit && entry.index <= checkpoint) break;
      retainedBytes += entry.bytes;
      keepFrom--;
    }
    // checkpoint/retained-if-useful
    if (2 * retainedBytes > settings.limits.logRetentionBytes && this.#port.hasNoLaggards())
      keepFrom = this.#recent.findLastIndex(({ index }) => index <= checkpoint) + 1;
    const last = this.#recent[keepFrom - 1];
    if (last === undefined) return;
    const start = core.startAt(this.#port.trimmable(logIndex(Math.min(last.index, checkpoint))));
    if (start === undefined) return;
    if (this.#isTrimPostponed) this.#droppedUpTo = Math.max(this.#droppedUpTo, start.index);
    else {
      this.#recent = this.#recent.slice(keepFrom);
      this.#driver.step({ type: "trim", start });
    }
    settings.wal.trim(settings.group, walTrimIndex(start.index));
  }
}
