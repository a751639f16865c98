/**
 * Garbage collection of storages that no table references: those of dropped, truncated and rewritten tables.
 *
 * dropped-storage/listed. The transaction that gives up a storage also lists it as garbage. The entry is removed only
 *     after every tablet has cleared the storage's range and that of its chunks (clear-range/after-horizon).
 */
import type { KeyRange } from "../../keyspace/key-range.ts";
import { BackgroundTask, type StepResult, type TaskPorts } from "../../ports/background-task.ts";
import { type Clock, sleep } from "../../ports/clock.ts";
import type { TransactionService } from "../../txn/transaction-service.ts";
import { chunkRange, storageRange } from "../storage/row-keys.ts";
import { SqlTransaction } from "../storage/sql-transaction.ts";
import { databaseRange, garbageDatabase, oidOfKey } from "./catalog-store.ts";

const options = { level: "read-committed", lockTimeoutMs: 30_000 } as const;
/** Between two storages, so that a dropped database does not compete with queries. */
const PAUSE_MS = 5;
const INTERVAL_MS = 20_000;
/** All writers are waiting for the space. */
const DISK_FULL_INTERVAL_MS = 2_000;

export function cleanDroppedStorages(ports: TaskPorts & { clock: Clock }, service: TransactionService): BackgroundTask {
  const cleaner = new StorageCleaner(service, ports.clock);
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
  /** The number of listed storages that are not cleared yet. */
  backlog = 0;

  constructor(service: TransactionService, clock: Clock) {
    this.#service = service;
    this.#clock = clock;
  }

  /** Clears the storages that no snapshot can read any more. */
  async cleanAll(signal: AbortSignal = new AbortController().signal): Promise<void> {
    const listing = new SqlTransaction(this.#service, options);
    const keys: Uint8Array[] = [];
    try {
      for await (const page of listing.statement().scan(databaseRange(garbageDatabase)))
        keys.push(...page.map(([key]) => key));
    } finally {
      listing.rollBack();
    }
    this.backlog = keys.length;
    for (const key of keys) {
      if (signal.aborted) return;
      // dropped-storage/listed
      const clear = async (range: KeyRange): Promise<boolean> =>
        (await this.#service.clearRange?.(range, key)) === true;
      if ((await clear(storageRange(oidOfKey(key)))) && (await clear(chunkRange(oidOfKey(key)))))
        await this.#unlist(key);
      await sleep(this.#clock, PAUSE_MS, signal);
    }
  }

  async #unlist(key: Uint8Array): Promise<void> {
    const transaction = new SqlTransaction(this.#service, options);
    try {
      const statement = transaction.statement();
      statement.remove(key);
      await statement.finish();
      await transaction.commit();
      this.backlog--;
    } finally {
      transaction.rollBack();
    }
  }
}
