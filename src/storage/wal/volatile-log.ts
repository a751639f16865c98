/**
 * The log of a node whose disk ends with its process. It keeps the records as the objects that it is given: it encodes
 * none, and computes no checksum. They belong to the disk, so the next log that opens that disk recovers them.
 */
import { AlthingError } from "../../base/errors.ts";
import type { GroupId, LogIndex } from "../../base/ids.ts";
import { isSlot, isSticky, type LogRecord } from "../../consensus/contract/record.ts";
import type { Disk } from "../../ports/disk.ts";
import { FreeSpaceMonitor } from "./free-space-monitor.ts";
import type { Wal, WalOptions, WalPorts } from "./wal.ts";
import type { FlushCallback, WalRecovery, WalStats } from "./write-ahead-log.ts";

/** What a node needs of either kind of log. */
export type RuntimeLog = Pick<Wal, keyof Wal>;

const recordsByDisk = new WeakMap<Disk, Map<GroupId, LogRecord[]>>();

/** The records of each group on a volatile disk, in the order in which they were appended. The map is not a copy. */
export function volatileRecords(disk: Disk): Map<GroupId, LogRecord[]> {
  const records = recordsByDisk.get(disk) ?? new Map<GroupId, LogRecord[]>();
  recordsByDisk.set(disk, records);
  return records;
}

/** As `WalRecovery.groups`: of each slot only the newest record. */
function recovered(records: readonly LogRecord[]): readonly LogRecord[] {
  const newest = new Map(records.filter(({ kind }) => isSlot(kind)).map((record) => [record.index, record]));
  return records.filter((record) => !isSlot(record.kind) || newest.get(record.index) === record);
}

export class VolatileLog implements RuntimeLog {
  readonly isDamaged = false;
  /** The number of records so far. */
  watermark = 0;
  readonly repaired: RuntimeLog["repaired"] = () => undefined;
  readonly #records: Map<GroupId, LogRecord[]>;
  readonly #clock: WalPorts["clock"];
  readonly #space: FreeSpaceMonitor;
  #flushes = 0;
  #closed: AlthingError | undefined;

  static async open(
    ports: WalPorts,
    { diskReserveBytes }: WalOptions,
  ): Promise<{ readonly wal: VolatileLog; readonly recovery: WalRecovery }> {
    const wal = new VolatileLog(ports, diskReserveBytes);
    await wal.#space.check();
    const groups = new Map([...wal.#records].map(([group, records]) => [group, recovered(records)]));
    return { wal, recovery: { groups, tornBytes: 0, damage: [] } };
  }

  private constructor(ports: WalPorts, reserveBytes: number) {
    this.#records = volatileRecords(ports.disk);
    this.#clock = ports.clock;
    this.#space = new FreeSpaceMonitor(ports, reserveBytes);
  }

  append(group: GroupId, records: readonly LogRecord[]): void {
    this.watermark += records.length;
    const kept = this.#records.get(group);
    if (kept === undefined) this.#records.set(group, [...records]);
    else for (const record of records) kept.push(record);
  }

  /** Also drops the sticky records that newer ones have replaced. */
  trim(group: GroupId, upTo: LogIndex, end: number = Number.POSITIVE_INFINITY): void {
    const records = this.#records.get(group);
    if (records === undefined) return;
    const newest = new Map(records.filter(({ kind }) => isSticky(kind)).map((record) => [record.kind, record]));
    const isNeeded = (record: LogRecord): boolean =>
      isSticky(record.kind) ? newest.get(record.kind) === record : record.index > upTo && record.index <= end;
    this.#records.set(group, records.filter(isNeeded));
  }

  deleteGroup(group: GroupId): void {
    this.#records.delete(group);
  }

  flush(): Promise<void> {
    return this.#closed === undefined ? Promise.resolve() : Promise.reject(this.#closed);
  }

  whenDurable(done: FlushCallback): void {
    this.#flushes++;
    this.#space.touch(this.#clock.monotonicMs());
    queueMicrotask(() => done(this.#closed));
  }

  oldestOpenMs(): number {
    return 0;
  }

  get hasSpace(): boolean {
    return this.#space.hasSpace;
  }

  hasSpaceFor(newBytes: number, reusableBytes: number): boolean {
    return this.#space.hasSpaceFor(newBytes, reusableBytes);
  }

  takeSpace(bytes: number): boolean {
    return this.#space.tryReserve(bytes);
  }

  noteRejection(): void {
    this.#space.noteRejection();
  }

  get isSpaceNeeded(): boolean {
    return this.#space.isSpaceNeeded;
  }

  get stats(): WalStats {
    return { segments: 0, bytes: 0, flushes: this.#flushes, recycled: 0 };
  }

  async close(): Promise<void> {
    this.#closed ??= new AlthingError("CLOSED", "Cannot write the log: it is closed");
    this.#space.close();
  }
}
