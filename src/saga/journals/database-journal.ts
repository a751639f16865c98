/**
 * The journal in Althing's keyspace, accessed through a node in this process or through a client.
 * Source  the contract in `journal.ts`. It relies on serializable transactions: reads are still valid at commit.
 *
 * Rows, all under the key prefix of their namespace:
 *     run, id                      the header
 *     state, id                    status, result, owner (`run-rows.ts`)
 *     history, id, entry, number   entries that were written together; the number is that of the first
 *     at node, id, entry, number   the same in the home of an embedded node (`home.ts`)
 *     history, id, inbox, message  a signal that the program has not received yet
 *     history, id, signaled, 0     marks a run that has had signals; higher numbers are tallies (`run-writes.ts`)
 *     history, id, input, 0        a long input; history, id, data, 0: a long result (`journal-rows.ts`)
 *     owned, worker, …             the worker's runs (`run-lists.ts`)
 *     shared, key                  rows that processes share: locks, queues, timers and schedules
 *     dispatch, beat, id           the heartbeat counter
 *     dispatch, free, saga, version, id   unowned runs
 *     dispatch, inbox, worker, id  this run has new inbox messages
 *     dispatch, worker, id         "live", "ended" or "crashed": the fence, read by every write of the worker
 *     at node, "", worker, id      a copy of the fence for writes in the home. One transaction changes both
 *     worker, id                   the home and registered sagas of a live worker
 *     channel, digit               changes when workers have work (`work-notifier.ts`)
 *     once, id, path               the result of a step that was committed together with the program's data
 *     published, id, slot          an update that the run has published (`update-rows.ts`)
 *     expiry, time, id             ended runs, which are deleted after that time (`old-rows.ts`)
 *     ended, time, id              ended runs without an expiry, by the time of their end
 * In normal operation no row has two writers: a worker writes its own runs, and its heartbeat row is read only by `end`
 * and `poll`. The rows that a poll reads are adjacent.
 */
import { hasCode } from "../../base/errors.ts";
import type { Database } from "../../database/database.ts";
import type { DatabaseTransaction, Reader } from "../../database/database-transaction.ts";
import type { GuardedWrites } from "../../database/guarded-writes.ts";
import { retryIdempotent } from "../../database/retry-idempotent.ts";
import { type JsonCompatible, jsonText, jsonValues } from "../../database/value-codec.ts";
import type { JsonValue } from "../entry.ts";
import type {
  Admission,
  ClaimedRun,
  InboxMessage,
  Journal,
  JournalChange,
  JournalNotification,
  PollResult,
  Purge,
  Resumption,
  RunHeader,
  RunView,
  Served,
  Waiting,
  WorkerView,
} from "../journal.ts";
import { LATEST_VERSION } from "../journal.ts";
import { DEFAULT_NAMESPACE } from "../namespace.ts";
import type { SharedRows } from "../shared-rows.ts";
import { isCount, isId, objectOf, optional, parseStored } from "../stored-data.ts";
import type { StoredUpdate, UpdatesQuery } from "../updates.ts";
import { branchMark } from "./branch-mark.ts";
import { putEvictions } from "./evictions.ts";
import type { Home } from "./home.ts";
import { type HomeFailure, HomeOutages, HomeUnavailable } from "./home-outages.ts";
import {
  accessOf,
  firstRowOf,
  getText,
  homePart,
  type JournalRow,
  joinChunks,
  journalRows,
  key,
  keyAfter,
  messagesOf,
  OUT_OF_LINE,
  orphanedChunks,
  type Parts,
  pagesOf,
  putText,
  type RowReader,
  rowsIn,
  rowsOf,
  rowValues,
  scanned,
  type Tx,
} from "./journal-rows.ts";
import {
  becomesFree,
  CLAIMED_CHARS_MAX,
  endedError,
  hasEnded,
  isClaimable,
  isServedList,
  PAYLOAD_CHARS_MAX,
  released,
  signalNames,
} from "./journal-rules.ts";
import { type PurgePass, purgeRuns, trimEntries } from "./old-rows.ts";
import { RESTORE_MARK } from "./restore-mark.ts";
import { readEntries, readHistories, type Unread } from "./run-histories.ts";
import { findOwned, listEnded, listedIn, OwnedRuns } from "./run-lists.ts";
import {
  isCorrupt,
  putHeader,
  putState,
  readRuns,
  rowsOfRuns,
  runOf,
  runsIn,
  type StoredRun,
  setFree,
} from "./run-rows.ts";
import {
  admitIn,
  headerIn,
  type JournalTransaction,
  journalTransaction,
  resumeIn,
  type SendOptions,
  sendIn,
  sharedRows,
  startIn,
} from "./run-writes.ts";
import { StateWatches } from "./state-watches.ts";
import { putUpdates, readUpdates } from "./update-rows.ts";
import { ALL_WORKERS, WorkNotifier } from "./work-notifier.ts";

/** A poll reads all workers, because an expired one would otherwise never be ended. */
const WORKERS_MAX = 100_000;
/** Runs that change owner in one transaction. Larger ones time out on a busy node and are retried repeatedly. */
const MOVE_BATCH = 100;
/** The number of such transactions in flight. They mostly wait for responses. */
const MOVE_CONCURRENCY = 4;
/** The `dispatch` prefix is read in one call if it has fewer rows than this. */
const DISPATCH_ROWS = 1_000;
/** The size limit in characters for final entries stored in the state row, which listings read. */
const LAST_CHARS_MAX = 1_000;
/** How long an admission waits for a key. A start that is committing releases it sooner. */
const LOCK_WAIT_MS = 100;
const LIVE = "live";
export const ENDED = "ended";
const CRASHED = "crashed";

interface Writer {
  /** Enforces saga-journal/fenced without an extra round trip. */
  readonly fenced: GuardedWrites<string>;
  /** Like `fenced`, for writes in the worker's home. */
  readonly atHome: GuardedWrites<string> | undefined;
  readonly owned: OwnedRuns;
}

interface Joined {
  readonly home?: number;
  readonly served: readonly Served[];
}

export class DatabaseJournal implements Journal {
  readonly payloadMax: number = PAYLOAD_CHARS_MAX;
  readonly #db: Database<string>;
  readonly #namespace: string;
  readonly #home: Home | undefined;
  readonly #outages: HomeOutages;
  /** Where the next purge continues. Undefined: at the oldest run. */
  #purgePass: PurgePass | undefined;
  /** By worker id: one for the engine, and one for each fork that it creates. */
  readonly #writers = new Map<string, Writer>();
  #states: StateWatches | undefined;
  readonly #notifier: WorkNotifier;
  /** Whether the last poll subscribed its worker to work notifications. */
  #isSubscribed = false;
  /** The rows of the unowned runs that the last poll found. */
  #free: ReadonlyMap<string, Served> = new Map();
  /** The highest version of each saga that the last poll served. */
  #latest: ReadonlyMap<string, number> = new Map();
  /** What the last poll with capacity served. */
  #served: readonly Served[] | undefined;
  #report: (what: string) => void = () => undefined;

  /** The journal closes the home. Only the default namespace has homes. */
  constructor(db: Pick<Database, "withValues">, home?: Home, namespace: string = DEFAULT_NAMESPACE) {
    this.#home = home;
    this.#namespace = namespace;
    this.#db = journalRows(db, namespace);
    this.#notifier = new WorkNotifier(this.#db);
    this.#outages = new HomeOutages(this.#db);
  }

  get notifiesOfWork(): boolean {
    return this.#isSubscribed;
  }

  listen(listener: (notification: JournalNotification) => void): void {
    this.#notifier.listen(() => listener({ type: "work" }));
    this.#report = (what) => listener({ type: "corrupt", what });
    this.#states = new StateWatches(this.#db, listener);
  }

  async await(runs: readonly string[]): Promise<boolean> {
    return (await this.#states?.add(runs)) ?? false;
  }

  stopAwaiting(run: string): void {
    this.#states?.remove(run);
  }

  async join(worker: string, served: readonly Served[] = []): Promise<void> {
    const home = this.#home?.node;
    const join = (tx: Tx): void => {
      tx.put(key("dispatch", "worker", worker), LIVE);
      tx.put(key("worker", worker), JSON.stringify({ home, served }));
      if (home !== undefined) tx.put(homeFence(home, worker), LIVE);
      this.#notifier.notifyIn(tx, ALL_WORKERS);
    };
    await reachHome(this.#db, home, worker);
    try {
      await this.#db.transaction(join);
    } catch (error) {
      // saga-journal/stable-owner: no retry. Other workers may have ended this one meanwhile, and would release its
      // runs while it is live again.
      if (!hasCode(error, "OUTCOME_UNKNOWN") || (await this.#db.get(key("dispatch", "worker", worker))) !== LIVE)
        throw error;
    }
  }

  async deployed(): Promise<readonly Served[]> {
    return (await rowsOf(this.#db, ["worker"], WORKERS_MAX)).flatMap(([, text]) => joinedOf(text).served);
  }

  async waiting(): Promise<readonly Waiting[]> {
    const found: Waiting[] = [];
    for (let from = key("dispatch", "free"); ;) {
      const [first] = await scanned(this.#db, { from, to: key("dispatch", "free\u0000"), limit: 1, pageRows: 1 });
      if (first === undefined) return found;
      const [saga, version, id] = (first[0] as Parts).slice(key("dispatch", "free").length);
      if (isId(saga) && isCount(version) && isId(id)) {
        found.push({ saga, version: Number(version), id });
        from = key("dispatch", "free", saga, Number(version) + 1);
      } else from = keyAfter(first[0]);
    }
  }

  async beat(worker: string, beat: number, wasIdle = false): Promise<void> {
    await this.#writer(worker).fenced.write((tx) => {
      tx.put(key("dispatch", "beat", worker), String(beat));
      if (wasIdle) this.#notifier.notifyIn(tx, ALL_WORKERS);
    });
  }

  async poll(worker: string, registered: readonly Served[], limit: number): Promise<PollResult> {
    this.#latest = new Map(registered.toSorted((a, b) => a.version - b.version).map((one) => [one.saga, one.version]));
    const served = [...registered, ...[...this.#latest.keys()].map((saga) => ({ saga, version: LATEST_VERSION }))];
    if (served.length > 0) this.#served = served;
    this.#isSubscribed = await this.#notifier.subscribe(worker); // subscribe before reading
    const dispatch = await scanned(this.#db, {
      prefix: key("dispatch"),
      limit: DISPATCH_ROWS,
      pageRows: DISPATCH_ROWS,
    });
    const isAll = dispatch.length < DISPATCH_ROWS;
    // Otherwise the parts are read concurrently. They need no common snapshot: every action revalidates them.
    const of = async (top: number, ...below: readonly (string | number)[]): ReturnType<typeof rowsOf> =>
      isAll ? rowsIn(dispatch, below).slice(0, top) : await rowsOf(this.#db, below, top);
    const [workers, beats, signaled, ...free] = await Promise.all([
      of(WORKERS_MAX, "dispatch", "worker"),
      of(WORKERS_MAX, "dispatch", "beat"),
      of(limit, "dispatch", "inbox", worker),
      ...served.map(({ saga, version }) => of(limit, "dispatch", "free", saga, version)),
    ]);
    const beatOf = new Map(beats.map(([id, beat]) => [id, beatIn(beat)]));
    this.#free = new Map(served.flatMap((one, index) => free[index]?.map(([id]) => [id, one] as const) ?? []));
    return {
      workers: workers.map(([id, fence]): WorkerView => ({ id, beat: beatOf.get(id) ?? 0, isEnded: fence !== LIVE })),
      signaled: signaled.map(([id]) => id),
      free: free.flat().map(([id]) => id),
    };
  }

  async end(worker: string, beat?: number): Promise<boolean> {
    this.#writers.delete(worker);
    return await this.#db.transaction(async (tx) => {
      const [fence, last, joined] = await tx.getMany([
        key("dispatch", "worker", worker),
        key("dispatch", "beat", worker),
        key("worker", worker),
      ]);
      if (fence !== LIVE) return true;
      if (beat !== undefined && beatIn(last) !== beat) return false;
      const home = joined === undefined ? undefined : joinedOf(joined).home;
      await reachHome(tx, home, worker);
      tx.put(key("dispatch", "worker", worker), beat === undefined ? ENDED : CRASHED);
      tx.delete(key("worker", worker));
      if (home !== undefined) tx.delete(homeFence(home, worker));
      return true;
    });
  }

  async release(worker: string, limit: number): Promise<boolean> {
    const fence = await this.#db.get(key("dispatch", "worker", worker));
    if (fence === LIVE) return true; // saga-journal/stable-owner. From now on it gets no further runs
    const top = Math.min(limit, MOVE_CONCURRENCY * MOVE_BATCH);
    const owned = await scanned(this.#db, { prefix: key("owned", worker), limit: top, pageRows: top });
    if (owned.length > 0) {
      await Promise.all(movesOf(owned).map((rows) => this.#release(worker, rows, fence === CRASHED)));
      return false;
    }
    // The new owners read the whole inboxes
    const signaled = await rowsOf(this.#db, ["dispatch", "inbox", worker], limit);
    await this.#db.transaction((tx) => {
      for (const [id] of signaled) tx.delete(key("dispatch", "inbox", worker, id));
      if (signaled.length === limit) return;
      tx.delete(key("dispatch", "worker", worker));
      tx.delete(key("dispatch", "beat", worker));
    });
    return signaled.length < limit;
  }

  async #release(worker: string, owned: readonly JournalRow[], hasCrashed: boolean): Promise<void> {
    if (owned.some((row) => listedIn(row) === undefined)) {
      this.#report(`a list of the runs of the worker ${worker}; it is rebuilt from the runs`);
      const runs = await findOwned(this.#db, worker);
      for (const page of pagesOf(runs, MOVE_BATCH)) await this.#setFree(worker, page, [], hasCrashed);
    }
    const listed = owned.flatMap((row) => listedIn(row) ?? []);
    await this.#setFree(worker, listed, owned, hasCrashed);
  }

  async #setFree(
    worker: string,
    runs: readonly string[],
    owned: readonly JournalRow[],
    hasCrashed: boolean,
  ): Promise<void> {
    await this.#db.transaction(async (tx) => {
      for (const run of await readRuns(tx, runs)) {
        if (isCorrupt(run)) this.#report(`the header or state of the run ${run?.header.id}; it is parked`);
        // Else another worker has released it
        if (run?.state.owner === worker) setFree(tx, run.header, released(run.state, hasCrashed));
      }
      for (const [row] of owned) tx.delete(row);
    });
    this.#notifier.notify(ALL_WORKERS);
  }

  async claim(
    worker: string,
    runs: readonly string[],
    charsMax: number = CLAIMED_CHARS_MAX,
  ): Promise<readonly ClaimedRun[]> {
    const unread: string[] = [];
    let failure: HomeFailure | undefined;
    for (let at = 0; at < runs.length; at += MOVE_CONCURRENCY * MOVE_BATCH) {
      const pages = pagesOf(runs.slice(at, at + MOVE_CONCURRENCY * MOVE_BATCH), MOVE_BATCH);
      const claimed = (await Promise.all(pages.map((page) => this.#claim(worker, page)))).flat();
      const { found, omitted } = await this.#outages.read(claimed, (some) => readHistories(this.#db, some, charsMax));
      // The caller calls again for the rest
      if (found.length > 0) return found;
      unread.push(...claimed.map(({ id }) => id));
      failure ??= omitted;
    }
    if (failure !== undefined) throw new HomeUnavailable(failure, unread);
    return [];
  }

  async #claim(worker: string, runs: readonly string[]): Promise<readonly Unread[]> {
    const home = this.#home?.node;
    return await this.#db.transaction(async (tx) => {
      const [fence, ...values] = await tx.getMany([key("dispatch", "worker", worker), ...rowsOfRuns(runs)]);
      checkLive(fence);
      const acquired: Unread[] = [];
      for (const [index, run] of runsIn(runs, values).entries()) {
        const isListed = this.#checkListing(tx, worker, runs[index] ?? "", run);
        if (!isListed || run === undefined || !isClaimable(run.state, worker)) continue;
        const { state } = run;
        if (state.owner === "" && !this.#isServed(run.header)) continue;
        const isUnbound = run.header.version === LATEST_VERSION;
        const header = isUnbound ? { ...run.header, version: this.#latest.get(run.header.saga) ?? 0 } : run.header;
        if (header.version === LATEST_VERSION) continue;
        const { id } = header;
        const owned = { ...state, owner: worker };
        if (state.owner === "") {
          putState(tx, id, owned);
          tx.put(key("owned", worker, id), "");
          tx.delete(key("dispatch", "free", header.saga, run.header.version, id));
        }
        // The header names the home before any entry is written there.
        const homes = home === undefined || run.homes.includes(home) ? run.homes : [...run.homes, home];
        if (isUnbound || homes !== run.homes) putHeader(tx, header, { owner: worker, homes });
        acquired.push({ id, run: { ...header, ...owned }, homes: run.homes });
      }
      return acquired;
    });
  }

  /** Before a failed claim is retried, another worker may have given the run its own version, and released it. */
  #isServed({ saga, version }: Served): boolean {
    return this.#served?.some((one) => one.saga === saga && one.version === version) ?? true;
  }

  /** Deletes the row that lists the run as free if no worker could ever claim it: each poll would find it again. */
  #checkListing(tx: Tx, worker: string, id: string, run: StoredRun | undefined): boolean {
    const listed = this.#free.get(id);
    if (listed === undefined) return true;
    const { saga, version } = listed;
    // An earlier claim of this worker has set the version, and has left the run's history for a later call.
    const isBound = version === LATEST_VERSION && run?.state.owner === worker;
    const isListed = run?.header.saga === saga && (run.header.version === version || isBound);
    if (isListed && isClaimable(run.state, run.state.owner)) return true;
    if (isCorrupt(run)) this.#report(`the header or state of the run ${id}; it is parked`);
    tx.delete(key("dispatch", "free", saga, version, id));
    return false;
  }

  /** Appends go to the home, and other changes next to their headers: two concurrent commits, each in one tablet. */
  async write(worker: string, changes: readonly JournalChange[], isRetry = false): Promise<readonly string[]> {
    if (isRetry) await this.#renewFences(worker);
    const { atHome } = this.#writer(worker);
    const home = this.#home;
    if (atHome === undefined || home?.isPlaced !== true) return await this.#write(worker, changes, isRetry);
    const hasMore = ({ header, status, received, updates }: JournalChange): boolean =>
      header !== undefined || status !== undefined || updates !== undefined || received.length > 0;
    const others = new Set(changes.filter(hasMore).map(({ id }) => id));
    const steps = changes.filter(({ id }) => !others.has(id));
    if (steps.length === 0) return await this.#write(worker, changes, isRetry);
    const written = atHome.write((tx) => {
      for (const change of steps) putEntries(tx, homePart(home.node), change);
    });
    const rest = changes.filter(({ id }) => others.has(id));
    const rejected = rest.length === 0 ? Promise.resolve([]) : this.#write(worker, rest, isRetry);
    await Promise.allSettled([written, rejected]); // never retry a write while part of it is in flight
    await written;
    return await rejected;
  }

  /**
   * saga-journal/atomic-write: a stalled node may still hold an earlier attempt and commit it after later writes. That
   * attempt has read a fence, so rewriting the fence makes it fail.
   */
  async #renewFences(worker: string): Promise<void> {
    await reachHome(this.#db, this.#home?.node, worker);
    await this.#writer(worker).fenced.write((tx) => {
      tx.put(key("dispatch", "worker", worker), LIVE);
      if (this.#home !== undefined) tx.put(homeFence(this.#home.node, worker), LIVE);
    });
  }

  async #write(worker: string, changes: readonly JournalChange[], isRetry: boolean): Promise<readonly string[]> {
    const mayConflict = ({ header, isNewId, releases, eviction }: JournalChange): boolean =>
      (header !== undefined && isNewId !== true) || (releases && isRetry) || eviction !== undefined;
    const { fenced, owned } = this.#writer(worker);
    let committed: (() => void) | undefined;
    const writeAll = (tx: Tx, accepted: readonly JournalChange[], fresh: readonly JournalChange[]): void => {
      for (const change of fresh) putChange(tx, worker, this.#home?.node, change);
      listEnded(tx, fresh);
      committed = owned.write(tx, accepted);
    };
    const checked = async (tx: Tx): Promise<readonly string[]> => {
      const { rejected, done } = await conflictsOf(tx, worker, changes, isRetry);
      const accepted = changes.filter(({ id }) => !rejected.has(id));
      const fresh = accepted.filter(({ id }) => !done.has(id));
      writeAll(tx, accepted, fresh);
      await putEvictions(this.within(tx), fresh, tx.attempt);
      return [...rejected];
    };
    let rejected: readonly string[] = [];
    if (changes.some(mayConflict)) rejected = await this.#db.transaction(checked);
    // No reads: only a live worker changes what it owns (saga-journal/stable-owner)
    else await fenced.write((tx) => writeAll(tx, changes, changes));
    committed?.();
    return rejected;
  }

  #writer(worker: string): Writer {
    let writer = this.#writers.get(worker);
    if (writer === undefined) {
      const guarded = (fence: Parts): GuardedWrites<string> => this.#db.guarded({ key: fence, check: checkLive });
      const atHome = this.#home && guarded(homeFence(this.#home.node, worker));
      writer = { fenced: guarded(key("dispatch", "worker", worker)), atHome, owned: new OwnedRuns(worker) };
      this.#writers.set(worker, writer);
    }
    return writer;
  }

  async close(): Promise<void> {
    this.#home?.close();
    this.#states?.close();
    await this.#notifier.close();
  }

  /** Returns this namespace's rows in a transaction that the caller has opened, for `run-writes.ts`. */
  within<V>(tx: DatabaseTransaction<V>): JournalTransaction {
    return journalTransaction(tx, this.#namespace, (worker) => this.notify(worker));
  }

  /** Notifies a worker, or `ALL_WORKERS`, of committed work. */
  notify(worker: string): void {
    this.#notifier.notify(worker);
  }

  /** An error of `beforeCommit` fails the start. */
  async create(header: RunHeader, beforeCommit?: () => Promise<void>): Promise<boolean> {
    const start = (tx: DatabaseTransaction<unknown>): Promise<RunHeader | undefined> => {
      const started = startIn(this.within(tx), header);
      return beforeCommit === undefined ? started : started.then((found) => beforeCommit().then(() => found));
    };
    const other = await retryIdempotent(() => this.#db.transaction(start));
    if (other?.seed === header.seed) this.notify(ALL_WORKERS); // an earlier attempt has committed
    return other === undefined || other.seed === header.seed;
  }

  async startIn(tx: DatabaseTransaction<unknown>, header: RunHeader, isNewId: boolean): Promise<RunHeader | undefined> {
    // Concurrent starts in one transaction do not conflict, so each must see the writes of the previous one.
    const names = [
      ...(isNewId ? [] : [`run ${header.id}`]),
      ...(header.key === undefined ? [] : [`key ${header.key}`]),
    ];
    const start = async (): Promise<RunHeader | undefined> => {
      // A lock on the header of an existing run would block the worker that claims it, with all its other claims.
      const unlocked = tx.withValues(rowValues, accessOf(this.#namespace));
      const other = isNewId || tx.validatesReads ? undefined : await headerIn(unlocked, header.id);
      return other ?? (await startIn(this.within(tx), header, isNewId));
    };
    return await tx.exclusively(names, start);
  }

  async send(run: string, message: InboxMessage, options?: SendOptions): Promise<void> {
    const all = { ...options, outside: this.#db };
    const send = (): Promise<void> => this.#db.transaction((tx) => sendIn(this.within(tx), run, message, all));
    // A run does not remember the id of a pause, so a second copy would stop it again after it was resumed.
    await (message.type === "pause" ? send() : retryIdempotent(send));
  }

  /**
   * The scan conflicts with every new message, so a stream of signals would starve it, and the worker's poll with it. A
   * retry therefore only deletes the marker, and the scan follows on a snapshot. A later message writes a new marker.
   */
  async inbox(worker: string, run: string): Promise<readonly InboxMessage[]> {
    const marker = key("dispatch", "inbox", worker, run);
    const span = { prefix: key("history", run, "inbox") };
    const rows = await this.#db.transaction(async (tx) => {
      // The read keeps a late commit from deleting a newer marker, and makes the next retry lock it.
      if (tx.attempt > 1) await tx.get(marker);
      tx.delete(marker);
      if (tx.attempt > 1) return undefined;
      const found = await scanned(tx, span);
      // Left by long signals that were received: a run may get one every day
      for (const row of orphanedChunks(found)) tx.delete(row);
      return found;
    });
    if (rows !== undefined) return messagesOf(joinChunks(rows));
    const found = await scanned(this.#db, span);
    const orphans = orphanedChunks(found);
    if (orphans.length > 0) {
      await this.#db.transaction(async (tx) => {
        const firstRows = await tx.getMany(orphans.map(firstRowOf)); // a sender's retry may have written one again
        for (const [at, row] of orphans.entries()) if (firstRows[at] === undefined) tx.delete(row);
      });
    }
    return messagesOf(joinChunks(found));
  }

  async once(
    worker: string,
    run: string,
    path: string,
    work: (tx: DatabaseTransaction<JsonCompatible>) => unknown,
    signal?: AbortSignal,
  ): Promise<unknown> {
    return await this.#db.transaction(
      async (tx) => {
        checkLive(await tx.get(key("dispatch", "worker", worker)));
        const before = await getText(tx, key("once", run, path));
        if (before !== undefined) return before === "" ? undefined : (parseStored(before, () => true) ?? null);
        const result = await work(tx.withValues(jsonValues, "application"));
        const text = result === undefined ? "" : jsonText(result as JsonCompatible); // `jsonText` checks it
        putText(tx, key("once", run, path), text);
        return result;
      },
      { signal },
    );
  }

  async share<T>(work: (rows: SharedRows) => Promise<T>): Promise<T> {
    return await this.#db.transaction(async (tx) => await work(sharedRows(tx)));
  }

  async admit(work: (rows: SharedRows) => Promise<Admission>): Promise<void> {
    const admit = (lock: typeof lockAll): Promise<void> =>
      this.#db.transaction((tx) =>
        admitIn(this.within(tx), (rows) => work({ ...rows, tryLock: (names) => lock(tx, names, LOCK_WAIT_MS) })),
      );
    // Only a locked key costs the round trips of savepoints.
    await admit(lockAll).catch((error: unknown) => {
      if (!hasCode(error, "TXN_LOCK_TIMEOUT")) throw error;
      return admit(tryLock);
    });
  }

  async trim(run: string, before: number): Promise<void> {
    await trimEntries(this.#db, run, before);
  }

  async restoredMs(): Promise<number> {
    const restoredMs = Number(await this.#db.get(key(RESTORE_MARK)));
    return Number.isFinite(restoredMs) ? restoredMs : 0;
  }

  async pausesSchedules(): Promise<boolean> {
    // A node of an earlier release denies the read, and has no branches.
    const mark = await branchMark(this.#db).catch((error: unknown) => {
      if (!hasCode(error, "ACCESS_DENIED")) throw error;
    });
    return mark?.pausesSchedules === true;
  }

  async now(): Promise<number> {
    return await this.#db.now();
  }

  async purge(purge: Purge, limit: number): Promise<boolean> {
    const pass = this.#purgePass ?? { from: {} };
    this.#purgePass = undefined; // also after a failure
    const mayHaveMore = await purgeRuns(this.#db, { purge, limit, pass }, this.#outages, this.#report);
    if (mayHaveMore) this.#purgePass = pass;
    else if (pass.omitted !== undefined) throw new HomeUnavailable(pass.omitted);
    return mayHaveMore;
  }

  async views(runs: readonly string[], isBrief = false): Promise<readonly (RunView | undefined)[]> {
    const read = async (snapshot: Reader<string>): Promise<readonly (RunView | undefined)[]> => {
      const found = await readRuns(snapshot, runs);
      const fullValue = async (id: string, part: string, text: JsonValue): Promise<JsonValue> => {
        if (text !== OUT_OF_LINE) return text;
        return isBrief ? undefined : await getText(snapshot, key("history", id, part, 0));
      };
      const viewOf = async (run: StoredRun | undefined): Promise<RunView | undefined> => {
        if (run === undefined) return undefined;
        const { header, state } = run;
        const { id } = header;
        const input = await fullValue(id, "input", header.input);
        const data = await fullValue(id, "data", state.data);
        // A large run is purged in several transactions, and its state goes last.
        const isPurged = !isBrief && state.data === OUT_OF_LINE && data === undefined && hasEnded(state.status);
        return isPurged ? undefined : { ...header, ...state, input, data };
      };
      return await Promise.all(found.map(viewOf));
    };
    return await retryIdempotent(() => this.#db.snapshot(read));
  }

  async pendingSignals(run: string): Promise<readonly string[]> {
    return signalNames(messagesOf(joinChunks(await scanned(this.#db, { prefix: key("history", run, "inbox") }))));
  }

  async entries(run: string): Promise<readonly string[]> {
    return await retryIdempotent(() => this.#db.snapshot((snapshot) => readEntries(snapshot, run)));
  }

  async updates(run: string, query: UpdatesQuery): Promise<readonly StoredUpdate[]> {
    return await retryIdempotent(() => this.#db.snapshot((snapshot) => readUpdates(snapshot, run, query)));
  }

  async resume(run: string, decide: Resumption = becomesFree, seed?: string): Promise<void> {
    await this.#db.transaction((tx) => resumeIn(this.within(tx), run, decide, seed));
  }

  async list({ from, limit }: { readonly from?: string; readonly limit: number }): Promise<readonly RunView[]> {
    // The smallest id after `from` is `from` followed by NUL.
    let start = from === undefined ? key("run") : key("run", `${from}\u0000`);
    const runs: RunView[] = [];
    for (let wanted = limit; wanted > 0; wanted = limit - runs.length) {
      const rows = await scanned(this.#db, { from: start, to: key("run\u0000"), limit: wanted });
      // A worker can write other keys here. Their last part is no cursor: a listing could never end.
      const ids = rowsIn(rows, ["run"]).map(([id]) => id);
      // A run may have been purged since the scan.
      for (const run of await this.views(ids, true)) if (run !== undefined) runs.push(run);
      const last = rows[wanted - 1];
      if (last === undefined) break;
      start = keyAfter(last[0]);
    }
    return runs;
  }
}

/** Fails with TXN_LOCK_TIMEOUT, and so does the transaction. */
async function lockAll(tx: Tx, names: readonly string[], waitMs: number): Promise<ReadonlySet<string>> {
  const rows = names.map((name) => key("shared", name));
  if (rows.length > 0) await tx.getMany(rows, { lock: "update", waitMs });
  return new Set();
}

/** As `SharedRows.tryLock`. It bisects, because a call does not say which of its rows is locked. */
async function tryLock(tx: Tx, names: readonly string[], waitMs: number): Promise<ReadonlySet<string>> {
  try {
    return await tx.savepoint(() => lockAll(tx, names, waitMs));
  } catch (error) {
    if (!hasCode(error, "TXN_LOCK_TIMEOUT")) throw error;
    if (names.length === 1) return new Set(names);
    const locked: string[] = [];
    for (const half of pagesOf(names, Math.ceil(names.length / 2))) locked.push(...(await tryLock(tx, half, 0)));
    return new Set(locked);
  }
}

/** Groups the rows of owned runs into at most `MOVE_CONCURRENCY` transactions. */
function movesOf(owned: readonly JournalRow[]): readonly (readonly JournalRow[])[] {
  const moves: JournalRow[][] = [];
  let budget = 0;
  for (const row of owned) {
    const length = listedIn(row)?.length ?? 1;
    if (length > budget) {
      if (moves.length === MOVE_CONCURRENCY) break;
      moves.push([]);
      budget = MOVE_BATCH;
    }
    moves.at(-1)?.push(row);
    budget -= length;
  }
  return moves;
}

/**
 * `rejected`: new runs whose id is taken. `done`: runs that an earlier attempt released (saga-journal/atomic-write).
 */
async function conflictsOf(
  tx: Tx,
  worker: string,
  changes: readonly JournalChange[],
  isRetry: boolean,
): Promise<{ readonly rejected: ReadonlySet<string>; readonly done: ReadonlySet<string> }> {
  const headers = changes.flatMap(({ header }) => header ?? []);
  const left = changes.filter(({ releases }) => releases && isRetry).map(({ id }) => id);
  const [fence, ...values] = await tx.getMany([
    key("dispatch", "worker", worker),
    ...headers.map(({ id }) => key("run", id)),
    ...rowsOfRuns(left),
  ]);
  checkLive(fence);
  const rejected = headers.filter(({ id, seed }, index) => (runOf(id, values[index])?.header.seed ?? seed) !== seed);
  const before = runsIn(left, values.slice(headers.length));
  // A missing run is either created by this write, or was ended by the first attempt and has since been deleted.
  const done = left.filter((id, index) => {
    const owner = before[index]?.state.owner;
    return owner === undefined ? !headers.some((header) => header.id === id) : owner !== worker;
  });
  return { rejected: new Set(rejected.map(({ id }) => id)), done: new Set(done) };
}

function putChange(tx: Tx, worker: string, home: number | undefined, change: JournalChange): void {
  const { id, header, entries, received, status, endedMs, releases } = change;
  const isLast = status !== undefined && endedMs !== undefined && entries.length <= LAST_CHARS_MAX;
  if (header !== undefined)
    putHeader(tx, header, home === undefined ? { owner: worker } : { owner: worker, homes: [home] });
  if (!isLast) putEntries(tx, "history", change);
  if (change.updates !== undefined) putUpdates(tx, id, change.updates);
  for (const message of received) tx.delete(key("history", id, "inbox", message));
  for (const { key: row, value } of change.writes ?? []) {
    if (value === undefined) tx.delete(key("shared", row));
    else tx.put(key("shared", row), value);
  }
  if (status !== undefined) putState(tx, id, { ...status, owner: releases ? "" : worker }, isLast ? entries : "");
}

function putEntries(tx: Tx, part: string, { id, from, entries }: JournalChange): void {
  if (entries !== "") putText(tx, key(part, id, "entry", from), entries);
}

/** No run has an empty id. */
const homeFence = (node: number, worker: string): Parts => key(homePart(node), "", "worker", worker);

/**
 * saga-home/isolated: precedes a write of both fences. If the home did not vote, the commit would stay undecided, and
 * its intent on the other fence would block the polls of all workers.
 */
async function reachHome(reader: RowReader, home: number | undefined, worker: string): Promise<void> {
  if (home !== undefined) await reader.getMany([homeFence(home, worker)]);
}

const isJoined = objectOf({ home: optional(isCount), served: isServedList });
const joinedOf = (text: string): Joined => parseStored<Joined>(text, isJoined) ?? { served: [] };

/** A corrupt heartbeat counts as 0, so that it equals itself and its worker still expires. */
const beatIn = (text = ""): number => (/^-?\d{1,10}$/.test(text) ? Number(text) : 0);

/** saga-journal/fenced */
function checkLive(fence: string | undefined): void {
  if (fence !== LIVE) throw endedError();
}
