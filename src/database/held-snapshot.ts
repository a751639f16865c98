/**
 * Snapshots that many processes read for hours, such as the input of a job. Other snapshots become unreadable after a
 * few minutes, when garbage collection removes the versions that were overwritten.
 * Leaves  heartbeats and expiry to `liveness.ts`.
 * Source  PostgreSQL's documentation, section 24.1 (old snapshots delay vacuum).
 *
 * held-snapshot/versions-retained. While a hold is alive, the versions that its snapshot sees are retained. A hold is a
 *     liveness session that publishes the snapshot's timestamp. Garbage collection (`node/tablets/gc-controller.ts`)
 *     reads the holds before each round, and does not pass the oldest.
 * held-snapshot/expires. The hold of a dead process expires after `HOLD_TTL_MS` and the grace period below, even if a
 *     full disk prevents the deletion of its rows.
 * held-snapshot/survives-outage. A hold never ends at the first check that finds it overdue or nearly so, but only
 *     `HOLD_GRACE_MS` later. An outage may have ended just before that check, and the holder needs time to notice.
 * held-snapshot/rows-or-error. A reader gets the rows of its snapshot or an error, and never newer rows.
 * held-snapshot/invalid-row. An invalid row holds nothing, and is deleted.
 *
 * Example for held-snapshot/versions-retained: a job reads all users at timestamp 5,000, which takes an hour. A client
 * deletes the user Ada at 6,000. Without the hold, the tablet would remove Ada's last version ten minutes later. With
 * it the horizon stays at 5,000, so the task that reaches Ada after half an hour still finds her.
 */
import { AlthingError, hasCode } from "../base/errors.ts";
import { type Timestamp, timestamp } from "../base/timestamp.ts";
import { isEmptyRange, type KeyRange } from "../keyspace/key-range.ts";
import { type Clock, sleep } from "../ports/clock.ts";
import type { Observer } from "../ports/observer.ts";
import type { Row, TransactionService } from "../txn/transaction-service.ts";
import type { Database } from "./database.ts";
import { formatKey } from "./database-key.ts";
import { nextPageRows, PAGE_ROWS, rangeAfter } from "./database-transaction.ts";
import {
  ExpiryTracker,
  ignoreOperatingError,
  type LivenessPorts,
  LivenessSession,
  newSessionId,
  type SessionStore,
} from "./liveness.ts";
import { NO_KEYS } from "./reserved-rows.ts";
import { SessionRows } from "./session-rows.ts";
import { pageIn, type ScanResult, TransactionCalls, valuesIn } from "./transaction-calls.ts";

export interface HeldSnapshot {
  /** The session that holds the snapshot until a process calls `renewHold`. */
  readonly id: string;
  readonly at: Timestamp;
}

export const HOLD_TTL_MS: number = 4 * 60_000;
export const HOLD_GRACE_MS = 90_000;
export const SNAPSHOT_HOLDS = ["althing history"] as const;
const HEARTBEAT_MS = 30_000;
const PAGE_ROWS_MAX = 1_000;

/** `user`: the client for which a node has created the hold. `scope` identifies the restrictions of its token. */
type HoldRows = SessionRows<{ readonly at: Timestamp; readonly user?: string; readonly scope?: string }>;

/** Where a holder keeps its sessions: `holdRows`, or the calls of a node. */
export interface HoldStore extends SessionStore {
  create(id: string, data: { readonly at: Timestamp }): Promise<void>;
}

export const holdRows = (db: Pick<Database, "withValues">): HoldRows =>
  new SessionRows(db, SNAPSHOT_HOLDS, ({ at, user, scope }) => {
    const owner = { ...(typeof user === "string" ? { user } : {}), ...(typeof scope === "string" ? { scope } : {}) };
    return isCount(at) ? { at: timestamp(at), ...owner } : undefined;
  });

/** No transaction that begins afterwards has an older snapshot. Fails as reads do. */
export async function newSnapshot(service: TransactionService): Promise<Timestamp> {
  return (await pageAt(service, { range: NO_KEYS, limit: 1 }, undefined)).at;
}

export interface Holding {
  /** Releases the snapshot. */
  end(): Promise<void>;
  /** Stops the heartbeats. The hold lasts for one more TTL, so that another process can take over. */
  leave(): void;
}

/** Holds a snapshot until `end` or `leave`, in a session of its own, which is replaced after an outage. */
export function renewHold(
  source: Database | HoldStore,
  ports: LivenessPorts,
  { id, at }: { readonly id?: string; readonly at: Timestamp },
): Holding {
  const rows: HoldStore = "withValues" in source ? holdRows(source) : source;
  const stop = new AbortController();
  const open = async (): Promise<LivenessSession> => {
    const own = { id: newSessionId(ports.random), createdMs: ports.clock.monotonicMs(), signal: stop.signal };
    await rows.create(own.id, { at });
    return new LivenessSession({
      ...own,
      store: rows,
      clock: ports.clock,
      ttlMs: HOLD_TTL_MS,
      heartbeatMs: HEARTBEAT_MS,
    });
  };
  let session: LivenessSession | undefined;
  const keepOpen = async (): Promise<void> => {
    while (!stop.signal.aborted) {
      if (session?.lost.aborted !== false) session = await open().catch(ignoreOperatingError);
      await sleep(ports.clock, HEARTBEAT_MS, stop.signal);
    }
  };
  const running = keepOpen();
  return {
    leave: () => stop.abort(),
    end: async () => {
      stop.abort();
      await running;
      await Promise.all([session?.end(), id === undefined ? undefined : rows.end(id).catch(ignoreOperatingError)]);
    },
  };
}

/** The holds, as garbage collection sees them. */
export class SnapshotHolds {
  readonly #rows: HoldRows;
  readonly #tracker: ExpiryTracker;
  readonly #observer: Observer;

  constructor(db: Pick<Database, "withValues">, ports: { readonly clock: Clock; readonly observer: Observer }) {
    this.#rows = holdRows(db);
    this.#tracker = new ExpiryTracker(ports.clock);
    this.#observer = ports.observer;
  }

  /** Returns the timestamp of the oldest held snapshot. If it fails, the caller must not remove any version. */
  async oldest(): Promise<Timestamp | undefined> {
    const { sessions, invalid } = await this.#rows.scan();
    for (const key of invalid) {
      this.#observer.observe({ type: "row-invalid", level: "warn", key: formatKey(key) }); // held-snapshot/invalid-row
      await this.#rows.deleteInvalid(key).catch(endedIfDiskFull);
    }
    this.#tracker.retain(sessions);
    this.#tracker.grantGrace(HOLD_GRACE_MS); // held-snapshot/survives-outage
    let oldest: Timestamp | undefined;
    for (const hold of sessions) {
      const isOverdue = this.#tracker.isOverdue(hold, HOLD_TTL_MS);
      if (isOverdue && (await this.#rows.end(hold.id, hold.beat).catch(endedIfDiskFull))) continue;
      if (oldest === undefined || hold.data.at < oldest) oldest = hold.data.at;
    }
    return oldest;
  }
}

/** held-snapshot/expires: only a higher horizon frees space, so the hold ends before its rows can be deleted. */
function endedIfDiskFull(error: unknown): true {
  if (!hasCode(error, "DISK_FULL")) throw error;
  return true;
}

/** Reads a range in a held snapshot. Fails as reads do; the caller can resume after the last row. */
export async function* rowsAt(
  service: TransactionService,
  range: KeyRange,
  at: Timestamp,
): AsyncGenerator<readonly Row[], void, undefined> {
  const { pageRowsMax = PAGE_ROWS_MAX } = service.limits;
  const rowsMax = Math.min(PAGE_ROWS_MAX, pageRowsMax);
  let limit = Math.min(PAGE_ROWS, rowsMax);
  for (let rest: KeyRange | undefined = range; rest !== undefined && !isEmptyRange(rest);) {
    const page: ScanResult = await pageAt(service, { range: rest, limit }, at);
    if (page.rows.length > 0) yield page.rows;
    const last = page.rows.at(-1);
    if (last === undefined || (page.rows.length < limit && page.isTruncated !== true)) return;
    rest = rangeAfter(last[0], range.to);
    limit = nextPageRows(page.rows, limit, rowsMax);
  }
}

/** Each page has its own transaction, because a transaction that stays open for hours would be aborted. */
async function pageAt(
  service: TransactionService,
  request: { readonly range: KeyRange; readonly limit: number },
  at: Timestamp | undefined,
): Promise<ScanResult> {
  const calls = new TransactionCalls(service, { level: "read-committed", run: 1, readOnly: true });
  try {
    // The first statement takes a new timestamp. Only then may a scan request an older one.
    const first = calls.call("scan", () => ({ type: "read", keys: [NO_KEYS.from] }), valuesIn);
    const scan = { type: "scan", ...request, reverse: false, ...(at === undefined ? {} : { at }) } as const;
    const found = calls.call("scan", () => scan, pageIn);
    const [, response] = await Promise.all([first, found]);
    if (at === undefined || response.at === at) return response;
    // held-snapshot/rows-or-error. Clients supply `at`, and the gateway replaces a future timestamp with a current one.
    const reason = "the cluster has not issued this timestamp; use that of a held snapshot";
    throw new AlthingError("REQUEST_INVALID", `Cannot read the snapshot at ${at}: ${reason}`);
  } finally {
    calls.abort();
  }
}

const isCount = (value: unknown): value is number => Number.isSafeInteger(value) && Number(value) >= 0;
