/** What goes into the run machine and what comes out. Whoever drives it has the duties that stand at the effects. */
import type { Entry, JsonValue } from "../entry.ts";
import type { Failure } from "../failure.ts";
import type { Outcome } from "./outcome.ts";
import type { RetryRule } from "./retry-rule.ts";

/**
 * - `queued`: waiting in a queue.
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
  /** For people: why it is so. */
  readonly note: string | undefined;
  /** As in `RunState`. */
  readonly isolation?: number | undefined;
}

export type StepRole = "plain" | "pivot" | "child" | "lock";

export type Call =
  | { readonly type: "step"; readonly owes: boolean; readonly role: StepRole; readonly retry: RetryRule }
  | { readonly type: "sleep"; readonly forMs: number }
  | {
      readonly type: "signal";
      readonly name: string;
      readonly timeoutMs: number | undefined;
      readonly question?: string | undefined;
    }
  | { readonly type: "value"; readonly data: JsonValue }
  | { readonly type: "choice"; readonly branch: string; readonly undoes: boolean };

export interface Message {
  readonly id: string;
  readonly name: string;
  readonly data: JsonValue;
  /** The sender's wall time. */
  readonly sentMs: number;
}

export type RunEvent =
  /** The program asks for an operation. Each path is asked for once. */
  | { readonly type: "call"; readonly path: string; readonly call: Call }
  /** An attempt of a step, or of its compensation, has ended. `notStarted`: it was stopped before it began. */
  | { readonly type: "succeeded"; readonly path: string; readonly data: JsonValue }
  | { readonly type: "threw"; readonly path: string; readonly failure: Failure; readonly notStarted?: boolean }
  /** A child that nobody wants has ended. `outcome`: undefined if it had never begun. */
  | { readonly type: "withdrawn"; readonly path: string; readonly outcome: Outcome | undefined }
  /** A timer, by its number. */
  | { readonly type: "due"; readonly path: string; readonly timer: number }
  | { readonly type: "message"; readonly message: Message }
  /** The turn that the machine has asked for. */
  | { readonly type: "turn" }
  /** Somebody wants the run undone. */
  | { readonly type: "cancel"; readonly failure: Failure }
  /** Somebody has decided that the compensation of this step is not needed. */
  | { readonly type: "skip"; readonly path: string }
  /** Somebody does not want to wait for the next attempts. `message` leaves the inbox, as it does after a pause. */
  | { readonly type: "hurry"; readonly message: string }
  /** `corrupt`: the message cannot be read. It may have been a signal or a cancellation, so the run is parked. */
  | { readonly type: "pause" | "corrupt"; readonly message: string; readonly reason: string }
  /** A pause that came before a cancellation: only its message leaves the inbox. */
  | { readonly type: "overruled"; readonly message: string }
  /** The program has ended. `again`: with a checkpoint, from which it begins anew. */
  | { readonly type: "returned" | "again"; readonly data: JsonValue }
  | { readonly type: "failed"; readonly failure: Failure }
  /** The program is replayed, and has asked for nothing for a while. */
  | { readonly type: "quiet" }
  /** This many entries of the run are durable, those of the replay included. */
  | { readonly type: "written"; readonly entries: number };

export type RunEffect =
  /** Append to the journal, in this order, before the program goes on. `message` is taken out of the inbox in the same write. */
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
  /** Nobody wants the attempt's result any more. Its end must still be told. */
  | { readonly type: "stop"; readonly path: string }
  /** Cancel the child of this step, and tell `withdrawn` when it has ended. */
  | { readonly type: "withdraw"; readonly path: string }
  | { readonly type: "timer"; readonly path: string; readonly timer: number; readonly delayMs: number }
  /** Tell `turn` when the program has done all that it can do without waiting. */
  | { readonly type: "turn" }
  /** The program's call gets its outcome. `reject`: the call was made in a cancelled branch, and has no entry. */
  | { readonly type: "settle" | "reject"; readonly path: string; readonly outcome: Outcome }
  /** This message was received before: take it out of the inbox. */
  | { readonly type: "drop"; readonly message: string }
  /** The program begins anew, in a machine of its own, with what has come and was not received yet. */
  | {
      readonly type: "again";
      readonly checkpoint: Entry;
      readonly messages: readonly Message[];
      readonly cancelled: Failure | undefined;
    }
  /** The last entry is durable, and nothing will come any more. */
  | { readonly type: "finish" };

export interface RunMachineOptions {
  /** Of the journal, when another process began the run. */
  readonly entries?: readonly Entry[];
  /** How many entries the run had up to its last checkpoint, and ids of signals that it had received. */
  readonly before?: number;
  readonly received?: readonly string[];
  /** What the journal says of the run. */
  readonly status?: RunStatus | undefined;
  /** Uniform in [0, 1), for the pauses between attempts. */
  readonly random: () => number;
}
