/**
 * Quorum systems for Paxos: which sets of voters suffice for phase 1 (a new leader takes over) and for phase 2 (a value
 * is chosen). They may differ and need not be majorities. Safety needs only that every phase-1 quorum intersects every
 * phase-2 quorum.
 * Source  Howard, Malkhi & Spiegelman 2016, "Flexible Paxos" (arXiv 1608.06696), sections 3 and 4 (sizes, grids); zones
 *         after Ailijiang et al. 2017, "WPaxos", section 3; weights after Gifford 1979.
 *
 * quorum/proven-intersection. Every system that this module returns is proven safe. For up to nine voters it enumerates
 *     every set: if the set contains a phase-1 quorum, the other voters must not contain a phase-2 quorum. For more
 *     voters it returns only majorities, which always intersect.
 * quorum/non-voters-ignored. A specification may name members that currently have no vote, for example one that lost
 *     its disk. They count in no quorum. That only removes quorums, so the remaining ones still intersect.
 *
 * Example. Five voters, phase 1 needs 4, phase 2 needs 2: a value that two voters accepted is chosen, and a new leader
 * that queries any four voters reaches one of the two. With phase 1 = 3 it could query exactly the other three, and
 * lose the value.
 *
 * A set is a bit mask over `voters`: bit i stands for `voters[i]`. So a check allocates nothing.
 */
import { assert } from "../../base/assert.ts";
import type { NodeId } from "../../base/ids.ts";
import { majority } from "./quorum.ts";
import { namedVoters, type QuorumSpec } from "./quorum-spec.ts";

export interface QuorumSystem {
  /** Sorted. At most 30. */
  readonly voters: readonly NodeId[];
  isPhase1(mask: number): boolean;
  isPhase2(mask: number): boolean;
}

export const PROVEN_VOTERS_MAX = 9;
const VOTERS_MAX = 30;

/** The reason why a specification is unusable. If two quorums are disjoint, `phase1` and `phase2` name them. */
export interface QuorumFault {
  readonly why: string;
  readonly phase1?: readonly NodeId[];
  readonly phase2?: readonly NodeId[];
}

export type QuorumVerdict =
  | { readonly type: "system"; readonly system: QuorumSystem }
  | { readonly type: "rejected"; readonly fault: QuorumFault };

/**
 * The proven system that `spec` describes for `voters`, or what is wrong with it. `nonVoters`: members without a vote,
 * which `spec` may name too (quorum/non-voters-ignored).
 */
export function quorumSystem(
  spec: QuorumSpec,
  voters: readonly NodeId[],
  nonVoters: readonly NodeId[] = [],
): QuorumVerdict {
  const sorted = [...new Set(voters)].sort((a, b) => a - b);
  if (sorted.length === 0) return rejected({ why: "there are no voters" });
  if (sorted.length > VOTERS_MAX) return rejected({ why: `there are more than ${VOTERS_MAX} voters` });
  const system = makeSystem(spec, sorted, nonVoters);
  if (typeof system === "string") return rejected({ why: system });
  if (spec.type === "majority") return { type: "system", system: system };
  if (sorted.length > PROVEN_VOTERS_MAX) {
    return rejected({ why: `quorums over more than ${PROVEN_VOTERS_MAX} voters are majorities` });
  }
  const fault = findQuorumFault(system);
  return fault === undefined ? { type: "system", system: system } : rejected(fault);
}

/** quorum/proven-intersection, by enumeration: finds two disjoint quorums, or a phase without any quorum. */
export function findQuorumFault(system: QuorumSystem): QuorumFault | undefined {
  const { voters } = system;
  assert(voters.length <= PROVEN_VOTERS_MAX, "few enough voters to enumerate", { count: voters.length });
  const all = (1 << voters.length) - 1;
  if (!system.isPhase1(all)) return { why: "all voters together are not a phase-1 quorum" };
  if (!system.isPhase2(all)) return { why: "all voters together are not a phase-2 quorum" };
  for (let mask = 0; mask <= all; mask++) {
    if (!system.isPhase1(mask) || !system.isPhase2(all & ~mask)) continue;
    const phase1 = minimalQuorum(mask, (m) => system.isPhase1(m));
    const phase2 = minimalQuorum(all & ~mask, (m) => system.isPhase2(m));
    const [first, second] = [names(voters, phase1), names(voters, phase2)];
    const why = `phase-1 quorum {${first.join(", ")}} and phase-2 quorum {${second.join(", ")}} share no voter`;
    return { why, phase1: first, phase2: second };
  }
  return undefined;
}

export function bitCount(mask: number): number {
  let left = mask - ((mask >>> 1) & 0x55555555);
  left = (left & 0x33333333) + ((left >>> 2) & 0x33333333);
  return Math.imul((left + (left >>> 4)) & 0x0f0f0f0f, 0x01010101) >>> 24;
}

const rejected = (fault: QuorumFault): QuorumVerdict => ({ type: "rejected", fault });

/** A minimal subset of `mask` that is still a quorum: omits every voter that can be omitted. */
function minimalQuorum(mask: number, isQuorum: (mask: number) => boolean): number {
  let left = mask;
  for (let bit = 1; bit <= mask; bit <<= 1) if ((left & bit) !== 0 && isQuorum(left & ~bit)) left &= ~bit;
  return left;
}

const names = (voters: readonly NodeId[], mask: number): NodeId[] => voters.filter((_, i) => (mask & (1 << i)) !== 0);

/** The system before it is proven, or why there is none. */
function makeSystem(spec: QuorumSpec, voters: readonly NodeId[], nonVoters: readonly NodeId[]): QuorumSystem | string {
  switch (spec.type) {
    case "majority": {
      const threshold = majority(voters.length);
      return bySize(voters, threshold, threshold);
    }
    case "sizes":
      if (!isCount(spec.phase1) || !isCount(spec.phase2)) return "quorum sizes must be positive integers";
      return bySize(voters, spec.phase1, spec.phase2);
    case "weighted": {
      if (!(spec.phase1 > 0) || !(spec.phase2 > 0)) return "the sums of weights to reach must be above 0";
      const weights = voters.map((id) => spec.weights.find((w) => w.id === id)?.weight ?? 0);
      if (weights.some((weight) => !Number.isFinite(weight) || weight < 0)) return "weights must be numbers from 0";
      const fault = nameFault(namedVoters(spec), voters, nonVoters);
      if (fault !== undefined) return fault;
      const reaches = (mask: number, sum: number): boolean => {
        let left = sum;
        for (let i = 0; i < weights.length; i++) if ((mask & (1 << i)) !== 0) left -= weights[i] ?? 0;
        return left <= 0;
      };
      return { voters, isPhase1: (mask) => reaches(mask, spec.phase1), isPhase2: (mask) => reaches(mask, spec.phase2) };
    }
    case "grid": {
      const width = spec.rows[0]?.length ?? 0;
      if (width === 0 || spec.rows.some((row) => row.length !== width))
        return "all rows of a grid must have the same length";
      const fault = nameFault(namedVoters(spec), voters, nonVoters);
      if (fault !== undefined) return fault;
      const rows = spec.rows.map((row) => maskOf(voters, row));
      const columns = Array.from({ length: width }, (_, i) =>
        maskOf(
          voters,
          spec.rows.flatMap((row) => row[i] ?? []),
        ),
      );
      return {
        voters,
        isPhase1: (mask) => columns.some((column) => (mask & column) === column),
        isPhase2: (mask) => rows.some((row) => (mask & row) === row),
      };
    }
    case "zones": {
      const { zonesLost } = spec;
      if (spec.zones.some((zone) => zone.length === 0)) return "a zone must have members";
      if (!Number.isInteger(zonesLost) || zonesLost < 0 || zonesLost >= spec.zones.length) {
        return "the number of zones that may be lost must be below the number of zones";
      }
      const fault = nameFault(namedVoters(spec), voters, nonVoters);
      if (fault !== undefined) return fault;
      const zones = spec.zones.map((zone) => ({ mask: maskOf(voters, zone), threshold: majority(zone.length) }));
      const held = (mask: number): number => zones.filter((z) => bitCount(mask & z.mask) >= z.threshold).length;
      return {
        voters,
        isPhase1: (mask) => held(mask) >= zones.length - zonesLost,
        isPhase2: (mask) => held(mask) >= zonesLost + 1,
      };
    }
  }
}

const isCount = (value: number): boolean => Number.isInteger(value) && value >= 1;

function bySize(voters: readonly NodeId[], phase1: number, phase2: number): QuorumSystem {
  return { voters, isPhase1: (mask) => bitCount(mask) >= phase1, isPhase2: (mask) => bitCount(mask) >= phase2 };
}

/** quorum/non-voters-ignored: stands for a named member without a vote. No mask of voters contains this bit. */
const NON_VOTER_BIT = 1 << VOTERS_MAX;

function maskOf(voters: readonly NodeId[], ids: readonly NodeId[]): number {
  let mask = 0;
  for (const id of ids) {
    const at = voters.indexOf(id);
    mask |= at < 0 ? NON_VOTER_BIT : 1 << at;
  }
  return mask;
}

/** Says which named id is neither a voter nor another member, or is named twice. */
function nameFault(
  ids: readonly NodeId[],
  voters: readonly NodeId[],
  nonVoters: readonly NodeId[],
): string | undefined {
  if (new Set(ids).size !== ids.length) return "a voter is named twice";
  const unknown = ids.find((id) => !voters.includes(id) && !nonVoters.includes(id));
  return unknown === undefined ? undefined : `${unknown} is named but is not a voter`;
}
