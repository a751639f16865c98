/**
 * Finds out whether this node was removed from the group. A removed member seldom sees the entry that removes it,
 * because the leader stops sending to it. Left alone, it would start elections forever. So a node that gets consensus
 * messages from a non-member answers that it was removed.
 * Owns    telling other nodes that they were removed; deciding whether to believe it; stopping the ticks of a removed
 *         node that still takes itself for a voter, so that it starts no election. (Without a vote it starts none
 *         anyway and keeps its ticks: in Paxos it may still have to tell the new voters about the change.)
 *
 * A removed node keeps listening. If a later configuration contains it again, it takes part again. (An etcd member
 * exits when it is removed. Here the data directory may be added again, and an embedding program must not be stopped.)
 *
 * D1. A node says "you were removed" only if its configuration in force is committed and not joint, and it says as of
 *     which committed index.
 * D2. The other node believes this unless its own log goes further. If its log lacks the entry at that index, nothing
 *     in the log can make it a member, and no majority would elect it with such a log (Ongaro & Ousterhout 2014,
 *     section 5.4.1), so nobody needs it as a candidate.
 * D3. Members tell one that has just left, as soon as D1 allows. Otherwise it would miss its leader first, and ask for votes; its clients would
 *     wait so long before they go to another node.
 *
 * Example: n3 is away while entry 50 removes it. n3's log ends at 40.
 *   1. n3 comes back, hears no leader, and asks n1 for a pre-vote.
 *   2. n1 does not list n3 as a member and answers "not a member as of index 50".
 *   3. n3's log does not reach 50, so n3 believes it: it stops its ticks, and calls on n3 fail at once.
 */
import type { LogIndex, NodeId, Term } from "../../base/ids.ts";
import { type Configuration, isJoint, isVoter, replicas } from "../../consensus/contract/configuration.ts";
import type { CoreStatus } from "../../consensus/contract/core.ts";
import type { CoreDriver } from "../driver.ts";
import { isPlausible } from "../log-point-check.ts";
import type { PeerFrame } from "../peers/frames.ts";

const QUERY_EVERY_MS = 1_000;

export class Removal {
  readonly #driver: CoreDriver;
  /** Called when this node learns that it is no longer a member, or is one again. */
  readonly #changed: () => void;
  /** Members of either half of the configuration in force. */
  #memberIds: ReadonlySet<NodeId> = new Set();
  /** D3. */
  readonly #leavers = new Set<NodeId>();
  /** Set while this node knows that it was removed: the index as of which. */
  #asOf: LogIndex | undefined;
  /** Another node's consensus message came since the last check. */
  #hasHeard = false;
  #silentSinceMs: number;
  #queryAtMs = 0;

  constructor(driver: CoreDriver, changed: () => void) {
    this.#driver = driver;
    this.#changed = changed;
    this.#silentSinceMs = driver.ports.clock.monotonicMs();
  }

  /** The index as of which this node is known to be no member; undefined while it may be one. */
  get asOf(): LogIndex | undefined {
    return this.#asOf;
  }

  follow(configuration: Configuration): void {
    const before = this.#memberIds;
    this.#memberIds = new Set(replicas(configuration));
    for (const id of before) if (!this.#memberIds.has(id)) this.#leavers.add(id);
    this.#updateTicks(configuration);
    this.#checkReturn();
  }

  /** A consensus message came from another node. */
  onMessage(from: NodeId): void {
    this.#hasHeard = true;
    if (!this.#memberIds.has(from)) this.onMemberQuery(from);
  }

  /**
   * Another node asks whether it is a member, or should ask. Members get no answer, because the leader speaks to them.
   */
  onMemberQuery(from: NodeId): void {
    const { core } = this.#driver;
    const status = core.status();
    if (!isSettled(status) || this.#asOf !== undefined || holds(status.configuration, from)) return; // D1
    const at = core.startAt(status.commit);
    if (at !== undefined) this.#driver.send(from, { type: "not-member", index: at.index, term: at.term });
  }

  /** D2. */
  onNotMember(from: NodeId, { index, term }: { readonly index: LogIndex; readonly term: Term }): void {
    if (this.#asOf !== undefined || !isPlausible(this.#driver, from, { index, term })) return;
    const { core, nodeId, ports, settings } = this.#driver;
    const status = core.status();
    const isHeld = index <= status.commit || core.startAt(index)?.term === term;
    if (isHeld && (status.configurationIndex > index || holds(status.configuration, nodeId))) return;
    this.#asOf = index;
    this.#updateTicks(status.configuration);
    ports.observer.observe({
      type: "removed-from-group",
      // Tablets move between nodes all the time, and the node that hosts the group gives up its replica.
      level: settings.awake === undefined ? "warn" : "debug",
      group: settings.group,
      asOf: index,
      why: "this node was removed from the group and no longer takes part; stop it, or add it again",
    });
    this.#changed();
  }

  /**
   * Called by housekeeping. If this node hears from nobody, it asks the other nodes whether it is still a member, in
   * these cases: its own log ends with its removal; or it may not start an election (a learner, or a node with a
   * damaged log), so that nobody would hear from it and answer. Nodes that should hold the group now (`holders`) are
   * asked in any case, because all members that the log names may have left.
   */
  check(nowMs: number): void {
    if (this.#hasHeard) {
      this.#hasHeard = false;
      this.#silentSinceMs = nowMs;
    }
    this.#checkReturn();
    this.#tellLeavers();
    const timeoutMs = 2 * this.#driver.settings.timings.electionMs;
    if (this.#asOf !== undefined || nowMs < this.#queryAtMs || nowMs - this.#silentSinceMs < timeoutMs) return;
    const { core, nodeId, settings } = this.#driver;
    const status = core.status();
    const { members } = status.configuration;
    if (members.length === 0) return; // it waits until it is added
    const isOut = isSettled(status) && !holds(status.configuration, nodeId);
    // They get a message whenever this node starts an election.
    const isHeard = !isOut && core.deadlineMs < Number.POSITIVE_INFINITY;
    const asked = new Set([...(isHeard ? [] : members.map(({ id }) => id)), ...(settings.holders?.() ?? [])]);
    this.#queryAtMs = nowMs + QUERY_EVERY_MS;
    const request: PeerFrame = { type: "member-query" };
    for (const id of asked) this.#driver.send(id, request);
  }

  /** D3. */
  #tellLeavers(): void {
    if (this.#leavers.size === 0 || !isSettled(this.#driver.core.status())) return;
    for (const id of this.#leavers) this.onMemberQuery(id); // it gets no answer if it is back
    this.#leavers.clear();
  }

  #updateTicks(configuration: Configuration): void {
    if (this.#asOf === undefined) return;
    if (isVoter(configuration, this.#driver.nodeId)) this.#driver.stopTicks();
    else this.#driver.resumeTicks();
  }

  #checkReturn(): void {
    if (this.#asOf === undefined) return;
    const { core, nodeId, ports, settings } = this.#driver;
    const { configuration, configurationIndex } = core.status();
    if (configurationIndex <= this.#asOf || !holds(configuration, nodeId)) return;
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

function holds(configuration: Configuration, id: NodeId): boolean {
  return configuration.outgoing.includes(id) || configuration.members.some((m) => m.id === id);
}

/**
 * True if the configuration in force is committed, not joint, and not the empty one of a node that waits until it is
 * added.
 */
function isSettled({ configuration, configurationIndex, commit }: CoreStatus): boolean {
  return configurationIndex <= commit && configuration.members.length > 0 && !isJoint(configuration);
}
