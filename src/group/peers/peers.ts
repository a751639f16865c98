/**
 * Connections between the nodes of a cluster. All groups share them.
 * Owns    dialling with backoff; the identity of the peer; reporting broken connections.
 * Leaves  the meaning of frames to the groups; authentication, framing and write batching to the Network port; the
 *         handshake to `handshake.ts`, and distributing the cluster key to `enrolment.ts`; each group's view of a node
 *         to `peer-references.ts`; unresponsive connections to `connection-heartbeats.ts`; connections for file data to
 *         `bulk-connections.ts`; the list of removed nodes to `removed-nodes.ts`; tunnels to `relay.ts`.
 *
 * Every node dials every other one. A frame is sent on the connection that this node dialled, or else on the one that
 * the peer dialled. Frames for an unreachable peer are dropped, because every protocol above retries what matters.
 *
 * peers/one-directory-per-id. A node id identifies one data directory, the one that the configuration names. A node
 *     that lost its disk and returns under its old id has a different directory (another incarnation), so it is a
 *     foreign node. Frames from foreign nodes are marked, and their votes and acknowledgements do not count. What a
 *     foreign node sends as a leader does count, because our own configuration may be stale. If the configuration
 *     changes to name another directory, an older connection is closed and reopened, so that the decision rests on a
 *     new handshake. A directory that replaced a lost one is a foreign node even while the configuration names no
 *     directory. In the handshake each side states which directory it has on record for the other. So a node that
 *     restarts with an empty directory learns that it is not a bootstrap member before it can bootstrap anything.
 * peers/newest-process-only. A restarted process may have less on its disk than it once acknowledged. So each process
 *     generates a random boot id. Once a newer process of a peer has connected, no frame from an older one is
 *     delivered, and the older connections are reported as broken before the new one is reported as open.
 * peers/relay-is-a-fallback. After a failed dial, a peer without any connection is tried through a third node. Dialling
 *     continues, and a direct connection replaces all relayed ones.
 * peers/same-bootstrap. Nodes that bootstrap a cluster must agree on its members and quorums. Until the log has a
 *     configuration, a node knows only its own settings. If these differ, each of two nodes could find a quorum where
 *     the other finds none. So such nodes reject each other.
 *
 * Example for peers/newest-process-only: n2 sends "I have entry 9". It restarts, and entry 9 has become unreadable on
 * its disk.
 *   1. n2 starts again and connects to the leader n1.
 *   2. Only now does the old frame reach n1, over the old connection. If n1 counted it, it would count a missing copy.
 *   3. n1 drops the frame, because it belongs to an older process of n2.
 */
import { type Backoff, backoffMs } from "../../base/backoff.ts";
import { ByteReader } from "../../base/bytes.ts";
import {
  type GroupId,
  type Incarnation,
  isReplacement,
  type LogIndex,
  META_GROUP,
  type NodeId,
} from "../../base/ids.ts";
import type { ConsensusEngine } from "../../config/node-config.ts";
import type { Timer } from "../../ports/clock.ts";
import type { Connection, DialOptions, Listener } from "../../ports/network.ts";
import type { Ports } from "../../ports/ports.ts";
import { SnapshotLimiter } from "../snapshots/snapshot-limiter.ts";
import type { StreamKind } from "../streams/peer-streams.ts";
import type { StreamReader } from "../streams/stream-reader.ts";
import type { StreamWriter } from "../streams/stream-writer.ts";
import { BulkConnections } from "./bulk-connections.ts";
import { ConnectionHeartbeats, type HeartbeatPort, type HeartbeatTiming } from "./connection-heartbeats.ts";
import { Enrolment, type EnrolmentOptions } from "./enrolment.ts";
import { type Channel, channelId, decodePeerFrame, type PeerFrame } from "./frames.ts";
import { HandshakeFailures } from "./handshake-failures.ts";
import {
  type HandshakeIdentity,
  identityOf,
  ofCluster,
  type PeerRejection,
  type RejectionCode,
  type RemoteProcess,
  WATERMARK_BYTES,
} from "./hello.ts";
import type { PeerAddress } from "./peer-address.ts";
import { SUSPICION, suspicion } from "./peer-checks.ts";
import { PeerLink, type PeerLinkParts } from "./peer-link.ts";
import { isDirect, newPeer, type Peer } from "./peer-state.ts";
import { RELAY, Relay, Tunnel } from "./relay.ts";
import {
  decodeRemoved,
  encodeRemoved,
  REMOVED_GRACE_MS,
  REMOVED_NODES,
  type RemovedList,
  RemovedNodes,
} from "./removed-nodes.ts";

export interface PeerIdentity extends HandshakeIdentity {
  /**
   * Operator-configured addresses of other nodes. They are tried alternately with those in the configuration, because
   * all nodes may have moved while the cluster was stopped. The responder must prove that it is the expected node.
   */
  readonly configuredAddress?: (id: NodeId) => string | undefined;
  /** The cluster's key, or how this node gets it. */
  readonly enrolment: EnrolmentOptions;
  /** If absent, unresponsive connections are never closed. */
  readonly heartbeats?: HeartbeatTiming;
  /** Whether this node tries to reach peers through third nodes. Default false. */
  readonly usesRelays?: boolean;
  /** The removed nodes that the data directory lists. Default: none. */
  readonly removed?: RemovedList | undefined;
}

export interface PeerListener {
  /** `isForeign`: the configuration names another data directory for the sender (peers/one-directory-per-id). */
  frame(from: NodeId, frame: PeerFrame, isForeign: boolean): void;
  connected(peer: NodeId, incarnation: Incarnation): void;
  /** A connection to or from the peer broke. */
  disconnected(peer: NodeId): void;
  /** A peer connected with a data directory that the group's configuration does not name. */
  foreign(peer: NodeId, incarnation: Incarnation): void;
  /** For the meta group: this node was removed from the cluster permanently (peers/removed-stay-out). */
  removed?(asOf: LogIndex): void;
}

/** Accepts a stream that another node has opened, and sets the reader's listeners. */
export type StreamHandler = (from: NodeId, reader: StreamReader) => void;

/** Heartbeats of the connection. They belong to no group. */
const PING: Uint8Array = Uint8Array.of(253);
const PONG: Uint8Array = Uint8Array.of(254);
/** The first byte of a frame with the sender's watermark. */
const WATERMARK = 244;
const DIAL_MS = 1_000;
const REDIAL_BACKOFF: Backoff = { initialDelayMs: 20, maxDelayMs: 1_000, jitter: 0.5 };
const NO_NODES: readonly NodeId[] = [];

type PeerPorts = Pick<Ports, "clock" | "network" | "observer" | "random" | "kernels">;

export class Peers {
  readonly #ports: PeerPorts;
  readonly #self: PeerIdentity;
  readonly #bootId: number;
  readonly #groups = new Map<GroupId, PeerListener>();
  readonly #streamHandlers = new Map<GroupId, Map<number, StreamHandler>>();
  readonly #peers = new Map<NodeId, Peer>();
  readonly #links = new Set<PeerLink>();
  readonly #enrolment: Enrolment;
  readonly #relay: Relay;
  readonly #linkParts: PeerLinkParts;
  /** The groups whose configuration has this node. */
  readonly #listedIn = new Set<GroupId>();
  readonly #handshakeFailures = new HandshakeFailures();
  readonly #abort = new AbortController();
  readonly #dialOptions: DialOptions;
  readonly #heartbeats: ConnectionHeartbeats | undefined;
  /** Lives here because all groups share the connections. */
  readonly snapshotSlots: SnapshotLimiter = new SnapshotLimiter();
  readonly bulk: BulkConnections;
  /** Called when a frame arrives for a group that is not on this node. */
  onUnknown: ((group: GroupId, from: NodeId) => void) | undefined;
  /** Called when `removed` has grown. */
  onRemoved: (() => void) | undefined;
  /** Called each time that a peer fails to authenticate, or was removed. `address`: its IP address, if known. */
  onDenied: ((why: string, address: string | undefined) => void) | undefined;
  readonly #removed: RemovedNodes;
  #graceTimer: Timer | undefined;
  #isRemoved = false;
  #listener: Listener | undefined;
  #isReplaced = false;
  #closed = false;

  constructor(ports: PeerPorts, self: PeerIdentity) {
    this.#ports = ports;
    this.#self = self;
    this.#bootId = 1 + ports.random.below(0x1_0000_0000);
    this.#removed = new RemovedNodes(self.removed);
    const onRejected = (why: string, address?: string): void => this.#reportFailure(why, "certificate", address);
    this.#dialOptions = { as: identityOf(self), onRejected, signal: this.#abort.signal, timeoutMs: DIAL_MS };
    this.#enrolment = new Enrolment(ports, self, self.enrolment, {
      members: () => [...this.#peers.values()].filter((peer) => this.#isWanted(peer)),
      isListed: () => this.#listedIn.size > 0,
      enrolled: () => this.#enrolled(),
      failed: (why, code) => this.#reportFailure(why, code),
    });
    const knownAs = (id: NodeId): number => this.#peers.get(id)?.references.directoryFor(META_GROUP) ?? 0;
    this.#linkParts = {
      clock: ports.clock,
      enrolment: this.#enrolment,
      handshake: { self, bootId: this.#bootId, knownAs, removedAsOf: (id) => this.#removed.asOf(id) },
    };
    this.#relay = new Relay({
      clock: ports.clock,
      cluster: identityOf(self).cluster,
      carrierTo: (id) => (isDirect(this.#linkTo(id)) ? this.#linkTo(id)?.connection : undefined),
      accept: (tunnel) => this.#accept(tunnel),
    });
    this.bulk = new BulkConnections(ports, {
      regularLink: (id) => this.#linkTo(id),
      reachedAt: (id) => this.#peers.get(id)?.reachedAt,
      dial: (address) => ports.network.dial(address, this.#dialOptions),
      link: (connection, onHandshake, address) => this.#link(connection, onHandshake, address),
      drop: (link, reason) => this.#drop(link, reason),
    });
    if (self.heartbeats !== undefined)
      this.#heartbeats = new ConnectionHeartbeats(ports.clock, self.heartbeats, {
        self: self.nodeId,
        connections: () => this.#openConnections(),
        announce: (suspect) => {
          for (const id of this.#peers.keys()) this.#linkTo(id)?.connection.send(suspicion.encode(suspect));
        },
      });
  }

  /** The address that other nodes dial, once this node listens. */
  get address(): string | undefined {
    return this.#listener?.address;
  }

  get consensus(): ConsensusEngine {
    return this.#self.consensus;
  }

  /**
   * True if a peer has a different data directory on record for this node's id (peers/one-directory-per-id). The peer
   * may not know yet that this directory replaced it.
   */
  get isReplaced(): boolean {
    return this.#isReplaced;
  }

  /** Current reasons for handshake failures with other nodes. */
  get rejections(): readonly PeerRejection[] {
    const { waitsFor } = this.#enrolment;
    const failures = this.#handshakeFailures.current(this.#ports.clock.monotonicMs());
    return waitsFor === undefined ? failures : [{ code: "bootstrap-pending", why: waitsFor }, ...failures];
  }

  get removed(): RemovedList {
    return this.#removed.list;
  }

  /** peers/removed-stay-out. The removal of these nodes must be committed, and their ids must never be used again. */
  exclude(nodes: RemovedList): void {
    if (!this.#removed.merge(nodes)) return;
    for (const id of this.#peers.keys()) this.#sendRemoved(id);
    this.#closeRemovedSoon();
    this.onRemoved?.();
  }

  /** Closes the connections to nodes that do not support this cluster version. */
  disconnectOlderThan(version: number): void {
    const older = [...this.#links].filter(({ peer }) => peer !== undefined && peer.versions.max < version);
    for (const link of older) this.#abandon(link, `the peer does not support cluster version ${version}`);
  }

  async listen(address: string): Promise<void> {
    this.#listener = await this.#ports.network.listen(
      address,
      (connection) => this.#accept(connection),
      this.#dialOptions,
    );
  }

  register(group: GroupId, listener: PeerListener): void {
    this.#groups.set(group, listener);
  }

  /** The group is no longer on this node: its frames go to `onUnknown`, and it needs no connections. */
  unregister(group: GroupId): void {
    this.#groups.delete(group);
    this.#streamHandlers.delete(group);
    this.#listedIn.delete(group);
    for (const peer of this.#peers.values()) peer.references.forget(group);
  }

  /** Sets the nodes to which a group needs connections. Connections to other nodes stay until they close. */
  setPeers(addresses: readonly PeerAddress[], group: GroupId = META_GROUP): void {
    const required = new Set(addresses.map((a) => a.id));
    if (required.has(this.#self.nodeId)) this.#listedIn.add(group);
    else this.#listedIn.delete(group);
    if (group === META_GROUP) {
      this.#removed.follow(required);
      this.#closeRemovedSoon();
    }
    for (const peer of this.#peers.values()) if (!required.has(peer.id)) peer.references.leave(group);
    for (const { id, address: groupAddress, incarnation: bound } of addresses) {
      if (id === this.#self.nodeId) continue;
      const peer = this.#peer(id);
      const before = peer.references.directoryFor(group);
      peer.references.set(group, groupAddress, bound);
      if (before !== bound) this.#dropOtherDirectories(peer, bound);
      const address = peer.references.address ?? groupAddress;
      if (peer.address !== address) {
        peer.address = address;
        peer.dialled?.connection.close();
      }
      this.#dial(peer);
    }
    this.#enrolment.consider();
  }

  /** True if there is a connection and the frame was queued on it. */
  send(to: NodeId, group: GroupId, frame: PeerFrame): boolean {
    return this.#linkTo(to)?.send(group, frame) ?? false;
  }

  /**
   * Opens a stream to another node, where `onStream` accepts it. Returns undefined if there is no connection, or too
   * many streams are open. `header` is at most `STREAM_HEADER_BYTES_MAX` long.
   */
  openStream(to: NodeId, group: GroupId, kind: StreamKind, header: Uint8Array): StreamWriter | undefined {
    return this.#linkTo(to)?.streams?.open(group, kind, header);
  }

  /** Sets the handler for the group's streams of one kind, until `unregister`. */
  onStream(group: GroupId, kind: StreamKind, handler: StreamHandler): void {
    const handlers = this.#streamHandlers.get(group) ?? new Map<number, StreamHandler>();
    this.#streamHandlers.set(group, handlers.set(kind, handler));
  }

  /** Bytes that are queued for a peer and not sent yet. */
  bufferedBytes(to: NodeId): number {
    return this.#linkTo(to)?.frames?.bufferedBytes ?? 0;
  }

  /** The nodes to which large frames of one of the group's channels are still in flight. */
  sendingTo(group: GroupId, channel: Channel): readonly NodeId[] {
    let nodes = NO_NODES;
    for (const { id, dialled, accepted } of this.#peers.values()) {
      const isSending = (dialled ?? accepted)?.frames?.isSending(channelId(group, channel));
      if (isSending === true) nodes = [...nodes, id];
    }
    return nodes;
  }

  isConnected(to: NodeId): boolean {
    return this.#linkTo(to) !== undefined;
  }

  /** True if this process has never known another node. */
  get isAlone(): boolean {
    return this.#peers.size === 0;
  }

  get connected(): readonly NodeId[] {
    return [...this.#peers.keys()].filter((id) => this.isConnected(id));
  }

  /** The peer returns it in its later hellos (watermarks/never-falls). */
  sendWatermark(to: NodeId, watermark: Uint8Array): void {
    this.#linkTo(to)?.connection.send(Uint8Array.of(WATERMARK, ...watermark));
  }

  #linkTo(id: NodeId): PeerLink | undefined {
    const peer = this.#peers.get(id);
    return peer?.dialled ?? peer?.accepted;
  }

  /** The peers that are reached only through a third node. */
  get relayed(): readonly NodeId[] {
    return [...this.#peers.keys()].filter((id) => this.#linkTo(id)?.connection instanceof Tunnel);
  }

  /** The incarnation of a connected node. */
  incarnationOf(id: NodeId): Incarnation | undefined {
    return this.#linkTo(id)?.peer?.incarnation;
  }

  /** The shortest `timings.leaseMs` among the other nodes that have connected. Infinity: there is none. */
  get shortestLeaseMs(): number {
    let shortest = Number.POSITIVE_INFINITY;
    for (const { leaseMs } of this.#peers.values()) shortest = Math.min(shortest, leaseMs);
    return shortest;
  }

  /** The boot id of the newest process seen for a node (peers/newest-process-only). 0: none yet. */
  bootIdOf(id: NodeId): number {
    return this.#peers.get(id)?.bootId ?? 0;
  }

  async close(): Promise<void> {
    this.#closed = true;
    this.#abort.abort(new Error("closing"));
    this.#heartbeats?.close();
    this.#graceTimer?.cancel();
    this.#enrolment.close();
    this.bulk.stop();
    for (const peer of this.#peers.values()) peer.retry?.cancel();
    for (const link of [...this.#links]) link.connection.close();
    await this.#listener?.close();
  }

  // ---------------------------------------------------------------- dialling

  #dial(peer: Peer): void {
    if (this.#closed || !this.#isWanted(peer) || peer.dialling || isDirect(peer.dialled) || peer.address === "") return;
    peer.retry?.cancel();
    peer.retry = undefined;
    peer.dialling = true;
    const address = (peer.usesConfiguredAddress ? this.#self.configuredAddress?.(peer.id) : undefined) ?? peer.address;
    const onDialFailed = (): void => {
      peer.dialling = false;
      peer.usesConfiguredAddress = !peer.usesConfiguredAddress;
      this.#dialRelayed(peer);
    };
    this.#ports.network.dial(address, this.#dialOptions).then(
      (connection) => {
        if (this.#closed) return connection.close();
        let isDialling = true; // an older connection that closes later must not end a newer dial attempt
        const settled = (): void => {
          if (isDialling) peer.dialling = false;
          isDialling = false;
        };
        const link = this.#link(
          connection,
          (from) => {
            settled();
            if (from.id !== peer.id) return connection.close();
            this.#admit(peer, link, from);
            if (peer.dialled !== undefined) return connection.close();
            peer.dialled = link;
            peer.reachedAt = address;
            peer.failures = 0;
            this.#connected(peer, from.incarnation);
          },
          address,
        );
        connection.onClose = (reason) => {
          if (isDialling) onDialFailed();
          settled();
          this.#drop(link, reason);
          this.#retry(peer);
        };
        link.startHandshake(peer.id);
      },
      () => {
        onDialFailed();
        this.#retry(peer);
      },
    );
  }

  /** peers/relay-is-a-fallback. Each attempt uses another relay, and nodes begin with different ones. */
  #dialRelayed(peer: Peer): void {
    if (this.#self.usesRelays !== true || this.#closed || !this.#isWanted(peer) || this.isConnected(peer.id)) return;
    const relays = [...this.#peers.keys()].filter((id) => isDirect(this.#linkTo(id)));
    const via = relays[(this.#self.nodeId + peer.failures) % relays.length];
    const tunnel = via === undefined ? undefined : this.#relay.open(peer.id, via);
    if (tunnel === undefined) return;
    const link = this.#link(tunnel, (from) => {
      if (!this.#admit(peer, link, from) || peer.dialled !== undefined) return tunnel.close();
      peer.dialled = link;
      this.#ports.observer.observe({ type: "peer-relayed", level: "warn", peer: peer.id, via });
      this.#connected(peer, from.incarnation);
    });
    tunnel.onClose = (reason) => this.#drop(link, reason);
    link.startHandshake(peer.id);
  }

  /** Closes the connections that a new one supersedes. False: it is relayed, and there is a direct one. */
  #admit(peer: Peer, link: PeerLink, from: RemoteProcess): boolean {
    if (!isDirect(link) && isDirect(this.#linkTo(peer.id))) return false;
    this.#dropOlderProcess(peer, from);
    if (!isDirect(link)) return true;
    for (const old of [peer.dialled, peer.accepted])
      if (old !== undefined && !isDirect(old)) this.#abandon(old, "the direct link works again");
    return true;
  }

  /** A tablet may still list a node that was removed by force. */
  #isWanted({ id, references }: Peer): boolean {
    return references.isRequired && !this.#isRemoved && this.#removed.asOf(id) === undefined;
  }

  #retry(peer: Peer): void {
    if (this.#closed || !this.#isWanted(peer) || peer.retry !== undefined) return;
    const delayMs = backoffMs(REDIAL_BACKOFF, ++peer.failures, this.#ports.random.unit());
    peer.retry = this.#ports.clock.timer(delayMs, () => {
      peer.retry = undefined;
      this.#dial(peer);
    });
  }

  // ---------------------------------------------------------------- accepting

  #accept(connection: Connection): void {
    if (this.#closed) return connection.close();
    const link = this.#link(connection, (from) => {
      if (link.isBulk) return this.bulk.accept(link, from);
      const peer = this.#peer(from.id);
      if (!this.#admit(peer, link, from)) return connection.close();
      if (peer.accepted !== undefined) this.#abandon(peer.accepted, "the peer has dialled again");
      peer.accepted = link;
      this.#connected(peer, from.incarnation);
      // The peer is up, so dial it now, without waiting for the back-off.
      if (peer.dialled === undefined) this.#dial(peer);
    });
    connection.onClose = (reason) => this.#drop(link, reason);
  }

  /** `called`: the address that this node has dialled. */
  #link(connection: Connection, onHandshake: (from: RemoteProcess) => void, called?: string): PeerLink {
    const bootIdBefore = this.bootIdOf(connection.certified?.nodeId as NodeId); // only a key
    const link = new PeerLink(connection, this.#linkParts, {
      accepted: (from, knownAs) => {
        // peers/newest-process-only: another process has connected during this handshake, so this one may be older.
        const newest = this.bootIdOf(from.id);
        if (newest !== bootIdBefore && newest !== from.bootId) return connection.close();
        // peers/one-directory-per-id
        if (knownAs !== 0 && knownAs !== this.#self.incarnation) this.#noteReplaced(from.id);
        onHandshake(from);
        this.#heartbeats?.begin();
      },
      rejected: (why, code) => {
        const described = called === undefined ? why : `${why}; ${this.#describeDial(called)}`;
        this.#reportFailure(described, code, connection.remoteAddress);
      },
      removed: (node, asOf) => this.#noteRemoved(node, asOf, connection),
      frame: (from, bytes) => this.#deliver(from, bytes, link),
      stream: (from, group, reader) => {
        const handler = this.#streamHandlers.get(group)?.get(reader.kind);
        handler?.(from.id, reader);
        return handler !== undefined;
      },
      unreadable: (why, from) => {
        this.#ports.observer.observe({ type: "peer-frame-bad", level: "warn", why, from });
      },
    });
    this.#links.add(link);
    return link;
  }

  #drop(link: PeerLink, reason: string): void {
    link.ended(reason);
    this.#relay.carrierClosed(link.connection);
    if (!this.#links.delete(link) || link.peer === undefined) return;
    if (link.isBulk) return this.bulk.ended(link, reason);
    const peer = this.#peers.get(link.peer.id);
    if (peer === undefined) return;
    if (peer.dialled === link) peer.dialled = undefined;
    else if (peer.accepted === link) peer.accepted = undefined;
    else return; // replaced by a newer one
    this.bulk.close(peer.id, reason); // bulk/same-process
    if (this.#closed) return;
    this.#ports.observer.observe({ type: "peer-lost", peer: peer.id, reason });
    for (const listener of this.#groups.values()) listener.disconnected(peer.id);
  }

  /**
   * peers/one-directory-per-id: closes connections to data directories other than the one that the configuration now
   * names. Such a directory may be newer than the configuration, or obsolete.
   */
  #dropOtherDirectories(peer: Peer, named: number): void {
    if (named === 0) return;
    for (const link of [peer.dialled, peer.accepted]) {
      if (link?.peer === undefined || link.peer.incarnation === named) continue;
      // Another group names this directory, and may be more up to date.
      if (peer.references.hasDirectory(link.peer.incarnation)) continue;
      this.#abandon(link, "the member is another data directory");
    }
  }

  /** peers/newest-process-only: closes connections to older processes of the peer. */
  #dropOlderProcess(peer: Peer, { bootId, leaseMs }: RemoteProcess): void {
    if (peer.bootId === bootId) return;
    peer.bootId = bootId;
    peer.leaseMs = leaseMs;
    for (const link of [peer.dialled, peer.accepted]) {
      if (link !== undefined) this.#abandon(link, "the peer has started again");
    }
  }

  #abandon(link: PeerLink, reason: string): void {
    this.#drop(link, reason);
    link.connection.close();
  }

  #connected(peer: Peer, actual: Incarnation): void {
    this.#ports.observer.observe({ type: "peer-connected", peer: peer.id });
    this.#sendRemoved(peer.id);
    for (const [group, listener] of this.#groups) {
      const directory = peer.references.directoryFor(group);
      if (directory !== 0 && directory !== actual) listener.foreign(peer.id, actual);
      listener.connected(peer.id, actual);
    }
  }

  #deliver(from: RemoteProcess, bytes: Uint8Array, link: PeerLink): void {
    if (bytes.length === 1 && bytes[0] === PING[0]) return link.connection.send(PONG);
    link.activity.spokeMs = this.#ports.clock.monotonicMs();
    if (bytes.length === 1 && bytes[0] === PONG[0]) return; // it only signals liveness
    if (bytes[0] === RELAY && !link.isBulk) return this.#relay.receive(link.connection, from.id, bytes);
    if (bytes[0] === REMOVED_NODES) return this.exclude(decodeRemoved(bytes));
    if (bytes[0] === WATERMARK)
      return this.#self.watermarks?.keep(from.id, new ByteReader(bytes, 1).raw(WATERMARK_BYTES));
    if (bytes[0] === SUSPICION) return this.#heartbeats?.checks.suspect(suspicion.decode(bytes));
    const decoded = decodePeerFrame(bytes);
    if (decoded === undefined) {
      this.#ports.observer.observe({ type: "peer-frame-unknown", from: from.id, kind: bytes[0] });
      return;
    }
    const { group, frame } = decoded;
    if (link.isBulk) return this.bulk.listener?.frame(from.id, frame);
    const listener = this.#groups.get(group);
    if (listener === undefined) return this.onUnknown?.(group, from.id);
    listener.frame(from.id, frame, this.isForeign(group, from.id, from.incarnation));
  }

  /** peers/one-directory-per-id: true if the group's configuration names another data directory for the node. */
  isForeign(group: GroupId, id: NodeId, incarnation: Incarnation): boolean {
    const expected = this.#peers.get(id)?.references.directoryFor(group) ?? 0;
    return expected !== incarnation && (expected !== 0 || isReplacement(incarnation));
  }

  /** keepalive/close-when-silent. An accepted bulk connection carries outgoing replies. */
  *#openConnections(): ReturnType<HeartbeatPort["connections"]> {
    for (const peer of this.#peers.values()) {
      const bulk = this.bulk.linksOf(peer.id);
      for (const link of [peer.dialled, peer.accepted, bulk?.dialled, bulk?.accepted]) {
        if (link === undefined) continue;
        const isSending = link === (peer.dialled ?? peer.accepted) || link.isBulk;
        const { receivedBytes } = link.connection;
        if (receivedBytes > link.activity.receivedBytes) link.activity.hasReceived = true; // keepalive/time-for-bytes
        link.activity.receivedBytes = receivedBytes;
        yield {
          peer: peer.id,
          activity: link.activity,
          isSending,
          ping: () => link.connection.send(PING),
          ...(link === peer.dialled && { pong: () => link.connection.send(PONG) }),
          close: (idleMs) => {
            const reason = `no message was received for ${Math.round(idleMs)} ms`;
            this.#abandon(link, reason);
            this.#retry(peer);
          },
        };
      }
    }
  }

  #peer(id: NodeId): Peer {
    let peer = this.#peers.get(id);
    if (peer === undefined) {
      peer = newPeer(id);
      this.#peers.set(id, peer);
    }
    return peer;
  }

  // ---------------------------------------------------------------- removed nodes

  /** peers/removed-list-spreads */
  #sendRemoved(to: NodeId): void {
    if (this.removed.size > 0) this.#linkTo(to)?.connection.send(encodeRemoved(this.removed));
  }

  /** peers/removed-stay-out. By certificate, so that it includes the connections whose handshake has not ended. */
  #closeRemovedSoon(): void {
    const linksOfRemoved = (): readonly PeerLink[] =>
      [...this.#links].filter(({ connection: { certified } }) => {
        return certified !== undefined && this.#removed.asOf(certified.nodeId as NodeId) !== undefined; // only a key
      });
    if (this.#closed || this.#graceTimer !== undefined || linksOfRemoved().length === 0) return;
    this.#graceTimer = this.#ports.clock.timer(REMOVED_GRACE_MS, () => {
      this.#graceTimer = undefined;
      for (const link of linksOfRemoved()) this.#abandon(link, "the peer was removed from the cluster");
    });
  }

  /** No failure in `rejections`, because the operator has nothing to repair. */
  #noteRemoved(node: NodeId, asOf: LogIndex, { remoteAddress }: Connection): void {
    if (node !== this.#self.nodeId) return this.onDenied?.(`node ${node} was removed from the cluster`, remoteAddress);
    const meta = this.#groups.get(META_GROUP);
    this.#isRemoved = meta !== undefined; // until the group is open, this node dials again
    meta?.removed?.(asOf);
  }

  // ---------------------------------------------------------------- handshake

  /** This node has the cluster's key now, so its handshakes can succeed. */
  #enrolled(): void {
    for (const peer of this.#peers.values()) {
      peer.failures = 0;
      this.#dial(peer);
    }
  }

  #noteReplaced(by: NodeId): void {
    if (this.#isReplaced) return;
    this.#isReplaced = true;
    const why = `node ${by} knows another data directory under this node's id; this node has no vote until a leader has sent it the state`;
    this.#ports.observer.observe({ type: "directory-replaced", level: "warn", why });
  }

  /** Names this node and the dialled address, so that a wrong address shows up in the log of either node. */
  #describeDial(address: string): string {
    const self = this.#self;
    const name = self.clusterName === undefined ? "" : ` ${ofCluster(self)}`;
    return `node ${self.nodeId}${name} at ${this.address ?? "an unknown address"} has called ${address}`;
  }

  #reportFailure(why: string, code: RejectionCode = "other", address?: string): void {
    if (code === "certificate" || code === "foreign-cluster") this.onDenied?.(why, address);
    if (!this.#handshakeFailures.note(why, this.#ports.clock.monotonicMs(), code)) return;
    this.#ports.observer.observe({ type: "peer-rejected", level: "warn", why });
  }
}
