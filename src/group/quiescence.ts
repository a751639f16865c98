/**
 * Makes an idle group quiescent: none of its replicas has ticks, heartbeats or timers, until one of them wakes it. A
 * node can have thousands of groups, and most of them are idle.
 * Sources  quiescence of CockroachDB's ranges; hibernation of TiKV's regions. In both, a leader lets its followers
 *          sleep once they have its whole log, and heartbeats between nodes (`connection-heartbeats.ts`) replace those
 *          of the group. Waking is safe because a replica does not mistake a late tick for a failed leader:
 *          election/pause-is-not-silence.
 * Owns     when a replica becomes quiescent, and which replica wakes which.
 * Leaves   the ticks to `driver.ts`; periodic work to `housekeeping.ts`.
 *
 * quiescence/only-delays-ticks. Quiescence changes no guarantee: it only delays the core's next tick. A quiescent
 *     leader starts no heartbeat round and renews no lease. A read that needs a round wakes it.
 * quiescence/follower-caught-up. A follower becomes quiescent only if its leader requests it, it has applied the
 *     leader's whole log, and it is connected to the leader. So either the next entry or the loss of the connection
 *     wakes it.
 * quiescence/leader-last. A leader becomes quiescent only after every reachable replica has. When a missing replica
 *     connects, the leader wakes. A node that loses leadership wakes the replicas that became quiescent at its request.
 * quiescence/wake-before-voting. A quiescent replica does not help to replace a leader that may be alive. On a vote
 *     request, it wakes itself and the leader and ignores the request. The other node will retry.
 * quiescence/postponed-is-paused. On a node with many awake groups, waking is postponed (awake/requests-never-queue).
 *     The core of a postponed replica gets no input, as in a paused process. When it wakes, it is first notified of the
 *     connections that broke meanwhile (peers/newest-process-only).
 * quiescence/stray-request. A leader that one request has woken after a long time, such as the read of a background
 *     task, becomes quiescent again after two heartbeats instead of two election timeouts.
 *
 * Example: n1 leads n2 and n3. Entry 40 is the last one, and all three have applied it.
 *   1. n1 has had no request for two election timeouts. It stops its ticks and calls n2 and n3: "quiesce at entry 40".
 *   2. n2 and n3 have entry 40 too. They stop their ticks and agree. No further message is sent for this group.
 *   3. A client writes through n2, which forwards the command to n1. n1 wakes and sends entry 41. That wakes n2 and n3.
 * Without quiescence/follower-caught-up a follower that lacks entry 40 could become quiescent, and would not learn of
 * the entry until the next write.
 */
import { EMPTY_BYTES } from "../base/bytes.ts";
import * as c from "../base/codec.ts";
import { AlthingError } from "../base/errors.ts";
import type { NodeId, Term } from "../base/ids.ts";
import { isJoint, replicas } from "../consensus/contract/configuration.ts";
import type { CoreStatus } from "../consensus/contract/core.ts";
import type { WaitingGroup } from "./awake-groups.ts";
import type { CoreDriver } from "./driver.ts";
import { ignoreOperatingError } from "./ignore-operating-error.ts";
import type { GroupCallOptions } from "./requests/group-calls.ts";

/** First byte of these requests; `membership.ts` has the others. */
const QUIESCE = 16;
const WAKE = 17;

type Request =
  | { readonly type: "quiesce"; readonly leader: NodeId; readonly term: Term; readonly last: number }
  | { readonly type: "wake" };
const requests = c.union<Request>({ quiesce: { leader: c.nodeId, term: c.term, last: c.varint }, wake: {} }, QUIESCE);

export interface QuiescencePort {
  /** True if nothing on this node is waiting for the group, and the leader has no task left. */
  isIdle(): boolean;
  readonly applied: number;
  isReadyLeader(): boolean;
  callNode(to: NodeId, request: Uint8Array, options: GroupCallOptions): Promise<Uint8Array>;
  /** True if too few voters are connected to elect a leader. */
  lacksMajority(): boolean;
  /** The replica is no longer quiescent. */
  woken(): void;
}

type State =
  | { readonly type: "awake" }
  /** The leader is waiting for its followers' responses. */
  | { readonly type: "quiescing"; readonly waiting: Set<NodeId> }
  | { readonly type: "quiescent"; readonly leader: NodeId; readonly sinceMs: number }
  /** quiescence/postponed-is-paused. */
  | { readonly type: "postponed"; readonly lost: Set<NodeId> };

/** quiescence/stray-request: what counts as a long time. */
const STRAY_ELECTIONS = 4;

const AWAKE: State = { type: "awake" };
const NO_NODES: readonly NodeId[] = [];

export class Quiescence implements WaitingGroup {
  readonly #driver: CoreDriver;
  readonly #port: QuiescencePort;
  #state: State = AWAKE;
  /** Followers that this node, as the leader, asked to become quiescent (quiescence/leader-last). */
  #requestedFollowers: readonly NodeId[] = NO_NODES;
  /** Activity until then belongs to the request that has woken the group (quiescence/stray-request). */
  #strayUntilMs = Number.NEGATIVE_INFINITY;

  constructor(driver: CoreDriver, port: QuiescencePort) {
    this.#driver = driver;
    this.#port = port;
  }

  get isAwake(): boolean {
    return this.#state.type === "awake";
  }

  get isQuiescent(): boolean {
    return this.#state.type === "quiescent" || this.#state.type === "postponed";
  }

  /** All replicas are reachable and quiescent, so they have the whole log (quiescence/leader-last). */
  get isUnanimous(): boolean {
    if (this.#state.type !== "quiescent") return false;
    const { core, nodeId: self, settings } = this.#driver;
    return replicas(core.status().configuration).every((id) => id === self || settings.peers.isConnected(id));
  }

  get isSaturated(): boolean {
    return this.#driver.settings.awake?.isSaturated === true;
  }

  /** Called once, before the first step of the core. */
  begin(): void {
    const { awake, mayPostponeWake } = this.#driver.settings;
    if (mayPostponeWake === true && this.isSaturated) this.#postpone();
    else awake?.add(this);
  }

  /** Called after the driver was closed. */
  close(): void {
    this.#driver.settings.awake?.remove(this);
  }

  // ---------------------------------------------------------------- the leader

  /** Called by housekeeping. A leader that has been idle for a while requests that its followers become quiescent. */
  quiesceIfIdle(nowMs: number): void {
    const { core, ports, settings } = this.#driver;
    const { electionMs, heartbeatMs } = settings.timings;
    if (!this.isAwake || settings.awake === undefined || !this.#driver.isLeader) return;
    const isStray = this.#driver.lastActivityMs < this.#strayUntilMs; // quiescence/stray-request
    const idleMs = 2 * (this.isSaturated || isStray ? heartbeatMs : electionMs);
    if (nowMs - this.#driver.lastActivityMs < idleMs || !this.#port.isReadyLeader() || !this.#port.isIdle()) return;
    const status = core.status();
    const others = this.#followersToRequest(status);
    if (others === undefined) return;
    this.#requestedFollowers = others;
    const waiting = new Set(others);
    this.#state = { type: "quiescing", waiting };
    this.#driver.quiesce();
    const { nodeId: leader } = this.#driver;
    const request = requests.encode({ type: "quiesce", leader, term: core.term, last: status.last });
    const deadlineMs = nowMs + electionMs / 2 + this.#driver.slackMs;
    const options: GroupCallOptions = { control: true, deadlineMs, signal: undefined };
    for (const id of others) {
      this.#port.callNode(id, request, options).then(
        () => this.#acknowledged(waiting, id),
        () => {
          if (this.#isWaitingFor(waiting)) this.wake("a replica has work to do");
        },
      );
    }
    if (others.length === 0) ports.clock.afterIteration(() => this.#acknowledged(waiting, this.#driver.nodeId));
  }

  /** The reachable followers. Undefined: one lacks entries, or too many voters are unreachable to quiesce. */
  #followersToRequest(status: CoreStatus): readonly NodeId[] | undefined {
    const { nodeId: self, settings } = this.#driver;
    const { configuration, configurationIndex, commit, last } = status;
    if (!this.#isUpToDate(status) || configurationIndex > commit || isJoint(configuration)) return undefined;
    const others: NodeId[] = [];
    let unreachable = 0;
    for (const { id, role, promote, incarnation } of configuration.members) {
      if (role === "learner" && promote) return undefined;
      if (id === self) continue;
      if (!settings.peers.isConnected(id)) {
        if (role === "voter") unreachable++;
        continue;
      }
      const match = status.peers.find((p) => p.peer === id)?.match;
      if (match !== last || settings.peers.incarnationOf(id) !== incarnation) return undefined;
      others.push(id);
    }
    const voters = configuration.members.filter((m) => m.role === "voter").length;
    return 2 * unreachable < voters ? others : undefined;
  }

  #isWaitingFor(waiting: Set<NodeId>): boolean {
    return this.#state.type === "quiescing" && this.#state.waiting === waiting;
  }

  #acknowledged(waiting: Set<NodeId>, id: NodeId): void {
    if (!this.#isWaitingFor(waiting)) return;
    waiting.delete(id);
    if (waiting.size > 0) return;
    this.#becomeQuiescent(this.#driver.nodeId);
  }

  /** quiescence/leader-last: called when the leader has changed. */
  leaderChanged(): void {
    const requested = this.#requestedFollowers;
    this.#requestedFollowers = NO_NODES;
    if (this.#driver.isLeader) return;
    for (const id of requested) this.#wakeNode(id);
  }

  // ---------------------------------------------------------------- the followers

  /** Undefined: the request is not about quiescence. */
  handleCall(request: Uint8Array): Promise<Uint8Array> | undefined {
    if (request[0] !== QUIESCE && request[0] !== WAKE) return undefined;
    return this.#handle(request);
  }

  async #handle(bytes: Uint8Array): Promise<Uint8Array> {
    const request = requests.decode(bytes);
    if (request.type === "wake") {
      this.wake("another replica is awake");
      return EMPTY_BYTES;
    }
    const { leader, term: requested, last } = request;
    this.wakeIfPostponed("a message");
    if (!this.#mayQuiesce(leader, requested, last))
      throw new AlthingError(
        "NOT_LEADER",
        "Cannot become quiescent: this replica has work or lacks entries; it stays awake",
      );
    if (this.isAwake) this.#driver.quiesce();
    this.#becomeQuiescent(leader);
    return EMPTY_BYTES;
  }

  /** quiescence/follower-caught-up. */
  #mayQuiesce(leader: NodeId, requested: Term, last: number): boolean {
    const { core, settings } = this.#driver;
    if (this.#driver.closed || settings.awake === undefined) return false;
    if (core.leader !== leader || core.term !== requested || this.#driver.isLeader) return false;
    const status = core.status();
    return (
      this.#isUpToDate(status) && status.last === last && settings.peers.isConnected(leader) && this.#port.isIdle()
    );
  }

  #isUpToDate({ commit, last, damaged }: CoreStatus): boolean {
    return commit === last && this.#port.applied === commit && !damaged;
  }

  #becomeQuiescent(leader: NodeId): void {
    const { ports, settings } = this.#driver;
    if (this.#state.type === "quiescent") return;
    this.#state = { type: "quiescent", leader, sinceMs: ports.clock.monotonicMs() };
    settings.awake?.remove(this);
    ports.observer.observe({ type: "group-quiesced", group: settings.group, leader });
  }

  // ---------------------------------------------------------------- waking

  /**
   * Called before the core receives a message. Returns false if the message must be dropped
   * (quiescence/wake-before-voting). A quiescent leader may still receive responses to earlier messages, and these need
   * not wake it. It does wake for a message that needs a response, such as a vote request: `mustWake` of `driver.ts`.
   */
  beforeMessage(from: NodeId): boolean {
    this.wakeIfPostponed("a message");
    const state = this.#state;
    if (state.type !== "quiescent" || state.leader === this.#driver.nodeId) return true;
    this.wake("a message");
    if (from === state.leader) return true;
    if (!this.#driver.settings.peers.isConnected(state.leader)) return true;
    this.#wakeNode(state.leader);
    return false;
  }

  /** A connection to the peer opened or broke. If the replica is then awake, the caller notifies the core. */
  connectionChanged(peer: NodeId, change: "made" | "broke"): void {
    const state = this.#state;
    if (state.type === "awake") return;
    const lost = change === "broke" ? [peer] : [];
    if (state.type === "postponed") return this.#postpone([...state.lost, ...lost]);
    const { core, nodeId: self } = this.#driver;
    const leads = state.type === "quiescing" || state.leader === self;
    const concerns = leads ? replicas(core.status().configuration).includes(peer) : state.leader === peer;
    if (!concerns) return;
    if (state.type === "quiescent" && this.isSaturated) this.#postpone(lost);
    else this.wake("a connection changed");
  }

  #postpone(lost: readonly NodeId[] = NO_NODES): void {
    this.#state = { type: "postponed", lost: new Set(lost) };
    this.#driver.quiesce();
    this.#driver.settings.awake?.enqueue(this);
  }

  /**
   * Without a majority the replica would stay awake uselessly, so it waits for the next connection. The exception is a
   * replica that should leave this node: it must query the other holders (`members/removal.ts`).
   */
  admit(): void {
    const { holders, nodeId: self } = this.#driver.settings;
    if (!this.#port.lacksMajority() || holders?.().includes(self) === false) this.wake("admitted from the queue");
  }

  /** `admit` may decide differently now. */
  holdersChanged(): void {
    if (this.#state.type === "postponed" && !this.#driver.closed) this.#driver.settings.awake?.enqueue(this);
  }

  /** The core has an input other than a message or a tick, or must send or persist something. */
  wakeForWork(): void {
    const state = this.#state;
    const { electionMs, heartbeatMs } = this.#driver.settings.timings;
    const nowMs = this.#driver.ports.clock.monotonicMs();
    if (state.type === "quiescent" && nowMs - state.sinceMs > STRAY_ELECTIONS * electionMs)
      this.#strayUntilMs = nowMs + heartbeatMs;
    this.wake("something to do");
  }

  wakeIfPostponed(why: string): void {
    if (this.#state.type === "postponed") this.wake(why);
  }

  /** Calls from this quiescent node get no response: its leader may have lost leadership. */
  callsStalled(): void {
    this.wakeIfPostponed("calls wait");
    const state = this.#state;
    if (state.type !== "quiescent") return;
    if (state.leader !== this.#driver.nodeId) this.#wakeNode(state.leader);
    this.wake("calls wait");
  }

  wake(why: string): void {
    const state = this.#state;
    if (state.type === "awake" || this.#driver.closed) return;
    const { ports, settings } = this.#driver;
    if (this.isQuiescent) ports.observer.observe({ type: "group-woken", group: settings.group, why });
    this.#state = AWAKE;
    settings.awake?.add(this);
    this.#driver.unquiesce();
    // quiescence/postponed-is-paused
    if (state.type === "postponed") for (const peer of state.lost) this.#driver.step({ type: "peer-lost", peer });
    this.#port.woken();
  }

  #wakeNode(id: NodeId): void {
    const deadlineMs = this.#driver.ports.clock.monotonicMs() + this.#driver.settings.timings.electionMs;
    const request = requests.encode({ type: "wake" });
    // That node also wakes when its connection breaks.
    this.#port.callNode(id, request, { control: true, deadlineMs, signal: undefined }).catch(ignoreOperatingError);
  }
}
