/**
 * Alarms that a member raises about itself, and clears automatically when the cause is gone:
 *
 * - NOSPACE, while its disk is full and the other voters form no quorum with space (space-guard/full-counts-as-down).
 *   While any member has this alarm, every node rejects writes that need space, as in etcd. It does so before they
 *   reach the log, which would take space too. The store rejects those that were already in flight. Deletions and
 *   compactions still work. A member also has it while its index has reached the quota (index-quota/alarm).
 * - STORE_FULL, while its disk is full. It rejects nothing.
 * - CORRUPT, while its copy of the store is corrupt. In etcd this alarm stops the whole cluster. Here it stops only
 *   that member, because the other copies are intact (design/storage.md#damage).
 *
 * The leader clears the alarms of members that were removed, and NOSPACE of a member that is no longer needed, which
 * may have stopped meanwhile.
 */
import { nodeId } from "../base/ids.ts";
import type { GroupStatus } from "../group/handle.ts";
import type { Outcome } from "../group/outcome.ts";
import { BackgroundTask, type TaskPorts } from "../ports/background-task.ts";
import { AlarmAction, AlarmRequest, AlarmType } from "./messages.ts";
import type { ReplicatedStore } from "./replicated-store.ts";
import { CommandTag, command } from "./store/command.ts";
import type { Store } from "./store/store.ts";
import type { StoreResult } from "./store/store-result.ts";

const INTERVAL_MS = 200;

/**
 * Alarms that etcd lacks and its clients do not see: this member has no space for database rows
 * (`node/tablets/full-disk.ts`). Its tablets have their own file, so it may still have space for etcd's data.
 */
export const RowAlarm = { full: 3, exhausted: 4, garbage: 5 } as const;

/** Another such alarm: this member has no space for etcd's data. */
export const STORE_FULL = 6;

export const isInternalAlarm = (alarm: number): boolean => alarm >= RowAlarm.full && alarm <= STORE_FULL;

export interface AlarmKind {
  readonly alarm: number;
  /** The log events are `<name>-alarm-raised` and `<name>-alarm-cleared`. */
  readonly name: string;
  /** Whether this member has a reason for the alarm now. */
  readonly hasReason: (store: Store, status: GroupStatus) => boolean;
  /** Called at each check while any member has the alarm. */
  readonly whileRaised?: (members: readonly bigint[]) => void;
  /** Whether the leader clears the alarm of this other member. */
  readonly isObsolete?: (member: bigint) => boolean;
}

const CORRUPT: AlarmKind = {
  alarm: AlarmType.CORRUPT,
  name: "damage",
  hasReason: (store) => store.damage !== undefined,
};

export class MemberAlarms {
  readonly #store: ReplicatedStore;
  readonly #stopListening: () => void;
  readonly #task: BackgroundTask;
  #isAnnounced: () => boolean = () => false;
  /** STORE_FULL is first, so that the leader knows of this disk when it sees NOSPACE. */
  readonly #spaceKinds: readonly AlarmKind[] = [
    { alarm: STORE_FULL, name: "store-space", hasReason: (_, { diskFull }) => diskFull && this.#isAnnounced() },
    {
      alarm: AlarmType.NOSPACE,
      name: "space",
      hasReason: (_, status) =>
        this.#store.quota.isReached ||
        (status.diskFull && this.#store.handle.hasSpaceWithout?.(status.nodeId) !== true),
      isObsolete: (member) =>
        this.#store.local.alarms.some(({ alarm, memberId }) => alarm === STORE_FULL && memberId === member) &&
        this.#store.handle.hasSpaceWithout?.(nodeId(Number(member))) === true,
    },
  ];
  readonly #kinds: AlarmKind[] = [...this.#spaceKinds, CORRUPT];
  /** Kinds for which a proposal is in progress. */
  readonly #proposing = new Set<AlarmKind>();

  constructor(ports: TaskPorts, store: ReplicatedStore) {
    this.#store = store;
    this.#stopListening = store.handle.onChange(() => {
      // Immediately, because until then the other nodes send new data
      this.#checkAll(this.#spaceKinds);
    });
    this.#task = new BackgroundTask(ports, {
      name: "alarms",
      intervalMs: INTERVAL_MS,
      isAligned: true,
      step: () => {
        this.#checkAll(this.#kinds);
        return "idle";
      },
    });
  }

  /** Raises and clears another kind of alarm from now on. */
  add(kind: AlarmKind): void {
    this.#kinds.push(kind);
  }

  /** Raises STORE_FULL while `isActive` returns true. An older build would show it to clients as an unknown alarm. */
  announceFullStore(isActive: () => boolean): void {
    this.#isAnnounced = isActive;
  }

  close(): void {
    this.#stopListening();
    this.#task.stop();
  }

  /** Raises CORRUPT without waiting for the next check. Resolves when the proposal ends, even if it failed. */
  raiseCorrupt(): Promise<void> {
    return new Promise((resolve) => {
      this.#propose(CORRUPT, BigInt(this.#store.handle.nodeId), AlarmAction.ACTIVATE, resolve);
    });
  }

  #checkAll(kinds: readonly AlarmKind[]): void {
    if (!this.#store.local.isComplete) return;
    const status = this.#store.handle.status();
    for (const kind of kinds) this.#check(kind, status);
  }

  #check(kind: AlarmKind, status: GroupStatus): void {
    if (this.#proposing.has(kind)) return;
    const { handle, local } = this.#store;
    const own = BigInt(handle.nodeId);
    const raised = local.alarms.filter((one) => one.alarm === kind.alarm).map((one) => one.memberId);
    if (raised.length > 0) kind.whileRaised?.(raised);
    const hasReason = kind.hasReason(local, status);
    if (hasReason && !raised.includes(own)) this.#propose(kind, own, AlarmAction.ACTIVATE);
    else if (!hasReason && raised.includes(own)) this.#propose(kind, own, AlarmAction.DEACTIVATE);
    else if (handle.isReadyLeader) {
      const members = new Set(handle.members.map((member) => BigInt(member.id)));
      const obsolete = raised.find((id) => !members.has(id) || (id !== own && kind.isObsolete?.(id) === true));
      if (obsolete !== undefined) this.#propose(kind, obsolete, AlarmAction.DEACTIVATE);
    }
  }

  /** Bypasses `ReplicatedStore.submit`, which rejects every command when the copy is corrupt. */
  #propose(kind: AlarmKind, memberId: bigint, action: number, then: () => void = () => undefined): void {
    this.#proposing.add(kind);
    const bytes = command(CommandTag.alarm, AlarmRequest, { action, memberId, alarm: kind.alarm });
    const done = (outcome: Outcome<StoreResult>): void => {
      this.#proposing.delete(kind); // after a failure the next check retries
      if (outcome.type === "committed" && outcome.result.type === "alarm") {
        const type = `${kind.name}-alarm-${action === AlarmAction.ACTIVATE ? "raised" : "cleared"}`;
        this.#store.observer.observe({ type, level: "warn", member: Number(memberId) });
      }
      then();
    };
    this.#store.handle.submit(bytes, done, { urgent: true });
  }
}
