/**
 * Passes the commands of a tablet's leader to its group, in order.
 * Source  piggybacking the second phase on later messages: Mohan, Lindsay & Obermarck 1986; group commit: DeWitt et al.
 *         1984, section 5.2.
 *
 * proposals/deferred-first. A command that no client waits for is deferred until the next one, and precedes it. The
 *     group puts both into one entry, so it costs no sync and no message. An idle tablet proposes it after a delay.
 */
import type { CallOptions } from "../../group/handle.ts";
import type { Outcome, RejectReason } from "../../group/outcome.ts";
import type { Clock, Timer } from "../../ports/clock.ts";
import { LEADER_DISK_FULL, MALFORMED } from "../txn-limits.ts";
import type { ProposalOutcome } from "./leader-events.ts";
import type { TabletResult } from "./tablet-command.ts";

type Done = (outcome: ProposalOutcome) => void;

export interface ProposalsOptions {
  readonly group: {
    submit(command: Uint8Array, done: (outcome: Outcome<TabletResult>) => void, options?: CallOptions): void;
  };
  readonly clock: Pick<Clock, "timer">;
  /** Called before the `done` of a command whose outcome is unknown. */
  readonly onUnknown: () => void;
}

/** A deferred command waits less than twice as long. */
const DEFER_MS = 10;
/** After this time the outcome of a local commit is unknown, as that of a gateway's request would be. */
export const LOCAL_COMMIT: CallOptions = { urgent: false, timeoutMs: 2_000 };
export const URGENT_COMMIT: CallOptions = { ...LOCAL_COMMIT, urgent: true };

const rejections: Readonly<Record<RejectReason, string>> = {
  "no-leader": "the tablet has no leader",
  overloaded: "too many writes wait in the tablet",
  "too-large": `${MALFORMED}the command is over the limit of the tablet's log`,
  "disk-full": LEADER_DISK_FULL,
  closed: "the tablet is closed on this node",
};

export class TabletProposals {
  /** Commands without an outcome, including the deferred ones. */
  pending = 0;
  readonly #options: ProposalsOptions;
  #deferred: (readonly [command: Uint8Array, done: Done])[] = [];
  /** Outlasts a flush, because a busy tablet would otherwise create one for each transaction. */
  #timer: Timer | undefined;
  #hasFlushed = false;

  constructor(options: ProposalsOptions) {
    this.#options = options;
  }

  /** `done` is called once, never synchronously. */
  submit(command: Uint8Array, options: CallOptions, done: Done): void {
    if (this.#deferred.length > 0) this.flush();
    this.pending++;
    this.#submit(command, options, done);
  }

  /** proposals/deferred-first, for a command that is valid in any term and adds no data. */
  defer(command: Uint8Array, done: Done): void {
    this.pending++;
    this.#deferred.push([command, done]);
    this.#timer ??= this.#nextTimer();
  }

  flush(): void {
    const deferred = this.#deferred;
    if (deferred.length === 0) return;
    this.#deferred = [];
    this.#hasFlushed = true;
    for (const [command, done] of deferred) this.#submit(command, URGENT_COMMIT, done);
  }

  close(): void {
    this.flush();
    this.#timer?.cancel();
  }

  #nextTimer(): Timer {
    this.#hasFlushed = false;
    return this.#options.clock.timer(DEFER_MS, () => {
      if (!this.#hasFlushed) this.flush();
      this.#timer = this.#deferred.length > 0 ? this.#nextTimer() : undefined;
    });
  }

  #submit(command: Uint8Array, options: CallOptions, done: Done): void {
    const ended = (outcome: Outcome<TabletResult>): void => {
      this.pending--;
      if (outcome.type === "unknown") this.#options.onUnknown();
      done(outcome.type === "rejected" ? { type: "rejected", why: rejections[outcome.reason] } : outcome);
    };
    this.#options.group.submit(command, ended, options);
  }
}
