/** What a run needs from its worker to start, await and cancel child runs. */
import type { AnySaga } from "../saga.ts";
import type { CallOutcome } from "./outcome.ts";

export interface ChildId {
  readonly id: string;
  readonly parent: string;
  /** The instance and the depth of its parent. */
  readonly instance: string;
  readonly depth?: number | undefined;
}

export interface ChildRuns {
  /** Runs another saga under this id, or waits for it if it is already running. */
  child(id: ChildId, saga: AnySaga, input: unknown, signal: AbortSignal): Promise<unknown>;
  /** Whether that run exists, and has neither ended nor been parked. */
  isPending(id: string): Promise<boolean>;
  /** Cancels that run and waits for its end. Undefined: there is none, or `isNeeded` has become false. */
  withdraw(id: string, isNeeded: () => boolean): Promise<CallOutcome | undefined>;
}
