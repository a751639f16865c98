/**
 * Decides that a node was removed from the cluster permanently, and stores the list of such nodes in the identity
 * file, so that it applies from the first connection after a restart (design/security.md#removed-nodes).
 * Leaves  rejecting these nodes, and sending the list to other nodes, to `group/peers/`.
 *
 * removal-recorder/marked-first. A member gets an entry in the directory before it is removed. So no crash can leave a
 *     removed member without one.
 * removal-recorder/only-when-committed. A node with such an entry is removed once a committed configuration lacks it,
 *     and is not older than one that had it. Until then the removal may fail, or be undone by the next leader.
 * removal-recorder/last-voter. The identity file also records that the cluster has shrunk to this node. If it then
 *     finds its log or its store damaged, it does not delete them in order to fetch a copy that no node has.
 *     Acceptors do not count, because they have no state to send.
 */
import type { LogIndex, NodeId } from "../base/ids.ts";
import { hasOnlyState, isJoint } from "../consensus/contract/configuration.ts";
import type { Directory } from "../coordination/directory.ts";
import { leavingMembers } from "../coordination/leaving-members.ts";
import type { GroupHandle } from "../group/handle.ts";
import { isMember, isSettled } from "../group/members/removal.ts";
import { BackgroundTask, type StepResult } from "../ports/background-task.ts";
import type { NodeRuntime } from "./node-runtime.ts";

/** A group does not report that its configuration was committed. */
const POLL_MS = 100;

export interface RemovalSources {
  readonly runtime: NodeRuntime;
  readonly group: Pick<GroupHandle<unknown, never, unknown>, "status" | "onChange">;
  /** Empty on an acceptor, and in the group of an application. */
  readonly directory: Pick<Directory, "list" | "onChange">;
}

export class RemovalRecorder {
  readonly #sources: RemovalSources;
  readonly #task: BackgroundTask;
  readonly #unsubscribe: readonly (() => void)[];

  constructor(sources: RemovalSources) {
    const { runtime, group, directory } = sources;
    this.#sources = sources;
    const step = (): Promise<StepResult> => this.#step();
    this.#task = new BackgroundTask(runtime.ports, { name: "removed-nodes", busyDelayMs: POLL_MS, step });
    const check = (): void => {
      if (this.#exclude() || !this.#isStored || this.#hasLastVoterChanged) this.#task.wake();
    };
    runtime.peers.onRemoved = () => this.#task.wake();
    this.#unsubscribe = [group.onChange(check), directory.onChange(check)];
    check();
  }

  async close(): Promise<void> {
    for (const unsubscribe of this.#unsubscribe) unsubscribe();
    await this.#task.close();
  }

  get #isStored(): boolean {
    const { peers, identity } = this.#sources.runtime;
    return peers.removed.size === (identity.removed?.size ?? 0);
  }

  /** removal-recorder/last-voter. The settings of a node that began alone say the same. */
  get #hasLastVoterChanged(): boolean {
    const { runtime, group } = this.#sources;
    const { configuration } = group.status();
    const isLast = !isJoint(configuration) && hasOnlyState(configuration, runtime.nodeId);
    return isLast ? !runtime.mayBeAlone : runtime.identity.isLastVoter === true;
  }

  /** Returns true if a removal is not committed yet. */
  #exclude(): boolean {
    const { runtime, group, directory } = this.#sources;
    const { peers } = runtime;
    const marked = leavingMembers(directory).filter(({ id }) => !peers.removed.has(id));
    if (marked.length === 0) return false;
    const status = group.status();
    const absent = marked.filter(({ id }) => !isMember(status.configuration, id));
    // removal-recorder/only-when-committed
    const removed = isSettled(status) ? absent.filter(({ listedAt }) => listedAt <= status.commit) : [];
    peers.exclude(new Map<NodeId, LogIndex>(removed.map(({ id }) => [id, status.configurationIndex])));
    return removed.length < absent.length;
  }

  async #step(): Promise<StepResult> {
    const { runtime } = this.#sources;
    const isPending = this.#exclude();
    if (!this.#isStored) await runtime.storeRemoved();
    if (this.#hasLastVoterChanged) await runtime.storeLastVoter(runtime.identity.isLastVoter !== true);
    return isPending || this.#hasLastVoterChanged ? "busy" : "idle";
  }
}
