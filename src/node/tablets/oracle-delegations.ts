/**
 * Delegates the oracle's proof of leadership to the tablets that its node leads, so that a commit there needs no round
 * of its own: replicating its entry is the proof.
 * Owns    when a delegation is made and removed. Every node removes those that it knows to have ended.
 * Leaves  waiting for their end to the next oracle (oracle/delegations-first).
 * Source  design/transactions.md#reads.
 *
 * delegation/recorded-first. A delegation is used only after it is committed in the directory, and only in its terms of
 *     the oracle and the tablet. So every later oracle knows of it.
 * delegation/ended. A delegation is removed only if its node has stopped using it or was removed from the cluster, or
 *     if the tablet is merged away or has committed an entry of a later term. An entry that the node appends from then
 *     on can never be committed in its term.
 * delegation/same-voters. Only a tablet with the voters of the meta group gets a delegation. So whenever a new oracle
 *     can be elected, a new leader of the tablet can be too.
 *
 * Example: n1 leads the oracle and tablet T, and does not notice that n2 has become the oracle. Without a delegation:
 *   1. A reader gets timestamp 150 from n2. Then X commits at 200 in another tablet, and is acknowledged.
 *   2. Only now W begins at n1, takes 100 from the old window, and commits in T.
 *   3. The reader sees W but not X, although W began after X had ended. Holding back W's response would not help.
 * With a delegation n2 issues 150 only after n1 knows that it is deposed, or after T has another leader.
 */
import { AlthingError } from "../../base/errors.ts";
import type { GroupId, NodeId } from "../../base/ids.ts";
import type { Member } from "../../consensus/contract/configuration.ts";
import type { Directory } from "../../coordination/directory.ts";
import {
  addDelegation,
  type Delegation,
  hasDelegation,
  listDelegations,
  removeDelegation,
  type StoredDelegation,
} from "../../coordination/timestamps/delegation.ts";
import { BackgroundTask, type StepResult, type TaskPorts } from "../../ports/background-task.ts";
import type { ProvableGroup } from "./leadership-proofs.ts";

export interface OracleDelegationsOptions {
  readonly ports: TaskPorts;
  readonly nodeId: NodeId;
  readonly incarnation: number;
  readonly directory: Directory;
  readonly meta: ProvableGroup & { onChange(listener: () => void): () => void };
  /** False with Paxos, whose later leaders may still choose an old proposal, and before cluster version 3. */
  readonly isEnabled: () => boolean;
  readonly groupOf: (tablet: GroupId) => ProvableGroup | undefined;
  readonly isDeclared: (tablet: GroupId) => boolean;
  readonly isMergedAway: (tablet: GroupId) => boolean;
  /** Transfers the leadership of a tablet to any other node. */
  readonly handOver: (tablet: GroupId) => Promise<unknown>;
}

interface Held extends Delegation {
  isUsed: boolean;
  /** When `isUsed` was last found true. */
  usedMs: number;
}

/** Each delegation is one more election for which the next oracle may have to wait. */
export const DELEGATIONS_MAX = 16;
export const UNUSED_MS = 30_000;
const CHECK_MS = 5_000;
const RETRY_MS = 100;
const UPDATE = { timeoutMs: 1_000 };

export class OracleDelegations {
  readonly #options: OracleDelegationsOptions;
  readonly #task: BackgroundTask;
  readonly #stopListening: readonly (() => void)[];
  readonly #held = new Map<GroupId, Held>();
  readonly #requested = new Set<GroupId>();

  constructor(options: OracleDelegationsOptions) {
    this.#options = options;
    const { ports, directory, meta } = options;
    this.#task = new BackgroundTask(ports, {
      name: "oracle-delegations",
      intervalMs: () => (this.#held.size > 0 ? CHECK_MS : undefined),
      busyDelayMs: RETRY_MS,
      step: () => this.#step(),
    });
    const changed = (): void => {
      if (listDelegations(directory).length > 0) this.#wake();
    };
    this.#stopListening = [directory.onChange(changed), meta.onChange(changed)];
    changed();
  }

  /** delegation/recorded-first: true if the tablet has a delegation in these terms. */
  use(tablet: GroupId, tabletTerm: number, oracleTerm: number): boolean {
    const held = this.#held.get(tablet);
    if (held === undefined || held.tabletTerm !== tabletTerm || held.oracleTerm !== oracleTerm) return false;
    held.isUsed = true;
    return true;
  }

  /** Makes a delegation soon, if the tablet may have one. */
  request(tablet: GroupId): void {
    if (this.#requested.has(tablet) || this.#held.size >= DELEGATIONS_MAX || !this.#mayDelegate(tablet)) return;
    this.#requested.add(tablet);
    this.#wake();
  }

  /** Called when the leader or the members of a tablet have changed. */
  tabletChanged(tablet: GroupId): void {
    if (hasDelegation(this.#options.directory, tablet)) this.#wake();
  }

  async close(): Promise<void> {
    for (const stop of this.#stopListening) stop();
    await this.#task.close();
    this.#held.clear();
  }

  /** Not synchronously: the callers are in the middle of a step of their groups. */
  #wake(): void {
    this.#task.wake(1);
  }

  async #step(): Promise<StepResult> {
    this.#release();
    const stored = listDelegations(this.#options.directory);
    const removals = await Promise.all(stored.map((delegation) => this.#removeIfEnded(delegation)));
    for (const tablet of this.#requested) {
      await this.#delegate(tablet);
      this.#requested.delete(tablet);
    }
    return removals.includes(false) ? "busy" : "idle";
  }

  /** Stops using the delegations that are outdated or idle. */
  #release(): void {
    const { ports, meta, groupOf } = this.#options;
    const nowMs = ports.clock.monotonicMs();
    for (const [tablet, held] of this.#held) {
      if (held.isUsed) held.usedMs = nowMs;
      held.isUsed = false;
      const isCurrent = meta.term === held.oracleTerm && groupOf(tablet)?.term === held.tabletTerm;
      if (!isCurrent || !this.#mayDelegate(tablet) || nowMs - held.usedMs >= UNUSED_MS) this.#held.delete(tablet);
    }
  }

  /** Returns false if it has to be tried again. */
  async #removeIfEnded(delegation: StoredDelegation): Promise<boolean> {
    const { directory, meta, groupOf, handOver } = this.#options;
    const { tablet, oracleTerm, tabletTerm } = delegation;
    if (!this.#hasEnded(delegation)) {
      // The oracle waits for this tablet, whose quiescent replicas might not notice that their leader is silent.
      if (oracleTerm < meta.term) groupOf(tablet)?.whenReadable("linearizable", () => undefined);
      return true;
    }
    try {
      await directory.update(removeDelegation(delegation), UPDATE);
      return true;
    } catch (error) {
      if (!(error instanceof AlthingError)) throw error;
      // This node may be cut off from the new oracle only. The tablet's next leader can then remove the delegation.
      const group = groupOf(tablet);
      if (!meta.isReadyLeader && group?.isReadyLeader === true && group.term === tabletTerm) await handOver(tablet);
      return false;
    }
  }

  /** delegation/ended */
  #hasEnded({ tablet, node, incarnation, tabletTerm }: Delegation): boolean {
    const options = this.#options;
    if (node === options.nodeId && incarnation === options.incarnation) return !this.#held.has(tablet);
    const group = options.groupOf(tablet);
    if (group?.isReadyLeader === true && group.term > tabletTerm) return true;
    const { meta } = options;
    return meta.isReadyLeader && (options.isMergedAway(tablet) || !meta.members.some(({ id }) => id === node));
  }

  async #delegate(tablet: GroupId): Promise<void> {
    const { ports, nodeId, incarnation, directory, meta, groupOf } = this.#options;
    const group = groupOf(tablet);
    if (group === undefined || this.#held.size >= DELEGATIONS_MAX || !this.#mayDelegate(tablet)) return;
    if (hasDelegation(directory, tablet)) return; // the next commit requests one again
    const delegation = { tablet, node: nodeId, incarnation, oracleTerm: meta.term, tabletTerm: group.term };
    try {
      if (!(await directory.update(addDelegation(delegation), UPDATE))) return; // delegation/recorded-first
      this.#held.set(tablet, { ...delegation, isUsed: true, usedMs: ports.clock.monotonicMs() });
    } catch (error) {
      if (!(error instanceof AlthingError)) throw error; // a record that is applied later is not held, and so removed
    }
  }

  /** delegation/same-voters */
  #mayDelegate(tablet: GroupId): boolean {
    const { meta, groupOf, isEnabled, isDeclared } = this.#options;
    const group = groupOf(tablet);
    if (!meta.isReadyLeader || group?.isReadyLeader !== true || !isEnabled()) return false;
    const voters = countVoters(meta.members);
    if (voters === 1 || voters !== countVoters(group.members) || !isDeclared(tablet)) return false;
    return group.members.every(
      ({ id, role }) => role !== "voter" || meta.members.some((member) => member.id === id && member.role === role),
    );
  }
}

function countVoters(members: readonly Member[]): number {
  let count = 0;
  for (const { role } of members) if (role === "voter") count++;
  return count;
}
