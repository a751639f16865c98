/**
 * What the nodes' reports have in common.
 *
 * console/majority-facts. The console states as a fact only what a majority of the voters reports, and names the
 *     observers of anything else. An isolated node sees all others fail, and its leader disappear.
 */
import type { ClusterEvent, ClusterEventType } from "../../src/api/node.ts";

/** The ids of the members that vote. */
export type Voters = readonly number[];

const isMajority = (observers: readonly number[], voters: Voters): boolean =>
  2 * voters.filter((id) => observers.includes(id)).length > voters.length;

export interface LeaderReport {
  readonly observer: number;
  /** 0: none. */
  readonly leader: number;
  readonly term: number;
}

export interface Leadership extends Omit<LeaderReport, "observer"> {
  readonly observers: readonly number[];
  readonly isFact: boolean;
}

/** The majority's view, or else that of the newest leader. Undefined: there are no reports. */
export function leadershipOf(reports: readonly LeaderReport[], voters: Voters): Leadership | undefined {
  const views = reports.map(({ leader, term }): Leadership => {
    const same = reports.filter((other) => other.leader === leader && (leader === 0 || other.term === term));
    const observers = same.map(({ observer }) => observer);
    return { leader, term, observers, isFact: isMajority(observers, voters) };
  });
  const rankOf = ({ isFact, leader }: Leadership): number => (isFact ? 2 : leader > 0 ? 1 : 0);
  return views.sort((a, b) => (rankOf(a) === rankOf(b) ? b.term - a.term : rankOf(b) - rankOf(a)))[0];
}

export type Observation = ClusterEvent & { readonly observer: number };

/** `atMs` is the time of the first observation. */
export type Happening = ClusterEvent & { readonly observers: readonly number[]; readonly isFact: boolean };

/** Equal observations of different nodes within this time are one event. */
const SAME_EVENT_MS = 5_000;

/** The others are what a node knows about itself, or reads from the replicated directory. */
const subjective: ReadonlySet<ClusterEventType> = new Set(["leader-won", "leader-lost", "node-lost", "node-back"]);

/** `observations` are sorted by time. */
export function happeningsOf(observations: readonly Observation[], voters: Voters): readonly Happening[] {
  const merged: (ClusterEvent & { readonly observers: number[] })[] = [];
  const open = new Map<string, (typeof merged)[number]>();
  for (const { observer, ...event } of observations) {
    const key = `${event.type} ${event.node} ${event.term}`;
    const last = open.get(key);
    if (last !== undefined && event.atMs - last.atMs < SAME_EVENT_MS && !last.observers.includes(observer)) {
      last.observers.push(observer);
      continue;
    }
    const first = { ...event, observers: [observer] };
    merged.push(first);
    open.set(key, first);
  }
  const elections = new Set<number | undefined>();
  return merged.map((event) => {
    // A term has one election. Nodes that find its leader later, or again, have not seen another one.
    const isRepeated = event.type === "leader-won" && elections.has(event.term);
    if (event.type === "leader-won") elections.add(event.term);
    return { ...event, isFact: !subjective.has(event.type) || (!isRepeated && isMajority(event.observers, voters)) };
  });
}
