/**
 * The handshake on one connection between two nodes: a step machine for either end. Group frames are delivered only
 * after it.
 * Owns    which frames are exchanged, and when the other end counts as a node of this cluster.
 * Leaves  authentication and encryption to the Network port (design/security.md#certificates); sending, timeouts and
 *         closing to `peers.ts`; giving a key to a node that has none to `enrolment.ts`.
 *
 *   dialler                                   acceptor
 *   hello: who, to whom, cluster          →
 *                                         ←   hello: the same
 *   ready                                 →
 *
 * handshake/certified-id. A hello or an invitation counts only if the peer's certificate names this cluster and the id
 *     that the peer claims. So a node cannot vote or acknowledge for another one. On a relayed connection, which
 *     is accepted only while there is no direct one, the relay has checked the certificate (relay/named-by-the-relay).
 * handshake/same-cluster. Both data directories have the same cluster identity. A certificate cannot show this: it also
 *     fits a data directory of an earlier cluster with the same name.
 * handshake/key-required. A node without a key completes no handshake, so it receives no frames.
 */
import { equalBytes } from "../../base/bytes.ts";
import type { LogIndex, NodeId } from "../../base/ids.ts";
import type { NodeIdentity } from "../../ports/network.ts";
import { type ClusterKey, shortIdentity } from "./cluster-key.ts";
import {
  COOKIE_BYTES,
  certificateMismatch,
  encodeHello,
  encodeRejection,
  type HandshakeIdentity,
  type Hello,
  type MembershipPart,
  type PeerRejection,
  type RejectionCode,
  type RemoteProcess,
  readHello,
  readRejection,
  versionMismatch,
} from "./hello.ts";
import { decodeRemoved, encodeRemoved, REMOVED_NODES } from "./removed-nodes.ts";

/** This node's view of its cluster. It changes at run time. */
export interface PeerMembership {
  readonly key: ClusterKey | undefined;
  /** True if this node knows other members, from the settings or its log. */
  readonly hasMembers: boolean;
  /** Reports a peer's key state. `isDialled`: this node dialled the peer, so the peer's hello has no cookie. */
  onHello(from: NodeId, part: MembershipPart, isDialled: boolean): void;
  /** The cookie that this node sends to a node that it dials (enrolment/dialled-only). */
  cookieFor(to: NodeId): Uint8Array;
}

export interface HandshakeParts {
  readonly self: HandshakeIdentity;
  readonly bootId: number;
  readonly membership: PeerMembership;
  /** `Connection.certified`. */
  readonly certified: NodeIdentity | undefined;
  /** The data directory that this node has on record for the other one; 0: none. */
  readonly knownAs: (id: NodeId) => number;
  /** `RemovedNodes.asOf`. */
  readonly removedAsOf: (id: NodeId) => LogIndex | undefined;
  readonly send: (frame: Uint8Array) => void;
}

export type HandshakeResult =
  | {
      readonly type: "accepted";
      readonly process: RemoteProcess;
      readonly knownAs: number;
      /** The other side has dialled a bulk connection. */
      readonly isBulk: boolean;
    }
  | ({ readonly type: "rejected" } & PeerRejection)
  /** `node`, which is this node or the other one, was removed from the cluster (peers/removed-stay-out). */
  | { readonly type: "removed"; readonly node: NodeId; readonly asOf: LogIndex }
  /** One of the two has no key yet. The one that has a key, or will generate it, invites the other. */
  | { readonly type: "not-enrolled" }
  /** More frames are needed. */
  | undefined;

const READY = 252;

type State =
  | { readonly type: "accepting" }
  /** `key`: the one that our hello names, because this node may get its key meanwhile. */
  | { readonly type: "dialling"; readonly to: NodeId; readonly key: ClusterKey | undefined }
  /** The acceptor has responded, and the dialler may still reject it. */
  | { readonly type: "responded"; readonly hello: Hello };

export class Handshake {
  readonly #parts: HandshakeParts;
  #state: State = { type: "accepting" };

  constructor(parts: HandshakeParts) {
    this.#parts = parts;
  }

  /** Starts the handshake at the dialler. */
  begin(to: NodeId, isBulk = false): void {
    const { membership } = this.#parts;
    this.#state = { type: "dialling", to, key: membership.key };
    this.#sendHello(to, membership.cookieFor(to), isBulk);
  }

  /** Throws `BytesError`. */
  receive(bytes: Uint8Array): HandshakeResult {
    const state = this.#state;
    if (state.type === "accepting") return this.#onHello(bytes, this.#parts.membership.key, false);
    if (state.type === "dialling")
      return bytes[0] === REMOVED_NODES ? this.#onRemoved(bytes, state.to) : this.#onHello(bytes, state.key, true);
    const rejection = readRejection(bytes);
    if (rejection !== undefined)
      return { type: "rejected", code: rejection.code, why: `the peer rejected the connection: ${rejection.why}` };
    // Later frames cannot overtake this one, except in the simulator's datagram mode.
    if (bytes[0] !== READY) return undefined;
    const incompatible = versionMismatch(this.#parts.self, state.hello.process); // the floor may have risen meanwhile
    return incompatible === undefined ? accepted(state.hello) : this.#reject(incompatible, "other");
  }

  #onHello(bytes: Uint8Array, key: ClusterKey | undefined, isDialled: boolean): HandshakeResult {
    const { self, membership, certified } = this.#parts;
    const hello = readHello(bytes, self);
    if (hello.type === "rejected") return hello.byPeer ? hello : this.#reject(hello.why, hello.code);
    const { process, membership: theirs } = hello;
    const mismatch = certificateMismatch(certified, process.id, self); // handshake/certified-id
    if (mismatch !== undefined) return this.#reject(mismatch, "certificate");
    membership.onHello(process.id, theirs, isDialled);
    // handshake/key-required
    if (key === undefined || theirs.identity === undefined) {
      if (!isDialled) this.#sendHello(process.id);
      return { type: "not-enrolled" };
    }
    // handshake/same-cluster
    if (!equalBytes(theirs.identity, key.identity)) {
      const [other, own] = [shortIdentity(theirs.identity), shortIdentity(key.identity)];
      return this.#reject(
        `node ${process.id} belongs to cluster ${other}, and node ${self.nodeId} to cluster ${own}`,
        "foreign-cluster",
      );
    }
    // peers/removed-stay-out. After the check above, because the same id is still a member of another cluster.
    const asOf = this.#parts.removedAsOf(process.id);
    if (asOf !== undefined) {
      this.#parts.send(encodeRemoved(new Map([[process.id, asOf]])));
      return { type: "removed", node: process.id, asOf };
    }
    if (self.watermarks?.isOutdated(process.id, hello.watermark) === true)
      return this.#reject(`node ${self.nodeId} has an old copy of its data directory, and stops`, "other");
    self.floor?.onHello(process.id, process.versions);
    const incompatible = versionMismatch(self, process);
    if (incompatible !== undefined) {
      // A dialler that is too old stops only for a hello, because a rejection does not prove the peer's cluster.
      if (!isDialled) this.#sendHello(process.id);
      return this.#reject(incompatible, "other");
    }
    if (isDialled) {
      this.#parts.send(Uint8Array.of(READY));
      return accepted(hello);
    }
    this.#sendHello(process.id);
    this.#state = { type: "responded", hello };
    return undefined;
  }

  /** Only the member that this node has dialled is trusted. Otherwise a removed node could stop all the others. */
  #onRemoved(bytes: Uint8Array, dialled: NodeId): HandshakeResult {
    const { self, certified, removedAsOf } = this.#parts;
    const mismatch = certificateMismatch(certified, dialled, self);
    if (mismatch !== undefined) return this.#reject(mismatch, "certificate");
    const asOf = decodeRemoved(bytes).get(self.nodeId);
    if (asOf === undefined || removedAsOf(dialled) !== undefined) return undefined;
    return { type: "removed", node: self.nodeId, asOf };
  }

  #sendHello(to: NodeId, cookie: Uint8Array = new Uint8Array(COOKIE_BYTES), isBulk = false): void {
    const { self, bootId, membership, knownAs, send } = this.#parts;
    const part = { identity: membership.key?.identity, hasMembers: membership.hasMembers, isBulk, cookie };
    send(encodeHello(self, { id: to, knownAs: knownAs(to), bootId }, part));
  }

  #reject(why: string, code: RejectionCode): HandshakeResult {
    this.#parts.send(encodeRejection(why, code));
    return { type: "rejected", code, why };
  }
}

function accepted({ process, knownAs, membership }: Hello): HandshakeResult {
  return { type: "accepted", process, knownAs, isBulk: membership.isBulk === true };
}
