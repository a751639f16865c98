/**
 * Sends this node's own commands to the leader, until each has its result.
 * Owns    the session and the sequence numbers of its commands; resending until the local replica returns the result.
 * Leaves  finding the leader, and sending the bytes, to `entry-builder.ts`.
 *
 * proposer/go-back-n. Commands are sent in `submit` order, and their numbers have no gaps. If a part is rejected or
 *     lost, everything from the first outstanding command on is resent (go-back-N). Replicas detect a duplicate by its
 *     number (group-session/at-most-once), so each command is executed at most once.
 * proposer/sent-means-unknown. A command that was never sent ends as `rejected`. One that was sent and whose result did
 *     not arrive ends as `unknown`, because it may be in a leader's log.
 */
import { EMPTY_BYTES } from "../../base/bytes.ts";
import { AlthingError } from "../../base/errors.ts";
import type { LogIndex, NodeId, SessionId } from "../../base/ids.ts";
import { partitionPoint } from "../../base/partition-point.ts";
import type { Limits } from "../../config/limits.ts";
import { encodePart } from "../batch.ts";
import { noMajorityText } from "../members/majority.ts";
import type { Outcome, RejectReason, UnknownReason } from "../outcome.ts";

export interface ProposerLimits {
  readonly pendingCommandsMax: number;
  readonly pendingBytesMax: number;
  readonly partBytesMax: number;
  readonly commandBytesMax: number;
}

export function proposerLimits(limits: Limits): ProposerLimits {
  return {
    pendingCommandsMax: limits.pendingCommandsMax,
    pendingBytesMax: limits.pendingBytesMax,
    partBytesMax: 1024 * 1024,
    commandBytesMax: limits.requestBytesMax + 64 * 1024,
  };
}

interface Pending<Result> {
  /** Increases along the queue. */
  readonly ordinal: number;
  /** Emptied once the command is executed, because the queue's array is compacted only occasionally. */
  command: Uint8Array;
  /** Undefined once the caller has its outcome. The command keeps its number in the queue (proposer/go-back-n). */
  done: ((outcome: Outcome<Result>) => void) | undefined;
  readonly deadlineMs: number;
  readonly signal: AbortSignal | undefined;
  readonly onAbort: (() => void) | undefined;
}

/** The route to the leader. Returns false if the part could not be sent. */
export interface ProposerRoute {
  send(part: Uint8Array): boolean;
}

/** With more, the consumed part of the queue would survive scavenges. */
const CONSUMED_MAX = 32;
const NONCES_MAX = 100;
const PARTS_IN_FLIGHT_MAX = 8;
/** The assumed throughput of a slow link between the leader and another node. */
const SLOW_BYTES_PER_MS = 100;

type SessionState =
  | { readonly type: "none" }
  | { readonly type: "opening"; readonly sentMs: number }
  | { readonly type: "open"; readonly id: SessionId };

export class Proposer<Result> {
  readonly #limits: ProposerLimits;
  readonly #route: ProposerRoute;
  readonly #nonce: () => number;
  #session: SessionState = { type: "none" };
  /** The attempts to open a session. Any counts, because a lagging replica applies each after the next was sent. */
  #nonces: readonly number[] = [];
  /** Outstanding commands in order: first the sent ones (numbers `#base`, `#base + 1`, …), then the unsent ones. */
  #queue: Pending<Result>[] = [];
  /** The head of the queue. The consumed part of the array is removed occasionally. */
  #head = 0;
  #nextOrdinal = 1;
  /** How many commands in the queue were completed without ever being sent. */
  #withdrawn = 0;
  #sent = 0;
  #base = 1;
  /** The commands of earlier sessions. Each session counts from 1, but `nextNumber` must never decrease. */
  #completedEarlier = 0;
  /** Numbers below this one were sent at least once in this session. */
  #sentBelow = 1;
  #bytes = 0;
  /** For each part that has no result yet: the number after its last command. */
  #partEnds: number[] = [];
  #progressMs = 0;
  #closed = false;

  constructor(limits: ProposerLimits, route: ProposerRoute, nonce: () => number) {
    this.#limits = limits;
    this.#route = route;
    this.#nonce = nonce;
  }

  get pendingCommands(): number {
    return this.#queue.length - this.#head - this.#withdrawn;
  }

  get pendingBytes(): number {
    return this.#bytes;
  }

  /** True if `flush` has something to send. */
  get hasUnsent(): boolean {
    return this.pendingCommands > this.#sent || (this.#session.type === "none" && this.pendingCommands > 0);
  }

  /** The number of the next submitted command: a read of level `session` waits for all commands below it. */
  get nextNumber(): number {
    return this.#completedEarlier + this.#base + this.pendingCommands;
  }

  /** All commands below this number are completed. */
  get completedBelow(): number {
    return this.#completedEarlier + this.#base;
  }

  /** Returns undefined if the command was accepted. Otherwise returns the reason, and `done` is never called. */
  submit(
    command: Uint8Array,
    done: (outcome: Outcome<Result>) => void,
    options: { readonly signal?: AbortSignal | undefined; readonly deadlineMs: number },
  ): RejectReason | undefined {
    if (this.#closed) return "closed";
    if (command.length > this.#limits.commandBytesMax) return "too-large";
    if (this.pendingCommands >= this.#limits.pendingCommandsMax) return "overloaded";
    if (this.#bytes + command.length > this.#limits.pendingBytesMax) return "overloaded";
    const { signal } = options;
    let pending: Pending<Result>;
    const onAbort = signal === undefined ? undefined : (): void => this.#giveUp(pending, "aborted");
    const ordinal = this.#nextOrdinal++;
    pending = { ordinal, command, done, deadlineMs: options.deadlineMs, signal, onAbort };
    if (onAbort !== undefined) signal?.addEventListener("abort", onAbort, { once: true });
    this.#queue.push(pending);
    this.#bytes += command.length;
    return undefined;
  }

  /** Sends what may be sent now. Called once per event-loop iteration while there is a leader. */
  flush(nowMs: number): void {
    if (this.#closed) return;
    this.#removeWithdrawn();
    if (this.#session.type === "none") {
      const nonce = this.#nonce();
      if (!this.#route.send(encodePart({ type: "open-session", nonce }))) return;
      this.#session = { type: "opening", sentMs: nowMs };
      this.#nonces = [...this.#nonces.slice(1 - NONCES_MAX), nonce];
      return;
    }
    if (this.#session.type === "opening") return;
    while (this.pendingCommands > this.#sent && this.#partEnds.length < PARTS_IN_FLIGHT_MAX) {
      if (!this.#sendPart(this.#session.id, nowMs)) return;
    }
  }

  #sendPart(session: SessionId, nowMs: number): boolean {
    const commands: Uint8Array[] = [];
    let bytes = 0;
    for (let i = this.#head + this.#sent; i < this.#queue.length; i++) {
      const command = this.#queue[i]?.command;
      if (command === undefined || (commands.length > 0 && bytes + command.length > this.#limits.partBytesMax)) break;
      commands.push(command);
      bytes += command.length;
    }
    const first = this.#base + this.#sent;
    if (!this.#route.send(encodePart({ type: "commands", session, first, resultsBelow: this.#base, commands })))
      return false;
    if (this.#sent === 0) this.#progressMs = nowMs;
    this.#sent += commands.length;
    this.#sentBelow = Math.max(this.#sentBelow, first + commands.length);
    this.#partEnds.push(first + commands.length);
    return true;
  }

  /** Restarts from the first outstanding command, because the leader changed, or a part was rejected or lost. */
  resend(): void {
    this.#sent = 0;
    this.#partEnds = [];
    if (this.#session.type === "opening") this.#session = { type: "none" };
  }

  /** Notes that this node's commands are still in flight, so no result can have arrived yet. */
  noteInFlight(nowMs: number): void {
    if (this.#sent > 0) this.#progressMs = nowMs;
  }

  /**
   * True if a command was sent more than `timeoutMs` ago and no result has arrived since. Large commands get more time:
   * the leader needs it to replicate them, and a resend would make it replicate them twice.
   */
  isStuck(nowMs: number, timeoutMs: number): boolean {
    if (this.#session.type === "opening") return nowMs - this.#session.sentMs > timeoutMs;
    const waitedMs = nowMs - this.#progressMs;
    if (this.#sent === 0 || waitedMs <= timeoutMs) return false;
    let bytes = 0;
    for (let i = 0; i < this.#sent; i++) bytes += this.#queue[this.#head + i]?.command.length ?? 0;
    return waitedMs > timeoutMs + bytes / SLOW_BYTES_PER_MS;
  }

  // ---------------------------------------------------------------- from the local replica

  sessionOpened(nonce: number, id: SessionId): void {
    if (!this.#nonces.includes(nonce)) return;
    this.#nonces = [];
    this.#session = { type: "open", id };
  }

  /** The local replica executed a command of some session. */
  executed(session: SessionId, sequence: number, index: LogIndex, result: Result, nowMs: number): void {
    if (this.#session.type !== "open" || this.#session.id !== session || sequence !== this.#base) return;
    const pending = this.#queue[this.#head];
    if (pending === undefined) return;
    this.#base++;
    this.#head++;
    this.#bytes -= pending.command.length;
    pending.command = EMPTY_BYTES;
    if (this.#sent > 0) this.#sent--;
    this.#progressMs = nowMs;
    while ((this.#partEnds[0] ?? Number.POSITIVE_INFINITY) <= this.#base) this.#partEnds.shift();
    if (this.#head >= CONSUMED_MAX && this.#head * 2 > this.#queue.length) {
      this.#queue = this.#queue.slice(this.#head);
      this.#head = 0;
    }
    this.#complete(pending, { type: "committed", index, result });
  }

  outOfSequence(session: SessionId): void {
    if (this.#session.type === "open" && this.#session.id === session) this.resend();
  }

  /** group-session/ended-by-log: the session ended. Commands that were sent may have been executed before that. */
  noSession(session: SessionId): void {
    if (this.#session.type !== "open" || this.#session.id !== session) return;
    this.#abandonSent("session-expired");
    this.#session = { type: "none" };
  }

  /**
   * A snapshot replaced the local state. Commands that it covers were executed elsewhere, so their results come from
   * its session table: `result` returns a retained result, `last` the number of the last executed command.
   */
  restored(
    last: (session: SessionId) => number | undefined,
    result: (session: SessionId, sequence: number) => { readonly value: Result } | undefined,
    index: LogIndex,
    nowMs: number,
  ): void {
    if (this.#session.type !== "open") {
      this.resend();
      return;
    }
    const { id } = this.#session;
    const executedUpTo = last(id);
    if (executedUpTo === undefined) {
      this.noSession(id);
      return;
    }
    while (this.#base <= executedUpTo && this.pendingCommands > 0) {
      const retained = result(id, this.#base);
      if (retained === undefined) {
        const pending = this.#queue[this.#head];
        if (pending !== undefined) this.#complete(pending, { type: "unknown", reason: "result-lost" });
        // The caller has its outcome; this only removes the command from the queue.
        this.executed(id, this.#base, index, undefined as Result, nowMs);
      } else {
        this.executed(id, this.#base, index, retained.value, nowMs);
      }
    }
    this.resend();
  }

  // ---------------------------------------------------------------- giving up

  /** Fails commands whose deadline has passed. */
  expire(nowMs: number): void {
    for (let i = this.#head; i < this.#queue.length; i++) {
      const pending = this.#queue[i];
      if (pending !== undefined && pending.done !== undefined && nowMs >= pending.deadlineMs)
        this.#giveUp(pending, "timeout");
    }
    this.#removeWithdrawn();
  }

  /**
   * Fails all commands (proposer/sent-means-unknown), because the majority is lost for an unknown time. Sent ones keep
   * their numbers: when it returns, they are executed if a leader has them in its log or receives them from here.
   */
  majorityLost(missing: readonly NodeId[], cause: AlthingError): void {
    for (const pending of this.#queue.slice(this.#head)) {
      if (pending.done !== undefined) this.#giveUp(pending, "no-majority", { missing, cause });
    }
    this.#removeWithdrawn();
  }

  close(): void {
    this.#closed = true;
    for (let i = this.#head; i < this.#queue.length; i++) {
      const pending = this.#queue[i];
      if (pending === undefined) continue;
      const sent = i < this.#head + this.#everSent();
      this.#complete(
        pending,
        sent ? { type: "unknown", reason: "closed" } : { type: "rejected", reason: "closed", leader: undefined },
      );
    }
  }

  #giveUp(
    pending: Pending<Result>,
    reason: UnknownReason,
    lost?: { readonly missing: readonly NodeId[]; readonly cause: AlthingError },
  ): void {
    const position = this.#positionOf(pending);
    if (position === undefined) return;
    // A command awaiting a resend was sent before. Only one that was never sent is certainly not executed.
    if (position >= this.#head + this.#everSent()) {
      this.#withdrawn++;
      this.#bytes -= pending.command.length;
      this.#complete(pending, {
        type: "rejected",
        reason: reason === "closed" ? "closed" : "no-leader",
        leader: undefined,
        ...(lost === undefined ? {} : { cause: lost.cause }),
      });
      return;
    }
    this.#complete(pending, { type: "unknown", reason, ...(lost === undefined ? {} : { missing: lost.missing }) });
  }

  /** Uses binary search, because thousands of commands may time out together when there is no leader. */
  #positionOf({ ordinal }: Pending<Result>): number | undefined {
    const low = partitionPoint(this.#head, this.#queue.length, (i) => (this.#queue[i]?.ordinal ?? 0) < ordinal);
    return this.#queue[low]?.ordinal === ordinal ? low : undefined;
  }

  /** Removes commands that were completed before they were sent, so that they get no number. */
  #removeWithdrawn(): void {
    if (this.#withdrawn === 0) return;
    const queued = this.#queue.slice(this.#head);
    const sent = this.#everSent();
    this.#queue = queued.filter(({ done }, i) => i < sent || done !== undefined);
    this.#head = 0;
    this.#withdrawn = 0;
  }

  /** How many commands at the head of the queue were sent at least once. */
  #everSent(): number {
    return Math.max(0, this.#sentBelow - this.#base);
  }

  #abandonSent(reason: UnknownReason): void {
    const count = this.#everSent();
    for (const pending of this.#queue.slice(this.#head, this.#head + count)) {
      this.#bytes -= pending.command.length;
      this.#complete(pending, { type: "unknown", reason });
    }
    this.#queue = this.#queue.slice(this.#head + count);
    this.#head = 0;
    this.#sent = 0;
    this.#partEnds = [];
    this.#completedEarlier += this.#base + count - 1;
    this.#base = 1;
    this.#sentBelow = 1;
  }

  #complete(pending: Pending<Result>, outcome: Outcome<Result>): void {
    const { done } = pending;
    if (done === undefined) return;
    pending.done = undefined;
    if (pending.onAbort !== undefined) pending.signal?.removeEventListener("abort", pending.onAbort);
    done(outcome);
  }
}

/** For callers that want an exception unless there is a result. */
export function outcomeError(outcome: Exclude<Outcome<unknown>, { type: "committed" }>): AlthingError {
  if (outcome.type === "unknown") {
    const why = outcome.missing === undefined ? outcome.reason : noMajorityText(outcome.missing);
    return new AlthingError(
      "OUTCOME_UNKNOWN",
      `Cannot determine whether the write happened: ${why}; read the data to find out`,
      {
        details: outcome,
      },
    );
  }
  const { reason, cause } = outcome;
  if (cause !== undefined) return cause;
  switch (reason) {
    case "no-leader":
      return new AlthingError("GROUP_NO_LEADER", "Cannot write: no leader is reachable; nothing was changed");
    case "overloaded":
      return new AlthingError("GROUP_OVERLOADED", "Cannot write: too many writes are waiting; nothing was changed");
    case "too-large":
      return new AlthingError("REQUEST_TOO_LARGE", "Cannot write: the command is over the limit; nothing was changed");
    case "disk-full":
      return new AlthingError("DISK_FULL", "Cannot write: the disk is full; nothing was changed, and reads still work");
    case "closed":
      return new AlthingError("CLOSED", "Cannot write: the node is shutting down; nothing was changed");
  }
}
