/**
 * Chooses the next change of the meta group's voters. A pure function of what the leader knows.
 * Source  design/consensus.md#members; the autopilot of Consul (redundancy zones, dead server cleanup).
 *
 * voters/keep-quorum. A change promotes only a member that responds and has caught up, and only if the other voters
 *     that respond are a majority without it. So the quorum survives even if that member has just failed.
 * voters/converge. An exchange strictly lowers the number of dead voters; or else that of drained voters; or else the
 *     imbalance between zones. So the voters stop changing when the nodes do, and a node that returns displaces no
 *     voter unless its zone has too few.
 * voters/no-dead-fourth. Four voters of which one is dead tolerate no further failure, but the other three alone
 *     tolerate one. So the dead one is demoted, as during the replacement of a lost machine. The core promotes it again
 *     when it returns.
 *
 * Example: voters 1, 2 and 3 are in zone a, and 4 and 5 in zone b. Node 6 joins in zone c, and replaces a voter of zone
 * a. Then zone c fails, and a data-only member of another zone replaces node 6. It votes again when it returns.
 */
import type { NodeId } from "../../base/ids.ts";
import { majority } from "../../consensus/quorum/quorum.ts";

/** A voter or a data-only member, as the leader sees it. */
export interface VoterCandidate {
  readonly id: NodeId;
  readonly isVoter: boolean;
  readonly zone: string;
  readonly isDrained: boolean;
  /** `ready`: it responds and has caught up. `dead`: it has not responded for a long time. */
  readonly health: "ready" | "late" | "dead";
}

export interface VoterChange {
  readonly demote: NodeId;
  /** Undefined: the voter is demoted without a successor. */
  readonly promote: NodeId | undefined;
}

/** Undefined: no change is needed, or none is safe. Free seats are filled by the core (learners/voter-limit). */
export function nextVoterChange(
  members: readonly VoterCandidate[],
  { leader, votersMax }: { readonly leader: NodeId; readonly votersMax: number },
): VoterChange | undefined {
  const voters = members.filter(({ isVoter }) => isVoter);
  if (voters.length === 4) {
    // voters/no-dead-fourth
    const [absent, ...more] = voters.filter(({ health }) => health !== "ready");
    if (absent?.health === "dead" && more.length === 0) return { demote: absent.id, promote: undefined };
  }
  if (voters.length < votersMax) return undefined;
  const isSurplus = voters.length > votersMax;
  const successors = members.filter(({ isVoter, health, isDrained }) => !isVoter && health === "ready" && !isDrained);
  let best: { readonly change: VoterChange; readonly cost: readonly number[] } | undefined;
  for (const demoted of voters) {
    const staying = voters.filter((voter) => voter !== demoted);
    const ready = staying.filter(({ health }) => health === "ready").length;
    if (ready < majority(voters.length)) continue; // voters/keep-quorum
    for (const promoted of isSurplus ? [undefined] : successors) {
      const next = promoted === undefined ? staying : [...staying, promoted];
      if (!isSurplus && !isLower(costOf(next), costOf(voters))) continue; // voters/converge
      const cost = [...costOf(next), Number(demoted.health === "ready"), Number(demoted.id === leader)];
      if (best === undefined || isLower(cost, best.cost))
        best = { change: { demote: demoted.id, promote: promoted?.id }, cost };
    }
  }
  return best?.change;
}

/** Most important first. The number of pairs of voters that share a zone is lowest when the zones are balanced. */
function costOf(voters: readonly VoterCandidate[]): readonly number[] {
  return [
    voters.filter(({ health }) => health === "dead").length,
    voters.filter(({ isDrained }) => isDrained).length,
    voters.flatMap(({ zone }, i) => voters.slice(0, i).filter((other) => other.zone === zone)).length,
  ];
}

function isLower(a: readonly number[], b: readonly number[]): boolean {
  const at = a.findIndex((value, i) => value !== b[i]);
  return (a[at] ?? 0) < (b[at] ?? 0);
}
