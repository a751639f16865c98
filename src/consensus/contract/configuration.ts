/**
 * The members of a group and their roles.
 * Source  Ongaro 2014, sections 4.1 and 4.3 (Raft's joint consensus); Lamport 2001, section 2.1 (acceptors).
 *
 * In Raft a configuration takes effect as soon as its entry is appended, and is rolled back when that entry is
 * truncated. Every change of voters, even of a single one, goes through a joint configuration
 * (`raft/configuration-change.ts`). Paxos has no joint configurations: there a change begins a new era
 * (`paxos/configuration-change.ts`).
 */
import { assert } from "../../base/assert.ts";
import { BytesError } from "../../base/bytes.ts";
import * as c from "../../base/codec.ts";
import { isReplacement, type NodeId } from "../../base/ids.ts";
import { memberQuorums } from "../quorum/member-quorums.ts";
import type { CustomQuorums } from "../quorum/quorum-spec.ts";
import type { QuorumVerdict } from "../quorum/quorum-system.ts";
import { quorumSpec } from "../quorum/spec-codec.ts";
import { requireState } from "../quorum/state-quorums.ts";

export type MemberRole = "voter" | "learner";

export interface Member {
  readonly id: NodeId;
  /** Identifies the node's data directory. 0 until the leader has connected to the member and recorded it here. */
  readonly incarnation: number;
  readonly role: MemberRole;
  /** The leader promotes this learner to voter as soon as it has caught up. */
  readonly promote: boolean;
  /**
   * The node stores the log but no copy of the state machine (Paxos only). It may vote, but never leads and never
   * serves reads. This describes the node and not its current role: it stays set while the member is temporarily
   * demoted. Absent: the node stores the state.
   */
  readonly acceptor?: true;
  readonly name: string;
  /** `host:port` of the peer port. */
  readonly address: string;
  /** URLs of the public port, for clients. */
  readonly clientUrls: readonly string[];
}

export interface Configuration {
  /** Sorted by id. In a joint configuration the roles are those of the incoming half. */
  readonly members: readonly Member[];
  /** The voters of the outgoing half; empty unless the configuration is joint. */
  readonly outgoing: readonly NodeId[];
  /**
   * Which sets of voters form a quorum; absent: majorities. Only Paxos supports others, and a joint configuration never
   * has them. The ids in it are members. A named non-voter counts in no quorum. Where quorums consist of named voters,
   * every voter is named.
   */
  readonly quorums?: CustomQuorums;
}

export const EMPTY_CONFIGURATION: Configuration = { members: [], outgoing: [] };

export function incomingVoters(configuration: Configuration): readonly NodeId[] {
  return configuration.members.filter((m) => m.role === "voter").map((m) => m.id);
}

export function isJoint(configuration: Configuration): boolean {
  return configuration.outgoing.length > 0;
}

/** True if one node decides alone, so that no other one can take over from it. */
export function hasOneVoter(configuration: Configuration): boolean {
  return !isJoint(configuration) && incomingVoters(configuration).length === 1;
}

/** True if decisions may need this node's vote: it votes in either half. */
export function isVoter(configuration: Configuration, id: NodeId): boolean {
  return configuration.outgoing.includes(id) || configuration.members.some((m) => m.id === id && m.role === "voter");
}

/**
 * True if this node is a foreign node: its data directory is not the one that `configuration` names for the id. Another
 * directory has voted, promised and acknowledged under this id, and this one has no record of that, so it must not
 * vote.
 *
 * The node learns this in one of three ways: its host knows that the old directory was lost (`isReplacement`), a peer
 * reports it (`isReported`), or the log that it received names another directory. The last happens when a disk came
 * back empty and the node assumed that it was a bootstrap member. Once a configuration names this directory, it may
 * vote: a leader has sent it the log up to that entry.
 */
export function isForeignDirectory(
  configuration: Configuration,
  id: NodeId,
  directory: number,
  isReported = false,
): boolean {
  const bound = findMember(configuration, id)?.incarnation ?? 0;
  const isAnother = directory !== 0 && bound !== 0 && bound !== directory;
  return isAnother || ((isReported || isReplacement(directory)) && bound !== directory);
}

export function findMember(configuration: Configuration, id: NodeId): Member | undefined {
  /** The member with this id, if there is one. */
  return configuration.members.find((m) => m.id === id);
}

/** All nodes that receive the log: the members, and the voters of the outgoing half. Sorted. */
export function replicas(configuration: Configuration): readonly NodeId[] {
  const ids = new Set<NodeId>(configuration.outgoing);
  for (const member of configuration.members) ids.add(member.id);
  return [...ids].sort((a, b) => a - b);
}

/** True if the member stores only the log (Lamport 2001, section 2.1: an acceptor needs no more). */
export function isAcceptor(configuration: Configuration, id: NodeId): boolean {
  return findMember(configuration, id)?.acceptor === true;
}

export function hasAcceptors(configuration: Configuration): boolean {
  return configuration.members.some((m) => m.acceptor === true);
}

/** A voter may lead only if it stores the state. */
export function mayLead(configuration: Configuration, id: NodeId): boolean {
  return isVoter(configuration, id) && !isAcceptor(configuration, id);
}

/** True if this node is the only voter that stores the state. Any other voters are acceptors. */
export function hasOnlyState(configuration: Configuration, id: NodeId): boolean {
  const others = incomingVoters(configuration).filter((voter) => voter !== id);
  return mayLead(configuration, id) && !others.some((voter) => mayLead(configuration, voter));
}

/** The verified quorum system of a non-joint configuration, or the reason why it has no safe one. */
export function configurationQuorums(configuration: Configuration): QuorumVerdict {
  const { members, quorums = { type: "majority" } } = configuration;
  const nonVoters = members.filter((m) => m.role !== "voter").map((m) => m.id);
  const acceptors = members.filter((m) => m.acceptor === true).map((m) => m.id);
  return requireState(memberQuorums(quorums, incomingVoters(configuration), nonVoters), acceptors);
}

/** The encoding of a configuration without custom quorums, which omits them. */
const VERSION_MAJORITY = 1;
const VERSION_QUORUMS = 2;

const member = c
  .struct<Omit<Member, "role" | "promote"> & { readonly isVoter?: boolean; readonly promote?: boolean }>({
    id: c.nodeId,
    incarnation: c.u53,
    // Versions without acceptor support reject the last flag, rather than count on a state that does not exist.
    ...c.marks("isVoter", "promote", "acceptor"),
    name: c.text,
    address: c.text,
    clientUrls: c.list(c.text),
  })
  .map<Member>(
    (given) => ({ ...given, isVoter: given.role === "voter" }),
    ({ id, incarnation, isVoter, promote = false, ...rest }) => ({
      id,
      incarnation,
      role: isVoter === true ? "voter" : "learner",
      promote,
      ...rest,
    }),
  );

const unchecked = c.struct<Configuration>({
  members: c.list(member),
  outgoing: c.list(c.nodeId),
  quorums: c.trailing(
    quorumSpec.check((spec) => spec.type !== "majority", "a configuration with majorities does not state its quorums"),
  ),
});
const versionOf = ({ quorums }: Configuration): number => (quorums === undefined ? VERSION_MAJORITY : VERSION_QUORUMS);
const stored = c
  .pair(c.u8, unchecked)
  .check(([version, read]) => version === versionOf(read), "unknown configuration version");

export const encodeConfiguration = (configuration: Configuration): Uint8Array =>
  stored.encode([versionOf(configuration), configuration]);

/** With its length. */
export const sizedConfiguration: c.Codec<Configuration> = c.bytes.map(encodeConfiguration, decodeConfiguration);

/**
 * Throws `BytesError` unless the bytes are a valid configuration as `encodeConfiguration` writes it. Quorums that do
 * not match the voters, or two of which do not intersect, are invalid too.
 */
export function decodeConfiguration(bytes: Uint8Array): Configuration {
  const [, configuration] = stored.decode(bytes);
  const fault = faultOf(configuration);
  if (fault !== undefined) throw new BytesError(`not a configuration: ${fault}`);
  return configuration;
}

/**
 * Decodes the members that a caller requests, written by `encodeConfiguration` without quorums. The leader that
 * executes the change chooses and checks their quorums. Throws `BytesError`.
 */
export function decodeRequestedMembers(bytes: Uint8Array): readonly Member[] {
  const [, { members, outgoing, quorums }] = stored.decode(bytes);
  const fault = faultOfMembers(members, outgoing);
  if (fault !== undefined) throw new BytesError(`not a set of members: ${fault}`);
  if (quorums !== undefined || outgoing.length > 0) throw new BytesError("members only");
  return members;
}

/** Asserts that ids are sorted and unique, that any members include a voter, and that the quorums are safe. */
export function checkConfiguration(configuration: Configuration): void {
  const fault = faultOf(configuration);
  assert(fault === undefined, "a valid configuration", { fault, configuration });
}

/** The reason why the configuration is invalid, or undefined. */
function faultOf(configuration: Configuration): string | undefined {
  const { members, outgoing, quorums } = configuration;
  const fault = faultOfMembers(members, outgoing);
  if (fault !== undefined || (quorums === undefined && !hasAcceptors(configuration))) return fault;
  if (outgoing.length > 0) return "a joint configuration cannot have custom quorums or acceptors";
  const verdict = configurationQuorums(configuration);
  return verdict.type === "system" ? undefined : verdict.fault.why;
}

function faultOfMembers(members: readonly Member[], outgoing: readonly NodeId[]): string | undefined {
  if (!members.every((m, i) => i === 0 || (members[i - 1]?.id ?? m.id) < m.id)) return "members are not sorted by id";
  if (new Set(outgoing).size !== outgoing.length) return "an outgoing voter is listed twice";
  const isEmpty = members.length === 0 && outgoing.length === 0;
  return isEmpty || members.some((m) => m.role === "voter") ? undefined : "no member is a voter";
}
