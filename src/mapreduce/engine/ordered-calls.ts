/**
 * Runs the calls of an async `map` or `reduce` concurrently, and applies what they emit in the order of their input.
 *
 * job-async/input-order. The output does not depend on the order in which calls finish.
 * job-async/bounded. At most `concurrency` calls run, and a slow call holds back a bounded number of results.
 */
import { assert } from "../../base/assert.ts";
import { AlthingError } from "../../base/errors.ts";
import type { AnyJob, TaskContext } from "../job.ts";
import { copyOf } from "../slice.ts";

/** Resolves with a function that applies the call's result. */
export type Call = () => Promise<() => void>;

const DEFAULT_CONCURRENCY = 16;
/** job-async/bounded: the calls that have started and are not applied, as a multiple of the concurrency. */
export const WINDOW_FACTOR = 8;

export class OrderedCalls {
  readonly #concurrency: number;
  readonly #heartbeat: (() => void) | undefined;
  /** In the order of their input. */
  readonly #started: { apply: (() => void) | undefined }[] = [];
  #running = 0;
  #failure: { readonly error: unknown } | undefined;
  #wake: (() => void) | undefined;

  constructor({ concurrency = DEFAULT_CONCURRENCY }: AnyJob, heartbeat: (() => void) | undefined) {
    this.#concurrency = concurrency;
    this.#heartbeat = heartbeat;
  }

  /** Resolves when the call has started. Fails with the error of an earlier call. */
  async start(call: Call): Promise<void> {
    const limit = this.#concurrency;
    await this.#applyUntil(() => this.#running < limit && this.#started.length < limit * WINDOW_FACTOR);
    this.#running++;
    assert(this.#running <= limit, "job-async/bounded: calls are started one at a time", { limit });
    const entry: { apply: (() => void) | undefined } = { apply: undefined };
    this.#started.push(entry);
    void call().then(
      (apply) => {
        entry.apply = apply;
        this.#running--;
        this.#wake?.();
      },
      (error: unknown) => this.fail(error),
    );
  }

  /** Resolves when all calls have finished and are applied. */
  drain(): Promise<void> {
    return this.#applyUntil(() => this.#started.length === 0);
  }

  fail(error: unknown): void {
    this.#failure ??= { error };
    this.#wake?.();
  }

  async #applyUntil(isDone: () => boolean): Promise<void> {
    for (;;) {
      if (this.#failure !== undefined) throw this.#failure.error;
      // job-async/input-order
      while (this.#started[0]?.apply !== undefined) this.#started.shift()?.apply?.();
      this.#heartbeat?.();
      if (isDone()) return;
      await new Promise<void>((resolve) => {
        this.#wake = resolve;
      });
    }
  }
}

type Emit = (key: unknown, value?: unknown) => void;

/** Buffers what one call emits and writes, until it is the call's turn. */
export class CallOutput {
  readonly #name: "map" | "reduce";
  readonly #calls: OrderedCalls;
  readonly #records: (readonly [output: string | undefined, key: unknown, value: unknown])[] = [];
  #isClosed = false;

  constructor(name: "map" | "reduce", calls: OrderedCalls) {
    this.#name = name;
    this.#calls = calls;
  }

  readonly emit: Emit = (key, value) => this.#add(undefined, key, value);
  readonly write: TaskContext["write"] = (output, key, value) => this.#add(output, key, value);

  /** The call has finished. */
  close(): void {
    this.#isClosed = true;
  }

  apply(emit: Emit, write: TaskContext["write"]): void {
    for (const [output, key, value] of this.#records) {
      if (output === undefined) emit(key, value);
      else write(output, key, value);
    }
  }

  #add(output: string | undefined, key: unknown, value: unknown): void {
    if (!this.#isClosed) this.#records.push([output, copyOf(key), copyOf(value)]);
    else {
      const reason = `\`${this.#name}\` emitted a record after it had returned; await every promise that it starts`;
      this.#calls.fail(new AlthingError("JOB_FAILED", `Cannot run the job: ${reason}`));
    }
  }
}
