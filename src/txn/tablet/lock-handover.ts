/**
 * Keeps the row locks and ticket counters of a tablet across a planned change: a transfer of its leadership, a split, a
 * merge, or new members under Paxos. The leader *parks* them in the log before the change. Whichever leader has their
 * keys afterwards *adopts* them with their grant numbers, so the commits of their holders pass (row-lock/lost-lock).
 * Owns    when the leader is suspended, and the commands `park` and `unpark`.
 * Leaves  the rows to `parked-locks.ts`; what a suspended leader rejects to `tablet-leader.ts`.
 * Source  leadership transfer: Ongaro 2014, section 3.10. Beyond it: the volatile state travels through the log.
 *
 * lock-handover/suspended. While the tablet may have parked rows, its leader grants no lock, draws no ticket and
 *     accepts no write. So the rows are current whenever a leader finds them, also after a crash or a failed change.
 * lock-handover/unpark-first. The suspension ends only when an `unpark` is applied that was proposed after the last
 *     `park`, and after the last rows had arrived.
 *
 * Without lock-handover/unpark-first: n1 parks T1's lock of a, and the transfer fails. n1 continues, T1's lock expires,
 * and T2 locks a. Then n1 crashes. n2 adopts T1's lock, and T1 commits as if it had held it all the time.
 */
import type { Term } from "../../base/ids.ts";
import type { FeatureGates } from "../../config/cluster-version.ts";
import type { GroupHandle } from "../../group/handle.ts";
import type { TabletState } from "../../keyspace/tablet-state.ts";
import type { Clock, Timer } from "../../ports/clock.ts";
import { keyName, keyOfName } from "../key-name.ts";
import type { HeldLock } from "./lock-table.ts";
import { rightMergeOf } from "./merge-records.ts";
import { encodeParked, type ParkedKey, parkedKeys } from "./parked-locks.ts";
import type { HandoverCommand, TabletResult } from "./tablet-command.ts";
import { encodeCommand } from "./tablet-command-codec.ts";
import type { TabletLeader } from "./tablet-leader.ts";
import type { TicketCounters } from "./ticket-counters.ts";

export interface LockHandoverOptions {
  readonly state: TabletState;
  readonly group: Pick<GroupHandle<TabletResult, never, unknown>, "isReadyLeader" | "term" | "submit">;
  readonly clock: Clock;
  readonly features: FeatureGates | undefined;
  /** undefined: this replica does not lead, or is idle. */
  readonly leader: () => TabletLeader | undefined;
  readonly tickets: (term: Term) => TicketCounters;
  /** Ends the requests that wait for a lock, which a release would grant. */
  readonly suspend: () => void;
}

/** The size of one `park`. */
const PART_BYTES = 128 * 1024;
const RETRY_MS = 50;

export class LockHandover {
  readonly #options: LockHandoverOptions;
  #changes = 0;
  /** lock-handover/unpark-first: counts the events that may have added rows. */
  #parked = 0;
  /** The value of `#parked` when the last `unpark` that was applied had been proposed. */
  #unparked = 0;
  #isUnparking = false;
  #retry: Timer | undefined;

  constructor(options: LockHandoverOptions) {
    this.#options = options;
  }

  /** lock-handover/suspended */
  get isSuspended(): boolean {
    return this.#changes > 0 || this.#parked !== this.#unparked;
  }

  /** Makes the change while the locks are parked. If they cannot be parked, it may lose them. */
  async during<T>(change: () => Promise<T>): Promise<T> {
    const { group, features, suspend } = this.#options;
    if (features?.isActive("safe-defaults") === false || !group.isReadyLeader) return await change();
    this.#changes++;
    try {
      suspend();
      if (this.#isOpen) await this.#park(group.term);
      return await change();
    } finally {
      this.#changes--;
      this.#resume();
    }
  }

  /** Called when a leader has started, and when a merge has ended. Returns true if there were rows. */
  adopt(leader: TabletLeader): boolean {
    const { state, clock, tickets } = this.#options;
    const [counters, nowMs] = [tickets(leader.term), clock.monotonicMs()];
    let hasRows = false;
    for (const [key, { locks, counter }] of this.#isOpen ? parkedKeys(state) : []) {
      const name = keyName(key);
      for (const lock of locks) leader.adoptLock(name, lock, nowMs);
      if (counter !== undefined) counters.adopt(name, counter);
      hasRows = true;
    }
    if (hasRows) this.#parked++;
    if (this.isSuspended) this.#resumeIn(0); // a command may be being applied
    return hasRows;
  }

  close(): void {
    this.#retry?.cancel();
  }

  get #isOpen(): boolean {
    return rightMergeOf(this.#options.state).type === "open";
  }

  async #park(term: Term): Promise<void> {
    const { group, leader, tickets } = this.#options;
    // The commits in flight release their locks first.
    if (leader()?.isProposing === true && !(await this.#submit({ type: "park", term, rows: [] }))) return;
    if (!group.isReadyLeader || group.term !== term) return;
    const keys = new Map<string, ParkedKey>();
    for (const [name, counter] of tickets(term).all()) keys.set(name, { locks: NO_LOCKS, counter });
    for (const [name, locks] of leader()?.heldLocks() ?? [])
      keys.set(name, { locks, counter: keys.get(name)?.counter });
    for (const rows of partsOf(keys)) {
      this.#parked++;
      if (!(await this.#submit({ type: "park", term, rows }))) return;
    }
  }

  /** lock-handover/unpark-first. A leader that starts later, or whose tablet is unsealed, calls `adopt`. */
  #resume(): void {
    const leader = this.#options.leader();
    if (this.#changes > 0 || this.#isUnparking || !this.isSuspended || leader === undefined || !this.#isOpen) return;
    const parked = this.#parked;
    this.#isUnparking = true;
    void this.#submit({ type: "unpark", term: leader.term }).then((isApplied) => {
      this.#isUnparking = false;
      if (isApplied) this.#unparked = parked;
      if (this.isSuspended && this.#options.leader() !== undefined) this.#resumeIn(isApplied ? 0 : RETRY_MS);
    });
  }

  #resumeIn(delayMs: number): void {
    this.#retry?.cancel();
    this.#retry = this.#options.clock.timer(delayMs, () => this.#resume());
  }

  #submit(command: HandoverCommand): Promise<boolean> {
    return new Promise((resolve) => {
      this.#options.group.submit(
        encodeCommand(command),
        (outcome) => resolve(outcome.type === "committed" && outcome.result.type === "done"),
        { urgent: true },
      );
    });
  }
}

const NO_LOCKS: readonly HeldLock[] = [];

function* partsOf(keys: ReadonlyMap<string, ParkedKey>): Iterable<readonly (readonly [Uint8Array, Uint8Array])[]> {
  let rows: (readonly [Uint8Array, Uint8Array])[] = [];
  let bytes = 0;
  for (const [name, parked] of keys) {
    const row = encodeParked(parked);
    rows.push([keyOfName(name), row]);
    bytes += name.length + row.length;
    if (bytes < PART_BYTES) continue;
    yield rows;
    [rows, bytes] = [[], 0];
  }
  if (rows.length > 0) yield rows;
}
