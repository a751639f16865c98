/**
 * Membership reconciliation on the leader, and the requests with which users change the members.
 * Owns    binding members to their data directories; demoting a member with a new, empty directory to learner; the
 *         encoding of `changeMembers` and `transferLeader`.
 *
 * members/return-as-learner. A member whose disk was lost returns as a learner. It becomes a voter again only when it
 *     has caught up.
 * members/bind-before-commands. Every voter is bound to one data directory before the first command is proposed. A
 *     voter without a binding could acknowledge an entry, lose its disk, come back empty, and vote as if it had never
 *     seen the entry. A majority of the bootstrap voters must still have their original directories.
 * members/none-blank. The first binding waits until every bootstrap voter has a durable entry, or is known to have lost
 *     its log. A voter without entries cannot be told from one with an empty disk (raft/blank-voter), so after the loss
 *     of a single disk, the two could elect a leader that lacks acknowledged commands.
 *
 * Example for members/return-as-learner: n1, n2 and n3 are voters. Entry 9 is committed, because n1 and n3 have it.
 *   1. n3 loses its disk, and comes back with an empty directory under the same id.
 *   2. If n3 kept its vote and n1 failed, n3 could elect n2, which lacks entry 9: a committed entry would be lost.
 *   3. As a learner n3 has no vote. The leader n1 sends it the log, and promotes it once it has entry 9.
 */

import * as c from "../../base/codec.ts";
import { AlthingError } from "../../base/errors.ts";
import { type Incarnation, isReplacement, type LogIndex, type NodeId } from "../../base/ids.ts";
import {
  type Configuration,
  configurationQuorums,
  decodeRequestedMembers,
  encodeConfiguration,
  isJoint,
  type Member,
} from "../../consensus/contract/configuration.ts";
import type { StepOutcome } from "../../consensus/contract/core.ts";
import { majority } from "../../consensus/quorum/quorum.ts";
import type { QuorumSpec } from "../../consensus/quorum/quorum-spec.ts";
import { hasOnlyIntegers, quorumSpec } from "../../consensus/quorum/spec-codec.ts";

/** A node that connected with a data directory other than the one that the configuration named at that time. */
export interface ForeignNode {
  readonly actual: Incarnation;
  readonly expected: number;
}

export interface MembershipPort {
  readonly nodeId: NodeId;
  readonly incarnation: Incarnation;
  readonly isReadyLeader: boolean;
  configuration(): { readonly configuration: Configuration; readonly index: LogIndex; readonly committed: boolean };
  incarnationOf(id: NodeId): Incarnation | undefined;
  /** True if this peer has reported a durable entry to this leader. */
  hasEntries(id: NodeId): boolean;
  change(members: readonly Member[]): StepOutcome;
}

/** True in a new cluster, until a member is bound to a data directory (members/bind-before-commands). */
export function isUnbound(configuration: Configuration): boolean {
  return configuration.members.length > 0 && configuration.members.every((m) => m.incarnation === 0);
}

/**
 * Proposes at most one membership change, if one is needed. `foreignNodes` are nodes that connected with a different
 * data directory; those that a newer configuration has resolved are removed from it. Returns true if a change was
 * proposed.
 */
export function reconcileMembers(port: MembershipPort, foreignNodes: Map<NodeId, ForeignNode>): boolean {
  if (!port.isReadyLeader) return false;
  const { configuration, committed } = port.configuration();
  if (!committed || isJoint(configuration)) return false;
  let changed = false;
  const actualOf = (m: Member): Incarnation | undefined =>
    m.id === port.nodeId ? port.incarnation : port.incarnationOf(m.id);
  if (isUnbound(configuration)) {
    const voters = configuration.members.filter((m) => m.role === "voter");
    const originals = voters.filter((m) => !isReplacement(actualOf(m) ?? 0));
    if (originals.length < majority(voters.length)) return false;
    const isPresent = (m: Member): boolean =>
      m.id === port.nodeId || (port.hasEntries(m.id) && actualOf(m) !== undefined);
    if (!originals.every(isPresent)) return false; // members/none-blank
  }
  const members = configuration.members.map((m): Member => {
    const actual = actualOf(m);
    if (m.incarnation === 0 && actual !== undefined) {
      changed = true;
      // members/return-as-learner
      if (m.role === "voter" && isReplacement(actual))
        return { ...m, incarnation: actual, role: "learner", promote: true };
      return { ...m, incarnation: actual };
    }
    const foreign = foreignNodes.get(m.id);
    if (foreign?.expected === m.incarnation && actual === foreign.actual && m.id !== port.nodeId) {
      changed = true;
      return { ...m, incarnation: actual, role: "learner", promote: true }; // members/return-as-learner
    }
    return m;
  });
  for (const [id, { expected }] of foreignNodes) {
    if (configuration.members.find((m) => m.id === id)?.incarnation !== expected) foreignNodes.delete(id);
  }
  if (!changed || !members.some((m) => m.role === "voter")) return false;
  return port.change(withoutAcceptorOnlyQuorums(members, configuration.quorums)).type === "accepted";
}

/**
 * If members with state are demoted, some acceptors could form a quorum without any of them, and such a configuration
 * would be rejected. Then no member could ever become a learner, and one that lost its disk could never return
 * (members/return-as-learner). So these acceptors are demoted too, and promoted again later.
 */
function withoutAcceptorOnlyQuorums(members: readonly Member[], quorums: Configuration["quorums"]): readonly Member[] {
  let left = members;
  for (;;) {
    const configuration: Configuration =
      quorums === undefined ? { members: left, outgoing: [] } : { members: left, outgoing: [], quorums };
    const last = left.findLast((m) => m.role === "voter" && m.acceptor === true);
    if (last === undefined) return left;
    const verdict = configurationQuorums(configuration);
    const quorum = verdict.type === "rejected" ? verdict.fault.phase1 : undefined;
    const isAcceptorsOnly = quorum?.every((id) => left.find((m) => m.id === id)?.acceptor === true);
    if (isAcceptorsOnly !== true) return left;
    left = left.map((m): Member => (m === last ? { ...m, role: "learner", promote: true } : m));
  }
}

/**
 * Encodes a control call that is a compare-and-swap on the members. `base` is the checksum of the configuration from
 * which the change was derived. An index would not work, because nodes that start from different checkpoints have
 * different ones. `quorums`: change the quorums too. Fails with MEMBERSHIP_REJECTED if the set is invalid.
 */
export function encodeChange(base: number, members: readonly Member[], quorums?: QuorumSpec): Uint8Array {
  if (new Set(members.map((m) => m.id)).size !== members.length) throw invalid("two members have the same id");
  if (!members.some((m) => m.role === "voter")) throw invalid("none of them is a voter");
  if (quorums !== undefined && !hasOnlyIntegers(quorums)) throw invalid("quorum sizes must be integers");
  const sorted = members.toSorted((a, b) => a.id - b.id);
  return adminRequest.encode(
    quorums === undefined
      ? { type: "change", base, members: sorted }
      : { type: "change-quorums", base, quorums, members: sorted },
  );
}

export const encodeTransfer = (to: NodeId): Uint8Array => adminRequest.encode({ type: "transfer", to });

export type AdminRequest =
  | {
      readonly type: "change";
      readonly base: number;
      readonly members: readonly Member[];
      readonly quorums?: QuorumSpec;
    }
  | { readonly type: "transfer"; readonly to: number };

type Change = Extract<AdminRequest, { readonly type: "change" }>;
type SentRequest =
  | Omit<Change, "quorums">
  | { readonly type: "transfer"; readonly to: NodeId }
  | (Required<Omit<Change, "type">> & { readonly type: "change-quorums" });

const requested = c.rest.map<readonly Member[]>(
  (members) => encodeConfiguration({ members, outgoing: [] }),
  decodeRequestedMembers,
);
const adminRequest = c.union<SentRequest>(
  {
    change: { base: c.u32, members: requested },
    transfer: { to: c.nodeId },
    "change-quorums": { base: c.u32, quorums: quorumSpec, members: requested },
  },
  1,
);

/** Throws `BytesError` if the bytes cannot be decoded, and REQUEST_INVALID for an unknown request. */
export function decodeAdminRequest(bytes: Uint8Array): AdminRequest {
  const [tag = 1] = bytes;
  if (tag < 1 || tag > 3) throw new AlthingError("REQUEST_INVALID", "Cannot handle the call: unknown control request");
  const request = adminRequest.decode(bytes);
  return request.type === "change-quorums" ? { ...request, type: "change" } : request;
}

function invalid(why: string): AlthingError {
  return new AlthingError("MEMBERSHIP_REJECTED", `Cannot change the members: ${why}`);
}

/** The caller's error for a rejected step. Transient reasons map to the retryable code NOT_LEADER. */
export function rejectionError(
  { reason, why }: Extract<StepOutcome, { type: "rejected" }>,
  what: string,
): AlthingError {
  switch (reason) {
    case "not-leader":
      return new AlthingError("NOT_LEADER", `Cannot ${what}: this node does not lead`);
    case "not-ready":
    case "change-pending":
    case "transferring":
    case "overloaded":
      return new AlthingError("NOT_LEADER", `Cannot ${what}: ${why ?? reason}`);
    case "invalid-members":
      return new AlthingError("MEMBERSHIP_REJECTED", `Cannot ${what}: ${why ?? "the members are not a valid set"}`);
  }
}
