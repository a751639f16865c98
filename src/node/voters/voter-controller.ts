/**
 * Exchanges voters of the meta group with data-only members. It runs on the leader, and only while the cluster has more
 * candidates than seats, or four voters (voters/no-dead-fourth).
 * Owns    the health of the members as the leader sees it; executing a change.
 * Leaves  the choice to `voter-choice.ts`; filling a free seat to the consensus core (learners/voter-limit).
 *
 * An exchange is one membership change, so the group never has a sixth voter, and never only four.
 */
import { AlthingError } from "../../base/errors.ts";
import type { NodeId } from "../../base/ids.ts";
import type { Timings } from "../../config/limits.ts";
import { incomingVoters, isJoint, type Member } from "../../consensus/contract/configuration.ts";
import { asDataOnly, hasAutomaticVoters, learnerTurnMs, META_VOTERS_MAX } from "../../consensus/contract/learners.ts";
import type { Directory } from "../../coordination/directory.ts";
import type { GroupHandle, GroupStatus } from "../../group/handle.ts";
import { isUnbound } from "../../group/members/membership.ts";
import { BackgroundTask, type StepResult, type TaskPorts } from "../../ports/background-task.ts";
import { nodeRecord } from "../placement/node-records.ts";
import { nextVoterChange, type VoterCandidate, type VoterChange } from "./voter-choice.ts";

export interface VoterControllerOptions {
  readonly ports: TaskPorts;
  readonly timings: Pick<Timings, "electionMs" | "heartbeatMs">;
  readonly directory: Pick<Directory, "get">;
  readonly meta: Pick<
    GroupHandle<never, never, unknown>,
    "isReadyLeader" | "status" | "onChange" | "changeMembers" | "transferLeader"
  >;
}

/** A voter is replaced after this many election timeouts without a response. No data moves, so the time is short. */
const DEAD_ELECTIONS = 20;

export class VoterController {
  readonly #options: VoterControllerOptions;
  readonly #task: BackgroundTask;
  readonly #stopListening: () => void;
  /** The first step of this leadership, and the commit index at the latest step. */
  #leading: { readonly sinceMs: number; readonly commit: number } | undefined;

  constructor(options: VoterControllerOptions) {
    this.#options = options;
    const { ports, meta, timings } = options;
    const intervalMs = 2 * timings.electionMs;
    this.#task = new BackgroundTask(ports, {
      name: "voter-choice",
      intervalMs: () => (this.#hasChoice ? intervalMs : undefined),
      step: (signal) => this.#step(signal),
    });
    this.#stopListening = meta.onChange(() => {
      if (this.#hasChoice) this.#task.wake(intervalMs);
      else this.#leading = undefined;
    });
  }

  async close(): Promise<void> {
    this.#stopListening();
    await this.#task.close();
  }

  get #hasChoice(): boolean {
    const { meta } = this.#options;
    if (!meta.isReadyLeader) return false;
    const { configuration } = meta.status();
    if (isUnbound(configuration)) return false; // members/none-blank
    const hasSpare = configuration.members.filter(isCandidate).length > META_VOTERS_MAX;
    return (hasSpare || incomingVoters(configuration).length === 4) && hasAutomaticVoters(configuration);
  }

  async #step(signal: AbortSignal): Promise<StepResult> {
    if (!this.#hasChoice) return "idle";
    const { meta, ports } = this.#options;
    const status = meta.status();
    const before = this.#leading;
    this.#leading = { sinceMs: before?.sinceMs ?? ports.clock.monotonicMs(), commit: status.commit };
    if (before === undefined || status.configurationIndex > before.commit || isJoint(status.configuration))
      return "idle";
    const candidates = this.#candidates(status, before);
    const change = nextVoterChange(candidates, { leader: status.nodeId, votersMax: META_VOTERS_MAX });
    if (change === undefined) return "idle";
    if (change.demote !== status.nodeId) {
      await this.#execute(change, status.configuration.members, signal);
      return "idle";
    }
    // The next leader demotes this node. That saves the pause of an election.
    const others = candidates.filter(
      ({ id, isVoter, health }) => isVoter && health === "ready" && id !== change.demote,
    );
    const successor = others.find(({ isDrained }) => !isDrained) ?? others[0];
    if (successor !== undefined) await meta.transferLeader(successor.id, { signal });
    return "idle";
  }

  /** A member has caught up if it has all entries that were committed at the previous step. */
  #candidates(status: GroupStatus, before: { readonly sinceMs: number; readonly commit: number }): VoterCandidate[] {
    const { ports, directory, timings } = this.#options;
    const nowMs = ports.clock.monotonicMs();
    const peers = new Map(status.peers.map((peer) => [peer.peer, peer]));
    const turnMs = learnerTurnMs(status.configuration, timings.heartbeatMs);
    const healthOf = (id: NodeId, isVoter: boolean): VoterCandidate["health"] => {
      const peer = peers.get(id);
      if (peer === undefined) return "ready"; // the leader
      const isResponding = nowMs - peer.lastContactMs < timings.electionMs + (isVoter ? 0 : turnMs);
      if (isResponding && peer.state === "replicate" && peer.match >= before.commit) return "ready";
      const silentMs = nowMs - Math.max(peer.lastContactMs, before.sinceMs);
      return silentMs >= DEAD_ELECTIONS * timings.electionMs ? "dead" : "late";
    };
    return status.configuration.members.filter(isCandidate).map(({ id, role }) => {
      const { zone, drained } = nodeRecord(directory, id);
      const isVoter = role === "voter";
      return { id, isVoter, zone, isDrained: drained, health: healthOf(id, isVoter) };
    });
  }

  async #execute({ demote, promote }: VoterChange, base: readonly Member[], signal: AbortSignal): Promise<void> {
    const { meta, ports } = this.#options;
    const exchanged = base.map((member): Member => {
      if (member.id === demote) return asDataOnly(member);
      return member.id === promote ? { ...member, role: "voter", promote: false } : member;
    });
    await meta.changeMembers(
      (members) => {
        if (members === base) return exchanged;
        throw new AlthingError("ABORTED", "Cannot replace a voter: the members have changed; nothing was changed");
      },
      { signal },
    );
    ports.observer.observe({ type: "voter-replaced", level: "info", demoted: demote, promoted: promote });
  }
}

/** A learner that the operator added as such never votes. Nor does a node whose data directory is unknown. */
function isCandidate({ role, promote, incarnation }: Member): boolean {
  return role === "voter" || (promote && incarnation !== 0);
}
