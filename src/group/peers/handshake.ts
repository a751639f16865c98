/**
 * The handshake on one connection between two nodes: a step machine for either end. Frames of groups are delivered only
 * after it.
 * Source  challenge and response with a shared secret, as in RFC 5802 (SCRAM) and ISO/IEC 9798-4.
 * Owns    which frames are exchanged, and when the other end counts as a member.
 * Leaves  sending, timeouts and closing to `peers.ts`; giving a key to a node that has none to `enrolment.ts`.
 *
 *   dialler                                   acceptor
 *   hello: who, to whom, cluster, nonce   →
 *                                         ←   hello: the same, and a proof over both hellos
 *   proof over both hellos                →
 *
 * K1. If this node has a key, the other end has proven the same secret before any of its frames is delivered. Each
 *     proof covers all bytes of both hellos: node ids, data directorys, processes, the cluster's identity, and a nonce of
 *     each side. So a recorded proof fits no other connection, process or node, and the acceptor's proof cannot be sent
 *     back as the dialler's.
 * K2. A node without a key completes no handshake, so it receives no frames.
 *
 * Example for K1: someone records how node 2 connects to node 1, and sends the same bytes to node 1 a day later. Node 1
 * answers with a new nonce. The recorded proof covers the old one, so it is refused, and the connection of the real
 * node 2 is not touched.
 */
import { concatBytes, equalBytes } from "../../base/bytes.ts";
import type { NodeId } from "../../base/ids.ts";
import type { Kernels } from "../../ports/kernels.ts";
import type { Random } from "../../ports/random.ts";
import { type ClusterKey, isSameProof, PROOF_BYTES, shortIdentity } from "./cluster-key.ts";
import {
  COOKIE_BYTES,
  encodeHello,
  encodeRefusal,
  type HandshakeIdentity,
  type Hello,
  type MembershipPart,
  NONCE_BYTES,
  type PeerRefusal,
  readHello,
  readRefusal,
  type RefusalCode,
  type RemoteProcess,
} from "./hello.ts";

/** What this node knows of its cluster. It changes while the node runs. */
export interface Membership {
  readonly key: ClusterKey | undefined;
  /** This node knows other members, by the settings or by its log. */
  readonly hasMembers: boolean;
  /** What a node said about its key. `isDialled`: this node dialled it, so its hello has no cookie. */
  heard(from: NodeId, part: MembershipPart, isDialled: boolean): void;
  /** What this node sends to the node that it dials (K3 of `enrolment.ts`). */
  cookieFor(to: NodeId): Uint8Array;
}

export interface HandshakeParts {
  readonly self: HandshakeIdentity;
  readonly bootId: number;
  readonly membership: Membership;
  readonly kernels: Pick<Kernels, "hmacSha256">;
  readonly random: Random;
  /** The data directory by which this node knows the other one; 0: by none. */
  readonly knownAs: (id: NodeId) => number;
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
  | ({ readonly type: "refused" } & PeerRefusal)
  /** One of the two has no key yet. The one that has a key, or will draw it, invites the other. */
  | { readonly type: "not-enrolled" }
  /** More frames are needed. */
  | undefined;

const PROOF = 252;
const ACCEPTS = Uint8Array.of(1);
const DIALS = Uint8Array.of(2);

type State =
  /**
   * The other side's hello is expected. `sent`: our own; undefined at the acceptor, which answers. `key`: the one that
   * our hello names, because this node may get its key meanwhile.
   */
  | { readonly type: "greeting"; readonly sent: undefined }
  | { readonly type: "greeting"; readonly sent: Uint8Array; readonly key: ClusterKey | undefined }
  | { readonly type: "proving"; readonly hello: Hello; readonly expected: Uint8Array };

export class Handshake {
  readonly #parts: HandshakeParts;
  #state: State = { type: "greeting", sent: undefined };

  constructor(parts: HandshakeParts) {
    this.#parts = parts;
  }

  /** The dialler begins. */
  begin(to: NodeId, isBulk = false): void {
    const { membership } = this.#parts;
    const sent = this.#hello(to, membership.cookieFor(to), isBulk);
    this.#state = { type: "greeting", sent, key: membership.key };
    this.#parts.send(sent);
  }

  /** Throws `BytesError`. */
  receive(bytes: Uint8Array): HandshakeResult {
    const state = this.#state;
    if (state.type === "greeting") return this.#greeted(bytes, state);
    const refusal = readRefusal(bytes);
    if (refusal !== undefined)
      return { type: "refused", code: refusal.code, why: `the peer rejected the connection: ${refusal.why}` };
    // Frames that were sent behind the proof cannot overtake it, except in the simulator's datagram mode.
    if (bytes[0] !== PROOF) return undefined;
    if (!isSameProof(state.expected, bytes.subarray(1)))
      return this.#refuse(wrongSecret(state.hello), "secret-mismatch");
    return accepted(state.hello);
  }

  #greeted(bytes: Uint8Array, state: Extract<State, { readonly type: "greeting" }>): HandshakeResult {
    const { sent } = state;
    const { self, membership } = this.#parts;
    const hello = readHello(bytes, self);
    if (hello.type === "refused") return hello.byPeer ? hello : this.#refuse(hello.why, hello.code);
    const { process, membership: theirs } = hello;
    const isDialled = sent !== undefined;
    membership.heard(process.id, theirs, isDialled);
    const { key } = state.sent === undefined ? membership : state;
    if (key === undefined || theirs.identity === undefined) return this.#notEnrolled(process.id, isDialled); // K2
    if (!equalBytes(theirs.identity, key.identity)) {
      const [other, own] = [shortIdentity(theirs.identity), shortIdentity(key.identity)];
      return this.#refuse(
        `node ${process.id} belongs to cluster ${other}, and node ${self.nodeId} to cluster ${own}`,
        "foreign-cluster",
      );
    }
    return sent === undefined ? this.#challenge(hello, bytes, key) : this.#prove(hello, sent, bytes, key);
  }

  /** The acceptor answers with its proof, and waits for the other one. */
  #challenge(hello: Hello, theirs: Uint8Array, key: ClusterKey): undefined {
    const ours = this.#hello(hello.process.id);
    this.#parts.send(concatBytes([ours, this.#proof(key, ACCEPTS, theirs, ours)]));
    this.#state = { type: "proving", hello, expected: this.#proof(key, DIALS, theirs, ours) };
    return undefined;
  }

  /** The dialler checks the acceptor's proof, and gives its own. */
  #prove(hello: Hello, ours: Uint8Array, bytes: Uint8Array, key: ClusterKey): HandshakeResult {
    const theirs = bytes.subarray(0, -PROOF_BYTES);
    const { proof } = hello.membership;
    if (!isSameProof(this.#proof(key, ACCEPTS, ours, theirs), proof))
      return this.#refuse(wrongSecret(hello), "secret-mismatch");
    this.#parts.send(concatBytes([Uint8Array.of(PROOF), this.#proof(key, DIALS, ours, theirs)]));
    return accepted(hello);
  }

  #notEnrolled(to: NodeId, isDialled: boolean): HandshakeResult {
    if (!isDialled) this.#parts.send(this.#hello(to));
    return { type: "not-enrolled" };
  }

  #hello(to: NodeId, cookie: Uint8Array = new Uint8Array(COOKIE_BYTES), isBulk = false): Uint8Array {
    const { self, bootId, membership, random, knownAs } = this.#parts;
    const { key, hasMembers } = membership;
    const part = { identity: key?.identity, hasMembers, isBulk, nonce: random.bytes(NONCE_BYTES), cookie };
    return encodeHello(self, { id: to, knownAs: knownAs(to), bootId }, part);
  }

  #proof(key: ClusterKey, role: Uint8Array, dialler: Uint8Array, acceptor: Uint8Array): Uint8Array {
    const { kernels } = this.#parts;
    // Each hello on its own, so that no byte can move from the end of one to the beginning of the other.
    const parts = [dialler, acceptor].map((hello) => kernels.hmacSha256(key.secret, hello));
    return kernels.hmacSha256(key.secret, concatBytes([role, ...parts]));
  }

  #refuse(why: string, code: RefusalCode = "other"): HandshakeResult {
    this.#parts.send(encodeRefusal(why, code));
    return { type: "refused", code, why };
  }
}

const wrongSecret = ({ process }: Hello): string => `node ${process.id} does not know the cluster's secret`;

function accepted({ process, knownAs, membership }: Hello): HandshakeResult {
  return { type: "accepted", process, knownAs, isBulk: membership.isBulk === true };
}
