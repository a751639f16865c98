/**
 * Tracks the group's membership.
 * Owns    which nodes this one connects to; which of them connected with a different data directory; when the leader
 *         reconciles the members; publishing this node's name and addresses.
 * Leaves  the leader's changes to `membership.ts`; connections to `peers.ts`.
 */
import { assert } from "../../base/assert.ts";
import { type Incarnation, META_GROUP, type NodeId } from "../../base/ids.ts";
import {
  type Configuration,
  EMPTY_CONFIGURATION,
  incomingVoters,
  type Member,
} from "../../consensus/contract/configuration.ts";
import type { CoreDriver } from "../driver.ts";
import type { CallOptions } from "../handle.ts";
import { ignoreOperatingError } from "../ignore-operating-error.ts";
import type { PeerRejection } from "../peers/hello.ts";
import type { PeerAddress } from "../peers/peer-address.ts";
import type { MetaHead } from "../replica.ts";
import { type ForeignNode, isUnbound, reconcileMembers } from "./membership.ts";

const PUBLISH_RETRY_MS = 2_000;

export interface MemberTrackerPort {
  isReadyLeader(): boolean;
  changeMembers(change: (members: readonly Member[]) => readonly Member[], options: CallOptions): Promise<void>;
  /** The set of members has changed. */
  changed(configuration: Configuration): void;
}

export class MemberTracker {
  readonly #driver: CoreDriver;
  readonly #port: MemberTrackerPort;
  /** The configuration to which the connections belong. */
  #followed: Configuration = EMPTY_CONFIGURATION;
  /** All nodes that were members since this node started. */
  readonly #known = new Map<NodeId, PeerAddress>();
  readonly #foreignNodes = new Map<NodeId, ForeignNode>();
  #publishAtMs = 0;
  /** True once the member list has had this node's address. A later `member update` overrides the settings. */
  #isAddressPublished: boolean;
  #isReplaced = false;

  constructor(driver: CoreDriver, port: MemberTrackerPort) {
    this.#driver = driver;
    this.#port = port;
    const { group, self } = driver.settings;
    // Addresses are changed in the meta group
    this.#isAddressPublished = self.peerAddress === undefined || group !== META_GROUP;
  }

  /** members/bind-before-commands: there are members, but none is bound to a data directory yet. */
  get isUnbound(): boolean {
    return isUnbound(this.#followed);
  }

  /** On the leader of a new cluster: the unreachable voters that it waits for (members/none-blank). */
  bootstrapWaits(): readonly PeerRejection[] {
    if (!this.isUnbound || !this.#port.isReadyLeader()) return [];
    const { nodeId, peers } = this.#driver.settings;
    const missing = incomingVoters(this.#followed).filter((id) => id !== nodeId && !peers.isConnected(id));
    return missing.map((id) => ({
      code: "bootstrap-pending",
      why: `a new cluster accepts writes when all its initial members have received data, and node ${id} is unreachable`,
    }));
  }

  get list(): readonly Member[] {
    return this.#driver.core.status().configuration.members;
  }

  /** `head`: the start of the log; `configurations`: those found in the log at startup. */
  begin({ start, leaving }: MetaHead, configurations: readonly Configuration[]): void {
    this.learn(start.configuration, leaving);
    for (const configuration of configurations) this.#remember(configuration);
    this.follow(this.#driver.core.status().configuration);
  }

  /** Called when the active configuration may have changed. */
  follow(configuration: Configuration): void {
    if (configuration === this.#followed) return;
    this.#followed = configuration;
    const members = this.#remember(configuration);
    // In a joint change the old voters still form quorums, possibly of two nodes that are both leaving.
    this.#driver.settings.peers.setPeers([...members, ...this.leaving(configuration)], this.#driver.settings.group);
    this.#port.changed(configuration);
  }

  /** Records the addresses in a current or former configuration. */
  learn(configuration: Configuration, leaving: readonly PeerAddress[]): void {
    for (const peer of leaving) this.#known.set(peer.id, peer);
    this.#remember(configuration);
  }

  /** Addresses, from earlier configurations, of the voters that a joint one removes. It has only their ids. */
  leaving({ members, outgoing }: Configuration): readonly PeerAddress[] {
    return outgoing.flatMap((id) => (members.some((m) => m.id === id) ? [] : (this.#known.get(id) ?? [])));
  }

  #remember(configuration: Configuration): PeerAddress[] {
    const members = configuration.members.map(({ id, address, incarnation }) => ({ id, address, incarnation }));
    for (const member of members) this.#known.set(member.id, member);
    return members;
  }

  /**
   * Records a node that connected with a different data directory, together with the directory that it replaces. If the
   * configuration now names yet another directory, another leader has resolved the mismatch, and this record is stale.
   */
  noteForeign(peer: NodeId, actual: Incarnation | undefined): void {
    const expected = this.#known.get(peer)?.incarnation ?? 0;
    if (actual !== undefined && actual !== expected) this.#foreignNodes.set(peer, { actual, expected });
  }

  /**
   * A node that restarts with an empty data directory assumes that it is a bootstrap member, until a peer reports a
   * different directory for this id (peers/one-directory-per-id).
   */
  noteReplaced(): void {
    const { group, peers } = this.#driver.settings;
    // Other groups are created with the data directories of their members.
    if (this.#isReplaced || !peers.isReplaced || group !== META_GROUP) return;
    this.#isReplaced = true;
    this.#driver.step({ type: "replaced" });
    this.#driver.scheduleTick();
  }

  /** On the leader: reconciles the members with the nodes that are present. */
  reconcile(): void {
    if (!this.#port.isReadyLeader()) return;
    const { settings, core } = this.#driver;
    reconcileMembers(
      {
        nodeId: settings.nodeId,
        incarnation: settings.incarnation,
        isReadyLeader: true,
        configuration: () => {
          const { configuration, configurationIndex, commit } = core.status();
          return { configuration, index: configurationIndex, committed: configurationIndex <= commit };
        },
        incarnationOf: (id) => settings.peers.incarnationOf(id),
        hasEntries: (id) => core.status().peers.some(({ peer, match }) => peer === id && match > 0),
        change: (members) => {
          const outcome = this.#driver.step({ type: "change", members });
          assert(outcome !== undefined, "a change has an outcome");
          return outcome;
        },
      },
      this.#foreignNodes,
    );
  }

  /** True if the member list has this node's name and addresses, or cannot have them yet. */
  get isPublished(): boolean {
    const own = this.#self;
    return own === undefined || this.#correct(own) === own;
  }

  /** Publishes this node's name and addresses, if it was added by its address only or has moved. */
  publish(nowMs: number): void {
    const own = this.#self;
    if (own === undefined) return;
    // Checked in each round, because an operator may change the address again before the next attempt.
    if (own.address === this.#driver.settings.self.peerAddress) this.#isAddressPublished = true;
    if (nowMs < this.#publishAtMs || this.#driver.leader === undefined || this.#correct(own) === own) return;
    this.#publishAtMs = nowMs + PUBLISH_RETRY_MS;
    const change = (members: readonly Member[]): readonly Member[] =>
      members.map((one) => (one.id === own.id ? this.#correct(one) : one));
    this.#port.changeMembers(change, { timeoutMs: PUBLISH_RETRY_MS }).catch(ignoreOperatingError); // it is retried
  }

  /** Undefined if this node is not a member, or the list still has a different data directory. */
  get #self(): Member | undefined {
    const { nodeId: id, incarnation } = this.#driver.settings;
    const own = this.list.find((m) => m.id === id);
    return own?.incarnation === incarnation ? own : undefined;
  }

  /** Returns the member updated with this node's own settings, or the same object if nothing differs. */
  #correct(member: Member): Member {
    const { name, clientUrls, peerAddress = member.address } = this.#driver.settings.self;
    const address = this.#isAddressPublished ? member.address : peerAddress;
    const isCorrect = member.name === name && member.address === address && sameStrings(member.clientUrls, clientUrls);
    return isCorrect ? member : { ...member, name, address, clientUrls };
  }
}

function sameStrings(a: readonly string[], b: readonly string[]): boolean {
  return a.length === b.length && a.every((text, i) => text === b[i]);
}
