/**
 * Garbage collection of storages that no table references: those of dropped, truncated and rewritten tables.
 *
 * dropped-storage/listed. The transaction that gives up a storage also lists it as garbage. The entry is removed only
 *     after every tablet has cleared the storage's range and that of its chunks (clear-range/after-horizon).
 * dropped-storage/owned. The transaction that creates a temporary storage lists it with its session. The entry becomes
 *     garbage when the session's own node no longer has that session, when that node has left the cluster, or when a
 *     backup has brought the entry to another cluster. No timeout decides it, because a session that is only cut off
 *     would then find its tables empty.
 * dropped-storage/quiet-wait. Entries wait for the horizon as long as `gc.history`, so a pass must not send requests
 *     for each. It clears storages with consecutive ids as one range, the oldest first, and skips ever more ranges
 *     while it can clear none.
 */

import { assert } from "../../base/assert.ts";
import { type KeyRange, successor } from "../../keyspace/key-range.ts";
import { BackgroundTask, type StepResult, type TaskPorts } from "../../ports/background-task.ts";
import { type Clock, sleep } from "../../ports/clock.ts";
import type { TransactionService } from "../../txn/transaction-service.ts";
import { chunkRange, storageRange } from "../storage/row-keys.ts";
import type { SqlStatement } from "../storage/sql-statement.ts";
import { inOwnTransaction } from "../storage/sql-transaction.ts";
import { outcomeError } from "../storage/storage-errors.ts";
import {
  databaseRange,
  decodeCatalogValue,
  encodeCatalogValue,
  garbageDatabase,
  garbageKey,
  oidOfKey,
} from "./catalog-store.ts";
import type { StorageOwner } from "./temporary-objects.ts";

const NO_OWNER: Partial<StorageOwner> = {};
/** Between two ranges, so that a dropped database does not compete with queries. */
const PAUSE_MS = 5;
const INTERVAL_MS = 20_000;
/** All writers are waiting for the space. */
const DISK_FULL_INTERVAL_MS = 2_000;
const PAGE_ROWS = 1_000;
/** Storages that were listed in different periods are cleared separately, so that new ones do not keep old ones. */
const PERIOD_US = 10_000_000;
const GROUP_STORAGES_MAX = 1_000;
/** dropped-storage/quiet-wait. After so many ranges in a row that are not cleared, a pass begins to skip. */
const FAILURES_MAX = 8;

interface Entry {
  readonly storage: number;
  readonly listedAt: number;
  readonly owner: Partial<StorageOwner>;
}

/** Storages with consecutive ids. */
interface Group {
  readonly first: number;
  last: number;
  /** The range can be cleared once this one can. */
  newest: Entry;
}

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
  /** By group, the ranges that an earlier pass has not cleared. A repeated clearing would interrupt compactions. */
  readonly #remaining = new Map<string, readonly KeyRange[]>();
  /** The number of listed storages that are not cleared yet. */
  backlog = 0;

  constructor(service: TransactionService, clock: Clock, hasEnded: HasEnded = () => false) {
    this.#hasEnded = hasEnded;
    this.#service = service;
    this.#clock = clock;
  }

  /** Clears the storages that no snapshot can read any more. */
  async cleanAll(signal: AbortSignal = new AbortController().signal): Promise<void> {
    let entries = await this.#list();
    const abandoned = entries.filter(({ owner: { cluster, node, session } }) =>
      node === undefined || session === undefined ? false : this.#hasEnded({ cluster, node, session }),
    );
    // The horizon has to pass the time of this write, not that of the table's creation.
    for (const { storage } of abandoned)
      await this.#write((statement) => statement.update(garbageKey(storage), encodeCatalogValue(NO_OWNER)));
    if (abandoned.length > 0) entries = await this.#list();
    const garbage = entries.filter(({ owner }) => owner.node === undefined || owner.session === undefined);
    this.backlog = garbage.length;
    const groups = groupsOf(garbage);
    const names = new Set(groups.map(nameOf));
    for (const name of this.#remaining.keys()) if (!names.has(name)) this.#remaining.delete(name);
    // dropped-storage/quiet-wait
    for (let at = 0, failures = 0; !signal.aborted; at += 2 ** Math.max(0, failures - FAILURES_MAX)) {
      const group = groups[at];
      if (group === undefined) return;
      failures = (await this.#clear(group)) ? 0 : failures + 1;
      await sleep(this.#clock, PAUSE_MS, signal);
    }
  }

  /** In the order of the storage ids. */
  async #list(): Promise<readonly Entry[]> {
    const entries: Entry[] = [];
    const transaction = this.#service.begin({ level: "read-committed" });
    try {
      for (let range = databaseRange(garbageDatabase); ;) {
        const scan = { type: "scan", range, reverse: false, limit: PAGE_ROWS, withTimestamps: true } as const;
        const page = await transaction.run([], scan);
        if (page.type === "failed" && page.outcome.type !== "committed") throw outcomeError(page.outcome);
        assert(page.type === "rows", "a scan returns rows", { type: page.type });
        for (const [i, [key, value]] of page.rows.entries()) {
          const listedAt = page.timestamps?.[i];
          assert(listedAt !== undefined, "the scan has requested timestamps");
          const owner = value.length === 0 ? NO_OWNER : decodeCatalogValue<Partial<StorageOwner>>(value);
          entries.push({ storage: oidOfKey(key), listedAt, owner });
        }
        const last = page.rows.at(-1)?.[0];
        if (last === undefined || (page.rows.length < PAGE_ROWS && page.isTruncated !== true)) return entries;
        range = { from: successor(last), to: range.to };
      }
    } finally {
      transaction.abort();
    }
  }

  /** False: some of its ranges remain. */
  async #clear(group: Group): Promise<boolean> {
    const { first, last, newest } = group;
    const ranges =
      this.#remaining.get(nameOf(group)) ??
      [storageRange, chunkRange].map((rangeOf) => ({ from: rangeOf(first).from, to: rangeOf(last).to }));
    const marker = garbageKey(newest.storage);
    const isCleared = await Promise.all(ranges.map(async (range) => await this.#service.clearRange?.(range, marker)));
    const remaining = ranges.filter((_, i) => isCleared[i] !== true);
    if (remaining.length > 0) {
      this.#remaining.set(nameOf(group), remaining);
      return false;
    }
    // dropped-storage/listed
    await this.#write((statement) => {
      for (let storage = first; storage <= last; storage++) statement.remove(garbageKey(storage));
    });
    this.backlog -= last - first + 1;
    return true;
  }

  #write(write: (statement: SqlStatement) => void): Promise<void> {
    return inOwnTransaction(this.#service, 30_000, write);
  }
}

const nameOf = ({ first, last }: Group): string => `${first}-${last}`;

/** The oldest first. */
function groupsOf(entries: readonly Entry[]): readonly Group[] {
  const periodOf = ({ listedAt }: Entry): number => Math.floor(listedAt / PERIOD_US);
  const groups: Group[] = [];
  for (const entry of entries) {
    const { storage, listedAt } = entry;
    const group = groups.at(-1);
    const isNext = group?.last === storage - 1 && storage - group.first < GROUP_STORAGES_MAX;
    if (!isNext || periodOf(group.newest) !== periodOf(entry))
      groups.push({ first: storage, last: storage, newest: entry });
    else Object.assign(group, { last: storage }, listedAt > group.newest.listedAt && { newest: entry });
  }
  return groups.sort((a, b) => a.newest.listedAt - b.newest.listedAt);
}
