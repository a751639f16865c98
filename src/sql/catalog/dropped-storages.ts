/**
 * Garbage collection of storages that no table references: those of dropped, truncated and rewritten tables.
 *
 * dropped-storage/listed. The transaction that gives up a storage also lists it as garbage. The entry is removed only
 *     after every tablet has cleared the storage's range and that of its chunks (clear-range/after-horizon).
 * dropped-storage/owned. The transaction that creates a temporary storage lists it with its session. The entry becomes
 *     garbage when the session's own node no longer has that session, when that node has left the cluster, or when a
 *     backup has brought the entry to another cluster. No timeout decides it, because a session that is only cut off
 *     would then find its tables empty.
 */

import type { KeyRange } from "../../keyspace/key-range.ts";
import { BackgroundTask, type StepResult, type TaskPorts } from "../../ports/background-task.ts";
import { type Clock, sleep } from "../../ports/clock.ts";
import type { TransactionService } from "../../txn/transaction-service.ts";
import { chunkRange, storageRange } from "../storage/row-keys.ts";
import type { SqlStatement } from "../storage/sql-statement.ts";
import { SqlTransaction } from "../storage/sql-transaction.ts";
import { databaseRange, decodeCatalogValue, encodeCatalogValue, garbageDatabase, oidOfKey } from "./catalog-store.ts";
import type { StorageOwner } from "./temporary-objects.ts";

const options = { level: "read-committed", lockTimeoutMs: 30_000 } as const;
const NO_OWNER: Partial<StorageOwner> = {};
/** Between two storages, so that a dropped database does not compete with queries. */
const PAUSE_MS = 5;
const INTERVAL_MS = 20_000;
/** All writers are waiting for the space. */
const DISK_FULL_INTERVAL_MS = 2_000;

/** dropped-storage/owned. Whether the session has certainly ended. */
type HasEnded = (owner: StorageOwner) => boolean;

export function cleanDroppedStorages(
  ports: TaskPorts & { clock: Clock },
  service: TransactionService,
  hasEnded?: HasEnded,
): BackgroundTask {
  const cleaner = new StorageCleaner(service, ports.clock, hasEnded);
  return new BackgroundTask(ports, {
    name: "sql-dropped-tables",
    step: async (signal): Promise<StepResult> => {
      await cleaner.cleanAll(signal);
      return "idle";
    },
    intervalMs: () => (service.isFull?.() === true ? DISK_FULL_INTERVAL_MS : INTERVAL_MS),
    backlog: () => cleaner.backlog,
  });
}

export class StorageCleaner {
  readonly #service: TransactionService;
  readonly #clock: Clock;
  readonly #hasEnded: HasEnded;
  /** By storage, the ranges that an earlier pass has not cleared. A repeated clearing would interrupt compactions. */
  readonly #remaining = new Map<number, readonly KeyRange[]>();
  /** The number of listed storages that are not cleared yet. */
  backlog = 0;

  constructor(service: TransactionService, clock: Clock, hasEnded: HasEnded = () => false) {
    this.#hasEnded = hasEnded;
    this.#service = service;
    this.#clock = clock;
  }

  /** Clears the storages that no snapshot can read any more. */
  async cleanAll(signal: AbortSignal = new AbortController().signal): Promise<void> {
    const listing = new SqlTransaction(this.#service, options);
    const keys: Uint8Array[] = [];
    const abandoned: Uint8Array[] = [];
    try {
      for await (const page of listing.statement().scan(databaseRange(garbageDatabase))) {
        for (const [key, value] of page) {
          const owner = value.length === 0 ? NO_OWNER : decodeCatalogValue<Partial<StorageOwner>>(value);
          const { cluster, node, session } = owner;
          if (node === undefined || session === undefined) keys.push(key);
          else if (this.#hasEnded({ cluster, node, session })) abandoned.push(key);
        }
      }
    } finally {
      listing.rollBack();
    }
    // The horizon has to pass the time of this write, not that of the table's creation.
    for (const key of abandoned) await this.#write((statement) => statement.update(key, encodeCatalogValue(NO_OWNER)));
    keys.push(...abandoned);
    this.backlog = keys.length;
    const listed = new Set(keys.map(oidOfKey));
    for (const storage of this.#remaining.keys()) if (!listed.has(storage)) this.#remaining.delete(storage);
    for (const key of keys) {
      if (signal.aborted) return;
      const storage = oidOfKey(key);
      const ranges = this.#remaining.get(storage) ?? [storageRange(storage), chunkRange(storage)];
      const isCleared = await Promise.all(ranges.map(async (range) => await this.#service.clearRange?.(range, key)));
      const remaining = ranges.filter((_, i) => isCleared[i] !== true);
      if (remaining.length > 0) this.#remaining.set(storage, remaining);
      else await this.#unlist(key); // dropped-storage/listed
      await sleep(this.#clock, PAUSE_MS, signal);
    }
  }

  async #unlist(key: Uint8Array): Promise<void> {
    await this.#write((statement) => statement.remove(key));
    this.backlog--;
  }

  async #write(write: (statement: SqlStatement) => unknown): Promise<void> {
    const transaction = new SqlTransaction(this.#service, options);
    try {
      const statement = transaction.statement();
      write(statement);
      await statement.finish();
      await transaction.commit();
    } finally {
      transaction.rollBack();
    }
  }
}
