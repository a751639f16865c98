/**
 * Rules that keep a group with many members as cheap as a small one. Raft and Paxos share them.
 * Source  observers of ZooKeeper (Hunt et al. 2010, section 4); learners: Ongaro 2014, section 4.2.1;
 *         design/consensus.md#members.
 *
 * learners/voter-limit. A leader promotes no learner while the group has `votersMax` voters. A learner that is to be
 *     promoted is a *data-only member* until a voter leaves. Custom quorums and acceptors are chosen by the operator,
 *     and have no limit.
 * learners/not-in-reads. A round that confirms a read goes to voters only.
 * learners/heartbeats-in-turn. Of the learners that have the whole log, `LEARNERS_PER_HEARTBEAT` get each heartbeat, in
 *     turn. Learners start no election, so only the detection of a failure takes longer. A learner that lacks entries,
 *     or whose connection broke, gets every heartbeat.
 */
import { type Configuration, hasAcceptors, type Member } from "./configuration.ts";

/** The voter limit of a cluster's meta group. Five voters tolerate a failure during the maintenance of another. */
export const META_VOTERS_MAX = 5;
export const LEARNERS_PER_HEARTBEAT = 2;

/** False if the operator chooses the voters (learners/voter-limit). */
export function hasAutomaticVoters(configuration: Configuration): boolean {
  return configuration.quorums === undefined && !hasAcceptors(configuration);
}

/** learners/voter-limit. `votersMax` undefined: there is no limit. */
export function isAtVoterLimit(configuration: Configuration, votersMax: number | undefined): boolean {
  if (votersMax === undefined) return false;
  let voters = 0;
  for (const { role } of configuration.members) if (role === "voter") voters++;
  return voters >= votersMax && hasAutomaticVoters(configuration);
}

/** The first configuration of a group: the voters beyond the limit, by id, become data-only members. */
export function withVoterLimit(configuration: Configuration, votersMax: number | undefined): Configuration {
  if (votersMax === undefined || !hasAutomaticVoters(configuration)) return configuration;
  let voters = 0;
  const members = configuration.members.map((member) =>
    member.role === "voter" && ++voters > votersMax ? asDataOnly(member) : member,
  );
  return { ...configuration, members };
}

/** True for a member of a cluster's meta group that has no vote only because all seats are taken. */
export function isDataOnly(configuration: Configuration, { promote }: Member): boolean {
  return promote && isAtVoterLimit(configuration, META_VOTERS_MAX);
}

export function asDataOnly(member: Member): Member {
  return { ...member, role: "learner", promote: true };
}

/** learners/heartbeats-in-turn: the longest time between two heartbeats to one learner; 0 if each gets all of them. */
export function learnerTurnMs({ members }: Configuration, heartbeatMs: number): number {
  const learners = members.filter(({ role }) => role === "learner").length;
  return learners <= LEARNERS_PER_HEARTBEAT ? 0 : Math.ceil(learners / LEARNERS_PER_HEARTBEAT) * heartbeatMs;
}
