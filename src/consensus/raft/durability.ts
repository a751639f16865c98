/**
 * Tracks which records of this node are on disk, and which messages are waiting for them.
 * Source  Ongaro 2014, section 10.2.1 (writing in parallel); etcd-io/raft's notes on asynchronous storage writes.
 * Owns    tickets (one for each `persist`; they complete in order because there is one WAL), the durable log index,
 *         held messages.
 *
 * raft/tickets-in-order. A held message is sent when its ticket and all earlier ones are complete.
 * raft/late-write-ignored. The durable index counts only entries that are still in the log. When the log is truncated,
 *     the pending tickets claim less. So a write that completes late never counts for a new entry at the same index
 *     (the ABA problem of asynchronous writes).
 *
 * Example of raft/late-write-ignored. A follower writes entry 5 of term 1 (ticket 9). Before the write completes, a
 * leader of term 2 replaces entry 5 (ticket 10). When ticket 9 completes, entry 5 is not durable yet: the disk holds
 * the old one.
 */
import { assert } from "../../base/assert.ts";
import { type LogIndex, logIndex, type NodeId, type Term } from "../../base/ids.ts";
import { isSticky, type LogRecord, RecordKind } from "../contract/record.ts";
import type { RaftMessage } from "./messages.ts";

interface Ticket {
  readonly ticket: number;
  last: LogIndex;
  readonly votes: readonly Term[];
  readonly held: Held[];
}

export interface Held {
  readonly to: NodeId;
  readonly message: RaftMessage;
}

const NONE: readonly never[] = [];

export class Durability {
  #open: Ticket[] = [];
  #next = 1;
  #index: LogIndex;

  /** When the node starts, everything in the log has been read from the disk. */
  constructor(index: LogIndex) {
    this.#index = index;
  }

  /** The last index of the log that is known to be on disk. */
  get index(): LogIndex {
    return this.#index;
  }

  /** True while a term or a vote is being written. */
  get voteOpen(): boolean {
    return this.#open.some((t) => t.votes.length > 0);
  }

  /** Opens a ticket for the records of this step. `last` is the last index of the log. */
  begin(records: readonly LogRecord[], last: LogIndex): number {
    let votes: readonly Term[] = NONE;
    let grows = false;
    for (const { kind, term } of records) {
      if (kind === RecordKind.vote) votes = [...votes, term];
      else grows ||= !isSticky(kind) || kind === RecordKind.start;
    }
    this.#open.push({ ticket: this.#next, last: grows ? last : this.#index, votes, held: [] });
    return this.#next++;
  }

  /** Holds a message until all pending tickets are complete. False: none is pending, so it may be sent now. */
  hold(to: NodeId, message: RaftMessage): boolean {
    const newest = this.#open.at(-1);
    if (newest === undefined) return false;
    newest.held.push({ to, message });
    return true;
  }

  /** Completes a ticket and all earlier ones. Returns the messages that waited, and the terms of durable votes. */
  complete(ticket: number): { readonly released: readonly Held[]; readonly votes: readonly Term[] } {
    let released: Held[] | undefined;
    let votes: readonly Term[] = NONE;
    while (this.#open[0] !== undefined && this.#open[0].ticket <= ticket) {
      const done = this.#open.shift();
      assert(done !== undefined, "a ticket to complete");
      if (released === undefined) released = done.held;
      else for (const held of done.held) released.push(held);
      if (done.votes.length > 0) votes = [...votes, ...done.votes];
      if (done.last > this.#index) this.#index = done.last;
    }
    return { released: released ?? NONE, votes };
  }

  truncate(from: LogIndex): void {
    const last = logIndex(from - 1);
    if (this.#index > last) this.#index = last;
    for (const ticket of this.#open) if (ticket.last > last) ticket.last = last;
  }

  /** A snapshot, which is durable, has replaced the log. */
  reset(index: LogIndex): void {
    this.#index = index;
    for (const ticket of this.#open) ticket.last = index;
  }
}
