/**
 * Child runs. A child's id consists of its parent's id and the path of its step, so any process can derive it.
 * Leaves  when a child is cancelled to `run-machine.ts` (saga/await-child).
 */
import { utf8 } from "../../base/bytes.ts";
import { type ErrorCode, hasCode } from "../../base/errors.ts";
import { sleep } from "../../ports/clock.ts";
import { decodeEntries } from "../entry.ts";
import { SagaAbort, StepFailed, UsageError } from "../failure.ts";
import { hasEnded } from "../journals/journal-rules.ts";
import { type ChildId, EXPIRED_CHILD, EXPIRED_NEXT } from "../run/child-runs.ts";
import { HeldLocks } from "../run/held-locks.ts";
import { type CallOutcome, cancelled } from "../run/outcome.ts";
import type { AnySaga } from "../saga.ts";
import { ID_BYTES_MAX } from "../stored-data.ts";
import { type EnginePorts, FAILURE_PAUSE_MS, type SagaEvent } from "./engine-options.ts";
import { Run, type RunAccess } from "./run-handle.ts";

/** The polling interval for a child that waits for an operator. */
const PARKED_PAUSE_MS = 5_000;

/** The input is wrong or too large, or another saga's run has the id. */
const permanentCodes = ["REQUEST_INVALID", "REQUEST_TOO_LARGE", "CONFLICT"] as const satisfies readonly ErrorCode[];

/** Whether this start error is permanent: a retry would fail in any process. */
export const isPermanent = (error: unknown): error is Error => permanentCodes.some((code) => hasCode(error, code));

type Start = (saga: AnySaga, input: unknown, id: ChildId) => Promise<Run>;

export class Children {
  readonly #ports: EnginePorts;
  readonly #access: RunAccess;
  readonly #start: Start;
  readonly #emit: (event: SagaEvent) => void;
  readonly #retentionMs: number;

  constructor(
    ports: EnginePorts,
    access: RunAccess,
    start: Start,
    emit: (event: SagaEvent) => void,
    retentionMs: number,
  ) {
    this.#retentionMs = retentionMs;
    this.#ports = ports;
    this.#access = access;
    this.#start = start;
    this.#emit = emit;
  }

  /** Starts the run unless it exists, and waits for its result. `signal` ends the wait, and not the run. */
  async child(id: ChildId, saga: AnySaga, input: unknown, signal: AbortSignal, sinceMs?: number): Promise<unknown> {
    const { length } = utf8(id.id);
    // A write with a longer key would block all runs of the process.
    if (length > ID_BYTES_MAX) {
      const reason = `its id has ${length} bytes, and at most ${ID_BYTES_MAX} are allowed`;
      throw new UsageError(`Cannot start the saga ${saga.name} as a child: ${reason}`);
    }
    if (sinceMs !== undefined && sinceMs < this.#ports.clock.wallMs() - this.#retentionMs)
      await this.#checkExists(id.id);
    try {
      return await (await this.#start(saga, input, id)).result({ signal });
    } catch (error) {
      if (isPermanent(error)) throw new UsageError(error.message);
      if (!hasCode(error, "SAGA_ABORTED")) throw error; // parked: the retry waits again
      const message = `${saga.name}: ${String(error.details["reason"])}`;
      const { cause } = error;
      if (cause instanceof SagaAbort) throw Object.assign(cause, { message });
      throw new SagaAbort(message, undefined, { cause, code: cause instanceof StepFailed ? cause.code : undefined });
    }
  }

  async locksOf(id: string): Promise<readonly string[]> {
    return [...new HeldLocks((await this.#ports.journal.entries(id)).flatMap(decodeEntries)).names];
  }

  async isPending(id: string): Promise<boolean> {
    const [view] = await this.#ports.journal.views([id], true);
    return view !== undefined && !hasEnded(view.status) && view.status !== "parked";
  }

  /** Cancels the run and waits for its end. Undefined: it does not exist, or `isNeeded` became false. Never fails. */
  async withdraw(id: string, isNeeded: () => boolean): Promise<CallOutcome | undefined> {
    const { clock } = this.#ports;
    for (let isCancelled = false; isNeeded();) {
      try {
        if (!isCancelled) await this.#cancel(id);
        isCancelled = true;
        const { status, data } = await this.#access.ended(id);
        if (status !== "parked") return status === "completed" ? { type: "done", data } : cancelled(id);
        await sleep(clock, PARKED_PAUSE_MS);
      } catch (error) {
        if (hasCode(error, "NOT_FOUND") || !isNeeded()) break;
        this.#emit({ type: "journal-failed", operation: "cancel a child", error });
        await sleep(clock, FAILURE_PAUSE_MS);
      }
    }
    return undefined;
  }

  /** saga-child/expired */
  async #checkExists(id: string): Promise<void> {
    const [view] = await this.#ports.journal.views([id], true);
    if (view !== undefined) return;
    throw new UsageError(`Cannot find the child run ${id} after retentionMs: ${EXPIRED_CHILD}; ${EXPIRED_NEXT}`);
  }

  async #cancel(id: string): Promise<void> {
    try {
      await new Run(id, this.#access).cancel("the saga that waits for it was cancelled");
    } catch (error) {
      if (!hasCode(error, "CONFLICT")) throw error; // it has ended
    }
  }
}
