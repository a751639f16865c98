/**
 * Starts a run, sends it a message or resumes it, inside a transaction that the caller has opened.
 * Source  Richardson 2018 (Microservices Patterns), section 3.3.7: the transactional outbox, which this replaces.
 *
 * saga-start/with-commit. These functions have no effect outside the transaction. Workers are notified after its
 *     commit, and a lost notification only delays them (saga-wakeup/no-lost-work).
 * saga-start/own-rows. A start writes only rows whose keys contain the run's id, so concurrent starts do not conflict.
 *     The exception is a run with a key, which takes the next ticket of that key.
 */
import type { Key } from "../../database/database-key.ts";
import type { DatabaseTransaction } from "../../database/database-transaction.ts";
import { timerRow } from "../admission/due-list.ts";
import { delayRow, enter } from "../engine/queue-slots.ts";
import type { Admission, InboxMessage, Resumption, RunHeader } from "../journal.ts";
import { isDecision } from "../run/approval.ts";
import type { SharedRows } from "../shared-rows.ts";
import { readmit } from "./inherited-rows.ts";
import { INBOX_MAX, inboxFullError, inboxLimitFor, isFull } from "./inbox-limit.ts";
import {
  accessOf,
  firstRowOf,
  getText,
  isFirst,
  key,
  lastOf,
  OUT_OF_LINE,
  putText,
  type RowReader,
  type RowScanner,
  rowValues,
  type Stored,
  scanned,
} from "./journal-rows.ts";
import {
  admittedState,
  awake,
  checkResumable,
  decidedError,
  hasEnded,
  isSuspended,
  resumedState,
  runEndedError,
  unknownRunError,
} from "./journal-rules.ts";
import { putList } from "./run-lists.ts";
import { putHeader, putState, readRuns, runOf, type StoredRun, setFree } from "./run-rows.ts";
import { endUnstarted, mayBeUnstarted } from "./unstarted-runs.ts";
import { ALL_WORKERS } from "./work-notifier.ts";

/** The rows of one namespace in an open transaction. Reads see its writes, and are still valid when it commits. */
export interface JournalTransaction extends RowReader, RowScanner {
  put(key: Key, value: string): void;
  delete(key: Key): void;
  /** Notifies this worker, or `ALL_WORKERS`, after the commit. */
  notify(worker: string): void;
}

/** Adapts a transaction of the keyspace. It locks what it reads, unless its isolation level validates reads. */
export function journalTransaction<V>(
  open: DatabaseTransaction<V>,
  namespace: string,
  notify: (worker: string) => void,
): JournalTransaction {
  const tx = open.withValues(rowValues, accessOf(namespace));
  const locking = tx.validatesReads ? {} : ({ lock: "update" } as const);
  return {
    getMany: (keys) => tx.getMany(keys, locking),
    scan: (span) => tx.scan(span),
    put: (row, value) => tx.put(row, value),
    delete: (row) => tx.delete(row),
    notify: (worker) => tx.afterCommit(() => notify(worker)),
  };
}

/**
 * Creates an unowned run, and enqueues it if it must wait. If a run has the id, nothing is written, and the result is
 * that run's header. `isNewId`: the id is random, so the start reads nothing.
 */
export async function startIn(
  tx: JournalTransaction,
  header: RunHeader,
  isNewId = false,
): Promise<RunHeader | undefined> {
  const { id } = header;
  const other = isNewId ? undefined : await headerIn(tx, id);
  if (other !== undefined) return other;
  putHeader(tx, header);
  const state = { ...(await enter(sharedRows(tx), header)), owner: "" };
  if (isSuspended(state.status)) putState(tx, id, state);
  else setFree(tx, header, state);
  tx.notify(ALL_WORKERS);
  return undefined;
}

/**
 * Gives a run that still waits for its start time the input and the start time of `header`. Resolves with false, and
 * writes nothing, if it has left its delay, or has another queue or key.
 */
export async function replaceDelayedIn(tx: JournalTransaction, header: RunHeader): Promise<boolean> {
  const old = runOf(header.id, (await tx.getMany([key("run", header.id)]))[0])?.header;
  if (old?.startMs === undefined || old.queue !== header.queue || old.key !== header.key) return false;
  const rows = sharedRows(tx);
  if ((await rows.get(delayRow(old))) === undefined) return false;
  const next = { ...old, input: header.input, startMs: header.startMs };
  if (old.input === OUT_OF_LINE) tx.delete(key("history", old.id, "input", 0));
  putHeader(tx, next);
  rows.delete(delayRow(old));
  rows.put(delayRow(next), "");
  return true;
}

/** The header of a run with its whole input, or undefined if there is no such run. */
export async function headerIn(tx: RowReader, id: string): Promise<RunHeader | undefined> {
  const header = runOf(id, (await tx.getMany([key("run", id)]))[0])?.header;
  if (header?.input !== OUT_OF_LINE) return header;
  return { ...header, input: await getText(tx, key("history", id, "input", 0)) };
}

/** Fails with NOT_FOUND. `seed`: a later run with the same id counts as missing. */
async function existingRun(tx: RowReader, id: string, seed: string | undefined): Promise<StoredRun> {
  const [run] = await readRuns(tx, [id]);
  if (run === undefined || (seed !== undefined && run.header.seed !== seed)) throw unknownRunError(id);
  return run;
}

export interface SendOptions {
  /** Only the run with this seed receives the message. */
  readonly seed?: string;
  /** The wall time at which a cancellation ends the run, which starts its retention. Default: that of the message. */
  readonly nowMs?: number | undefined;
  /** Measures the inbox without conflicting with other senders. Default: the transaction. */
  readonly outside?: RowScanner;
}

/**
 * Measuring the inbox for each message would be quadratic, and one counter would serialize the senders. So each of
 * several tallies sums up what was sent, and has the inbox measured when it reaches `TALLY_MAX`. The inbox exceeds its
 * limit (saga-inbox/bounded) by at most a tenth, and one message for each concurrent sender.
 */
const TALLIES = 16;
const TALLY_MAX = INBOX_MAX.chars / 10 / TALLIES;
const MESSAGE_CHARS_MIN = INBOX_MAX.chars / INBOX_MAX.count;

function tallyOf(id: string): number {
  let hash = 0;
  for (let at = 0; at < id.length; at++) hash = (31 * hash + id.charCodeAt(at)) % 65_521;
  return 1 + (hash % TALLIES);
}

async function checkInbox(reader: RowScanner, run: string, message: InboxMessage): Promise<void> {
  const limit = inboxLimitFor(message);
  if (limit === undefined) return;
  const size = { count: 0, chars: 0 };
  let id: string | undefined;
  for await (const [row, text] of reader.scan({ prefix: key("history", run, "inbox") })) {
    if (isFirst(row)) [id, size.count] = [lastOf(row), size.count + 1];
    else if (lastOf(firstRowOf(row)) !== id) continue; // left by a long signal that was received
    size.chars += text.length;
    if (isFull(size, limit)) throw inboxFullError(run, limit);
  }
}

/** Adds a message to a run's inbox. Fails with NOT_FOUND, CONFLICT or QUOTA_EXCEEDED, and has then written nothing. */
export async function sendIn(
  tx: JournalTransaction,
  run: string,
  message: InboxMessage,
  { seed, nowMs = message.sentMs, outside = tx }: SendOptions = {},
): Promise<void> {
  const found = await existingRun(tx, run, seed);
  const { header, state } = found;
  const stored: Stored<Omit<InboxMessage, "user">> = { ...message, data: message.data ?? null };
  const at = key("history", run, "inbox", message.id);
  const tallyRow = key("history", run, "signaled", tallyOf(message.id));
  const [pending, tally] = await tx.getMany([at, tallyRow]);
  if (hasEnded(state.status)) {
    if (message.type === "cancel" && pending !== undefined) return;
    throw runEndedError(run, state.status);
  }
  const text = JSON.stringify(stored);
  if (pending === undefined) {
    const sent = Number(tally ?? 0) + Math.max(text.length, MESSAGE_CHARS_MIN);
    const isBelow = sent < TALLY_MAX; // false for a corrupt tally
    if (!isBelow) await checkInbox(outside, run, message);
    tx.put(tallyRow, String(isBelow ? sent : 0));
    putText(tx, at, text);
  } else if (isDecision(message.id) && (await getText(tx, at)) !== text) throw decidedError(run, message.name);
  tx.put(key("history", run, "signaled", 0), "");
  if (message.type === "cancel" && (await isUnstarted(tx, found))) return await endIn(tx, found, message.name, nowMs);
  if (state.wakeMs !== undefined) {
    // saga-journal/wake
    setFree(tx, header, awake(state));
    tx.delete(key("shared", timerRow(run, state.wakeMs)));
    tx.notify(ALL_WORKERS);
  }
  if (state.owner === "") return;
  tx.put(key("dispatch", "inbox", state.owner, run), "");
  tx.notify(state.owner);
}

/**
 * Only an owner writes entries, and a claim conflicts with this transaction on the state row. A run that has a home
 * counts as started: reading the home would block its cancellation while that has no quorum (saga-home/isolated).
 */
async function isUnstarted(tx: RowScanner, { header, state, homes }: StoredRun): Promise<boolean> {
  if (!mayBeUnstarted(state) || homes.length > 0) return false;
  // Not only entry 0, which is deleted after a checkpoint
  return (await scanned(tx, { prefix: key("history", header.id, "entry"), limit: 1 })).length === 0;
}

/** saga-journal/cancel-unstarted */
async function endIn(tx: JournalTransaction, run: StoredRun, reason: string, nowMs: number): Promise<void> {
  const { id, saga, version } = run.header;
  const { state, entries, endedMs } = await endUnstarted(
    sharedRows(tx),
    { ...run.header, ...run.state },
    reason,
    nowMs,
  );
  putText(tx, key("history", id, "entry", 0), entries);
  putState(tx, id, state);
  putList(tx, key("ended", endedMs, id), [id]);
  tx.delete(key("dispatch", "free", saga, version, id));
  tx.notify(ALL_WORKERS);
}

/** As `Journal.resume`. */
export async function resumeIn(tx: JournalTransaction, run: string, decide: Resumption, seed?: string): Promise<void> {
  const { header, state } = await existingRun(tx, run, seed);
  checkResumable(run, state);
  const rows = sharedRows(tx);
  const inherited = await readmit(rows, header, decide.reason);
  const next = resumedState(state, inherited ?? (await decide(rows, state.status, header)));
  if (isSuspended(next.status)) putState(tx, run, next);
  else setFree(tx, header, next);
  tx.notify(ALL_WORKERS);
}

/** As `Journal.admit`. */
export async function admitIn(tx: JournalTransaction, work: (rows: SharedRows) => Promise<Admission>): Promise<void> {
  const { begun = [], woken = [], nowMs, notifies = false } = await work(sharedRows(tx));
  let hasWork = notifies;
  for (const [index, run] of (await readRuns(tx, [...begun, ...woken])).entries()) {
    const next = run && admittedState(run.state, index < begun.length, nowMs);
    if (run === undefined || next === undefined) continue;
    setFree(tx, run.header, next);
    hasWork = true;
  }
  if (hasWork) tx.notify(ALL_WORKERS);
}

export function sharedRows(tx: Omit<JournalTransaction, "notify">): SharedRows {
  // A transaction makes one call at a time, so concurrent reads are combined.
  let batch: { readonly keys: Key[]; readonly values: Promise<readonly (string | undefined)[]> } | undefined;
  const readLater = async (keys: readonly Key[]): Promise<readonly (string | undefined)[]> => {
    await Promise.resolve();
    batch = undefined;
    return await tx.getMany(keys);
  };
  return {
    get: async (name) => {
      const keys = batch?.keys ?? [];
      batch ??= { keys, values: readLater(keys) };
      const index = keys.push(key("shared", name)) - 1;
      return (await batch.values)[index];
    },
    put: (name, value) => tx.put(key("shared", name), value),
    delete: (name) => tx.delete(key("shared", name)),
    scan: async (prefix, limit, after) => {
      const from = key("shared", after === undefined ? prefix : `${prefix}${after}\u0000`);
      const rows = await scanned(tx, { from, to: key("shared", `${prefix.slice(0, -1)}0`), limit }); // 0 follows /
      // A key with further parts is not a shared row, and could not be deleted as one.
      return rows.filter(([row]) => row.length === from.length).map(([row, value]) => [lastOf(row), value]);
    },
  };
}
