/**
 * Detects when this node cannot reach enough voters for a leader, so that calls fail fast instead of waiting until
 * their deadline.
 * Sources  Lamport 2001, section 2.3 (progress needs a majority); Chandra & Toueg 1996 (a timeout is no proof of
 *          failure: this is only used to reject calls, never to decide anything).
 * Owns     the time since which there is no majority, and the corresponding error.
 * Leaves   detecting unresponsive connections to `peers/connection-heartbeats.ts`; failing calls to `group.ts`.
 *
 * majority/grace-period. A majority counts as lost only after a grace period longer than any election. Until then a
 *     call waits, because it will probably succeed: a client sees no error for a transient failure.
 * majority/connected-suffices. While connected to a known leader, or to enough voters, a node rejects nothing.
 * majority/reachable-after-change. A user's change of the members is rejected if it would leave the voters that this
 *     node reaches without a quorum, because undoing it would need a quorum too. etcd has the same check.
 *
 * Example: nodes 2 and 3 of three nodes fail, with an election timeout of 500 ms.
 *      0 ms   their connections break; a put at node 1 waits
 *   1000 ms   the put fails with "no majority: nodes 2 and 3 are unreachable"; later ones fail immediately. If it is
 *             already in node 1's log, its outcome is unknown, because it will commit if one of the others returns
 *   5000 ms   node 2 is back and connected; a put waits again, for the election
 */
import { AlthingError } from "../../base/errors.ts";
import type { LogIndex, NodeId } from "../../base/ids.ts";
import {
  type Configuration,
  configurationQuorums,
  incomingVoters,
  type Member,
} from "../../consensus/contract/configuration.ts";
import { majority } from "../../consensus/quorum/quorum.ts";
import { type QuorumSpec, restrictedTo } from "../../consensus/quorum/quorum-spec.ts";
import type { CoreDriver } from "../driver.ts";
import { removedError } from "../group-errors.ts";

/** majority/grace-period: an election takes up to two election timeouts. */
const ELECTIONS = 2;
/** The nodes of a new cluster, or of one that lost power, do not start simultaneously. */
const START_MS = 5_000;

export class MajorityCheck {
  readonly #driver: CoreDriver;
  readonly #changed: () => void;
  /** Calls are rejected from this time, unless a majority is reached first. Undefined: there is a majority. */
  #rejectAtMs: number | undefined;
  #missing: readonly NodeId[] = [];

  /** `changed` is called when the majority is lost, and when it is regained. */
  constructor(driver: CoreDriver, changed: () => void) {
    this.#driver = driver;
    this.#changed = changed;
    this.#rejectAtMs = driver.ports.clock.monotonicMs() + START_MS;
  }

  /** The unresponsive voters, if there is no majority without them. Empty: calls may succeed. */
  get missing(): readonly NodeId[] {
    return this.#missing;
  }

  /** True if there is no majority right now, regardless of majority/grace-period. */
  get isLacking(): boolean {
    return this.#findMissing() !== undefined;
  }

  /** Called by housekeeping. */
  check(nowMs: number): void {
    const { ports, settings } = this.#driver;
    const missing = this.#findMissing();
    if (missing === undefined) this.#rejectAtMs = undefined;
    // majority/grace-period
    else this.#rejectAtMs ??= nowMs + ELECTIONS * settings.timings.electionMs + settings.lag.extensionMs;
    const wasLost = this.#missing.length > 0;
    const isLost = this.#rejectAtMs !== undefined && nowMs >= this.#rejectAtMs;
    this.#missing = isLost && missing !== undefined ? missing : [];
    if (wasLost === this.#missing.length > 0) return;
    const type = wasLost ? "majority-restored" : "majority-lost";
    ports.observer.observe({ type, level: wasLost ? "info" : "warn", group: settings.group, missing: this.#missing });
    this.#changed();
  }

  /** majority/connected-suffices. Undefined: there is a leader, or enough voters are connected for one. */
  #findMissing(): readonly NodeId[] | undefined {
    const { core, leader, nodeId, settings } = this.#driver;
    const isReachable = (id: NodeId): boolean => id === nodeId || settings.peers.isConnected(id);
    if (leader !== undefined && leader !== nodeId && isReachable(leader)) return undefined;
    const { configuration } = core.status();
    const voters = [...new Set([...incomingVoters(configuration), ...configuration.outgoing])];
    const missing = voters.filter((id) => !isReachable(id)).sort((a, b) => a - b);
    return missing.length === 0 || hasQuorum(configuration, isReachable, leader === nodeId) ? undefined : missing;
  }
}

/** True if the reachable nodes can elect a leader and commit; with `leads`, if they can commit. */
export function hasQuorum(configuration: Configuration, isReachable: (id: NodeId) => boolean, leads: boolean): boolean {
  if (configuration.quorums === undefined) {
    const halves = [incomingVoters(configuration), configuration.outgoing].filter((half) => half.length > 0);
    return halves.every((half) => half.filter(isReachable).length >= majority(half.length));
  }
  const verdict = configurationQuorums(configuration);
  if (verdict.type === "rejected") return true; // an active configuration has quorums, so do not guess here
  const { system } = verdict;
  const mask = system.voters.reduce((bits, id, i) => (isReachable(id) ? bits | (1 << i) : bits), 0);
  return system.isPhase2(mask) && (leads || system.isPhase1(mask));
}

/**
 * Throws MEMBERSHIP_REJECTED if the group could no longer elect a leader, or no longer commit
 * (majority/reachable-after-change). `quorums` undefined: they stay, without the members that leave.
 */
export function checkReachableQuorum(
  { configuration, nodeId }: { readonly configuration: Configuration; readonly nodeId: NodeId },
  change: { readonly members: readonly Member[]; readonly quorums: QuorumSpec | undefined },
  isConnected: (id: NodeId) => boolean,
): void {
  const { members } = change;
  const staying = new Set(members.map(({ id }) => id));
  const quorums = change.quorums ?? (configuration.quorums && restrictedTo(configuration.quorums, staying));
  const isReachable = (id: NodeId): boolean => id === nodeId || isConnected(id);
  const isCustom = quorums !== undefined && quorums.type !== "majority";
  const next: Configuration = { members, outgoing: [], ...(isCustom && { quorums }) };
  const isLost = (leads: boolean): boolean =>
    hasQuorum(configuration, isReachable, leads) && !hasQuorum(next, isReachable, leads);
  if (!isLost(false) && !isLost(true)) return;
  const reason = `there would be no quorum, because ${unreachableText(incomingVoters(next).filter((id) => !isReachable(id)))}`;
  const advice = "start or remove the unreachable members first";
  throw new AlthingError("MEMBERSHIP_REJECTED", `Cannot change the members: ${reason}; nothing was changed; ${advice}`);
}

const unreachableText = (ids: readonly NodeId[]): string =>
  `${ids.length === 1 ? `node ${ids[0]} is` : `nodes ${listed(ids)} are`} unreachable`;

/** "no majority: nodes 2 and 3 are unreachable" */
export const noMajorityText = (missing: readonly NodeId[]): string => `no majority: ${unreachableText(missing)}`;

/** "1, 2 and 3" */
export function listed(ids: readonly number[]): string {
  return `${ids.slice(0, -1).join(", ")} and ${ids.at(-1)}`;
}

/** A removed node lacks a majority because the members reject its connections, so its error names the removal. */
export function noMajorityError(action: string, missing: readonly NodeId[], removedAsOf?: LogIndex): AlthingError {
  if (removedAsOf !== undefined) return removedError(action);
  const text = `Cannot ${action}: ${noMajorityText(missing)}; nothing was changed`;
  return new AlthingError("GROUP_NO_LEADER", text, { details: { missing } });
}
