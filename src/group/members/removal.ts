/**
 * Detects whether this node was removed from the group. A removed member seldom sees the entry that removes it, because
 * the leader stops sending to it. It would then start elections forever. So a node that receives consensus messages
 * from a non-member responds that the sender was removed.
 * Owns    notifying other nodes of their removal; deciding whether to trust such a notification; stopping the ticks of
 *         a removed node that still considers itself a voter, so that it starts no election. (A non-voter starts none
 *         anyway and keeps ticking: in Paxos it may still have to notify the new voters of the change.)
 *
 * A removed node keeps listening, and rejoins if a later configuration contains it again. (An etcd member exits when it
 * is removed. Here the data directory may be added again, and an embedding application must not be stopped.)
 * The removal from a cluster is final, because its ids are never reused (peers/removed-stay-out).
 *
 * removal/only-when-committed. A node sends "you were removed" only if its active configuration is committed and not
 *     joint, and includes the commit index as of which this holds.
 * removal/receiver-checks-log. The receiver trusts this unless its own log goes further. If its log lacks the entry at
 *     that index, nothing in the log can make it a member, and no majority would elect it with such a log (Ongaro &
 *     Ousterhout 2014, section 5.4.1), so it is not needed as a candidate.
 * removal/prompt-notice. Members notify a node that was just removed as soon as removal/only-when-committed allows.
 *     Otherwise it would first time out on its leader and request votes, and its clients would wait that long before
 *     failing over to another node.
 *
 * Example: n3 is offline while entry 50 removes it. n3's log ends at 40.
 *   1. n3 returns, receives nothing from a leader, and requests a pre-vote from n1.
 *   2. n1 does not list n3 as a member and responds "not a member as of index 50".
 *   3. n3's log does not reach 50, so n3 trusts it: it stops its ticks, and calls on n3 fail immediately.
 */
import type { LogIndex, NodeId, Term } from "../../base/ids.ts";
import { Rotation } from "../../base/rotation.ts";
import { type Configuration, isJoint, isVoter, replicas } from "../../consensus/contract/configuration.ts";
import type { CoreStatus } from "../../consensus/contract/core.ts";
import { LEARNERS_PER_HEARTBEAT, learnerTurnMs } from "../../consensus/contract/learners.ts";
import type { CoreDriver } from "../driver.ts";
import { isPlausible } from "../log-point-check.ts";
import type { PeerFrame } from "../peers/frames.ts";

const QUERY_EVERY_MS = 1_000;

export class Removal {
  readonly #driver: CoreDriver;
  /** Called when this node learns that it is no longer a member, or is one again. */
  readonly #changed: () => void;
  /** Members of either half of the active configuration. */
  #memberIds: ReadonlySet<NodeId> = new Set();
  /** removal/prompt-notice. */
  readonly #removed = new Set<NodeId>();
  /** The index as of which this node was removed. Set only while it knows of its removal. */
  #asOf: LogIndex | undefined;
  /** True if a consensus message has arrived since the last check. */
  #hasReceived = false;
  #isFinal = false;
  #idleSinceMs: number;
  #queryAtMs = 0;
  /** How much longer than a voter this node may have to wait for a heartbeat (learners/heartbeats-in-turn). */
  #turnMs = 0;
  readonly #queriedLearners = new Rotation();

  constructor(driver: CoreDriver, changed: () => void) {
    this.#driver = driver;
    this.#changed = changed;
    this.#idleSinceMs = driver.ports.clock.monotonicMs();
  }

  /** The index as of which this node is known not to be a member; undefined while it may be one. */
  get asOf(): LogIndex | undefined {
    return this.#asOf;
  }

  follow(configuration: Configuration): void {
    const before = this.#memberIds;
    this.#memberIds = new Set(replicas(configuration));
    for (const id of before) if (!this.#memberIds.has(id)) this.#removed.add(id);
    const { nodeId, settings } = this.#driver;
    this.#turnMs = isVoter(configuration, nodeId) ? 0 : learnerTurnMs(configuration, settings.timings.heartbeatMs);
    this.#updateTicks(configuration);
    this.#checkReturn();
  }

  /** Handles a consensus message from another node. */
  onMessage(from: NodeId): void {
    this.#hasReceived = true;
    if (!this.#memberIds.has(from)) this.onMemberQuery(from);
  }

  /** Handles an explicit or implied membership query. Members get no response: the leader contacts them. */
  onMemberQuery(from: NodeId): void {
    const { core } = this.#driver;
    const status = core.status();
    // removal/only-when-committed
    if (!isSettled(status) || this.#asOf !== undefined || isMember(status.configuration, from)) return;
    const at = core.startAt(status.commit);
    if (at !== undefined) this.#driver.send(from, { type: "not-member", index: at.index, term: at.term });
  }

  /** removal/receiver-checks-log. */
  onNotMember(from: NodeId, { index, term }: { readonly index: LogIndex; readonly term: Term }): void {
    if (this.#asOf !== undefined || !isPlausible(this.#driver, from, { index, term })) return;
    const { core, nodeId } = this.#driver;
    const status = core.status();
    const isHeld = index <= status.commit || core.startAt(index)?.term === term;
    if (isHeld && (status.configurationIndex > index || isMember(status.configuration, nodeId))) return;
    this.#leave(index);
  }

  /** A member has rejected this node's handshake (peers/removed-stay-out). */
  onExcluded(asOf: LogIndex): void {
    this.#isFinal = true;
    if (this.#asOf === undefined && !this.#driver.closed) this.#leave(asOf);
  }

  #leave(index: LogIndex): void {
    const { core, ports, settings } = this.#driver;
    this.#asOf = index;
    this.#updateTicks(core.status().configuration);
    ports.observer.observe({
      type: "removed-from-group",
      // Tablets move between nodes all the time, and the node that hosts the group drops its replica.
      level: settings.awake === undefined ? "warn" : "debug",
      group: settings.group,
      asOf: index,
      why: "this node was removed from the group and no longer takes part; stop it, or add it again",
    });
    this.#changed();
  }

  /**
   * Called by housekeeping. If this node receives no messages, it queries the other nodes about its membership in two
   * cases: its own log ends with its removal; or it may not start an election (a learner, or a node with a damaged
   * log), so that it would send nothing that triggers a response. Nodes that should hold the group now (`holders`) are
   * always queried, because all members named in the log may have left.
   */
  check(nowMs: number): void {
    if (this.#hasReceived) {
      this.#hasReceived = false;
      this.#idleSinceMs = nowMs;
    }
    this.#checkReturn();
    this.#notifyRemoved();
    const timeoutMs = 2 * this.#driver.settings.timings.electionMs + this.#turnMs;
    if (this.#asOf !== undefined || nowMs < this.#queryAtMs || nowMs - this.#idleSinceMs < timeoutMs) return;
    const { core, nodeId, settings } = this.#driver;
    const status = core.status();
    const { members } = status.configuration;
    if (members.length === 0) return; // it waits until it is added
    const isRemoved = isSettled(status) && !isMember(status.configuration, nodeId);
    // The members receive a message whenever this node starts an election.
    const isCampaigning = !isRemoved && core.deadlineMs < Number.POSITIVE_INFINITY;
    const learners = members.filter(({ id, role }) => role === "learner" && id !== nodeId);
    const selected = this.#queriedLearners.take(learners, LEARNERS_PER_HEARTBEAT);
    const queried = isCampaigning ? [] : members.filter((m) => m.role === "voter" || selected.includes(m));
    const targets = new Set([...queried.map(({ id }) => id), ...(settings.holders?.() ?? [])]);
    this.#queryAtMs = nowMs + QUERY_EVERY_MS;
    const request: PeerFrame = { type: "member-query" };
    for (const id of targets) this.#driver.send(id, request);
    // A data-only member has no election timeout, and would report a leader that has stepped down.
    const { leader } = core;
    if (settings.votersMax !== undefined && leader !== undefined && !isVoter(status.configuration, nodeId))
      this.#driver.step({ type: "peer-lost", peer: leader });
  }

  /** removal/prompt-notice. */
  #notifyRemoved(): void {
    if (this.#removed.size === 0 || !isSettled(this.#driver.core.status())) return;
    for (const id of this.#removed) this.onMemberQuery(id); // it gets no response if it has rejoined
    this.#removed.clear();
  }

  #updateTicks(configuration: Configuration): void {
    if (this.#asOf === undefined) return;
    if (isVoter(configuration, this.#driver.nodeId)) this.#driver.stopTicks();
    else this.#driver.resumeTicks();
  }

  #checkReturn(): void {
    if (this.#asOf === undefined || this.#isFinal) return;
    const { core, nodeId, ports, settings } = this.#driver;
    const { configuration, configurationIndex } = core.status();
    if (configurationIndex <= this.#asOf || !isMember(configuration, nodeId)) return;
    this.#asOf = undefined;
    ports.observer.observe({
      type: "returned-to-group",
      level: "info",
      group: settings.group,
      index: configurationIndex,
    });
    this.#driver.resumeTicks();
    this.#changed();
  }
}

export function isMember(configuration: Configuration, id: NodeId): boolean {
  return configuration.outgoing.includes(id) || configuration.members.some((m) => m.id === id);
}

/** True if the active configuration is committed, not joint, and not empty as on a node waiting to be added. */
export function isSettled({ configuration, configurationIndex, commit }: CoreStatus): boolean {
  return configurationIndex <= commit && configuration.members.length > 0 && !isJoint(configuration);
}
