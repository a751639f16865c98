/**
 * Decides whether some nodes can be stopped together without making anything unavailable. A pure function of a survey.
 * Source  `ceph osd ok-to-stop`, and MinIO's maintenance health check.
 *
 * ok-to-stop/quorums-remain. Nodes may be stopped only if the meta group, every tablet and every blob of which they
 *     have a copy retains a quorum of copies without them. A node that is down already takes nothing away. One that
 *     is shutting down counts as stopped with them. An erasure-coded blob must retain k shards.
 * ok-to-stop/silent-is-not-down. A node that is connected but has missed the survey may not be stopped. The survey
 *     shows none of its copies, although a quorum may depend on them.
 * ok-to-stop/relay-remains. The last node through which two others can reach each other may not be stopped.
 */
import type { NodeId } from "../../base/ids.ts";
import type { Configuration } from "../../consensus/contract/configuration.ts";
import { majority } from "../../consensus/quorum/quorum.ts";
import { hasQuorum } from "../../group/members/majority.ts";
import { shardGaps } from "./stripe-survey.ts";
import { copiesWanted, type Survey, type SurveyedNode, type SurveyedTablet, votersOf } from "./survey.ts";

export interface MetaVoters {
  readonly configuration: Configuration;
  /** True for the node that made the survey, and for those to which it has a connection. */
  readonly isConnected: (node: NodeId) => boolean;
}

/** ok-to-stop/quorums-remain. Returns the reasons against stopping; none: the nodes may be stopped now. */
export function reasonsNotToStop(survey: Survey, meta: MetaVoters, nodes: readonly NodeId[]): readonly string[] {
  const inCondition = (wanted: SurveyedNode["condition"]): readonly NodeId[] =>
    survey.nodes.flatMap(({ id, condition }) => (condition === wanted ? [id] : []));
  const stopping = [...nodes, ...inCondition("stopping")];
  const stays = (node: NodeId): boolean => !stopping.includes(node);
  // ok-to-stop/silent-is-not-down
  const reasons = inCondition(undefined)
    .filter((node) => nodes.includes(node) && meta.isConnected(node))
    .map((node) => `node ${node} is running but has not reported its copies in time`);

  const isReachable = (node: NodeId): boolean => {
    const state = survey.nodes.find(({ id }) => id === node)?.state;
    return state === undefined ? meta.isConnected(node) : state === "live"; // acceptors are not surveyed
  };
  const voters = meta.configuration.members.filter(({ role }) => role === "voter").map(({ id }) => id);
  const reachable = voters.filter((id) => isReachable(id) && !inCondition("no-vote").includes(id));
  const remaining = reachable.filter(stays);
  if (remaining.length < reachable.length && !hasQuorum(meta.configuration, (id) => remaining.includes(id), false))
    reasons.push(`the meta group would have no quorum, with ${remaining.length} of ${voters.length} voters`);

  // ok-to-stop/relay-remains
  const broken = survey.nodes.flatMap(({ id, relayed = [] }) => relayed.map((peer) => [id, peer] as const));
  const isDirect = (a: NodeId, b: NodeId): boolean =>
    a !== b && !broken.some((link) => link.includes(a) && link.includes(b));
  const members = meta.configuration.members.map(({ id }) => id).filter(isReachable);
  const cut = broken.find(([a, b]) => {
    const relays = members.filter((node) => isDirect(node, a) && isDirect(node, b));
    return stays(a) && stays(b) && relays.length > 0 && !relays.some(stays);
  });
  if (cut !== undefined)
    reasons.push(`nodes ${cut[0]} and ${cut[1]} have no direct connection, and would lose their relay`);

  const losesQuorum = (tablet: SurveyedTablet): boolean => {
    const left = tablet.copies.filter(stays).length;
    // Without a leader it is unknown which copies are current.
    return left < tablet.copies.length && (tablet.leader === undefined || left < majority(votersOf(tablet).length));
  };
  const tablets = survey.tablets.filter(losesQuorum);
  const [first] = tablets;
  if (first !== undefined) {
    const left = `${first.copies.filter(stays).length} of ${votersOf(first).length} copies`;
    const example = `tablet ${first.descriptor.tablet} ${first.leader === undefined ? "has no leader now" : `would have ${left}`}`;
    reasons.push(`${tablets.length} of ${survey.tablets.length} tablets would be unavailable (${example})`);
  }

  const needed = majority(copiesWanted(survey));
  let blobsAtRisk = 0;
  for (const { blobs, held } of survey.slots) {
    if (!stopping.some((node) => (held.get(node) ?? 0) > 0)) continue;
    const left = [...held].flatMap(([node, count]) => (stays(node) ? [count] : [])).sort((a, b) => b - a);
    blobsAtRisk += blobs - (left[needed - 1] ?? 0);
  }
  if (blobsAtRisk > 0) {
    const copies = needed === 1 ? "no copy" : `fewer than ${needed} copies`;
    reasons.push(`${Math.ceil(blobsAtRisk)} of the blobs of files would have ${copies}`);
  }

  let stripesAtRisk = 0;
  for (const stripes of survey.stripes) {
    if (!stripes.held.some((byNode) => stopping.some((node) => byNode.has(node)))) continue;
    // Counts do not show whether the gaps are in the same blobs, so that is assumed.
    stripesAtRisk += shardGaps(stripes, stays).toSorted((a, b) => b - a)[stripes.layout.parityShards] ?? 0;
  }
  if (stripesAtRisk > 0)
    reasons.push(`${stripesAtRisk} of the erasure-coded blobs would have too few shards to be read`);
  return reasons;
}
