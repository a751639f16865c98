/**
 * Drives the consensus core: feeds it one input at a time and executes the effects of each step, which are WAL records,
 * messages to other nodes, and committed entries.
 * Owns    duties 1–4 of `consensus/contract/core.ts`: one input at a time, ticks, sending, WAL order. Also the end of
 *         an event-loop iteration, when the work accumulated during it runs as one batch.
 * Leaves  applying, reads and events to its listener.
 *
 * group/effects-in-order. Effects are executed in step order. A record is appended to the WAL before anything that may
 *     depend on it.
 *
 * Example: a follower receives entry 5 from its leader.
 *   1. step(message)      effects: persist entry 5 under ticket 7; send nothing yet
 *   2. end of iteration   the WAL is flushed: one sync for all writes of this iteration
 *   3. step(durable 7)    effects: send "I have entry 5" to the leader
 * The acknowledgement waits for the sync. Otherwise a power failure could lose entry 5 after the leader has counted
 * this copy.
 */
import type { AlthingError } from "../base/errors.ts";
import type { LogIndex, NodeId } from "../base/ids.ts";
import type { ConsensusCore, CoreEvent, Effects, Input, StepOutcome } from "../consensus/contract/core.ts";
import type { LogRecord } from "../consensus/contract/record.ts";
import type { Timer } from "../ports/clock.ts";
import type { Ports } from "../ports/ports.ts";
import { BatchRounds, type RoundMember } from "./batch-rounds.ts";
import type { GroupSettings } from "./group-options.ts";
import { Channel, type PeerFrame } from "./peers/frames.ts";

/** Receives a step's other effects, in this order: `committed`, `granted`, `event`, `stepped`. */
export interface CoreDriverListener {
  committed(entries: readonly LogRecord[]): void;
  granted(context: number, index: LogIndex | undefined): void;
  event(event: CoreEvent): void;
  /** At the end of each step, because role and leader may have changed. */
  stepped(): void;
  /** At the end of an iteration for which `scheduleBatch` was called, before the WAL is flushed. */
  runBatch(nowMs: number): void;
  /** After that flush has begun. */
  batchEnded?(): void;
  /** The quiescent group must wake: an input was not a message or a tick, or the core must send or persist. */
  mustWake?(): void;
  /** True if too few voters are connected to elect a leader. */
  lacksMajority?(): boolean;
}

export class CoreDriver implements RoundMember {
  readonly ports: Ports;
  readonly settings: GroupSettings;
  readonly core: ConsensusCore;
  readonly rounds: BatchRounds;
  /** They get no entries and no snapshots until they respond again (space-guard/full-counts-as-down). */
  pausedPeers: readonly NodeId[] = [];
  /** The time of the latest step, on the monotonic clock. */
  steppedMs = 0;
  readonly #listener: CoreDriverListener;
  readonly #timers = new Set<Timer>();
  /** The newest ticket whose records are in the WAL, and the newest one that is durable. */
  #lastTicket = 0;
  #flushedTicket = 0;
  /** The ticket for which a flush is in progress. 0: none. */
  #flushingTicket = 0;
  #batchScheduled = false;
  /** The batch is running, and ends with a flush and the next tick. */
  #isInBatch = false;
  #nextTick: { readonly timer: Timer; readonly atMs: number } | undefined;
  /**
   * A follower treats a very late tick as a process pause, and waits slightly longer (election/pause-is-not-silence).
   * The tick at that deadline gets no slack, or the follower would never campaign.
   */
  #punctualMs: number | undefined;
  #ticksStopped = false;
  #quiescent = false;
  #lastActivityMs: number;
  /** The nodes to which entries were in flight at the last message or tick. */
  #sendingTo: readonly NodeId[] = [];
  #closed = false;

  constructor(ports: Ports, settings: GroupSettings, core: ConsensusCore, listener: CoreDriverListener) {
    this.ports = ports;
    this.settings = settings;
    this.core = core;
    this.rounds = settings.rounds ?? new BatchRounds(ports.clock);
    this.#listener = listener;
    this.#lastActivityMs = ports.clock.monotonicMs();
  }

  get nodeId(): NodeId {
    return this.settings.nodeId;
  }

  get leader(): NodeId | undefined {
    return this.core.leader;
  }

  get isLeader(): boolean {
    return this.core.role === "leader";
  }

  get isFlushing(): boolean {
    return this.#flushingTicket !== 0;
  }

  /** When the core last received an input other than messages and ticks, on the monotonic clock. */
  get lastActivityMs(): number {
    return this.#lastActivityMs;
  }

  get closed(): boolean {
    return this.#closed;
  }

  /** Returns an outcome for `propose`, `change` and `transfer`. */
  step(input: Input): StepOutcome | undefined {
    const isRoutine = input.type === "message" || input.type === "tick";
    // Before the clock is read, because waking may step the core too (quiescence/postponed-is-paused).
    if (!isRoutine && this.#quiescent) this.#listener.mustWake?.();
    const nowMs = this.ports.clock.monotonicMs();
    this.steppedMs = nowMs;
    if (isRoutine) this.#reportSending(nowMs);
    else this.#lastActivityMs = nowMs;
    const effects = this.core.step(input, nowMs);
    this.#execute(effects);
    return effects.outcome;
  }

  /** Duty 3: notifies the core of the nodes with entries still in flight, and again once those have arrived. */
  #reportSending(nowMs: number): void {
    const { peers, group } = this.settings;
    const to = peers.sendingTo(group, Channel.entries);
    if (to.length === 0 && this.#sendingTo.length === 0) return;
    this.#execute(this.core.step({ type: "sending", to }, nowMs));
    this.#sendingTo = to;
  }

  /** True if outgoing commands are in flight, to the leader or, as entries, to the followers. */
  get isSendingCommands(): boolean {
    const { peers, group } = this.settings;
    return peers.sendingTo(group, Channel.forwards).length > 0 || peers.sendingTo(group, Channel.entries).length > 0;
  }

  /** True if there is a connection and the frame was queued on it. */
  send(to: NodeId, frame: PeerFrame): boolean {
    return this.settings.peers.send(to, this.settings.group, frame);
  }

  /** Schedules one call of the listener's `runBatch` after the current event-loop iteration. */
  scheduleBatch(): void {
    if (this.#batchScheduled || this.#closed) return;
    this.#batchScheduled = true;
    this.rounds.schedule(this);
  }

  runBatch(): void {
    this.#batchScheduled = false;
    if (this.#closed) return;
    this.#isInBatch = true;
    this.#listener.runBatch(this.ports.clock.monotonicMs());
    this.#isInBatch = false;
  }

  endBatch(): void {
    if (this.#closed) return;
    this.#flush();
    this.#listener.batchEnded?.();
    this.scheduleTick();
  }

  /** Calls back once, unless the group is closed first. */
  timer(delayMs: number, callback: () => void): Timer {
    const timer = this.ports.clock.timer(delayMs, () => {
      this.#timers.delete(timer);
      if (!this.#closed) callback();
    });
    this.#timers.add(timer);
    return {
      cancel: () => {
        this.#timers.delete(timer);
        timer.cancel();
      },
    };
  }

  /** Stops the node (group/disk-failure-stops), unless the group is being closed anyway. */
  failed(error: unknown): void {
    if (!this.#closed) this.settings.fatal(error);
  }

  /** Stops the ticks of a removed node, so that it never campaigns. A leader ticks until it loses its quorum. */
  stopTicks(): void {
    this.#ticksStopped = true;
    this.scheduleTick();
  }

  /** Stops all ticks, whatever the role (`quiescence.ts`). */
  quiesce(): void {
    this.#quiescent = true;
    this.scheduleTick();
  }

  /** Undoes `quiesce`. An overdue tick fires immediately. */
  unquiesce(): void {
    this.#quiescent = false;
    this.#lastActivityMs = this.ports.clock.monotonicMs();
    this.scheduleBatch();
  }

  /** Undoes `stopTicks`. */
  resumeTicks(): void {
    this.#ticksStopped = false;
    this.scheduleBatch();
  }

  /**
   * Sets the timer for the core's next tick. An earlier timer is left in place, because nearly every message postpones
   * the deadline, and an early tick costs less than a new timer per message.
   */
  scheduleTick(): void {
    if (this.#closed) return;
    const atMs = this.#isTickless ? Number.POSITIVE_INFINITY : this.core.deadlineMs;
    const setMs = this.#nextTick?.atMs;
    if (setMs === atMs || (setMs !== undefined && setMs < atMs && Number.isFinite(atMs) && this.slackMs === 0)) return;
    this.#nextTick?.timer.cancel();
    this.#nextTick = undefined;
    if (!Number.isFinite(atMs)) return;
    const delayMs = Math.max(0, atMs + this.#tickSlackMs - this.ports.clock.monotonicMs());
    const timer = this.ports.clock.timer(delayMs, () => {
      this.#nextTick = undefined;
      if (this.#closed) return;
      if (!this.#isTickless) this.#tick();
      this.scheduleTick();
    });
    this.#nextTick = { timer, atMs };
  }

  /** Replaces a timer that was left in place. On an idle node, the early tick would cost a wake-up of its own. */
  postponeTick(): void {
    if (this.#nextTick === undefined || this.#nextTick.atMs >= this.core.deadlineMs) return;
    this.#nextTick.timer.cancel();
    this.#nextTick = undefined;
    this.scheduleTick();
  }

  #tick(): void {
    const slackMs = this.#tickSlackMs;
    // The deadline has moved
    if (slackMs > 0 && this.ports.clock.monotonicMs() < this.core.deadlineMs + slackMs) return;
    this.step({ type: "tick" });
    this.#punctualMs = slackMs > 0 && !this.isLeader ? this.core.deadlineMs : undefined;
  }

  /** awake/bounded-tick-rate. */
  get slackMs(): number {
    return this.settings.awake?.slackMs ?? 0;
  }

  get #tickSlackMs(): number {
    const { slackMs } = this;
    if (slackMs === 0 || this.core.deadlineMs === this.#punctualMs) return 0;
    // A leader treats each very late tick as a pause too, so a partitioned leader would never step down.
    return this.isLeader && this.#listener.lacksMajority?.() === true ? 0 : slackMs;
  }

  get #isTickless(): boolean {
    return this.#quiescent || (this.#ticksStopped && !this.isLeader);
  }

  /** Cancels all further batches, ticks and timers. */
  close(): void {
    this.#closed = true;
    this.rounds.release(this);
    for (const timer of this.#timers) timer.cancel();
    this.#nextTick?.timer.cancel();
  }

  /** group/effects-in-order. */
  #execute(effects: Effects): void {
    const { settings } = this;
    if (this.#quiescent && (effects.send.length > 0 || effects.persist !== undefined)) this.#listener.mustWake?.();
    if (effects.persist !== undefined) {
      settings.wal.append(settings.group, effects.persist.records);
      this.#lastTicket = effects.persist.ticket;
      if (!this.#isInBatch) this.scheduleBatch();
    }
    for (const { to, frame, hasEntries } of effects.send)
      if (!hasEntries || !this.pausedPeers.includes(to)) this.send(to, { type: "consensus", frame, hasEntries });
    if (effects.committed.length > 0) this.#listener.committed(effects.committed);
    for (const { context, index } of effects.reads) this.#listener.granted(context, index);
    for (const event of effects.events) this.#listener.event(event);
    this.#listener.stepped();
    if (this.#isInBatch) return;
    if (this.#nextTick === undefined) this.scheduleBatch();
    else if (this.core.deadlineMs < this.#nextTick.atMs) this.scheduleTick();
  }

  #flush(): void {
    if (this.#flushingTicket !== 0 || this.#lastTicket === this.#flushedTicket) return;
    const { wal, peers } = this.settings;
    this.#flushingTicket = this.#lastTicket;
    wal.whenDurable(this.#flushed, peers.isAlone);
  }

  readonly #flushed = (error: AlthingError | undefined): void => {
    if (error !== undefined) return this.failed(error);
    const ticket = this.#flushingTicket;
    this.#flushingTicket = 0;
    this.#flushedTicket = ticket;
    if (this.#closed) return;
    this.rounds.release(this);
    try {
      this.step({ type: "durable", ticket });
      this.#flush(); // records that arrived during the sync are written immediately
    } catch (failure) {
      this.settings.fatal(failure);
    }
  };
}
