/**
 * A single-replica group without consensus, log or disk. Proposals are committed at the end of the event-loop
 * iteration. The rest of the handle's contract holds: order, exactly once, callbacks that are never synchronous,
 * deadlines, and errors without a leader. A test can revoke and restore the leadership.
 */
import { assert } from "../../base/assert.ts";
import { AlthingError } from "../../base/errors.ts";
import { type LogIndex, logIndex, type NodeId, nodeId, sessionId, type Term, term } from "../../base/ids.ts";
import { EMPTY_CONFIGURATION, type Member } from "../../consensus/contract/configuration.ts";
import type { CallOptions, GroupHandle, GroupStatus, QueuedCommand, ReadWait } from "../../group/handle.ts";
import type { Outcome, ReadLevel } from "../../group/outcome.ts";
import type { StateMachine } from "../../group/state-machine.ts";
import type { Clock } from "../../ports/clock.ts";

interface Proposal<Result> {
  readonly command: Uint8Array;
  readonly done: (outcome: Outcome<Result>) => void;
}

export class LocalGroup<Result, Query, Response> implements GroupHandle<Result, Query, Response> {
  readonly nodeId: NodeId = nodeId(1);
  readonly #machine: StateMachine<Result, Query, Response>;
  readonly #clock: Clock;
  readonly #listeners = new Set<() => void>();
  #members: readonly Member[];
  readonly #proposals: Proposal<Result>[] = [];
  readonly #reads: ((error: AlthingError | undefined) => void)[] = [];
  #isFlushScheduled = false;
  #applied = 0;
  #sequence = 0;
  #term = 1;
  #leading = true;
  #handler: ((request: Uint8Array, from: NodeId) => Promise<Uint8Array>) | undefined;
  #closed = false;
  /** False while a snapshot is being installed. */
  #isComplete = true;
  #stale: (() => void)[] = [];
  /** While this is set, it is the outcome of every proposal, and nothing is committed. */
  failWith: Outcome<Result> | undefined;
  /** Pretends that this node was removed. Listeners learn of it with the next change. */
  removedAsOf: LogIndex | undefined;
  /** Pretends that the disk is full except for its reserve. */
  diskFull = false;
  /** Delays the confirmations of reads until `releaseReads`. */
  readsHeld = false;
  /** Proposals count as committed, but are not applied until `releaseApply`. */
  applyHeld = false;
  proposalCount = 0;

  constructor(options: { readonly machine: StateMachine<Result, Query, Response>; readonly clock: Clock }) {
    this.#machine = options.machine;
    this.#clock = options.clock;
    this.#members = [
      {
        id: this.nodeId,
        incarnation: 1,
        role: "voter",
        promote: false,
        name: "n1",
        address: "127.0.0.1:7401",
        clientUrls: ["http://127.0.0.1:7400"],
      },
    ];
  }

  get leader(): NodeId | undefined {
    return this.#leading ? this.nodeId : undefined;
  }
  get isLeader(): boolean {
    return this.#leading;
  }
  get isReadyLeader(): boolean {
    return this.#leading;
  }
  get term(): Term {
    return term(this.#term);
  }
  get applied(): LogIndex {
    return logIndex(this.#applied);
  }
  get members(): readonly Member[] {
    return this.#members;
  }

  /** Revokes the leadership. Pending proposals and reads fail. */
  stepDown(): void {
    this.#leading = false;
    this.#changed();
    const proposals = this.#proposals.splice(0);
    const reads = this.#reads.splice(0);
    for (const { done } of proposals) done({ type: "rejected", reason: "no-leader", leader: undefined });
    for (const ready of reads) ready(noLeader());
  }

  /** Makes the replica the leader again, in a new term. */
  lead(): void {
    this.#term++;
    this.#leading = true;
    this.#changed();
    this.#scheduleFlush();
  }

  propose(command: Uint8Array, options?: CallOptions): Promise<Outcome<Result>> {
    return new Promise((resolve) => this.submit(command, resolve, options));
  }

  submit(command: Uint8Array, done: (outcome: Outcome<Result>) => void, options: CallOptions = {}): void {
    this.proposalCount++;
    const early = this.#earlyOutcome(options);
    if (early !== undefined) {
      this.#clock.afterIteration(() => done(early));
      return;
    }
    let isSettled = false;
    const respond = (outcome: Outcome<Result>): void => {
      if (isSettled) return;
      isSettled = true;
      done(outcome);
    };
    // The command is still executed, like one that was already sent to the leader.
    options.signal?.addEventListener("abort", () => respond({ type: "unknown", reason: "aborted" }), { once: true });
    // A copy, because the caller may reuse its memory
    this.#proposals.push({ command: command.slice(), done: respond });
    this.#scheduleFlush();
  }

  #earlyOutcome({ signal, urgent }: CallOptions): Outcome<Result> | undefined {
    if (this.#closed || signal?.aborted === true) return { type: "rejected", reason: "closed", leader: undefined };
    if (this.diskFull && urgent !== true) return { type: "rejected", reason: "disk-full", leader: this.nodeId };
    return this.#leading ? this.failWith : { type: "rejected", reason: "no-leader", leader: undefined };
  }

  async read(query: Query, options: CallOptions & { readonly level: ReadLevel }): Promise<Response> {
    await new Promise<void>((resolve, reject) => {
      this.whenReadable(options.level, (error) => (error === undefined ? resolve() : reject(error)), options);
    });
    return this.query(query);
  }

  whenReadable(level: ReadLevel, ready: (error: AlthingError | undefined) => void, options: ReadWait = {}): void {
    if (level === "stale" || level === "session") {
      if (this.#isComplete) this.#clock.afterIteration(() => ready(undefined));
      else this.#stale.push(() => ready(undefined));
      return;
    }
    if (!this.#leading) return this.#clock.afterIteration(() => ready(noLeader()));
    const { signal } = options;
    if (signal?.aborted === true) {
      return this.#clock.afterIteration(() =>
        ready(new AlthingError("ABORTED", "Cannot read: the operation was aborted")),
      );
    }
    if (options.readsQueue === true && this.applyHeld && !this.readsHeld)
      return this.#clock.afterIteration(() => ready(undefined));
    this.#reads.push(ready);
    this.#scheduleFlush();
  }

  queuedCommands(after: number): readonly QueuedCommand[] {
    const queued = this.#proposals.map(({ command }, i) => ({
      index: logIndex(this.#applied + i + 1),
      bytes: command,
    }));
    return this.applyHeld ? queued.filter(({ index }) => index > after) : [];
  }

  mayReadNow(): boolean {
    return this.#leading && this.#isComplete;
  }

  query(query: Query): Response {
    return this.#machine.query(query);
  }

  onChange(listener: () => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  async changeMembers(change: (members: readonly Member[]) => readonly Member[]): Promise<void> {
    await Promise.resolve();
    if (!this.#leading) throw noLeader();
    const members = [...change(this.#members)].sort((a, b) => a.id - b.id);
    assert(members.length > 0, "a group has members");
    if (!members.some((member) => member.role === "voter")) {
      throw new AlthingError("MEMBERSHIP_REJECTED", "Cannot change the members: no voter would be left");
    }
    this.#members = members;
    this.#changed();
  }

  async transferLeader(to: NodeId): Promise<void> {
    await Promise.resolve();
    if (to !== this.nodeId) throw new AlthingError("MEMBERSHIP_REJECTED", "Cannot transfer: there is one replica");
  }

  async callLeader(request: Uint8Array, _options?: CallOptions): Promise<Uint8Array> {
    if (!this.#leading) throw noLeader();
    return await this.call(this.nodeId, request);
  }

  async call(_node: NodeId, request: Uint8Array): Promise<Uint8Array> {
    assert(this.#handler !== undefined, "a handler is set");
    return await this.#handler(request, this.nodeId);
  }

  onCall(respond: (request: Uint8Array, from: NodeId) => Promise<Uint8Array>): void {
    this.#handler = respond;
  }

  exportSnapshot(): { readonly index: LogIndex; readonly chunks: AsyncIterable<Uint8Array>; close(): void } {
    const snapshot = this.#machine.snapshot();
    return { index: this.applied, chunks: snapshot.chunks(), close: () => snapshot.close() };
  }

  /** Installs a snapshot of another replica, as a lagging follower does. Meanwhile nothing is applied or read. */
  async install(chunks: AsyncIterable<Uint8Array>): Promise<void> {
    this.#isComplete = false;
    await this.#machine.restore(chunks);
    this.#isComplete = true;
    for (const ready of this.#stale.splice(0)) this.#clock.afterIteration(ready);
    this.#scheduleFlush();
  }

  async checkpoint(): Promise<void> {
    await this.#machine.durable?.checkpoint(new Uint8Array([this.#applied & 0xff]));
  }

  close(): void {
    this.#closed = true;
  }

  status(): GroupStatus {
    const index = this.applied;
    return {
      role: this.#leading ? "leader" : "follower",
      term: this.term,
      leader: this.leader,
      commit: index,
      last: index,
      first: logIndex(1),
      configuration: { ...EMPTY_CONFIGURATION, members: this.#members },
      configurationIndex: logIndex(1),
      uncommitted: { entries: 0, bytes: 0 },
      peers: this.#members
        .filter((member) => member.id !== this.nodeId)
        .map((member) => ({ peer: member.id, match: index, state: "replicate" as const, lastContactMs: 0 })),
      damaged: false,
      nodeId: this.nodeId,
      applied: index,
      checkpoint: logIndex(0),
      sessions: 1,
      pendingCommands: this.#proposals.length,
      pendingBytes: 0,
      diskFull: this.diskFull,
      rejections: [],
      missing: [],
      consensus: "raft",
      ...(this.removedAsOf === undefined ? {} : { removedAsOf: this.removedAsOf }),
    };
  }

  #changed(): void {
    for (const listener of [...this.#listeners]) listener();
  }

  #scheduleFlush(): void {
    if (this.#isFlushScheduled) return;
    this.#isFlushScheduled = true;
    this.#clock.afterIteration(() => {
      this.#isFlushScheduled = false;
      this.#flush();
    });
  }

  /** Commits all waiting proposals as one log entry, and then confirms the reads. */
  #flush(): void {
    if (!this.#isComplete || this.applyHeld) return; // `install` or `releaseApply` schedules it again
    const proposals = this.#proposals.splice(0);
    const outcomes: (() => void)[] = [];
    if (proposals.length > 0) {
      const index = logIndex(++this.#applied);
      for (const { command, done } of proposals) {
        const point = { index, term: this.term, session: sessionId(1), sequence: ++this.#sequence };
        const result = this.#machine.apply(command, point);
        outcomes.push(() => done({ type: "committed", index, result }));
      }
      this.#machine.entryApplied?.(index);
    }
    for (const outcome of outcomes) outcome();
    if (this.readsHeld) return;
    for (const ready of this.#reads.splice(0)) ready(undefined);
  }

  releaseApply(): void {
    this.applyHeld = false;
    this.#applied += Math.max(0, this.#proposals.length - 1); // `queuedCommands` gave each proposal its own index
    this.#scheduleFlush();
  }

  /** Confirms the reads that `readsHeld` has delayed. */
  releaseReads(): void {
    this.readsHeld = false;
    this.#scheduleFlush();
  }
}

function noLeader(): AlthingError {
  return new AlthingError("GROUP_NO_LEADER", "Cannot reach the group: it has no leader");
}
