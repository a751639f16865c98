/**
 * Periodic work of a group: expires calls past their deadline, resends timed-out requests, lets the leader reconcile
 * the members, writes due checkpoints, and checks whether the group may become quiescent.
 * Owns    the timer between two rounds.
 *
 * A quiescent group runs rounds only while its last changes are not checkpointed, its log is retained, or a caller is
 * waiting for the group. On a resting node, the rounds follow its pace (`pace.ts`).
 */

import type { Timer } from "../ports/clock.ts";
import type { DiskWatchdog } from "./disk-watchdog.ts";
import type { CoreDriver } from "./driver.ts";
import type { Abstention } from "./members/abstention.ts";
import type { MajorityCheck } from "./members/majority.ts";
import type { MemberTracker } from "./members/member-tracker.ts";
import type { Removal } from "./members/removal.ts";
import type { Quiescence } from "./quiescence.ts";
import type { GroupCalls } from "./requests/group-calls.ts";
import type { Proposer } from "./requests/proposer.ts";
import type { Reads } from "./requests/reads.ts";
import type { Checkpoints } from "./snapshots/checkpoints.ts";
import type { Snapshots } from "./snapshots/snapshots.ts";
import type { SpaceGuard } from "./space-guard.ts";

const ROUND_MS = 100;
/** For a quiescent group whose last changes are not in a checkpoint yet. */
const QUIESCENT_ROUND_MS = 1_000;
/** The same interval on a saturated node, where thousands of groups may be waiting for a checkpoint. */
const SATURATED_ROUND_MS = 16_000;

export interface HousekeepingPort {
  readonly proposer: Pick<
    Proposer<unknown>,
    "pendingCommands" | "hasUnsent" | "expire" | "noteInFlight" | "isStuck" | "resend"
  >;
  readonly reads: Reads;
  readonly calls: GroupCalls;
  readonly members: MemberTracker;
  readonly removal: Removal;
  readonly majority: MajorityCheck;
  readonly checkpoints: Checkpoints;
  readonly snapshots: Pick<Snapshots<unknown>, "discardAbandoned" | "isReceiving">;
  readonly space: SpaceGuard;
  readonly abstention: Abstention;
  readonly quiescence: Quiescence;
  readonly watchdog: DiskWatchdog;
}

export class Housekeeping {
  readonly #driver: CoreDriver;
  readonly #port: HousekeepingPort;
  #next: { readonly timer: Timer; readonly isShort: boolean } | undefined;

  constructor(driver: CoreDriver, port: HousekeepingPort) {
    this.#driver = driver;
    this.#port = port;
  }

  /** True if a local command, read or call is pending. */
  get hasWaitingCalls(): boolean {
    const { proposer, reads, calls } = this.#port;
    return proposer.pendingCommands > 0 || !reads.isEmpty || !calls.isEmpty;
  }

  /** Schedules the next round, unless one is scheduled. A group that has become busy gets an earlier one. */
  schedule(): void {
    if (this.#next?.isShort === true || this.#driver.closed) return;
    const { quiescence, checkpoints } = this.#port;
    const restMs = this.#driver.settings.pace?.delayMs(this.#driver.ports.clock.monotonicMs());
    const isShort = this.#isBusy && restMs === undefined;
    if (this.#next !== undefined && !isShort) return;
    this.#next?.timer.cancel();
    const lateMs = quiescence.isSaturated ? SATURATED_ROUND_MS : QUIESCENT_ROUND_MS;
    const timer = this.#driver.timer(isShort ? ROUND_MS + this.#driver.slackMs : (restMs ?? lateMs), () => {
      this.#next = undefined;
      if (this.#isBusy || !checkpoints.isUpToDate || checkpoints.isRetaining) this.schedule();
      if (restMs !== undefined) this.#driver.postponeTick();
      this.#round();
    });
    this.#next = { timer, isShort };
  }

  get #isBusy(): boolean {
    return !this.#port.quiescence.isQuiescent || this.hasWaitingCalls;
  }

  #round(): void {
    const { proposer, reads, calls, members, removal, majority, checkpoints, snapshots, quiescence, watchdog } =
      this.#port;
    const { ports, settings } = this.#driver;
    const nowMs = ports.clock.monotonicMs();
    if (!quiescence.isQuiescent) watchdog.check(); // a slow disk is no reason to wake
    if (!quiescence.isQuiescent) this.#port.space.check(nowMs, snapshots.isReceiving);
    proposer.expire(nowMs);
    reads.expire(nowMs);
    calls.expire(nowMs);
    const timeoutMs = 2 * settings.timings.electionMs;
    if (this.#driver.isSendingCommands) proposer.noteInFlight(nowMs);
    if (proposer.isStuck(nowMs, timeoutMs)) proposer.resend();
    reads.retry(nowMs - timeoutMs);
    members.reconcile();
    members.publish(nowMs);
    if (!quiescence.isQuiescent) removal.check(nowMs); // a quiescent replica expects no message
    majority.check(nowMs);
    if (quiescence.isAwake) this.#port.abstention.check();
    checkpoints.checkSpace();
    checkpoints.writeIfDue(nowMs);
    snapshots.discardAbandoned();
    if (proposer.hasUnsent || reads.hasUnsent) this.#driver.scheduleBatch();
    reads.expireSession(nowMs);
    if (!quiescence.isAwake && this.hasWaitingCalls) quiescence.callsStalled();
    else quiescence.quiesceIfIdle(nowMs);
  }
}
