/**
 * A replicated group on one node, as the layers above use it (`handle.ts`). This file creates the group's components
 * and wires them together.
 * Owns    routing notifications between components; startup and shutdown order.
 * Leaves  everything else to the components: `README.md` lists them and traces a command through them.
 *
 * group/disk-failure-stops. A disk failure stops the node. A full disk stops at most writes: a leader rejects new ones
 *     unless the others have space (`space-guard.ts`), and those in progress wait for space.
 */
import { type AlthingError, hasCode } from "../base/errors.ts";
import type { LogIndex, NodeId, Term } from "../base/ids.ts";
import { type Configuration, isAcceptor, type Member } from "../consensus/contract/configuration.ts";
import type { CoreEvent } from "../consensus/contract/core.ts";
import type { Ports } from "../ports/ports.ts";
import { Applier } from "./applier.ts";
import { observeCore } from "./core-events.ts";
import { DiskWatchdog } from "./disk-watchdog.ts";
import { CoreDriver } from "./driver.ts";
import { EntryBuilder } from "./entry-builder.ts";
import { removedError } from "./group-errors.ts";
import { type GroupOptions, type GroupSettings, settingsOf } from "./group-options.ts";
import type {
  Caller,
  CallOptions,
  ChangeOptions,
  GroupHandle,
  GroupStatus,
  QueuedCommand,
  ReadWait,
  TermConfirmation,
} from "./handle.ts";
import { Housekeeping } from "./housekeeping.ts";
import { LeaderTracker } from "./leader-tracker.ts";
import { noteRepaired } from "./lost-entries.ts";
import { Abstention } from "./members/abstention.ts";
import { GroupAdmin } from "./members/group-admin.ts";
import { MajorityCheck, noMajorityError } from "./members/majority.ts";
import { checkMemberKind } from "./members/member-kind.ts";
import { MemberTracker } from "./members/member-tracker.ts";
import { Removal } from "./members/removal.ts";
import type { Outcome, ReadLevel } from "./outcome.ts";
import type { PeerFrame } from "./peers/frames.ts";
import { Quiescence } from "./quiescence.ts";
import { type RecoveredGroup, recoverGroup } from "./recovery.ts";
import type { GroupReplica } from "./replica.ts";
import { type CallHandler, GroupCalls } from "./requests/group-calls.ts";
import { Proposer, proposerLimits } from "./requests/proposer.ts";
import { Reads } from "./requests/reads.ts";
import { Checkpoints } from "./snapshots/checkpoints.ts";
import { Snapshots } from "./snapshots/snapshots.ts";
import { pausedError, SpaceGuard } from "./space-guard.ts";

export class Group<Result, Query, QueryResult> implements GroupHandle<Result, Query, QueryResult> {
  readonly #driver: CoreDriver;
  readonly #replica: GroupReplica<Result, Query, QueryResult>;
  readonly #applier: Applier;
  readonly #proposer: Proposer<Result>;
  readonly #entries: EntryBuilder;
  readonly #reads: Reads;
  readonly #checkpoints: Checkpoints;
  readonly #snapshots: Snapshots<Result>;
  readonly #leaderTracker: LeaderTracker;
  readonly #members: MemberTracker;
  readonly #removal: Removal;
  readonly #majority: MajorityCheck;
  readonly #admin: GroupAdmin;
  readonly #calls: GroupCalls;
  readonly #quiescence: Quiescence;
  readonly #housekeeping: Housekeeping;
  readonly #watchdog: DiskWatchdog;
  readonly #space: SpaceGuard;
  readonly #abstention: Abstention;
  /** entry-builder/paced: local commands wait for the entry in flight. */
  #isPaced = false;

  private constructor(ports: Ports, settings: GroupSettings, recovered: RecoveredGroup<Result, Query, QueryResult>) {
    const { replica } = recovered;
    const { clock } = ports;
    this.#replica = replica;
    this.#driver = new CoreDriver(ports, settings, recovered.core, {
      committed: (entries) => this.#applier.add(entries),
      granted: (context, index) => this.#reads.coreGranted(context, index),
      event: (event) => this.#event(event),
      stepped: () => this.#stepped(),
      runBatch: (nowMs) => this.#runBatch(nowMs),
      batchEnded: () => this.#entries.batchEnded(),
      mustWake: () => this.#quiescence.wakeForWork(),
      lacksMajority: () => this.#majority.isLacking,
    });
    this.#applier = new Applier({
      clock,
      replica,
      applied: (entry) => this.#checkpoints.entryApplied(entry),
      advanced: () => this.#advanced(),
      failed: (error) => this.#driver.failed(error),
      isClosed: () => this.#driver.closed,
    });
    this.#leaderTracker = new LeaderTracker(this.#driver, {
      state: this.#applier,
      leaderChanged: () => this.#leaderChanged(),
      becameReady: () => this.#becameReady(),
    });
    this.#proposer = new Proposer(
      proposerLimits(settings.limits),
      { send: (part) => this.#entries.route(part) },
      () => 1 + ports.random.below(0x1_0000_0000_0000),
    );
    this.#reads = new Reads(this.#driver, this.#applier, this.#proposer);
    this.#entries = new EntryBuilder(this.#driver, {
      mayPropose: () => !this.#members.isUnbound && this.#driver.core.acceptsProposals,
      resend: () => this.#proposer.resend(),
    });
    this.#checkpoints = new Checkpoints(this.#driver, recovered, {
      state: this.#applier,
      encodeMeta: (start, retained) => replica.encodeMeta(start, this.#members.leaving(start.configuration), retained),
      trimmable: (target) => this.#snapshots.trimmable(target),
      hasNoLaggards: () => this.#driver.settings.peers.isAlone || this.#quiescence.isUnanimous,
      spaceChanged: () => this.#leaderTracker.changed(),
    });
    this.#members = new MemberTracker(this.#driver, {
      isReadyLeader: () => this.isReadyLeader,
      changeMembers: (change, calling) => this.changeMembers(change, calling),
      changed: (configuration) => this.#membersChanged(configuration),
    });
    this.#removal = new Removal(this.#driver, () => this.#removalChanged());
    this.#majority = new MajorityCheck(this.#driver, () => this.#majorityChanged());
    this.#snapshots = new Snapshots(this.#driver, {
      replica,
      applier: this.#applier,
      checkpoints: this.#checkpoints,
      members: this.#members,
      reads: this.#reads,
      proposer: this.#proposer,
    });
    this.#calls = new GroupCalls(
      this.#driver,
      (request) =>
        this.#quiescence.handleCall(request) ?? this.#abstention.handleCall(request) ?? this.#admin.handle(request),
    );
    this.#admin = new GroupAdmin(this.#driver, (to, request, options) => this.#calls.callNode(to, request, options));
    this.#quiescence = this.#createQuiescence();
    this.#abstention = new Abstention(this.#driver, {
      reads: this.#reads,
      callNode: (to, request, options) => this.#calls.callNode(to, request, options),
    });
    this.#watchdog = new DiskWatchdog(this.#driver);
    this.#space = new SpaceGuard(this.#driver, () => this.#pauseChanged());
    this.#housekeeping = new Housekeeping(this.#driver, {
      proposer: this.#proposer,
      reads: this.#reads,
      calls: this.#calls,
      members: this.#members,
      removal: this.#removal,
      majority: this.#majority,
      checkpoints: this.#checkpoints,
      snapshots: this.#snapshots,
      quiescence: this.#quiescence,
      watchdog: this.#watchdog,
      space: this.#space,
      abstention: this.#abstention,
    });
    replica.listen({
      sessionOpened: (nonce, session) => this.#proposer.sessionOpened(nonce, session),
      executed: (session, sequence, index, result) =>
        this.#proposer.executed(session, sequence, index, result, clock.monotonicMs()),
      outOfSequence: (session) => this.#proposer.outOfSequence(session),
      noSession: (session) => this.#proposer.noSession(session),
    });
  }

  /** Restores the checkpoint and the log, and joins the group. Fails as `recoverGroup` does. */
  static async open<Result, Query, QueryResult>(
    ports: Ports,
    options: GroupOptions<Result, Query, QueryResult>,
  ): Promise<Group<Result, Query, QueryResult>> {
    const recovered = await recoverGroup(ports, options);
    const group = new Group(ports, settingsOf(options), recovered);
    group.#begin(options, recovered);
    return group;
  }

  #createQuiescence(): Quiescence {
    const applier = this.#applier;
    return new Quiescence(this.#driver, {
      isIdle: () => this.#isIdle(),
      get applied() {
        return applier.applied;
      },
      isReadyLeader: () => this.isReadyLeader,
      callNode: (to, request, options) => this.#calls.callNode(to, request, options),
      lacksMajority: () => this.#majority.isLacking,
      woken: () => this.#housekeeping.schedule(),
    });
  }

  #begin(
    { peers, group }: GroupOptions<Result, Query, QueryResult>,
    { head, configurations }: RecoveredGroup<Result, Query, QueryResult>,
  ): void {
    peers.register(group, {
      frame: (from, frame, isForeign) => this.#frame(from, frame, isForeign),
      connected: (peer) => this.#peerConnected(peer),
      disconnected: (peer) => this.#peerLost(peer),
      foreign: (peer, actual) => this.#members.noteForeign(peer, actual),
      removed: (asOf) => this.#removal.onExcluded(asOf),
    });
    this.#members.begin(head, configurations);
    this.#quiescence.begin();
    if (!this.#quiescence.isAwake) return;
    this.#housekeeping.schedule();
    this.#driver.scheduleTick();
    this.#members.noteReplaced();
    this.#driver.step({ type: "tick" });
  }

  // ---------------------------------------------------------------- state

  get nodeId(): NodeId {
    return this.#driver.nodeId;
  }

  get leader(): NodeId | undefined {
    return this.#driver.leader;
  }

  get isLeader(): boolean {
    return this.#driver.isLeader;
  }

  get isReadyLeader(): boolean {
    return this.#leaderTracker.isReady;
  }

  get term(): Term {
    return this.#driver.core.term;
  }

  get applied(): LogIndex {
    return this.#replica.applied;
  }

  get members(): readonly Member[] {
    return this.#members.list;
  }

  /** True while acknowledged entries are missing here. `status().damaged` also counts other groups' records. */
  get hasLostEntries(): boolean {
    return this.#driver.core.status().damaged;
  }

  /** abstention/until-caught-up */
  get abstains(): boolean {
    return this.#abstention.isActive;
  }

  /** True if the leader rests, and no local caller is waiting. */
  get isResting(): boolean {
    const { core, ports } = this.#driver;
    return ports.clock.monotonicMs() < (core.restsUntilMs ?? 0) && !this.#housekeeping.hasWaitingCalls;
  }

  get isPaused(): boolean {
    return this.#space.isPaused;
  }

  /** As `SpaceGuard.isSpared`. Such a replica should not become the leader. */
  get isSpared(): boolean {
    return this.#space.isSpared;
  }

  hasSpaceWithout(node: NodeId): boolean {
    return this.#space.hasSpaceWithout(node);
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
      checkpoint: this.#checkpoints.last,
      sessions: this.#replica.sessions.size,
      pendingCommands: this.#proposer.pendingCommands,
      pendingBytes: this.#proposer.pendingBytes,
      diskFull: this.#checkpoints.space.isFull,
      damaged: status.damaged || wal.isDamaged,
      rejections: [...peers.rejections, ...this.#members.bootstrapWaits()],
      missing: this.#majority.missing,
      ...(removedAsOf === undefined ? {} : { removedAsOf }),
    };
  }

  onChange(listener: () => void): () => void {
    return this.#leaderTracker.onChange(listener);
  }

  /** A caller needs the group, so it skips the wake-up queue (awake/requests-never-queue). */
  hurry(): void {
    this.#quiescence.wakeIfPostponed("it is needed");
  }

  /** The `holders` setting may now name other nodes. A group that skipped its wake-up is queued again. */
  holdersChanged(): void {
    this.#quiescence.holdersChanged();
  }

  // ---------------------------------------------------------------- writes

  propose(command: Uint8Array, options: CallOptions = {}): Promise<Outcome<Result>> {
    return new Promise((resolve) => this.submit(command, resolve, options));
  }

  submit(command: Uint8Array, done: (outcome: Outcome<Result>) => void, options: CallOptions = {}): void {
    const { ports, settings, closed } = this.#driver;
    const deadlineMs = ports.clock.monotonicMs() + (options.timeoutMs ?? settings.timings.callTimeoutMs);
    // Only for local commands. Forwarded ones are accepted until the layer above raises a cluster-wide alarm.
    const acceptedBytes = this.#proposer.pendingBytes + command.length;
    const full = !closed && options.urgent !== true && this.isLeader && !this.#admits(acceptedBytes);
    const cause = this.#unavailable("write");
    const reason =
      cause !== undefined
        ? "no-leader"
        : full
          ? "disk-full"
          : this.#proposer.submit(command, done, { signal: options.signal, deadlineMs });
    if (reason === undefined) {
      this.#driver.scheduleBatch();
      return;
    }
    const { leader } = this;
    ports.clock.afterIteration(() =>
      done({ type: "rejected", reason, leader, ...(cause === undefined ? {} : { cause }) }),
    );
  }

  /**
   * A leader that is almost full lets a write use a part of its reserve (space-guard/full-counts-as-down). If it
   * rejected such writes, it would never become full, and so would stay the leader.
   */
  #admits(bytes: number): boolean {
    const { space } = this.#checkpoints;
    if (space.hasSpaceFor(bytes)) return true;
    const fits = space.isFull || space.hasSpaceFor(bytes - this.#driver.settings.limits.diskReserveBytes / 4);
    return (fits && this.hasSpaceWithout(this.nodeId)) || space.admits(bytes);
  }

  /** The reason why no leader can respond now: this node was removed, is paused, or cannot reach a majority. */
  #unavailable(action: string): AlthingError | undefined {
    if (this.#removal.asOf !== undefined) return removedError(action);
    if (this.#driver.closed) return undefined; // the majority is no longer tracked, and the call fails as closed
    if (this.isPaused) return pausedError(action, this.nodeId);
    const { missing } = this.#majority;
    return missing.length === 0 ? undefined : noMajorityError(action, missing);
  }

  // ---------------------------------------------------------------- reads

  query(query: Query): QueryResult {
    return this.#replica.machine.query(query);
  }

  read(query: Query, options: CallOptions & { readonly level: ReadLevel }): Promise<QueryResult> {
    return new Promise((resolve, reject) => {
      const ready = (error: AlthingError | undefined): void => {
        if (error !== undefined) reject(error);
        else resolve(this.query(query));
      };
      this.whenReadable(options.level, ready, options);
    });
  }

  whenReadable(level: ReadLevel, ready: (error: AlthingError | undefined) => void, options: ReadWait = {}): void {
    const unavailable = level === "stale" ? undefined : this.#unavailable("read");
    if (unavailable === undefined) this.#reads.whenReadable(level, ready, options);
    else this.#driver.ports.clock.afterIteration(() => ready(unavailable));
  }

  queuedCommands(after: number): Iterable<QueuedCommand> {
    return this.#applier.queuedCommands(after);
  }

  mayReadNow(): boolean {
    return this.#unavailable("read") === undefined && this.#reads.mayReadNow();
  }

  leadsWith({ from, isForeign }: Caller, term: number): boolean {
    return !isForeign && !this.#driver.closed && this.#driver.core.leadsWith?.(from, term) === true;
  }

  isConfirmedBy({ from, term }: TermConfirmation): boolean {
    const { peers, group } = this.#driver.settings;
    const incarnation = peers.incarnationOf(from);
    if (incarnation === undefined || !this.#reads.isApplied) return false;
    return this.leadsWith({ from, isForeign: peers.isForeign(group, from, incarnation) }, term);
  }

  // ---------------------------------------------------------------- members, calls, snapshots

  changeMembers(change: (members: readonly Member[]) => readonly Member[], options: ChangeOptions = {}): Promise<void> {
    const unavailable = this.#unavailable("change the members");
    if (unavailable !== undefined) return Promise.reject(unavailable);
    this.#driver.scheduleBatch(); // the batch schedules the round that expires calls
    return this.#admin.changeMembers(change, options);
  }

  transferLeader(to: NodeId, options: CallOptions = {}): Promise<void> {
    const unavailable = this.#unavailable("move the leadership");
    if (unavailable !== undefined) return Promise.reject(unavailable);
    this.#driver.scheduleBatch();
    return this.#admin.transferLeader(to, options);
  }

  /** Unlike `transferLeader`, it begins synchronously, is not retried, and never reaches another leader. */
  async transferOwnLeadership(to: NodeId): Promise<void> {
    const unavailable = this.#unavailable("move the leadership");
    if (unavailable !== undefined) throw unavailable;
    await this.#admin.transfer(to);
  }

  callLeader(request: Uint8Array, options: CallOptions = {}): Promise<Uint8Array> {
    const unavailable = this.#unavailable("call the leader");
    if (unavailable !== undefined) return Promise.reject(unavailable);
    this.#driver.scheduleBatch();
    return this.#calls.call(this.leader, request, options);
  }

  call(node: NodeId, request: Uint8Array, options: CallOptions = {}): Promise<Uint8Array> {
    this.#driver.scheduleBatch();
    return this.#calls.call(node, request, options);
  }

  onCall(handler: CallHandler): void {
    this.#calls.onCall(handler);
  }

  exportSnapshot(): { readonly index: LogIndex; readonly chunks: AsyncIterable<Uint8Array>; close(): void } {
    const snapshot = this.#replica.machine.snapshot();
    return { index: this.applied, chunks: snapshot.chunks(), close: () => snapshot.close() };
  }

  checkpoint(): Promise<void> {
    return this.#checkpoints.write();
  }

  // ---------------------------------------------------------------- closing

  /**
   * Transfers the leadership, if this node has it, to the most up-to-date voter. False: it was not attempted. Without
   * `wakes`, a saturated node skips a quiescent group.
   */
  async handOver({ except, wakes = false }: { except?: readonly NodeId[]; wakes?: boolean } = {}): Promise<boolean> {
    if (wakes) this.#quiescence.wake("it is needed");
    const isSkipped = this.#quiescence.isQuiescent && this.#quiescence.isSaturated; // as in `close`
    return this.isLeader && !this.#driver.closed && !isSkipped && (await this.#admin.handOver(except));
  }

  /** `isNodeClosing`: closing the connections will notify the other replicas, so a saturated node wakes none. */
  async close({ isNodeClosing = false }: { readonly isNodeClosing?: boolean } = {}): Promise<void> {
    if (!this.#driver.closed) await this.#prepareClose(isNodeClosing);
    this.halt();
    await this.#snapshots.close();
    await this.#checkpoints.idle();
  }

  async #prepareClose(isNodeClosing: boolean): Promise<void> {
    const skipsWake = isNodeClosing && this.#quiescence.isQuiescent && this.#quiescence.isSaturated;
    if (!skipsWake) this.#quiescence.wake("it is closed here");
    if (!skipsWake && this.isLeader) await this.#admin.handOver();
    if (this.#driver.closed) return;
    await this.checkpoint().catch((error: unknown) => {
      // group/disk-failure-stops: the node may continue without this group
      if (hasCode(error, "DISK_FAILED")) this.#driver.failed(error);
    }); // other errors are harmless: the next start replays more of the log
  }

  /** Stops the replica, and fails its pending and later requests. Needs no disk and no peer. `close` must follow. */
  halt(): void {
    if (this.#driver.closed) return;
    this.#driver.close();
    this.#quiescence.close();
    this.#proposer.close();
    this.#reads.close();
    this.#calls.close();
  }

  // ---------------------------------------------------------------- the end of an iteration

  #runBatch(nowMs: number): void {
    const hasUnsent = this.#proposer.hasUnsent && this.leader !== undefined;
    this.#isPaced = hasUnsent && this.#entries.mustWait(this.#proposer.pendingBytes, nowMs);
    if (hasUnsent && !this.#isPaced) this.#proposer.flush(nowMs);
    if (!this.#entries.isEmpty) this.#entries.proposeAll();
    this.#reads.sendAll();
    this.#applier.applySome();
    this.#reads.releaseSession();
    this.#housekeeping.schedule();
  }

  /** True if no local caller is waiting for the group, and the membership needs no change. */
  #isIdle(): boolean {
    if (this.#housekeeping.hasWaitingCalls || this.#applier.isBehind || this.isPaused || this.abstains) return false;
    if (!this.#entries.isEmpty || !this.#snapshots.isIdle) return false;
    return this.#removal.asOf === undefined && !this.#members.isUnbound && this.#members.isPublished;
  }

  // ---------------------------------------------------------------- events

  #stepped(): void {
    this.#entries.stepped();
    if (this.#isPaced && !this.#entries.mustWait(0, this.#driver.steppedMs)) this.#driver.scheduleBatch();
    this.#leaderTracker.stepped();
  }

  #advanced(): void {
    this.#reads.advanced();
    this.#leaderTracker.checkReady();
    const hasMore = this.#applier.isBehind && !this.#applier.isMidEntry;
    if (hasMore || this.#proposer.hasUnsent) this.#driver.scheduleBatch();
  }

  #leaderChanged(): void {
    this.#proposer.resend();
    this.#reads.retry();
    this.#quiescence.leaderChanged();
    if (this.isLeader) return;
    this.#snapshots.leadershipLost();
    this.#entries.rejectAll();
  }

  #becameReady(): void {
    if (!this.#members.isUnbound) return;
    const { clock } = this.#driver.ports;
    // members/bind-before-commands: before the first command
    clock.afterIteration(() => {
      if (!this.#driver.closed) this.#members.reconcile();
    });
  }

  #membersChanged(configuration: Configuration): void {
    this.#removal.follow(configuration);
    this.#leaderTracker.changed();
    if (isAcceptor(configuration, this.nodeId)) {
      this.#driver.ports.clock.afterIteration(() => {
        if (!this.#driver.closed) checkMemberKind(this.#driver, { keepsState: true });
      });
    }
    if (!this.#entries.isEmpty) this.#driver.scheduleBatch();
  }

  /** A removed node fails all pending requests: it would never learn their results (proposer/sent-means-unknown). */
  #removalChanged(): void {
    if (this.#removal.asOf !== undefined) {
      this.#proposer.expire(Number.POSITIVE_INFINITY);
      this.#reads.rejectAll(removedError("read"));
    }
    this.#leaderTracker.changed();
  }

  #majorityChanged(): void {
    const { missing } = this.#majority;
    if (missing.length > 0) {
      this.#proposer.majorityLost(missing, noMajorityError("write", missing));
      this.#reads.rejectAll(noMajorityError("read", missing));
    }
    this.#leaderTracker.changed();
  }

  #pauseChanged(): void {
    this.#watchdog.setPaused(this.isPaused);
    if (this.isPaused) {
      this.#proposer.expire(Number.POSITIVE_INFINITY);
      this.#reads.rejectAll(pausedError("read", this.nodeId));
    }
    this.#leaderTracker.changed();
  }

  #event(event: CoreEvent): void {
    const { ports, settings, core } = this.#driver;
    observeCore(ports.observer, settings, event);
    switch (event.type) {
      case "configuration":
        this.#members.follow(event.configuration);
        return;
      case "truncated":
        // The entry with the active configuration may have been truncated.
        this.#members.follow(core.status().configuration);
        return;
      case "need-snapshot":
        this.#snapshots.send(event.peer);
        return;
      case "repaired":
        noteRepaired(this.#driver);
        this.#checkpoints.repaired(event.upTo);
        return;
      case "role":
      case "stuck":
      case "ignored":
      case "term-rejected":
      case "moved":
        return;
    }
  }

  #frame(from: NodeId, frame: PeerFrame, isForeign: boolean): void {
    if (this.#driver.closed) return;
    if (isForeign) this.#members.noteForeign(from, this.#driver.settings.peers.incarnationOf(from));
    switch (frame.type) {
      case "consensus":
        if (!this.#quiescence.isAwake && !this.#quiescence.beforeMessage(from)) return;
        if (!this.isPaused) this.#driver.step({ type: "message", from, frame: frame.frame, isForeign });
        this.#removal.onMessage(from);
        return;
      case "forward":
        this.#entries.forwarded(from, frame.part);
        return;
      case "forward-rejected":
        // The next housekeeping round resends them. An immediate resend could be rejected in an endless loop.
        this.#proposer.resend();
        return;
      case "read":
        this.#reads.onReadRequest(from, frame.context);
        return;
      case "read-grant":
        this.#reads.granted(frame.context, frame.index === 0 ? undefined : frame.index);
        return;
      case "call":
        this.#calls.onRequest(from, frame, isForeign);
        return;
      case "reply":
        this.#calls.onReply(frame);
        return;
      case "snapshot-offer":
      case "snapshot-chunk":
      case "snapshot-progress":
        if (!this.isPaused || frame.type === "snapshot-progress") this.#snapshots.handle(from, frame);
        return;
      case "not-member":
        this.#removal.onNotMember(from, frame);
        return;
      case "member-query":
        this.#removal.onMemberQuery(from);
        return;
    }
  }

  #peerConnected(peer: NodeId): void {
    if (this.#driver.closed) return;
    this.#members.noteReplaced();
    if (peer === this.leader) {
      this.#proposer.resend(); // frames on the old connection are lost
      this.#reads.retry();
    }
    this.#quiescence.connectionChanged(peer, "made");
    if (this.#quiescence.isAwake) this.#driver.scheduleBatch();
  }

  #peerLost(peer: NodeId): void {
    if (this.#driver.closed) return;
    this.#calls.connectionLost(peer);
    this.#quiescence.connectionChanged(peer, "broke");
    if (!this.#quiescence.isAwake) return; // this group does not need that connection now
    this.#driver.step({ type: "peer-lost", peer });
    this.#driver.scheduleTick();
  }
}
