/**
 * Stops what a branch has inherited from the journals of its parent: workers, unfinished runs and schedules.
 * Leaves  keeping clients away until it is done to `node/events/branch-opening.ts`.
 * Source  design/sagas.md#branches.
 *
 * saga-branch/paused-runs. An inherited run has the parent's idempotency keys, and its steps would call the parent's
 *     services. So it executes only if the branch was created to resume runs, or if it is resumed or cancelled there.
 * saga-branch/once. Every change reads the branch's mark, and is made only while that is incomplete. So several nodes
 *     can do this at once, and a slow one touches nothing that was started in the branch.
 */
import type { Database } from "../../database/database.ts";
import { retryIdempotent } from "../../database/retry-idempotent.ts";
import { firstAndRest } from "../admission/due-list.ts";
import { waitQueueOf } from "../engine/locks.ts";
import { SCHEDULES, scheduleIn, writeSchedule } from "../schedules/schedule-rows.ts";
import { headOf } from "../shared-rows.ts";
import { isId } from "../stored-data.ts";
import { branchMark, putBranchMark } from "./branch-mark.ts";
import { ENDED } from "./database-journal.ts";
import { inheritedLockRow, inheritedRow } from "./inherited-rows.ts";
import {
  accessOf,
  type JournalRow,
  journalRows,
  key,
  keyAfter,
  lastOf,
  namespacesIn,
  type Parts,
  rowValues,
  scanned,
  type Tx,
} from "./journal-rows.ts";
import { hasEnded, resumedState } from "./journal-rules.ts";
import { listedIn } from "./run-lists.ts";
import { isCorrupt, putState, readRuns } from "./run-rows.ts";
import { sharedRows } from "./run-writes.ts";

const PAUSED = {
  status: "paused",
  data: undefined,
  note: "it was inherited from the parent of this branch; if you resume it, its steps have the same idempotency keys as there",
} as const;

/** The shared rows of delays, keys, queues, timers, locks and suspensions. A paused run needs none. */
const WAITS = ["active", "evicted", "key", "lock", "queue", "suspended", "ticket"] as const;
/** Rows that one call reads, and that one transaction changes. A list names up to 100 runs. */
const READ_ROWS = 1_000;
const CHANGED_ROWS = 100;
const CHANGED_LISTS = 5;
/** Most state rows are of ended runs, and need not be parsed. */
const ENDED_STATE = /^\{"status":"(?:completed|aborted)"/;

interface Span {
  readonly from: Parts;
  readonly to: Parts;
}

const below = (...parts: readonly [...string[], string]): Span => ({
  from: key(...parts),
  to: key(...parts.slice(0, -1), `${parts.at(-1)}\u0000`),
});
/** 0 follows / */
const shared = (prefix: string): Span => ({ from: key("shared", `${prefix}/`), to: key("shared", `${prefix}0`) });

/** The branch has its mark. Idempotent. Fails as transactions do. */
export async function stopInherited(db: Database, { resumesRuns }: { readonly resumesRuns: boolean }): Promise<void> {
  const mark = await branchMark(db);
  if (mark?.isComplete !== false) return;
  for await (const namespace of namespacesIn(db)) {
    const journal = new InheritedJournal(db, namespace);
    await (resumesRuns ? journal.endWorkers() : journal.pauseRuns());
    if (mark.pausesSchedules) await journal.pauseSchedules();
    else if (!resumesRuns) await journal.detachSchedules();
  }
  await retryIdempotent(() => db.transaction((tx) => putBranchMark(tx, { ...mark, isComplete: true })));
}

class InheritedJournal {
  readonly #db: Database;
  readonly #namespace: string;

  constructor(db: Database, namespace: string) {
    this.#db = db;
    this.#namespace = namespace;
  }

  /** The first worker of the branch then releases their runs, without waiting for a lease or counting a crash. */
  async endWorkers(): Promise<void> {
    await this.#change(below("dispatch", "worker"), (tx, rows) => {
      for (const [row] of rows) tx.put(row, ENDED);
    });
    await this.#change(below("worker"), deleteAll);
  }

  /** saga-branch/paused-runs */
  async pauseRuns(): Promise<void> {
    const pauseListed = async (tx: Tx, lists: readonly JournalRow[]): Promise<void> => {
      await pause(tx, [...new Set(lists.flatMap((list) => listedIn(list) ?? []))]);
      deleteAll(tx, lists);
    };
    await this.#change(below("owned"), pauseListed, { rows: CHANGED_LISTS });
    await this.#change(below("state"), (tx, rows) => pause(tx, rows.map(([row]) => lastOf(row)).filter(isId)), {
      filter: ([, text]) => !ENDED_STATE.test(text),
    });
    await this.#change(shared("owner"), recordLocks); // before the queues of the locks are deleted
    for (const span of [below("dispatch"), below("worker"), ...WAITS.map(shared)]) await this.#change(span, deleteAll);
    await this.#change(shared("due"), deleteAll, { filter: ([row]) => lastOf(row).split("/")[3] !== "schedule" });
  }

  /** saga-branch/paused-schedules */
  pauseSchedules(): Promise<void> {
    return this.#changeSchedules({ paused: true, nextMs: undefined });
  }

  detachSchedules(): Promise<void> {
    return this.#changeSchedules({});
  }

  /** The parent starts the pending occurrence. The next one must neither wait for its last run, nor cancel that. */
  async #changeSchedules(change: { readonly paused?: true; readonly nextMs?: undefined }): Promise<void> {
    await this.#change(shared(SCHEDULES.slice(0, -1)), (tx, rows) => {
      for (const [row, text] of rows) {
        const before = scheduleIn(lastOf(row).slice(SCHEDULES.length), text);
        if (before === undefined) continue;
        writeSchedule(sharedRows(tx), before.id, before, {
          ...before,
          ...change,
          pendingMs: undefined,
          lastRun: undefined,
        });
      }
    });
  }

  /** saga-branch/once */
  async #change(
    { from, to }: Span,
    change: (tx: Tx, rows: readonly JournalRow[]) => void | Promise<void>,
    { rows = CHANGED_ROWS, filter }: { readonly rows?: number; readonly filter?: (row: JournalRow) => boolean } = {},
  ): Promise<void> {
    const reader = journalRows(this.#db, this.#namespace);
    for (let rest = from; ;) {
      const page = await scanned(reader, { from: rest, to, limit: READ_ROWS, pageRows: READ_ROWS });
      const wanted = filter === undefined ? page : page.filter(filter);
      for (let at = 0; at < wanted.length; at += rows) {
        const isOpen = await retryIdempotent(() =>
          this.#db.transaction(async (tx) => {
            if ((await branchMark(tx))?.isComplete !== false) return false;
            await change(tx.withValues(rowValues, accessOf(this.#namespace)), wanted.slice(at, at + rows));
            return true;
          }),
        );
        if (!isOpen) return;
      }
      const last = page[READ_ROWS - 1];
      if (last === undefined) return;
      rest = keyAfter(last[0]);
    }
  }
}

function deleteAll(tx: Tx, rows: readonly JournalRow[]): void {
  for (const [row] of rows) tx.delete(row);
}

/** A parked run keeps its status, and the reason for it. */
async function pause(tx: Tx, ids: readonly string[]): Promise<void> {
  for (const run of await readRuns(tx, ids)) {
    if (run === undefined || isCorrupt(run) || hasEnded(run.state.status)) continue;
    const { id, seed } = run.header;
    if (run.state.status !== "parked") putState(tx, id, resumedState(run.state, PAUSED));
    sharedRows(tx).put(inheritedRow(id), seed);
  }
}

/** saga-branch/readmitted. A run that only waited for a lock requests it again when it is replayed. */
async function recordLocks(tx: Tx, requests: readonly JournalRow[]): Promise<void> {
  const rows = sharedRows(tx);
  for (const [row, steps] of requests) {
    const [owner, name] = firstAndRest(firstAndRest(lastOf(row))[1]);
    const isHeld = (await headOf(rows, waitQueueOf(name), 1))[0] === owner;
    if (isHeld && (await rows.get(inheritedRow(owner))) !== undefined) rows.put(inheritedLockRow(owner, name), steps);
    tx.delete(row);
  }
}
