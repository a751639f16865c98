/**
 * The journal in a PostgreSQL database, in the schema `althing_saga`.
 * Source  the contract in `journal.ts`. `statements.ts` explains how the statements fulfill it.
 *
 * Notifications are hints. They are sent after the commit, because a notifying transaction blocks all other notifying
 * transactions until it is on disk. A lost notification only adds latency.
 */
import type { PostgresLink, SqlRow } from "../../../ports/postgres.ts";
import { type Attributes, isAttributes } from "../../attributes.ts";
import { enter, needsAdmission } from "../../engine/queue-slots.ts";
import type {
  Admission,
  ClaimedRun,
  DueRun,
  InboxMessage,
  Journal,
  JournalChange,
  JournalNotification,
  PollResult,
  Purge,
  Resumption,
  RunHeader,
  RunState,
  RunView,
  Served,
  Waiting,
} from "../../journal.ts";
import { isDecision } from "../../run/approval.ts";
import type { RunStatus } from "../../run/run-events.ts";
import type { SharedRows } from "../../shared-rows.ts";
import { parseStored } from "../../stored-data.ts";
import { isTraceparent } from "../../tracing.ts";
import {
  decodeUpdate,
  encodeUpdate,
  type StoredUpdate,
  slotChanges,
  slotsOf,
  type UpdatesQuery,
} from "../../updates.ts";
import { inboxFullError, inboxLimitFor } from "../inbox-limit.ts";
import {
  becomesFree,
  begun,
  checkResumable,
  CLAIMED_CHARS_MAX,
  corruptState,
  decidedError,
  endedError,
  hasEnded,
  isServedList,
  isStatus,
  isSuspended,
  messageOf,
  PAYLOAD_CHARS_MAX,
  runEndedError,
  signalNames,
  unknownRunError,
} from "../journal-rules.ts";
import { endUnstarted, mayBeUnstarted, type UnstartedEnd } from "../unstarted-runs.ts";
import { admit, flowIn } from "./admission.ts";
import { type Commit, share } from "./shared-rows.ts";
import { rowOf, StartBatcher, startedOf } from "./start-batcher.ts";
import * as sql from "./statements.ts";

const CHANNEL = "althing_saga";
const WORK = "work";
const ENDED = "ended ";
/** An unspecified run has ended: poll all of them. */
const GAP = "gap";
/** A notification has at most 8,000 bytes. */
const NOTIFICATION_CHARS_MAX = 1_000;
const UNIQUE_VIOLATION = "23505";

export class PostgresJournal implements Journal {
  readonly payloadMax: number = PAYLOAD_CHARS_MAX;
  readonly #link: PostgresLink;
  readonly notifiesOfWork = true;
  readonly #starts: StartBatcher;
  readonly #pending = new Set<string>();
  #isFlushing = false;

  /** Requires the tables from `prepareTables`. The journal closes the link. */
  constructor(link: PostgresLink) {
    this.#link = link;
    this.#starts = new StartBatcher(link);
  }

  async close(): Promise<void> {
    await this.#link.close();
  }

  listen(listener: (notification: JournalNotification) => void): void {
    this.#link.listen(CHANNEL, (text) => {
      if (text === WORK) listener({ type: "work" });
      else if (text?.startsWith(ENDED) === true) listener({ type: "ended", run: text.slice(ENDED.length) });
      else listener({ type: "gap" });
    });
  }

  async await(runs: readonly string[]): Promise<boolean> {
    await this.#link.query(sql.awaits, [runs]);
    return true;
  }

  async join(worker: string, served: readonly Served[] = []): Promise<void> {
    const ended = await this.#link.query(sql.join, [worker, JSON.stringify(served)]);
    if (ended.length > 0) throw endedError();
    this.#notify(WORK);
  }

  async deployed(): Promise<readonly Served[]> {
    const rows = await this.#link.query(sql.deployed, []);
    return rows.flatMap((row) => parseStored<readonly Served[]>(textOf(row, "served"), isServedList) ?? []);
  }

  async waiting(): Promise<readonly Waiting[]> {
    const rows = await this.#link.query(sql.waiting, []);
    return rows.map((row) => ({ id: textOf(row, "id"), saga: textOf(row, "saga"), version: Number(row["version"]) }));
  }

  async beat(worker: string, beat: number, wasIdle = false): Promise<void> {
    const rows = await this.#link.query(sql.beat, [worker, beat]);
    if (rows.length === 0) throw endedError();
    if (wasIdle) this.#notify(WORK);
  }

  async poll(worker: string, served: readonly Served[], limit: number): Promise<PollResult> {
    const names = served.map(({ saga }) => saga);
    const versions = served.map(({ version }) => version);
    const rows = await this.#link.query(sql.poll, [worker, names, versions, limit]);
    const live = rows.filter((row) => row["what"] === "worker");
    return {
      workers: [
        ...live.map((row) => ({ id: textOf(row, "id"), beat: Number(row["beat"]), isEnded: false })),
        ...idsOf(rows, "ended").map((id) => ({ id, beat: 0, isEnded: true })),
      ],
      signaled: idsOf(rows, "inbox"),
      free: idsOf(rows, "free"),
    };
  }

  async end(worker: string, beat?: number): Promise<boolean> {
    const [row] = await this.#link.query(sql.end, [worker, beat ?? null]);
    return row?.["is_ended"] === true;
  }

  async release(worker: string, limit: number): Promise<boolean> {
    const [row] = await this.#link.query(sql.release, [worker, limit]);
    if (row?.["is_live"] === true) return true; // saga-journal/stable-owner
    const released = Number(row?.["released"]);
    if (released > 0) this.#notify(WORK);
    return released < limit;
  }

  async claim(
    worker: string,
    runs: readonly string[],
    charsMax: number = CLAIMED_CHARS_MAX,
  ): Promise<readonly ClaimedRun[]> {
    const rows = await this.#link.query(sql.claim, [worker, runs]);
    const claimed = rows.filter((row) => row["id"] !== null);
    if (rows.length === claimed.length) throw endedError();
    const ids: string[] = [];
    let chars = 0;
    for (const row of claimed) {
      if (ids.length > 0 && chars + Number(row["chars"]) > charsMax) continue;
      ids.push(textOf(row, "id"));
      chars += Number(row["chars"]);
    }
    if (ids.length === 0) return [];
    const [views, entries, inboxes] = await Promise.all([
      this.#link.query(sql.views, [ids]),
      this.#link.query(sql.entriesOfMany, [ids]),
      this.#link.query(sql.inboxOfMany, [ids, worker]),
    ]);
    const entriesOf = Map.groupBy(entries, (row) => textOf(row, "run"));
    const messagesOf = Map.groupBy(inboxes, (row) => textOf(row, "run"));
    return views.map(viewOf).map((run) => ({
      ...run,
      entries: (entriesOf.get(run.id) ?? []).map((row) => textOf(row, "entries")),
      messages: (messagesOf.get(run.id) ?? []).map(inboxMessageOf),
    }));
  }

  /** An eviction is a statement of its own. Until it has committed, the worker still owns the run. */
  async write(worker: string, changes: readonly JournalChange[]): Promise<readonly string[]> {
    const evictions = changes.flatMap(({ id, eviction }) => (eviction === undefined ? [] : [[id, eviction] as const]));
    if (evictions.length === 0) return await this.#write(worker, changes);
    const owned = changes.map((change) => (change.eviction === undefined ? change : { ...change, releases: false }));
    const rejected = await this.#write(worker, owned);
    const rows = await this.#link.query(sql.evict, [worker, JSON.stringify(Object.fromEntries(evictions))]);
    if (idsOf(rows, "fence").length === 0) throw endedError(); // saga-journal/fenced
    if (idsOf(rows, "free").length > 0) this.#notify(WORK);
    return rejected;
  }

  async #write(worker: string, changes: readonly JournalChange[]): Promise<readonly string[]> {
    const started = changes.filter(({ header }) => header !== undefined).map(({ id }) => id);
    const entries = changes
      .filter((change) => change.entries !== "")
      .map((change) => ({
        run: change.id,
        number: change.from,
        entries: change.entries,
        is_new: started.includes(change.id),
      }));
    const received = new Map<string, readonly string[]>();
    for (const { id, received: ids } of changes)
      if (ids.length > 0) received.set(id, [...(received.get(id) ?? []), ...ids]);
    const changed = statesOf(worker, changes);
    const slots = slotRowsOf(changes, started);
    const rows =
      changed.length === 0 && slots.length === 0 && received.size === 0
        ? await this.#link.query(sql.writeEntries, [worker, JSON.stringify(entries)])
        : await this.#link.query(sql.write, [
            worker,
            JSON.stringify(changed.filter(({ seed }) => seed !== undefined)),
            JSON.stringify(
              Object.fromEntries(changed.filter(({ seed }) => seed === undefined).map((row) => [row.id, row])),
            ),
            JSON.stringify(entries),
            JSON.stringify(Object.fromEntries(received)),
            changed.filter(({ owner }) => owner === "").map(({ id }) => id),
            JSON.stringify(slots),
            JSON.stringify(changes.flatMap(({ id, writes = [] }) => writes.map((write) => ({ run: id, ...write })))),
          ]);
    if (idsOf(rows, "fence").length === 0) throw endedError(); // saga-journal/fenced
    for (const run of idsOf(rows, "notified")) this.#notifyOfEnd(run);
    const accepted = new Set(idsOf(rows, "started"));
    return started.filter((id) => !accepted.has(id));
  }

  async create(header: RunHeader): Promise<boolean> {
    const isCreated = await (needsAdmission(header) ? this.#createQueued(header) : this.#starts.create(header));
    this.#notify(WORK);
    return isCreated;
  }

  async #createQueued(header: RunHeader): Promise<boolean> {
    const create = async (rows: SharedRows): Promise<RunView | Omit<RunState, "owner">> =>
      (await this.views([header.id], true))[0] ?? (await enter(rows, header));
    const found = await share(this.#link, create, async (state, reads, writes) => {
      if ("seed" in state) return [{ is_committed: true }];
      try {
        return await this.#link.query(sql.createQueued, [JSON.stringify([rowOf(header, state)]), reads, writes]);
      } catch (error) {
        if ((error as { readonly code?: unknown }).code !== UNIQUE_VIOLATION) throw error;
        return []; // the next attempt finds that run, which may be this one
      }
    });
    return !("seed" in found) || found.seed === header.seed;
  }

  async admit(work: (rows: SharedRows) => Promise<Admission>): Promise<void> {
    if (await admit(this.#link, work)) this.#notify(WORK);
  }

  async send(run: string, message: InboxMessage): Promise<void> {
    const { id, sentMs, ...rest } = message;
    const limit = inboxLimitFor(message);
    const values = [run, id, sentMs, JSON.stringify(rest), limit?.count ?? null, limit?.chars ?? null];
    // A repeated pause could undo a resume that has followed it.
    const send = message.type === "pause" ? { ...sql.send, runsOnce: true } : sql.send;
    const [target] = await this.#link.query(send, values);
    if (target === undefined) throw unknownRunError(run);
    const status = statusOf(target);
    const isCancel = message.type === "cancel";
    if (hasEnded(status)) {
      if (isCancel && (await this.inbox("", run)).some((pending) => pending.id === id)) return;
      throw runEndedError(run, status);
    }
    if (limit !== undefined && target["is_full"] === true) throw inboxFullError(run, limit);
    if (isDecision(id) && target["has_other"] === true) throw decidedError(run, message.name);
    if (isCancel && target["owner"] === "") await this.#endUnstarted(run, message);
    this.#notify(WORK);
  }

  /** saga-journal/cancel-unstarted. The message has committed, so a worker that claims the run first receives it. */
  async #endUnstarted(run: string, { name, sentMs }: InboxMessage): Promise<void> {
    const end = async (rows: SharedRows): Promise<(UnstartedEnd & { readonly version: string }) | undefined> => {
      const [row] = await this.#link.query(sql.unstarted, [run]);
      if (row === undefined || !mayBeUnstarted(viewOf(row))) return undefined;
      return { ...(await endUnstarted(rows, viewOf(row), name, sentMs)), version: textOf(row, "row_version") };
    };
    await share(this.#link, end, async (ended, reads, writes) => {
      if (ended === undefined) return [{ is_committed: true }];
      const { version, state, endedMs, entries } = ended;
      const values = [run, version, state.data ?? null, noteText(name), endedMs, entries, reads, writes];
      return await this.#link.query(sql.endUnstarted, values);
    });
    this.#notifyOfEnd(run); // also if it has not ended: the response to a commit may have been lost
  }

  async inbox(worker: string, run: string): Promise<readonly InboxMessage[]> {
    return (await this.#link.query(sql.inboxOfMany, [[run], worker])).map(inboxMessageOf);
  }

  async pendingSignals(run: string): Promise<readonly string[]> {
    return signalNames(await this.inbox("", run)); // no worker, so nothing is marked as seen
  }

  async views(runs: readonly string[], isBrief = false): Promise<readonly (RunView | undefined)[]> {
    const rows = await this.#link.query(isBrief ? sql.briefViews : sql.views, [runs]);
    const found = new Map(rows.map((row) => [textOf(row, "id"), viewOf(row)]));
    return runs.map((id) => found.get(id));
  }

  async share<T>(work: (rows: SharedRows) => Promise<T>): Promise<T> {
    return await share(this.#link, work);
  }

  async trim(run: string, before: number): Promise<void> {
    await this.#link.query(sql.trim, [run, before]);
  }

  async now(): Promise<number> {
    const [row] = await this.#link.query(sql.now, []);
    return Number(row?.["ms"]);
  }

  async purge(purge: Purge, limit: number): Promise<boolean> {
    const { nowMs, endedMs, recheckMs } = purge;
    const due = (await this.#link.query(sql.dueRuns, [nowMs, endedMs, limit])).map(dueRunOf);
    if (due.length === 0) return false;
    const kept = await Promise.all(due.map((run) => purge.keepsUntil(run)));
    const expiries = JSON.stringify(Object.fromEntries(due.map(({ id }, index) => [id, kept[index] ?? null])));
    const seeds = JSON.stringify(Object.fromEntries(due.map(({ id, seed }) => [id, seed])));
    await this.#link.query(sql.purge, [nowMs, endedMs, expiries, recheckMs, seeds]);
    return due.length === limit;
  }

  async entries(run: string): Promise<readonly string[]> {
    return (await this.#link.query(sql.entriesOfMany, [[run]])).map((row) => textOf(row, "entries"));
  }

  async updates(run: string, query: UpdatesQuery): Promise<readonly StoredUpdate[]> {
    const { from, to, limit } = slotsOf(query);
    const rows = await this.#link.query(sql.updates, [run, from, to, limit]);
    return rows.map((row) => decodeUpdate(run, Number(row["slot"]), textOf(row, "value")));
  }

  async resume(run: string, decide: Resumption = becomesFree): Promise<void> {
    let tried: Resumed | undefined;
    const resume = async (rows: SharedRows): Promise<Resumed | undefined> => {
      const [view] = await this.views([run], true);
      if (view === undefined) throw unknownRunError(run);
      const { status } = view;
      // The first response was lost, or another caller has just resumed the run, which is equivalent.
      if (tried !== undefined && status !== tried.before && (!isSuspended(status) || status === tried.after.status))
        return;
      checkResumable(run, view);
      tried = { before: status, after: await decide(rows, status, view) };
      return tried;
    };
    // Repeated for an operator, it could undo a pause that has followed it.
    const statement = decide.reason === "operator" ? { ...sql.resume, runsOnce: true } : sql.resume;
    const commit: Commit<Resumed | undefined> = async (resumed, reads, writes) => {
      if (resumed === undefined) return [{ is_committed: true }];
      const { before, after } = resumed;
      return await this.#link.query(statement, [run, before, after.status, after.note ?? null, reads, writes]);
    };
    await share(this.#link, resume, commit);
    this.#notify(WORK);
  }

  async list({ from = "", limit }: { readonly from?: string; readonly limit: number }): Promise<readonly RunView[]> {
    return (await this.#link.query(sql.list, [from, limit])).map(viewOf);
  }

  #notifyOfEnd(run: string): void {
    this.#notify(run.length > NOTIFICATION_CHARS_MAX ? GAP : `${ENDED}${run}`);
  }

  /** Batches the notifications of one event-loop iteration. */
  #notify(notification: string): void {
    this.#pending.add(notification);
    if (this.#isFlushing) return;
    this.#isFlushing = true;
    queueMicrotask(() => void this.#flush());
  }

  async #flush(): Promise<void> {
    while (this.#pending.size > 0) {
      const notification = [...this.#pending];
      this.#pending.clear();
      // Waiters also poll, so they only find out later
      await this.#link.query(sql.notify, [notification]).catch(() => undefined);
    }
    this.#isFlushing = false;
  }
}

interface Resumed {
  readonly before: RunStatus;
  readonly after: Omit<RunState, "owner">;
}

/** A row of `run`, for `json_to_recordset`. Only new runs have a seed. */
interface StateRow {
  readonly id: string;
  readonly status: RunStatus;
  readonly data: string | undefined;
  readonly note: string | undefined;
  readonly owner: string;
  readonly ended_ms: number | undefined;
  readonly expires_ms: number | undefined;
  readonly isolation: number | undefined;
  readonly attributes: string | undefined;
  readonly seed?: string;
}

/** Returns one row for each run that is new or changes state: a statement cannot update a row twice. */
function statesOf(worker: string, changes: readonly JournalChange[]): readonly StateRow[] {
  const rows = new Map<string, StateRow>();
  for (const { id, header, status, endedMs, expiresMs, releases } of changes) {
    if (header === undefined && status === undefined) continue;
    const { status: now, data, note } = status ?? begun;
    const first = rows.get(id) ?? (header === undefined ? {} : startedOf(header));
    rows.set(id, {
      ...first,
      id,
      status: now,
      data,
      note: note === undefined ? undefined : noteText(note),
      owner: releases ? "" : worker,
      ended_ms: expiresMs === undefined ? endedMs : undefined,
      expires_ms: expiresMs,
      isolation: status?.isolation,
      attributes: status?.attributes && JSON.stringify(status.attributes),
    });
  }
  return [...rows.values()];
}

/** Returns one row for each slot that changes. */
function slotRowsOf(changes: readonly JournalChange[], started: readonly string[]): readonly object[] {
  const publishing = changes.filter(({ updates }) => updates !== undefined);
  return [...Map.groupBy(publishing, ({ id }) => id)].flatMap(([run, own]) =>
    [...slotChanges(own.flatMap(({ updates = [] }) => updates))].map(([slot, update]) => ({
      ...{ run, slot, is_new: started.includes(run) },
      ...(update && { id: update.id, value: encodeUpdate(update) }),
    })),
  );
}

/** PostgreSQL's `text` cannot hold NUL or a lone surrogate. JSON escapes both, and notes are only for display. */
const noteText = (note: string): string => note.replaceAll("\0", "\ufffd").toWellFormed();

const textOf = (row: SqlRow, column: string): string => String(row[column]);

const idsOf = (rows: readonly SqlRow[], what: string): readonly string[] =>
  rows.filter((row) => row["what"] === what).map((row) => textOf(row, "id"));

function textOrNone(row: SqlRow, column: string): string | undefined {
  const value = row[column];
  return typeof value === "string" ? value : undefined;
}

const statusOf = (row: SqlRow): RunStatus => textOf(row, "status") as RunStatus; // written by this class

const stateOf = (row: SqlRow): RunState => ({
  status: statusOf(row),
  data: textOrNone(row, "data"),
  note: textOrNone(row, "note"),
  owner: textOf(row, "owner"),
  ...((row["wake_ms"] ?? null) === null ? {} : { wakeMs: Number(row["wake_ms"]) }),
  ...(typeof row["crashes"] === "number" ? { crashes: row["crashes"] } : {}),
  ...(typeof row["isolation"] === "number" ? { isolation: row["isolation"] } : {}),
  ...(typeof row["attributes"] === "string" && {
    attributes: parseStored<Attributes>(row["attributes"], isAttributes),
  }),
});

const viewOf = (row: SqlRow): RunView => ({
  id: textOf(row, "id"),
  saga: textOf(row, "saga"),
  version: Number(row["version"]),
  input: textOrNone(row, "input"),
  seed: textOf(row, "seed"),
  createdMs: Number(row["created_ms"]),
  ...flowIn(row["flow"]),
  ...(isTraceparent(row["traceparent"]) && { traceparent: row["traceparent"] }),
  ...(isStatus(row["status"]) ? stateOf(row) : corruptState),
});

const dueRunOf = (row: SqlRow): DueRun => ({
  ...{ id: textOf(row, "id"), saga: textOf(row, "saga"), seed: textOf(row, "seed") },
  parent: flowIn(row["flow"])?.parent,
  hasExpiry: row["has_expiry"] === true,
});

const inboxMessageOf = (row: SqlRow): InboxMessage =>
  messageOf(textOf(row, "id"), textOf(row, "message"), Number(row["sent_ms"]));
