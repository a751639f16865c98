/** The node's shared write-ahead log as one replica uses it, under its own log id (group-registry/unique-log-id). */
import type { GroupId, LogIndex } from "../base/ids.ts";
import type { LogRecord } from "../consensus/contract/record.ts";
import type { FlushCallback, NodeLog, SlotLog, WalStats } from "../storage/wal/write-ahead-log.ts";

export class HostedLog implements SlotLog {
  readonly #wal: NodeLog;
  readonly #log: GroupId;
  #ended = false;

  constructor(wal: NodeLog, log: GroupId) {
    this.#wal = wal;
    this.#log = log;
  }

  append(_group: GroupId, records: readonly LogRecord[]): void {
    if (!this.#ended) this.#wal.append(this.#log, records);
  }

  flush(): Promise<void> {
    return this.#wal.flush();
  }

  whenDurable(done: FlushCallback, mayBlock: boolean): void {
    this.#wal.whenDurable(done, mayBlock);
  }

  trim(_group: GroupId, upTo: LogIndex, end?: LogIndex): void {
    this.#wal.trim(this.#log, upTo, end);
  }

  repaired(_group: GroupId): void {
    this.#wal.repaired(this.#log);
  }

  oldestOpenMs(): number {
    return this.#wal.oldestOpenMs();
  }

  get hasSpace(): boolean {
    return this.#wal.hasSpace;
  }

  noteRejection(): void {
    this.#wal.noteRejection();
  }

  get isSpaceNeeded(): boolean {
    return this.#wal.isSpaceNeeded;
  }

  hasSpaceFor(newBytes: number, reusableBytes: number): boolean {
    return this.#wal.hasSpaceFor(newBytes, reusableBytes);
  }

  get isDamaged(): boolean {
    return this.#wal.isDamaged;
  }

  get stats(): WalStats {
    return this.#wal.stats;
  }

  /** The replica is destroyed, durably: its records may be deleted. */
  end(): void {
    this.#ended = true;
    this.#wal.deleteGroup(this.#log);
  }

  /** The node closes the log. */
  close(): Promise<void> {
    return Promise.resolve();
  }
}
