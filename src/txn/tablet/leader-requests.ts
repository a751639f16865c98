/**
 * The kinds of requests that a tablet's leader treats alike, and the deadlines of reads that wait.
 * Source  the scheduler of Bernstein & Goodman 1981, section 4.
 */
import type { Term } from "../../base/ids.ts";
import type { Timestamp } from "../../base/timestamp.ts";
import { type CommitRequest, isRead, type TabletRequest, type TabletResponse, type Write } from "../tablet-protocol.ts";
import type { ReadOnlyRequest } from "./leader-reads.ts";
import type { TabletCommand } from "./tablet-command.ts";
import type { TransactionWaitQueue } from "./transaction-wait-queue.ts";
import type { Blocker } from "./write-conflicts.ts";

/** Requests that may wait for writes of other transactions. */
export type WaitingRequest = CommitRequest | ReadOnlyRequest;

export const isCommit = (request: WaitingRequest): request is CommitRequest =>
  request.type === "one-phase-commit" || request.type === "prepare" || request.type === "stage";

/** lock-handover/suspended. A release waits too, or the next leader would adopt the lock. A commit is checked later. */
export function changesLocks(request: TabletRequest): boolean {
  switch (request.type) {
    case "lock":
    case "try-locks":
    case "locked-read":
    case "unlock":
    case "overtake":
    case "draw":
    case "flush":
    case "prepare-run":
    case "decide":
    case "resolve-run":
      return true;
    case "resolve":
      return request.keys.length > 0;
    default:
      return false;
  }
}

export const isEnd = ({ type }: TabletRequest): boolean =>
  type === "decide" || type === "resolve" || type === "resolve-run";

export function commandOf(request: CommitRequest, term: Term): TabletCommand<Write> {
  const { transaction, at, work } = request;
  if (request.type === "one-phase-commit") return { type: "one-phase-commit", term, transaction, at, work };
  const { attempt, anchor } = request;
  const staged = request.type === "stage" ? request.keys : undefined;
  return { type: "prepare", term, transaction, attempt, at, anchor, staged, work };
}

/** undecided/deadline: the waiting reads that have a `wait`. */
export class ReadDeadlines {
  /** The first tick sets `untilMs`. */
  readonly #reads = new Map<number, { waitMs: number; at: readonly Timestamp[]; untilMs?: number }>();

  waits(id: number, request: WaitingRequest, by: readonly Blocker[]): void {
    if (!isRead(request) || request.wait === undefined) return;
    const at = [...new Set(by.flatMap((blocker) => blocker.at ?? []))];
    this.#reads.set(id, { ...this.#reads.get(id), waitMs: request.wait.waitMs, at });
  }

  /** Removes the reads that have waited long enough from the queue, and yields their responses. */
  *expire(waiting: TransactionWaitQueue<WaitingRequest>, nowMs: number): Iterable<readonly [number, TabletResponse]> {
    for (const [id, read] of this.#reads) {
      if (nowMs < (read.untilMs ??= nowMs + read.waitMs) && waiting.has(id)) continue;
      this.#reads.delete(id);
      if (waiting.take(id) !== undefined) yield [id, { type: "undecided", at: read.at }];
    }
  }
}
