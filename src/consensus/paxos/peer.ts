/**
 * The leader's view of one replica, and its flow control. Slots are sent once, in order, within windows of messages and
 * bytes. An unacknowledged message is resent: immediately if later messages were acknowledged (as in TCP: RFC 5681,
 * section 3.2, and RFC 5827), otherwise after a timeout. Chosen slots are not resent, because the replica fetches them
 * itself.
 */
import { type LogIndex, logIndex } from "../../base/ids.ts";

interface InFlight {
  readonly first: LogIndex;
  readonly last: LogIndex;
  readonly bytes: number;
  readonly sentMs: number;
  /** How many later messages were acknowledged before this one. */
  passed: number;
}

/** A message counts as lost after this many acknowledgements of later messages. Fewer may just mean reordering. */
const PASSED_MAX = 3;

export interface FlowLimits {
  readonly inflightMessagesMax: number;
  readonly inflightBytesMax: number;
}

export class Peer {
  readonly #limits: FlowLimits;
  /** The replica's bit in masks of voters; -1: it has no vote. */
  readonly bit: number;
  /** The next slot to send. */
  next: LogIndex;
  /** The data directory that the configuration names; 0: none yet. */
  readonly directory: number;
  /** The replica reports that its disk holds the chosen slots up to here. */
  chosen: LogIndex;
  /** False until the replica has reported a chosen slot. Until then `chosen` may be only the leader's assumption. */
  hasEntries = false;
  /** `recoverableChosen` of this data directory, as reported to the current leader (paxos/acceptor-trim). */
  recoverable: LogIndex = logIndex(0);
  /** Acceptors: the log start that was last sent. */
  sentStart = 0;
  /** The chosen watermark that was last sent, and the slot for which clients wait there. */
  sentChosen = 0;
  awaitedSlot = 0;
  /** The newest heartbeat round that the replica has acknowledged under this ballot. */
  round = 0;
  /** The last contact, for check-quorum. Advanced artificially when a leadership starts, and after a pause. */
  lastContactMs: number;
  /** paxos/damaged-is-mute, as of its last response. */
  isMute = false;
  /** When the replica actually last responded. */
  respondedMs: number = Number.NEGATIVE_INFINITY;
  /** The current catch-up round of a learner (Ongaro 2014, section 4.2.1). */
  catchUp: { readonly target: LogIndex; readonly startedMs: number } | undefined;
  /** When values were last known to be in flight to the replica. Until then no message is overdue. */
  lastInFlightMs: number = Number.NEGATIVE_INFINITY;
  /** Unacknowledged messages, in send order. */
  #inflight: InFlight[] = [];
  #bytes = 0;

  constructor(
    limits: FlowLimits,
    options: {
      readonly bit: number;
      readonly directory: number;
      readonly next: LogIndex;
      readonly chosen: LogIndex;
      readonly nowMs: number;
    },
  ) {
    this.#limits = limits;
    this.bit = options.bit;
    this.directory = options.directory;
    this.next = options.next;
    this.chosen = options.chosen;
    this.lastContactMs = options.nowMs;
  }

  get open(): boolean {
    return this.#inflight.length < this.#limits.inflightMessagesMax && this.#bytes < this.#limits.inflightBytesMax;
  }

  sent(first: LogIndex, last: LogIndex, bytes: number, nowMs: number): void {
    this.#inflight.push({ first, last, bytes, sentMs: nowMs, passed: 0 });
    this.#bytes += bytes;
    this.next = logIndex(last + 1);
  }

  acknowledged(first: LogIndex, last: LogIndex): void {
    const isDone = (sent: InFlight): boolean => sent.first >= first && sent.last <= last;
    const at = this.#inflight.findLastIndex(isDone);
    if (at === -1) return;
    for (let i = 0; i < at; i++) {
      const earlier = this.#inflight[i];
      if (earlier !== undefined) earlier.passed++;
    }
    this.#drop(isDone);
  }

  /** The slots of messages that count as lost. Marks them as resent now. */
  lost(chosen: LogIndex, nowMs: number): readonly (readonly [LogIndex, LogIndex])[] {
    if ((this.#inflight[0]?.passed ?? 0) === 0) return [];
    const isAll = this.#inflight.at(-1)?.passed !== 0;
    return this.#resend((sent) => isAll || sent.passed >= PASSED_MAX, chosen, nowMs);
  }

  /** Like `lost`, for messages that were sent before `beforeMs`. */
  overdue(beforeMs: number, chosen: LogIndex, nowMs: number): readonly (readonly [LogIndex, LogIndex])[] {
    if (this.lastInFlightMs >= beforeMs || (this.#inflight[0]?.sentMs ?? Number.POSITIVE_INFINITY) >= beforeMs)
      return [];
    return this.#resend((sent) => sent.sentMs < beforeMs, chosen, nowMs);
  }

  /** Drops messages whose slots are chosen: the replica fetches those. */
  #resend(
    isDue: (sent: InFlight) => boolean,
    chosen: LogIndex,
    nowMs: number,
  ): readonly (readonly [LogIndex, LogIndex])[] {
    this.#drop((sent) => sent.last <= chosen);
    const due = this.#inflight.filter(isDue);
    if (due.length === 0) return [];
    const others = this.#inflight.filter((sent) => !isDue(sent));
    this.#inflight = [...others, ...due.map((sent) => ({ ...sent, sentMs: nowMs, passed: 0 }))];
    return due.map(({ first, last }) => [first, last]);
  }

  /** The connection broke: messages in flight may be lost. */
  forget(chosen: LogIndex): void {
    this.#inflight = [];
    this.#bytes = 0;
    this.round = 0;
    this.sentChosen = 0;
    this.sentStart = 0;
    this.next = logIndex(chosen + 1);
  }

  #drop(isDone: (sent: InFlight) => boolean): void {
    this.#inflight = this.#inflight.filter((sent) => {
      if (!isDone(sent)) return true;
      this.#bytes -= sent.bytes;
      return false;
    });
  }
}
