/** The events and effects of the run machine. The comment on each effect states what the driver must do. */
import type { Attributes } from "../attributes.ts";
import type { Entry, JsonValue } from "../entry.ts";
import type { Failure } from "../failure.ts";
import type { CallOutcome } from "./outcome.ts";
import type { RetryRule } from "./retry-rule.ts";

/**
 * - `queued`: waiting for its start time, its key or its queue.
 * - `running`: executing steps, or waiting for a timer, signal or lock.
 * - `compensating`: undoing its steps.
 * - `stuck`: a step or compensation keeps failing. It is still retried, but needs attention.
 * - `paused`: suspended by an operator.
 * - `parked`: cannot continue until its code or journal is fixed.
 * - `completed`: ended with a result.
 * - `aborted`: failed, and fully compensated.
 */
export type RunStatus = "queued" | "running" | "compensating" | "stuck" | "paused" | "parked" | "completed" | "aborted";

export interface StatusChange {
  readonly status: RunStatus;
  /** The result, or the failure. */
  readonly data: JsonValue;
  /** The reason for the status, for display. */
  readonly note: string | undefined;
  /** As in `RunState`. */
  readonly isolation?: number | undefined;
  readonly attributes?: Attributes | undefined;
}

export type StepRole = "plain" | "pivot" | "child" | "job" | "lock" | "atomic" | "sql";

export type RequestType = Extract<StepRole, "child" | "job" | "lock">;

/** A branch of `ctx.race` or `ctx.any`. A path does not identify one, because a scope may have the same name. */
export interface RaceBranch {
  /** The path of the race. */
  readonly race: string;
  readonly branch: string;
}

/** `within`: the branches of races that enclose the call (saga-checkpoint/races). */
export type Call =
  | {
      readonly type: "step";
      readonly owes: boolean;
      readonly role: StepRole;
      readonly retry: RetryRule;
      /** No retry can change its failure, so it can fail even after the pivot (saga/pivot). */
      readonly hasFinalFailures: boolean;
    }
  | { readonly type: "sleep"; readonly forMs: number; readonly within?: readonly RaceBranch[] }
  | {
      readonly type: "signal";
      readonly name: string;
      readonly timeoutMs: number | undefined;
      readonly question?: string | undefined;
      readonly within?: readonly RaceBranch[];
    }
  | { readonly type: "value"; readonly data: JsonValue }
  | { readonly type: "choice"; readonly branch: string; readonly undoes: boolean };

export interface Message {
  readonly id: string;
  readonly name: string;
  readonly data: JsonValue;
  /** The sender's wall time. */
  readonly sentMs: number;
  readonly user?: string | undefined;
}

export type RunEvent =
  /** The program requests an operation. Each path is requested once. */
  | { readonly type: "call"; readonly path: string; readonly call: Call }
  /** An attempt of a step, or of its compensation, has ended. `notStarted`: it was stopped before it began. */
  | { readonly type: "succeeded"; readonly path: string; readonly data: JsonValue }
  | {
      readonly type: "threw";
      readonly path: string;
      readonly failure: Failure;
      readonly notStarted?: boolean;
      readonly stack?: string | undefined;
    }
  /** A cancelled child has ended. `outcome` is undefined if it never started. */
  | { readonly type: "withdrawn"; readonly path: string; readonly outcome: CallOutcome | undefined }
  /** The timer with this number has fired. */
  | { readonly type: "due"; readonly path: string; readonly timer: number }
  | { readonly type: "message"; readonly message: Message }
  /** The program has published something. The entry is only recorded. */
  | { readonly type: "published"; readonly entry: Entry }
  /** The tick that the machine requested. */
  | { readonly type: "tick" }
  /** A request to cancel and compensate the run. */
  | { readonly type: "cancel"; readonly failure: Failure }
  /** An operator has decided to skip the compensation of this step. */
  | { readonly type: "skip"; readonly path: string }
  /** A request to retry now, without the backoff delay. `message` is removed from the inbox, as for a pause. */
  | { readonly type: "retry-now"; readonly message: string }
  /** `corrupt`: the message cannot be read. It may have been a signal or a cancellation, so the run is parked. */
  | { readonly type: "pause" | "corrupt"; readonly message: string; readonly reason: string }
  /** A pause that preceded a cancellation, or a wake-up. Its message is only removed from the inbox. */
  | { readonly type: "superseded"; readonly message: string }
  /** The program has ended. `restart`: with a checkpoint, from which it restarts. */
  | { readonly type: "returned" | "restart"; readonly data: JsonValue }
  | { readonly type: "failed"; readonly failure: Failure; readonly stack?: string | undefined }
  /** The program is being replayed and has made no call for a while. */
  | { readonly type: "stalled" }
  /** saga-sql/entries-with-step: the first attempt of this step commits the entries that are not durable yet. */
  | { readonly type: "lent"; readonly path: string }
  /** This many entries of the run are durable, those of the replay included. */
  | { readonly type: "written"; readonly entries: number };

export type RunEffect =
  /** Append, in this order, before the program continues. Remove `message` from the inbox in the same write. */
  | { readonly type: "write"; readonly entry: Entry; readonly message?: string }
  /** Write the status together with the entries before it. */
  | ({ readonly type: "status" } & StatusChange)
  | { readonly type: "attempt"; readonly path: string; readonly number: number }
  | {
      readonly type: "undo";
      readonly path: string;
      readonly number: number;
      readonly data: JsonValue;
      readonly reason: string;
    }
  /** The attempt's result is no longer needed. Its end must still be reported. */
  | { readonly type: "stop"; readonly path: string }
  /** Cancel the child, job or lock request of this step, and report `withdrawn` when it has ended. */
  | { readonly type: "withdraw"; readonly path: string; readonly request: RequestType }
  | { readonly type: "timer"; readonly path: string; readonly timer: number; readonly delayMs: number }
  /** Report `tick` when the program can make no more progress without waiting. */
  | { readonly type: "tick" }
  /** The program's call gets its outcome. `reject`: the call was made in a cancelled branch, and has no entry. */
  | { readonly type: "settle" | "reject"; readonly path: string; readonly outcome: CallOutcome }
  /** Remove this message from the inbox. `unanswered`: it is a decision that does not name this open request. */
  | { readonly type: "drop"; readonly message: string; readonly unanswered?: string }
  /** Restart the program in a new machine, with the messages that are still pending. */
  | {
      readonly type: "restart";
      readonly checkpoint: Entry;
      readonly messages: readonly Message[];
      readonly cancelled: Failure | undefined;
    }
  /** The last entry is durable, and no more effects will follow. */
  | { readonly type: "finish" };

/** What a checkpoint keeps of the entries before it. */
export interface Carried {
  readonly received?: readonly string[];
  readonly asked?: readonly string[];
  readonly pivoted?: boolean;
}

export interface RunMachineOptions extends Carried {
  /** The journal entries, if another process started the run. */
  readonly entries?: readonly Entry[];
  /** How many entries the run had up to its last checkpoint. */
  readonly before?: number;
  /** The run's status in the journal. */
  readonly status?: RunStatus | undefined;
  /** Uniform in [0, 1), for retry jitter. */
  readonly random: () => number;
}
