/**
 * Collects the effects of the current step, and holds messages that are waiting for a disk write.
 * Source  Lamport 2001, section 2.5 (an acceptor's state is stable before it responds).
 * Owns    tickets (one for each `persist`; they complete in order because there is one WAL) and held messages.
 *
 * paxos/durable-before-send. A message that asserts something about this node's disk is sent once all records of this
 *     and earlier steps are durable.
 */
import { assert } from "../../base/assert.ts";
import { type LogIndex, logIndex, type NodeId } from "../../base/ids.ts";
import type { Effects } from "../contract/core.ts";
import { EffectsBuilder } from "../contract/effects-builder.ts";
import type { LogRecord } from "../contract/record.ts";
import { encodePaxosMessage, type PaxosAccepted, type PaxosMessage } from "./messages.ts";

interface Held {
  readonly to: NodeId;
  message: PaxosMessage;
}

interface Ticket {
  readonly ticket: number;
  readonly held: Held[];
}

const NOTHING: readonly never[] = [];

export class Outbox extends EffectsBuilder {
  #open: Ticket[] = [];
  #next = 1;
  #completed = 0;
  #waiting: Held[] = [];

  /** The ticket for the records of this step. */
  get ticket(): number {
    return this.#next;
  }

  /** All tickets up to this one are complete. */
  get completed(): number {
    return this.#completed;
  }

  get hasRecords(): boolean {
    return this.records.length > 0;
  }

  send(to: NodeId, message: PaxosMessage): void {
    this.outgoing.push({ to, frame: encodePaxosMessage(message), hasEntries: hasValues(message) });
  }

  /** Sends an `accept` message that is encoded already, because it goes to several nodes. */
  sendFrame(to: NodeId, frame: Uint8Array): void {
    this.outgoing.push({ to, frame, hasEntries: true });
  }

  /** paxos/durable-before-send: sends the message when all records are durable. */
  sendAfterDurable(to: NodeId, message: PaxosMessage): void {
    this.#waiting.push({ to, message });
  }

  /** Completes a ticket and all earlier ones. Sends the messages that waited for them, unless `isObsolete`. */
  complete(ticket: number, isObsolete: (message: PaxosMessage) => boolean): void {
    assert(ticket < this.#next, "the ticket was issued", { ticket });
    if (ticket <= this.#completed) return;
    this.#completed = ticket;
    while (this.#open[0] !== undefined && this.#open[0].ticket <= ticket) {
      const done = this.#open.shift();
      for (const { to, message } of done?.held ?? NOTHING) if (!isObsolete(message)) this.send(to, message);
    }
  }

  /** Ends the step and returns its effects. `committed` is called when the records have their ticket. */
  finish(committed: () => readonly LogRecord[]): Effects {
    const ticket = this.hasRecords ? this.#next++ : undefined;
    if (ticket !== undefined) this.#open.push({ ticket, held: [] });
    if (this.#waiting.length > 0) {
      const newest = this.#open.at(-1);
      for (const { to, message } of this.#waiting) {
        if (newest === undefined) this.send(to, message);
        else hold(newest.held, to, message);
      }
      this.#waiting = [];
    }
    return this.build(ticket, committed());
  }
}

function hasValues({ type }: PaxosMessage): boolean {
  return type === "accept" || type === "chosen-values" || type === "accepted-values";
}

/** Several acknowledgements to one leader that wait for the same write become one message. */
function hold(held: Held[], to: NodeId, message: PaxosMessage): void {
  const before = held.at(-1);
  if (
    message.type === "accepted" &&
    before?.to === to &&
    before.message.type === "accepted" &&
    before.message.ballot === message.ballot
  ) {
    before.message = { ...message, ranges: joined(before.message, message) };
  } else held.push({ to, message });
}

function joined(a: PaxosAccepted, b: PaxosAccepted): PaxosAccepted["ranges"] {
  const ranges: [LogIndex, LogIndex][] = [];
  for (const [first, last] of [...a.ranges, ...b.ranges]) {
    const before = ranges.at(-1);
    if (before !== undefined && first >= before[0] && first <= before[1] + 1) {
      before[1] = logIndex(Math.max(before[1], last));
    } else ranges.push([first, last]);
  }
  return ranges;
}
