/**
 * The sessions of mounts and file handles, on the node: opens, lists, ends and expires them
 * (design/files.md#the-mount).
 * Leaves  heartbeats to the client process (`client-session.ts`), so that a session survives the failure of any node;
 *         the rule for expiry to `database/liveness.ts`.
 *
 * session-table/everything-freed. A session's marker is deleted last, after its locks, slots and kept inodes. So any
 *     node can finish what another has begun. The fence prevents new ones from the moment the session ends.
 * session-table/outage-is-no-silence. A node that could not read the sessions for half a TTL starts all TTLs again,
 *     because the clients may have been unable to send heartbeats too.
 * session-table/quiescent. A node polls only while sessions exist. It starts when it serves a heartbeat, finds a
 *     conflicting lock, or is woken by its owner.
 * session-table/bounded. The cluster and each user have a limited number of sessions. The last quarter of the
 *     cluster's is reserved for users who have few, so that a few users cannot lock out all others.
 */
import { AlthingError } from "../../base/errors.ts";
import type { Database } from "../../database/database.ts";
import { ExpiryTracker, newSessionId, type SessionTimings } from "../../database/liveness.ts";
import { isFenceError, SessionRows } from "../../database/session-rows.ts";
import { textValues } from "../../database/value-codec.ts";
import type { Tuple } from "../../keyspace/tuple.ts";
import { BackgroundTask, type StepResult } from "../../ports/background-task.ts";
import type { Ports } from "../../ports/ports.ts";
import type { FileLock, InodeCalls } from "../inodes/inode-service.ts";
import { type RowReader, storedRows, TransactionRows } from "../namespace/transaction-rows.ts";
import { bucketIn } from "../objects/bucket-table.ts";
import { lockedFiles, locksOf, releaseLocksOf } from "./file-locks.ts";
import { sessionUserOf } from "./inode-caller.ts";
import { fence, type InSession, type SessionOwner, sessionEnded } from "./replay-slot.ts";
import {
  allHeldCounts,
  allMarkers,
  decodeRow,
  encodeRow,
  idIn,
  markerKey,
  readRow,
  SESSIONS,
  sessionKey,
  slotsOf,
} from "./session-keys.ts";

export interface SessionTuning extends Partial<SessionTimings> {
  readonly sessionsMax?: number;
  readonly userSessionsMax?: number;
  /** A user with this many gets no session from the reserve. */
  readonly reservedSessionsMax?: number;
  /** The files whose locks one transaction releases. */
  readonly stepFiles?: number;
}

export interface SessionTableOptions {
  readonly database: Database;
  readonly ports: Pick<Ports, "clock" | "observer" | "random" | "tasks">;
  /** Deletes the inodes that an ended session has kept. Idempotent. */
  readonly releaseKept: (bucket: string, session: string) => Promise<void>;
  readonly tuning?: SessionTuning | undefined;
}

export interface ListedSession extends SessionOwner {
  readonly id: string;
  readonly lockedFiles: number;
}

export interface ListedLock extends FileLock {
  /** When the lock was acquired. */
  readonly path: string;
  readonly inode: string;
}

type Marker = Pick<SessionOwner, "bucket" | "user">;

const DEFAULTS: Required<SessionTuning> = {
  // Half a TTL of outage, a heartbeat to a hung node, and an interval still fit into the TTL.
  ttlMs: 20_000,
  heartbeatMs: 3_000,
  sessionsMax: 4_000,
  userSessionsMax: 1_000,
  reservedSessionsMax: 10,
  stepFiles: 32,
};
const RESERVED_SHARE = 0.25;
const POLLS_PER_TTL = 10;
const LISTED_LOCKS_MAX = 1_000;

/** Methods fail as transactions do. */
export class SessionTable {
  readonly #options: SessionTableOptions;
  readonly #tuning: Required<SessionTuning>;
  readonly #database: Database<Uint8Array>;
  readonly #rows: SessionRows<SessionOwner>;
  readonly #tracker: ExpiryTracker;
  readonly #task: BackgroundTask;
  #hasSessions = false;
  #polledMs = Number.NEGATIVE_INFINITY;

  constructor(options: SessionTableOptions) {
    this.#options = options;
    this.#tuning = { ...DEFAULTS, ...options.tuning };
    this.#database = options.database.withValues(storedRows, "reserved");
    // Only `open` writes these rows
    this.#rows = new SessionRows(options.database, SESSIONS, (fields) => fields as unknown as SessionOwner);
    this.#tracker = new ExpiryTracker(options.ports.clock);
    this.#task = new BackgroundTask(options.ports, {
      name: "file-sessions",
      step: () => this.#poll(),
      intervalMs: () => (this.#hasSessions ? this.#tuning.ttlMs / POLLS_PER_TTL : undefined),
    });
  }

  /** session-table/quiescent: there may be sessions. */
  watch(): void {
    this.#task.wake(this.#tuning.ttlMs / POLLS_PER_TTL);
  }

  close(): void {
    this.#task.stop();
  }

  transaction<R>(work: (rows: TransactionRows) => Promise<R>): Promise<R> {
    return this.#database.transaction(async (tx) => {
      const rows = new TransactionRows(tx, tx);
      const result = await work(rows);
      rows.flush();
      return result;
    });
  }

  snapshot<R>(work: (reader: RowReader) => Promise<R>): Promise<R> {
    return this.#database.snapshot(work);
  }

  /** Fails with NOT_FOUND if there is no such bucket, and with QUOTA_EXCEEDED (session-table/bounded). */
  async open(client: Omit<SessionOwner, "openedMs">, scope?: string): Promise<InodeCalls["open-session"]["response"]> {
    const { clock, random } = this.#options.ports;
    const { ttlMs, heartbeatMs, sessionsMax, userSessionsMax, reservedSessionsMax } = this.#tuning;
    const { bucket, user } = client;
    const session = newSessionId(random);
    await this.transaction(async (rows) => {
      await rows.lock([allMarkers.from]); // concurrent requests queue here, instead of conflicting in the scan
      await bucketIn(rows, bucket);
      const markers = [...(await markersIn(rows)).values()];
      const own = markers.filter((marker) => marker.user === user).length;
      const isInReserve = markers.length >= (1 - RESERVED_SHARE) * sessionsMax;
      const hasMost = own >= userSessionsMax || (isInReserve && own >= reservedSessionsMax);
      if (markers.length >= sessionsMax || hasMost) {
        const who = hasMost ? `${nameOf(user)} has ${own}` : `the cluster has ${markers.length}`;
        const when = hasMost && own < userSessionsMax ? ` while the cluster has ${markers.length}` : "";
        const next = "unmount a file system, or see `althing fs session list`";
        throw new AlthingError("QUOTA_EXCEEDED", `Cannot open a session: ${who} sessions, the maximum${when}; ${next}`);
      }
      for (const key of [sessionKey(session), markerKey(session)]) rows.noteAbsent(key);
      const owner = { ...client, user: sessionUserOf({ user, scope }) }; // the marker counts for the whole user
      rows.put(sessionKey(session), encodeRow({ ...owner, openedMs: clock.wallMs() } satisfies SessionOwner));
      rows.put(markerKey(session), encodeRow({ bucket, user } satisfies Marker));
    }).finally(() => this.watch());
    return { session, ttlMs, heartbeatMs };
  }

  /** Fails as `fence` does. */
  async heartbeat(request: InSession, beat: number): Promise<void> {
    this.watch();
    await fence(this.#database, request);
    await this.#rows.heartbeat(request.session, beat).catch((error: unknown) => {
      throw isFenceError(error) ? sessionEnded(request.session) : error;
    });
  }

  /** Fences the session, and frees what it holds. Resolves with false if there is no such session. */
  async end(session: string): Promise<boolean> {
    const marker = await readRow<Marker>(this.#database, markerKey(session));
    if (marker === undefined) return false;
    this.watch(); // if this call fails halfway
    await this.#rows.end(session);
    await this.#free(session, marker);
    return true;
  }

  /** The open sessions, oldest first. */
  async list(): Promise<readonly ListedSession[]> {
    const { sessions, counts } = await this.#scan();
    if (sessions.length > 0) this.watch();
    return sessions
      .map(({ id, data }) => ({ id, ...data, user: nameOf(data.user), lockedFiles: counts.get(id) ?? 0 }))
      .sort((a, b) => a.openedMs - b.openedMs);
  }

  /** A session's first 1,000 locks. Undefined: there is no such session. */
  locks(session: string): Promise<{ readonly bucket: string; readonly locks: readonly ListedLock[] } | undefined> {
    return this.snapshot(async (reader) => {
      const owner = await readRow<SessionOwner>(reader, sessionKey(session));
      if (owner === undefined) return undefined;
      const { bucket } = owner;
      const locks: ListedLock[] = [];
      for (const file of await lockedFiles(reader, session, LISTED_LOCKS_MAX)) {
        for (const { session: holder, ...lock } of await locksOf(reader, { bucket, session, file }))
          if (holder === session) locks.push({ ...file, ...lock });
        if (locks.length >= LISTED_LOCKS_MAX) break;
      }
      return { bucket, locks: locks.slice(0, LISTED_LOCKS_MAX) };
    });
  }

  #scan() {
    const options = { isolation: "repeatable-read", readOnly: true } as const;
    return this.#database.transaction(async (snapshot) => {
      const { sessions } = await this.#rows.scan(snapshot.withValues(textValues));
      const counts = new Map<string, number>();
      for await (const [key, value] of snapshot.scan<Tuple>(allHeldCounts)) counts.set(idIn(key), decodeRow(value));
      return { sessions, counts, markers: await markersIn(snapshot) };
    }, options);
  }

  async #poll(): Promise<StepResult> {
    const { clock, observer } = this.#options.ports;
    const { ttlMs } = this.#tuning;
    this.#hasSessions = true; // until a scan finds none, so that failures are retried at the interval
    const { sessions, counts, markers } = await this.#scan();
    const nowMs = clock.monotonicMs();
    this.#tracker.retain(nowMs - this.#polledMs > ttlMs / 2 ? [] : sessions); // session-table/outage-is-no-silence
    this.#polledMs = nowMs;
    this.#hasSessions = markers.size > 0;
    const files = [...counts.values()].reduce((sum, count) => sum + count, 0);
    observer.observe({ type: "file-sessions-checked", sessions: sessions.length, lockedFiles: files });
    const overdue = sessions.filter((session) => this.#tracker.isOverdue(session, ttlMs));
    const open = new Set(sessions.map(({ id }) => id));
    for (const { id, beat, data } of overdue) {
      this.#tracker.forget(id); // if the cluster rejects this write, it has rejected the heartbeats too
      if (!(await this.#rows.end(id, beat))) continue;
      open.delete(id);
      const [{ bucket, client }, user] = [data, nameOf(data.user)];
      observer.observe({ type: "file-session-expired", level: "info", session: id, bucket, user, client });
    }
    for (const [id, marker] of markers) {
      if (open.has(id)) continue;
      await this.#free(id, marker).catch((error: unknown) => this.#task.reportError(error));
      // A late scan would count as an outage.
      if (clock.monotonicMs() - nowMs > ttlMs / POLLS_PER_TTL) return "busy";
    }
    return "idle";
  }

  /** session-table/everything-freed. The session has ended. */
  async #free(session: string, { bucket }: Marker): Promise<void> {
    const { stepFiles } = this.#tuning;
    while ((await this.transaction((rows) => releaseLocksOf(rows, { bucket, session }, stepFiles))) === stepFiles);
    await this.#options.releaseKept(bucket, session);
    await this.#database.transaction(async (tx) => {
      for await (const [key] of tx.scan(slotsOf(session))) tx.delete(key);
      tx.delete(markerKey(session));
    });
  }
}

/** Removes the serial and the scope from a `SessionOwner.user`. */
const nameOf = (user: string): string => user.replace(/#.*/, "");

async function markersIn(reader: RowReader): Promise<ReadonlyMap<string, Marker>> {
  const markers = new Map<string, Marker>();
  for await (const [key, value] of reader.scan(allMarkers)) markers.set(idIn(key), decodeRow<Marker>(value));
  return markers;
}
