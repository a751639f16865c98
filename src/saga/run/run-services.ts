/** Optional services that steps can use besides the journal. A step that needs a missing one reports an error. */
import type { Sql } from "../../database/sql-api.ts";
import type { Participants } from "../http/participants.ts";
import type { Share } from "../shared-rows.ts";
import type { Tracing } from "../tracing.ts";
import type { JobRunner } from "./job-step.ts";

export interface RunServices {
  /** For `ctx.http`. */
  readonly participants?: Participants | undefined;
  /** For `ctx.job`. */
  readonly jobs?: JobRunner | undefined;
  /** Absent: no spans are created. */
  readonly tracing?: Tracing | undefined;
  /** For `ctx.sql` and `engine.start(…, { tx })`. Absent: the journal is not in a cluster. */
  readonly cluster?:
    | { readonly sql: Sql | undefined; readonly namespace: string; readonly branch?: string | undefined }
    | undefined;
  /** For the holds of `ctx.job`. Absent: the journal has no shared rows. */
  readonly share?: Share | undefined;
  /** For `ctx.lock`. */
  readonly locks?: LockService | undefined;
  /** Remembers which run the code of an attempt belongs to, also after an `await`. */
  readonly attempts?: AttemptScope | undefined;
  /** Absent: no stacks are recorded, so a journal does not depend on where the code is installed. */
  readonly stackOf?: ((error: unknown) => string | undefined) | undefined;
  /** Keeps the process alive if this error reaches a promise that the saga function derived and does not await. */
  readonly expectRejection?: ((error: Error) => void) | undefined;
}

export interface LockWait {
  /** The idempotency key of the step: the same in each attempt. */
  readonly step: string;
  readonly signal: AbortSignal;
  /** Wall time. */
  readonly untilMs: number | undefined;
}

export interface LockService {
  /** Resolves when the run has the lock. Fails with `SagaAbort` after `untilMs`, or to end a deadlock. */
  acquire(name: string, run: string, wait: LockWait): Promise<void>;
  /** Removes the request of a cancelled step, if it has made one. Retries while `isNeeded`, and never fails. */
  withdraw(name: string, run: string, step: string, isNeeded: () => boolean): Promise<void>;
  /** Resolves with true if the run waits for the lock, and is woken when that changes. */
  watch(name: string, run: string): Promise<boolean>;
}

export interface AttemptScope {
  within<T>(run: string, work: () => T): T;
  /** The run of the step from which this code descends, even if the step has ended. */
  current(): string | undefined;
  /** The same, until the step ends. A timer or a queue that it has created may later serve other code. */
  running(): string | undefined;
}
