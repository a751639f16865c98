/**
 * The hello: the first frame in each direction on a connection between two nodes, and the rejection that may follow.
 * Owns    the encoding, and the rejections that depend only on the two hellos.
 * Leaves  the order of the frames to `handshake.ts`; which peers are accepted to `peers.ts`.
 */
import { ByteReader, ByteWriter, fromUtf8, utf8 } from "../../base/bytes.ts";
import * as c from "../../base/codec.ts";
import { type Incarnation, incarnation, type NodeId, nodeId } from "../../base/ids.ts";
import { showVersions, supportedVersions, type VersionRange } from "../../config/cluster-version.ts";
import { type ConsensusEngine, consensusEngines } from "../../config/node-config.ts";
import type { NodeIdentity } from "../../ports/network.ts";
import { IDENTITY_BYTES } from "./cluster-key.ts";

/** The cluster versions that a node supports, and the one that it requires of its peers (0: none yet). */
export interface PeerVersions extends VersionRange {
  readonly floor: number;
}

/** `node/version-floor.ts` */
export interface VersionSource {
  readonly versions: PeerVersions;
  /** Called for each authenticated hello from this cluster, before the versions are compared. */
  onHello(from: NodeId, versions: PeerVersions): void;
}

/** `node/watermarks.ts`. A watermark has `WATERMARK_BYTES`, and only the node that has sent it can read it. */
export interface WatermarkKeeper {
  /** The last one that the peer has sent. */
  of(peer: NodeId): Uint8Array | undefined;
  keep(peer: NodeId, watermark: Uint8Array): void;
  /** True if this node's own watermark, as the peer has returned it, proves that its data directory is an old copy. */
  isOutdated(peer: NodeId, returned: Uint8Array): boolean;
}

export const WATERMARK_BYTES = 20;

export interface HandshakeIdentity {
  readonly watermarks?: WatermarkKeeper;
  /** Default: the versions of this build, without a floor. */
  readonly floor?: VersionSource;
  readonly clusterId: number;
  /** The cluster's name, for certificates and rejection messages. */
  readonly clusterName?: string;
  readonly nodeId: NodeId;
  readonly incarnation: Incarnation;
  readonly consensus: ConsensusEngine;
  /** `timings.leaseMs` of this node. Default 0. */
  readonly leaseMs?: number;
  /** The bootstrap members and quorums as text. Undefined once the log has a configuration, which replaces them. */
  readonly bootstrap?: () => string | undefined;
}

/** The process at the other end of a connection. */
export interface RemoteProcess {
  readonly id: NodeId;
  readonly incarnation: Incarnation;
  /** A random number that each process generates at startup (peers/newest-process-only). */
  readonly bootId: number;
  readonly versions: PeerVersions;
  /** The longest lease that the process honours as a follower (lease-guard/shortest-lease). */
  readonly leaseMs: number;
}

/** The part of a hello that describes the sender's cluster key. */
export interface MembershipPart {
  /** Undefined: the node has no key yet. */
  readonly identity: Uint8Array | undefined;
  /** The sender has a member list, so it accepts a key only from a member it has dialled (enrolment/dialled-only). */
  readonly hasMembers: boolean;
  /** The sender dialled this connection for bulk data. */
  readonly isBulk?: boolean;
  /** Proves that an invitation is from the node that was dialled (enrolment/dialled-only). Zeros in a response. */
  readonly cookie: Uint8Array;
}

export interface Hello {
  readonly process: RemoteProcess;
  /** The data directory that the peer has on record for this node; 0: none. */
  readonly knownAs: number;
  readonly membership: MembershipPart;
  /** The last watermark that the peer has received from this node; zeros: none. */
  readonly watermark: Uint8Array;
}

const rejectionCodes = ["other", "foreign-cluster", "engine-mismatch", "certificate", "bootstrap-pending"] as const;

export type RejectionCode = (typeof rejectionCodes)[number];

/** The reason why two nodes do not connect. Programs use `code`; `why` is for logs and the status. */
export interface PeerRejection {
  readonly code: RejectionCode;
  readonly why: string;
}

export type HelloResult =
  | ({ readonly type: "hello" } & Hello)
  /** `byPeer`: the rejection came from the other side; otherwise it must be sent there. */
  | ({ readonly type: "rejected"; readonly byPeer: boolean } & PeerRejection);

const MAGIC = 0x414c_5448; // "ALTH"
/** Nodes with different protocol versions reject each other. Later builds may only append to the hello. */
const VERSION = 3;
export const HELLO = 0;
const REJECTED = 255;
export const COOKIE_BYTES = 16;
/** A peer's self-description is logged, so it must be short and contain only plain characters. */
const BOOTSTRAP_TEXT = /^[\w :,=/]{1,200}$/;
const REASON_BYTES_MAX = 300;

/** What follows the kind, the magic number and the version. `readHello` checks the ids and the engine. */
interface HelloFields
  extends Record<"clusterId" | "from" | "directory" | "to" | "bootId" | "engine" | "knownAs" | "leaseMs", number>,
    Record<"hasKey" | "hasMembers" | "isBulk", boolean>,
    Record<"identity" | "cookie" | "watermark", Uint8Array> {
  readonly bootstrap: string;
  readonly versions: PeerVersions;
}

const helloFields = c.struct<HelloFields>({
  clusterId: c.u53,
  from: c.varint,
  directory: c.u53,
  to: c.varint,
  bootId: c.u53,
  engine: c.u8,
  bootstrap: c.text,
  knownAs: c.u53,
  leaseMs: c.varint,
  versions: c.struct({ min: c.varint, max: c.varint, floor: c.varint }),
  ...c.flags("hasKey", "hasMembers", "isBulk"),
  identity: c.fixed(IDENTITY_BYTES),
  cookie: c.fixed(COOKIE_BYTES),
  watermark: c.fixed(WATERMARK_BYTES),
});

export function encodeHello(
  self: HandshakeIdentity,
  { id: to, knownAs, bootId }: { readonly id: NodeId; readonly knownAs: number; readonly bootId: number },
  { identity, hasMembers, isBulk = false, cookie }: MembershipPart,
): Uint8Array {
  const out = new ByteWriter(192).u8(HELLO).u32(MAGIC).u8(VERSION);
  helloFields.write(out, {
    ...{ to, knownAs, bootId, hasMembers, isBulk, cookie },
    clusterId: self.clusterId,
    from: self.nodeId,
    directory: self.incarnation,
    engine: consensusEngines.indexOf(self.consensus),
    bootstrap: self.bootstrap?.() ?? "",
    leaseMs: Math.floor(self.leaseMs ?? 0),
    versions: versionsOf(self),
    hasKey: identity !== undefined,
    identity: identity ?? new Uint8Array(IDENTITY_BYTES),
    watermark: self.watermarks?.of(to) ?? new Uint8Array(WATERMARK_BYTES),
  });
  return out.finish();
}

export function encodeRejection(why: string, code: RejectionCode = "other"): Uint8Array {
  return new ByteWriter(64).u8(REJECTED).u8(rejectionCodes.indexOf(code)).raw(utf8(why)).finish();
}

/** Undefined: the frame is not a rejection. The message is untrusted and logged, so it is sanitized. */
export function readRejection(frame: Uint8Array): PeerRejection | undefined {
  if (frame[0] !== REJECTED) return undefined;
  const why = fromUtf8(frame.subarray(2, 2 + REASON_BYTES_MAX)).replace(/[^\x20-\x7e]/g, "?");
  return { code: rejectionCodes[frame[1] ?? 0] ?? "other", why };
}

/** Throws `BytesError`. */
export function readHello(bytes: Uint8Array, self: HandshakeIdentity): HelloResult {
  const rejection = readRejection(bytes);
  if (rejection !== undefined)
    return {
      type: "rejected",
      byPeer: true,
      code: rejection.code,
      why: `the peer rejected the connection: ${rejection.why}`,
    };
  const input = new ByteReader(bytes);
  const kind = input.u8();
  if (kind !== HELLO || input.u32() !== MAGIC) return reject("this is not an Althing peer");
  const version = input.u8();
  if (version !== VERSION)
    return reject(`the peer uses protocol version ${version}, and node ${self.nodeId} requires version ${VERSION}`);
  const fields = helloFields.read(input);
  const { clusterId, from, directory, to, bootId, bootstrap, knownAs, leaseMs, versions, watermark } = fields;
  if (clusterId !== self.clusterId)
    return reject(
      `node ${from} is of another cluster than node ${self.nodeId}, which is ${ofCluster(self)}`,
      "foreign-cluster",
    );
  const engine = consensusEngines[fields.engine];
  if (from === 0 || directory === 0 || bootId === 0) return reject("a node without an id");
  if (to !== self.nodeId) return reject(`this is node ${self.nodeId}, not ${to}`);
  if (engine !== self.consensus) {
    const theirs = engine ?? "an engine unknown here";
    return reject(`node ${from} runs ${theirs}, and node ${self.nodeId} runs ${self.consensus}`, "engine-mismatch");
  }
  const ours = self.bootstrap?.() ?? "";
  if (ours !== "" && bootstrap !== "" && bootstrap !== ours) {
    const theirs = BOOTSTRAP_TEXT.test(bootstrap) ? bootstrap : "something else"; // peers/same-bootstrap
    return reject(`node ${from} bootstraps ${theirs}, and node ${self.nodeId} bootstraps ${ours}`);
  }
  if (from === self.nodeId) return reject(`node id ${from} is taken: by this node itself`);
  const process = { id: nodeId(from), incarnation: incarnation(directory), bootId, versions, leaseMs };
  const { hasKey, identity, hasMembers, isBulk, cookie } = fields;
  const membership = { identity: hasKey ? identity : undefined, hasMembers, isBulk, cookie };
  return { type: "hello", process, knownAs, membership, watermark };
}

const versionsOf = ({ floor }: HandshakeIdentity): PeerVersions =>
  floor?.versions ?? { ...supportedVersions, floor: 0 };

/** Why the two nodes cannot be in one cluster (version-floor/compatible-peers). Undefined: they can. */
export function versionMismatch(self: HandshakeIdentity, peer: RemoteProcess): string | undefined {
  const own = { id: self.nodeId, versions: versionsOf(self) };
  const lack = ({ id, versions }: typeof own, other: typeof own): string | undefined => {
    const { floor } = other.versions;
    const required = floor === 0 ? other.versions : { min: floor, max: floor };
    if (required.min <= versions.max && versions.min <= required.max) return undefined;
    const why = `node ${other.id} requires cluster version ${showVersions(required)}`;
    return `${why}, and node ${id} supports only ${showVersions(versions)}`;
  };
  return lack(peer, own) ?? lack(own, peer);
}

/** The node as its certificate names it. */
export const identityOf = ({ clusterName = "", nodeId: id }: HandshakeIdentity): NodeIdentity => ({
  cluster: clusterName,
  nodeId: id,
});

/** Why the peer's certificate does not entitle it to the id `claimed` (handshake/certified-id). Undefined: it does. */
export function certificateMismatch(
  certified: NodeIdentity | undefined,
  claimed: NodeId,
  self: HandshakeIdentity,
): string | undefined {
  const peer = `a peer that claims to be node ${claimed}`;
  if (certified === undefined) return `${peer} has no certificate`;
  if (certified.cluster !== identityOf(self).cluster) return `${peer} has a certificate of another cluster`;
  return certified.nodeId === claimed ? undefined : `${peer} has the certificate of node ${certified.nodeId}`;
}

/** `of cluster orders` */
export const ofCluster = ({ clusterName }: HandshakeIdentity): string =>
  clusterName === undefined ? "of another one" : `of cluster ${clusterName}`;

const reject = (why: string, code: RejectionCode = "other"): HelloResult => ({
  type: "rejected",
  byPeer: false,
  code,
  why,
});
