/**
 * A replicated group on a Paxos acceptor: a node that stores the log but no state (Lamport 2001, section 2.1). It has
 * the same handle as `group.ts`, so protocol servers and applications need no special case. Nothing is applied here, so
 * every read or proposal fails immediately and names the members that can serve it. Such calls are not forwarded,
 * because the result of a write comes from the local replica and its sessions, which an acceptor lacks.
 * Owns    trimming the WAL: everything below the start of the log, once that start is durable.
 * Leaves  when the log may be trimmed to the core (paxos/acceptor-trim).
 *
 * acceptor/no-snapshots. An acceptor serves no state: it neither sends nor accepts a snapshot.
 * acceptor/never-full-member. If the configuration lists it as a member with state, its core acknowledges nothing and
 *     the node stops. Otherwise the others would count a copy of the state that does not exist.
 */
import { assert } from "../base/assert.ts";
import { AlthingError } from "../base/errors.ts";
import { type LogIndex, logIndex, type NodeId, type Term } from "../base/ids.ts";
import type { Member } from "../consensus/contract/configuration.ts";
import type { CoreEvent } from "../consensus/contract/core.ts";
import type { Ports } from "../ports/ports.ts";
import { observeCore } from "./core-events.ts";
import { DiskWatchdog } from "./disk-watchdog.ts";
import { CoreDriver } from "./driver.ts";
import { type GroupSettings, type RecoveryOptions, settingsOf } from "./group-options.ts";
import type { CallOptions, ChangeOptions, GroupHandle, GroupStatus } from "./handle.ts";
import { LeaderTracker } from "./leader-tracker.ts";
import { noteRepaired } from "./lost-entries.ts";
import { GroupAdmin } from "./members/group-admin.ts";
import { checkMemberKind } from "./members/member-kind.ts";
import { MemberTracker } from "./members/member-tracker.ts";
import { Removal } from "./members/removal.ts";
import type { Outcome, ReadLevel } from "./outcome.ts";
import type { PeerFrame } from "./peers/frames.ts";
import { type RecoveredAcceptor, recoverAcceptor } from "./recovery.ts";
import { type CallHandler, GroupCalls } from "./requests/group-calls.ts";

const HOUSEKEEPING_MS = 100;
const NO_INDEX = logIndex(0);
const NOTHING_APPLIED = { isComplete: false, isBehind: false } as const;

export class AcceptorGroup<Result, Query, QueryResult> implements GroupHandle<Result, Query, QueryResult> {
  readonly #driver: CoreDriver;
  readonly #leaderTracker: LeaderTracker;
  readonly #members: MemberTracker;
  readonly #removal: Removal;
  readonly #admin: GroupAdmin;
  readonly #calls: GroupCalls;
  readonly #watchdog: DiskWatchdog;

  private constructor(ports: Ports, settings: GroupSettings, { core }: RecoveredAcceptor) {
    const { clock } = ports;
    this.#driver = new CoreDriver(ports, settings, core, {
      committed: (entries) => assert(entries.length === 0, "acceptor/no-snapshots: an acceptor applies no entries"),
      granted: () => undefined,
      event: (event) => this.#event(event),
      stepped: () => this.#leaderTracker.stepped(),
      runBatch: () => undefined,
    });
    this.#leaderTracker = new LeaderTracker(this.#driver, {
      state: { applied: core.commit, ...NOTHING_APPLIED },
      leaderChanged: () => undefined,
      becameReady: () => undefined,
    });
    this.#members = new MemberTracker(this.#driver, {
      isReadyLeader: () => false,
      changeMembers: (change, calling) => this.changeMembers(change, calling),
      changed: (configuration) => {
        this.#removal.follow(configuration);
        this.#leaderTracker.changed();
        // Members change mid-step and while the group is being created, so check after this event-loop iteration.
        clock.afterIteration(() => {
          if (!this.#driver.closed) checkMemberKind(this.#driver, { keepsState: false });
        });
      },
    });
    this.#removal = new Removal(this.#driver, () => this.#leaderTracker.changed());
    this.#calls = new GroupCalls(this.#driver, (request) => this.#admin.handle(request));
    this.#admin = new GroupAdmin(this.#driver, (to, request, options) => this.#calls.callNode(to, request, options));
    this.#watchdog = new DiskWatchdog(this.#driver);
  }

  /** Restores the log from the WAL and joins the group. Fails with GROUP_DAMAGED. */
  static open<Result, Query, QueryResult>(
    ports: Ports,
    options: RecoveryOptions,
  ): AcceptorGroup<Result, Query, QueryResult> {
    const recovered = recoverAcceptor(ports, options);
    const group = new AcceptorGroup<Result, Query, QueryResult>(ports, settingsOf(options), recovered);
    options.peers.register(options.group, {
      frame: (from, frame, isForeign) => group.#frame(from, frame, isForeign),
      connected: () => {
        if (!group.#driver.closed) group.#members.noteReplaced();
      },
      disconnected: (peer) => group.#peerLost(peer),
      foreign: () => undefined,
      removed: (asOf) => group.#removal.onExcluded(asOf),
    });
    group.#members.begin({ start: recovered.start, leaving: [] }, recovered.configurations);
    group.#housekeeping();
    group.#driver.scheduleTick();
    group.#members.noteReplaced();
    group.#driver.step({ type: "tick" });
    return group;
  }

  // ---------------------------------------------------------------- state

  get nodeId(): NodeId {
    return this.#driver.nodeId;
  }

  get leader(): NodeId | undefined {
    return this.#driver.leader;
  }

  get isLeader(): boolean {
    return false;
  }

  get isReadyLeader(): boolean {
    return false;
  }

  get term(): Term {
    return this.#driver.core.term;
  }

  /** Nothing is applied here, so this is the index up to which the log is known to be chosen. */
  get applied(): LogIndex {
    return this.#driver.core.commit;
  }

  get members(): readonly Member[] {
    return this.#members.list;
  }

  status(): GroupStatus {
    const status = this.#driver.core.status();
    const { peers, wal } = this.#driver.settings;
    const removedAsOf = this.#removal.asOf;
    return {
      ...status,
      consensus: peers.consensus,
      nodeId: this.nodeId,
      applied: this.applied,
      checkpoint: this.#driver.core.startAt(status.commit)?.index ?? status.commit,
      sessions: 0,
      pendingCommands: 0,
      pendingBytes: 0,
      diskFull: !wal.hasSpace,
      damaged: status.damaged || wal.isDamaged,
      rejections: peers.rejections,
      missing: [],
      ...(removedAsOf === undefined ? {} : { removedAsOf }),
    };
  }

  onChange(listener: () => void): () => void {
    return this.#leaderTracker.onChange(listener);
  }

  // ---------------------------------------------------------------- not supported by an acceptor

  propose(_command: Uint8Array, options: CallOptions = {}): Promise<Outcome<Result>> {
    return new Promise((resolve) => this.submit(_command, resolve, options));
  }

  /** Always `rejected`, with the leader: nothing was changed. */
  submit(_command: Uint8Array, done: (outcome: Outcome<Result>) => void, _options: CallOptions = {}): void {
    const { leader } = this;
    this.#driver.ports.clock.afterIteration(() => done({ type: "rejected", reason: "no-leader", leader }));
  }

  /** Throws GROUP_NO_LEADER, at every level. */
  read(_query: Query, _options: CallOptions & { readonly level: ReadLevel }): Promise<QueryResult> {
    return Promise.reject(this.#stateless("read"));
  }

  whenReadable(_level: ReadLevel, ready: (error: AlthingError | undefined) => void, _options: CallOptions = {}): void {
    this.#driver.ports.clock.afterIteration(() => ready(this.#stateless("read")));
  }

  queuedCommands(): readonly never[] {
    return [];
  }

  mayReadNow(): boolean {
    return false;
  }

  /** Throws GROUP_NO_LEADER. */
  query(_query: Query): QueryResult {
    throw this.#stateless("read");
  }

  /** Throws GROUP_NO_LEADER. */
  exportSnapshot(): { readonly index: LogIndex; readonly chunks: AsyncIterable<Uint8Array>; close(): void } {
    throw this.#stateless("export the state");
  }

  /** There is no state to save. */
  async checkpoint(): Promise<void> {}

  #stateless(what: string): AlthingError {
    const stateful = this.members.filter((m) => m.acceptor === undefined).map((m) => m.id);
    return new AlthingError(
      "GROUP_NO_LEADER",
      `Cannot ${what} here: node ${this.nodeId} is an acceptor and holds no state; send the request to ${stateful.length > 0 ? `node ${stateful.join(", ")}` : "another node"}`,
      { details: { nodes: stateful } },
    );
  }

  // ---------------------------------------------------------------- members and calls

  changeMembers(change: (members: readonly Member[]) => readonly Member[], options: ChangeOptions = {}): Promise<void> {
    return this.#admin.changeMembers(change, options);
  }

  transferLeader(to: NodeId, options: CallOptions = {}): Promise<void> {
    return this.#admin.transferLeader(to, options);
  }

  callLeader(request: Uint8Array, options: CallOptions = {}): Promise<Uint8Array> {
    return this.#calls.call(this.leader, request, options);
  }

  call(node: NodeId, request: Uint8Array, options: CallOptions = {}): Promise<Uint8Array> {
    return this.#calls.call(node, request, options);
  }

  onCall(handler: CallHandler): void {
    this.#calls.onCall(handler);
  }

  async close(): Promise<void> {
    this.halt();
  }

  /** As `Group.halt`. */
  halt(): void {
    this.#driver.close();
    this.#calls.close();
  }

  // ---------------------------------------------------------------- log and frames

  #housekeeping(): void {
    this.#driver.timer(HOUSEKEEPING_MS, () => {
      this.#housekeeping();
      const nowMs = this.#driver.ports.clock.monotonicMs();
      this.#watchdog.check();
      this.#calls.expire(nowMs);
      this.#members.publish(nowMs);
      this.#removal.check(nowMs);
    });
  }

  #event(event: CoreEvent): void {
    const { ports, settings, core } = this.#driver;
    observeCore(ports.observer, settings, event);
    switch (event.type) {
      case "configuration":
        return this.#members.follow(event.configuration);
      case "moved":
        return settings.wal.trim(settings.group, event.index); // its start record is durable
      case "repaired":
        return noteRepaired(this.#driver);
      case "need-snapshot":
        // The peer does not know yet that this node is an acceptor. It will try another member.
        core.step(
          { type: "snapshot-sent", peer: event.peer, index: core.commit, ok: false },
          ports.clock.monotonicMs(),
        );
        return;
      case "truncated":
      case "role":
      case "stuck":
      case "ignored":
      case "term-rejected":
        return;
    }
  }

  #frame(from: NodeId, frame: PeerFrame, isForeign: boolean): void {
    if (this.#driver.closed) return;
    switch (frame.type) {
      case "consensus":
        this.#driver.step({ type: "message", from, frame: frame.frame, isForeign });
        this.#removal.onMessage(from);
        return;
      case "call":
        return this.#calls.onRequest(from, frame);
      case "reply":
        return this.#calls.onReply(frame);
      case "not-member":
        return this.#removal.onNotMember(from, frame);
      case "member-query":
        return this.#removal.onMemberQuery(from);
      case "snapshot-offer": // acceptor/no-snapshots
        this.#driver.send(from, { type: "snapshot-progress", snapshot: frame.snapshot, offset: 0, state: "rejected" });
        return;
      case "forward":
        this.#driver.send(from, { type: "forward-rejected", reason: 0 });
        return;
      case "read":
        this.#driver.send(from, { type: "read-grant", context: frame.context, index: NO_INDEX });
        return;
      case "forward-rejected":
      case "read-grant":
      case "snapshot-chunk":
      case "snapshot-progress":
        return; // responses to frames that an acceptor never sends
    }
  }

  #peerLost(peer: NodeId): void {
    if (this.#driver.closed) return;
    this.#calls.connectionLost(peer);
    this.#driver.step({ type: "peer-lost", peer });
    this.#driver.scheduleTick();
  }
}
