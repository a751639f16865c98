/**
 * How a node obtains its cluster key: at bootstrap, when it joins, and after the loss of its data directory.
 * Owns    generating the key, sending it to members that have none, receiving it.
 * Leaves  storing it to the caller; membership to `peers.ts`, which queries the groups; using it to `handshake.ts`.
 *
 * enrolment/certified-only. A member sends the key only to a node whose certificate names a member. A node accepts it
 *     only from a node with a certificate for this cluster.
 * enrolment/dialled-only. A member sends the key only on a connection that it dialled itself, to the address in the
 *     configuration. A node with a member list accepts the key only from a member that it has dialled at the listed
 *     address: the cookie that it sent there must come back. So two clusters with the same name and CA do not mix when
 *     one reuses an address of the other.
 * enrolment/one-key. A cluster gets its key once. Only the member with the lowest id generates it, and only while every
 *     other member is on hold: it has no key and accepts none from any other node.
 *
 * Example for enrolment/one-key: nodes 1 and 2 of three lost their disks, and node 3, which has all data, is switched
 * off.
 *   1. Nodes 1 and 2 start with empty data directories and the old member list. Two of three would be a majority, and
 *      could bootstrap a second cluster under the old name.
 *   2. Node 1 generates no key, because node 3 is not on hold. So no cluster is bootstrapped, and the status says why.
 *   3. Node 3 returns. It has the key, and invites the other two to their original cluster.
 */

import { BytesError, equalBytes } from "../../base/bytes.ts";
import { messageOf } from "../../base/errors.ts";
import type { NodeId } from "../../base/ids.ts";
import type { Timer } from "../../ports/clock.ts";
import type { Connection } from "../../ports/network.ts";
import type { Ports } from "../../ports/ports.ts";
import { type ClusterKey, generateClusterKey, shortIdentity } from "./cluster-key.ts";
import type { PeerMembership } from "./handshake.ts";
import {
  COOKIE_BYTES,
  certificateMismatch,
  encodeRejection,
  type HandshakeIdentity,
  identityOf,
  type MembershipPart,
  type RejectionCode,
  readRejection,
} from "./hello.ts";
import { type Invite, invitationFrame, readFrame } from "./invitation-frames.ts";

/** Inputs from the data directory and the settings. */
export interface EnrolmentOptions {
  /** Undefined: the data directory has no key. */
  readonly key: ClusterKey | undefined;
  /** The node has seen a committed entry. A single voter can commit one before its key is durable. */
  readonly hasJoined: boolean;
  /** The settings name the node as an initial member of a new cluster. */
  readonly isFounder: boolean;
  /** Makes the key durable. No hello names it before that. */
  readonly keep: (key: ClusterKey) => Promise<void>;
}

export interface EnrolmentPort {
  /** The other members that the groups of this node know. */
  members(): readonly { readonly id: NodeId; readonly address: string }[];
  /** True if a group has this node in its configuration. */
  isListed(): boolean;
  /** Called once the node has a key. */
  enrolled(): void;
  failed(why: string, code?: RejectionCode): void;
}

/** An incoming connection that began with an invitation. */
export interface HeldConnection {
  receive(frame: Uint8Array): void;
  closed(): void;
}

interface Invitation {
  readonly to: NodeId;
  readonly invite: Invite;
  connection: Connection | undefined;
  /** The node has responded that it is on hold. */
  isHeld: boolean;
  timeout: Timer | undefined;
}

const DIAL_MS = 1_000;
const RESPONSE_TIMEOUT_MS = 2_000;
const RETRY_MS = 500;
/** Bounded, because nodes that are no members report a missing key too. */
const LACKING_MAX = 256;
const BUSY = "another node is giving it a key";

export class Enrolment implements PeerMembership {
  readonly #ports: Pick<Ports, "clock" | "network" | "random" | "kernels" | "observer">;
  readonly #self: HandshakeIdentity;
  readonly #options: EnrolmentOptions;
  readonly #port: EnrolmentPort;
  /** Cookies are derived from this key. */
  readonly #cookieKey: Uint8Array;
  readonly #abort = new AbortController();
  /** Nodes that reported having no key, each with the cookie that it sent, if it dialled. */
  readonly #lacking = new Map<NodeId, Uint8Array | undefined>();
  /** Nodes that reported having a key. */
  readonly #enrolled = new Set<NodeId>();
  readonly #invitations = new Map<NodeId, Invitation>();
  #key: ClusterKey | undefined;
  /** The connection on which this node waits for a key. */
  #holding: Connection | undefined;
  #isStoring = false;
  #retry: Timer | undefined;
  #closed = false;

  constructor(
    ports: Pick<Ports, "clock" | "network" | "random" | "kernels" | "observer">,
    self: HandshakeIdentity,
    options: EnrolmentOptions,
    port: EnrolmentPort,
  ) {
    this.#ports = ports;
    this.#self = self;
    this.#options = options;
    this.#port = port;
    this.#key = options.key;
    this.#cookieKey = ports.random.bytes(32);
  }

  get key(): ClusterKey | undefined {
    return this.#key;
  }

  /** Why this node has no key yet; undefined if it has one, or does not need one yet. */
  get waitsFor(): string | undefined {
    if (this.#key !== undefined || !this.#options.isFounder) return undefined;
    const missing = this.#port.members().filter(({ id }) => !this.#lacking.has(id));
    if (missing.length === 0) return undefined;
    const enrolled = missing.find(({ id }) => this.#enrolled.has(id));
    if (enrolled !== undefined) {
      return `node ${enrolled.id} has a cluster already, and invites this node only if its list of members has this node's address`;
    }
    const nodes = missing.map(({ id }) => `node ${id}`).join(" and ");
    const why = `a new cluster starts when all its initial members have connected, and ${nodes} did not respond yet`;
    // enrolment/dialled-only: the initial members may all have been replaced.
    const [unlisted] = this.#enrolled;
    if (unlisted === undefined) return why;
    return `${why}; node ${unlisted} of an existing cluster has connected: to rejoin it, restart this node with --join`;
  }

  /** Works before the groups are open too: the list then comes from the settings or the log. */
  get hasMembers(): boolean {
    return this.#options.isFounder || this.#options.hasJoined || this.#port.members().length > 0;
  }

  onHello(from: NodeId, part: MembershipPart, isDialled: boolean): void {
    if (part.identity !== undefined) {
      this.#lacking.delete(from);
      if (this.#enrolled.size < LACKING_MAX) this.#enrolled.add(from);
      return;
    }
    this.#enrolled.delete(from);
    // Membership is checked later, because this node may not have opened its groups yet.
    const cookie = isDialled ? this.#lacking.get(from) : part.cookie.slice();
    if (cookie === undefined && part.hasMembers) return; // it will dial
    this.#lacking.delete(from); // a map keeps the order of insertion
    this.#lacking.set(from, cookie);
    const [oldest = from] = this.#lacking.keys();
    if (this.#lacking.size > LACKING_MAX) this.#lacking.delete(oldest);
    this.#ports.clock.afterIteration(() => this.consider());
  }

  cookieFor(to: NodeId): Uint8Array {
    const number = new Uint8Array(8);
    new DataView(number.buffer).setFloat64(0, to);
    return this.#ports.kernels.hmacSha256(this.#cookieKey, number).subarray(0, COOKIE_BYTES);
  }

  close(): void {
    this.#closed = true;
    this.#abort.abort(new Error("closing"));
    this.#retry?.cancel();
    for (const invitation of [...this.#invitations.values()]) this.#end(invitation);
  }

  // ---------------------------------------------------------------- sending the key

  /** Invites the members that have no key, if this node has the key or is the one that generates it. */
  consider(): void {
    if (this.#closed || this.#isStoring || this.#holding !== undefined) return;
    const members = this.#port.members();
    if (this.#key === undefined) {
      if (!this.#mayGenerate() || members.some(({ id }) => !this.#lacking.has(id))) return;
      if (members.length === 0) return this.#generate();
    }
    for (const { id, address } of members) {
      if (this.#lacking.has(id) && !this.#invitations.has(id)) this.#invite(id, address);
    }
  }

  /** enrolment/one-key. */
  #mayGenerate(): boolean {
    const { isFounder, hasJoined } = this.#options;
    if (!(hasJoined || isFounder) || !this.#port.isListed()) return false;
    return this.#port.members().every(({ id }) => id > this.#self.nodeId);
  }

  #invite(to: NodeId, address: string): void {
    const { clock, network } = this.#ports;
    const { clusterId, nodeId: from } = this.#self;
    const cookie = this.#lacking.get(to) ?? new Uint8Array(COOKIE_BYTES);
    const identity = this.#key?.identity;
    const invite: Invite = { clusterId, from, to, identity, cookie };
    const invitation: Invitation = {
      to,
      invite,
      connection: undefined,
      isHeld: false,
      timeout: undefined,
    };
    this.#invitations.set(to, invitation);
    network.dial(address, { as: identityOf(this.#self), signal: this.#abort.signal, timeoutMs: DIAL_MS }).then(
      (connection) => {
        if (this.#closed) return connection.close();
        invitation.connection = connection;
        const mismatch = certificateMismatch(connection.certified, to, this.#self); // enrolment/certified-only
        if (mismatch !== undefined) {
          this.#port.failed(mismatch, "certificate");
          return this.#end(invitation);
        }
        invitation.timeout = clock.timer(RESPONSE_TIMEOUT_MS, () => this.#end(invitation));
        connection.onFrame = (frame) => this.#guard(connection, () => this.#onResponse(invitation, frame));
        connection.onClose = () => this.#end(invitation);
        connection.send(invitationFrame.encode({ type: "invite", invite }));
      },
      () => this.#end(invitation),
    );
  }

  #end(invitation: Invitation): void {
    invitation.timeout?.cancel();
    if (this.#invitations.get(invitation.to) !== invitation) return;
    this.#invitations.delete(invitation.to);
    invitation.connection?.close();
    this.#scheduleRetry();
  }

  #scheduleRetry(isNeeded: boolean = this.#lacking.size > 0): void {
    if (this.#closed || this.#retry !== undefined || !isNeeded) return;
    this.#retry = this.#ports.clock.timer(RETRY_MS, () => {
      this.#retry = undefined;
      this.consider();
    });
  }

  #onResponse(invitation: Invitation, frame: Uint8Array): void {
    const { to } = invitation;
    const rejection = readRejection(frame);
    if (rejection !== undefined) {
      // It gets one, so nothing is wrong
      if (rejection.why !== BUSY)
        this.#port.failed(`node ${to} accepts no key from us: ${rejection.why}`, rejection.code);
      return this.#end(invitation);
    }
    if (invitation.isHeld) return;
    const response = readFrame(frame, "held", "keyed");
    if (response.type === "keyed") {
      this.#lacking.delete(to);
      return this.#end(invitation);
    }
    invitation.isHeld = true;
    if (this.#key !== undefined)
      return invitation.connection?.send(invitationFrame.encode({ type: "welcome", key: this.#key }));
    const members = this.#port.members();
    if (
      !this.#isStoring &&
      this.#mayGenerate() &&
      members.every(({ id }) => this.#invitations.get(id)?.isHeld === true)
    )
      this.#generate();
  }

  #generate(): void {
    this.#storeKey(generateClusterKey(this.#ports.random), () => {
      const { key } = this;
      if (key === undefined) return;
      this.#ports.observer.observe({ type: "cluster-founded", level: "info", cluster: shortIdentity(key.identity) });
      for (const invitation of this.#invitations.values()) {
        if (invitation.isHeld) invitation.connection?.send(invitationFrame.encode({ type: "welcome", key }));
      }
    });
  }

  // ---------------------------------------------------------------- receiving the key

  /** Handles an incoming connection that began with an invitation. Undefined: rejected. Throws `BytesError`. */
  invited(connection: Connection, frame: Uint8Array): HeldConnection | undefined {
    const { invite } = readFrame(frame, "invite");
    const key = this.#key;
    if (key !== undefined) {
      connection.send(invitationFrame.encode({ type: "keyed", identity: key.identity }));
      return undefined;
    }
    // enrolment/certified-only
    const why = this.#rejectionReason(invite) ?? certificateMismatch(connection.certified, invite.from, this.#self);
    if (why !== undefined) {
      connection.send(encodeRejection(why));
      return undefined;
    }
    this.#holding = connection;
    connection.send(invitationFrame.encode({ type: "held" }));
    return {
      receive: (bytes) => {
        if (this.#holding !== connection || this.#key !== undefined || this.#isStoring) return;
        this.#storeKey(readFrame(bytes, "welcome").key, () => connection.close());
      },
      closed: () => {
        if (this.#holding === connection) this.#holding = undefined;
        this.#scheduleRetry();
      },
    };
  }

  /** The reason why this node does not accept a key from the sender. */
  #rejectionReason(invite: Invite): string | undefined {
    const { clusterId, nodeId: self } = this.#self;
    const { from, to, cookie, identity } = invite;
    if (clusterId !== invite.clusterId) return "another cluster";
    if (to !== self) return `this is node ${self}, not ${to}`;
    if (this.#isStoring || this.#holding !== undefined) return BUSY;
    const members = this.#port.members();
    if (!this.hasMembers) return identity === undefined ? "it waits to be added to a cluster" : undefined;
    if (!members.some(({ id }) => id === from)) return `node ${from} is not in its list of members`;
    // enrolment/dialled-only
    if (!equalBytes(cookie, this.cookieFor(from))) return `node ${from} was not reached at its address yet`;
    const isLowest = from < self && members.every(({ id }) => id >= from);
    return identity === undefined && !isLowest ? `node ${from} is not the one that founds the cluster` : undefined;
  }

  #storeKey(key: ClusterKey, onStored: () => void): void {
    this.#isStoring = true;
    this.#options.keep(key).then(
      () => {
        this.#isStoring = false;
        if (this.#closed) return;
        this.#key = key;
        onStored();
        this.#port.enrolled();
        this.consider();
      },
      (error: unknown) => {
        this.#isStoring = false;
        this.#port.failed(`the cluster's key cannot be stored: ${messageOf(error)}`);
        this.#scheduleRetry(true);
      },
    );
  }

  /** An undecodable frame closes the connection, and has no other effect. */
  #guard(connection: Connection, run: () => void): void {
    try {
      run();
    } catch (error) {
      if (!(error instanceof BytesError)) throw error;
      this.#port.failed(`a response to an invitation: ${error.message}`);
      connection.close();
    }
  }
}
