/**
 * The log of a node whose disk ends with its process. A log is read only after a restart, so this one keeps nothing:
 * it encodes no record, and computes no checksum.
 */
import { AlthingError } from "../../base/errors.ts";
import type { GroupId } from "../../base/ids.ts";
import type { LogRecord } from "../../consensus/contract/record.ts";
import { FreeSpaceMonitor } from "./free-space-monitor.ts";
import type { Wal, WalOptions, WalPorts } from "./wal.ts";
import type { FlushCallback, WalRecovery, WalStats } from "./write-ahead-log.ts";

/** What a node needs of either kind of log. */
export type RuntimeLog = Pick<Wal, keyof Wal>;

const ignore = (): void => undefined;

export class VolatileLog implements RuntimeLog {
  readonly isDamaged = false;
  /** The number of records so far. */
  watermark = 0;
  readonly trim: RuntimeLog["trim"] = ignore;
  readonly repaired: RuntimeLog["repaired"] = ignore;
  readonly deleteGroup: RuntimeLog["deleteGroup"] = ignore;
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
    return { wal, recovery: { groups: new Map(), tornBytes: 0, damage: [] } };
  }

  private constructor(ports: WalPorts, reserveBytes: number) {
    this.#clock = ports.clock;
    this.#space = new FreeSpaceMonitor(ports, reserveBytes);
  }

  append(_group: GroupId, records: readonly LogRecord[]): void {
    this.watermark += records.length;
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
