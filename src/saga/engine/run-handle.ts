/** The handle of a run: its result and the operator actions. */
import { endedByReturn } from "../../base/ended-by-return.ts";
import { AlthingError, hasCode } from "../../base/errors.ts";
import { checkKnownOptions } from "../../base/known-options.ts";
import type { JsonCompatible } from "../../database/value-codec.ts";
import type { Clock } from "../../ports/clock.ts";
import { Deadline, type WaitOptions, waitOptionNames, withDeadline } from "../../ports/deadline.ts";
import { decodeEntries, type JsonValue, type RecordedEntry } from "../entry.ts";
import type { ErrorClass } from "../error-record.ts";
import { cut, errorOf, type Failure, invalid, UsageError } from "../failure.ts";
import type { InboxMessage, RunStore, RunView } from "../journal.ts";
import { decidedError, isSuspended, unknownRunError } from "../journals/journal-rules.ts";
import { decodePayload, encodePayload } from "../payload.ts";
import { EncodedJson } from "../payload-slices.ts";
import { decisionConflict, decisionId, isDecision, type Requests, requestsOf } from "../run/approval.ts";
import { beginningOf } from "../run/beginning.ts";
import { RunRecord } from "../run/run-record.ts";
import { checkName } from "../saga.ts";
import { ID_BYTES_MAX, isBoolean, isCount, isId, isString, objectOf, optional } from "../stored-data.ts";
import { type TimelineRow, timelineOf } from "../timeline.ts";
import { byOperator, resumeToUndo } from "./queue-slots.ts";
import type { RunEnd } from "./results.ts";
import { type RunUpdate, type StreamOptions, updatePages } from "./run-stream.ts";
import { isFree, withEffectiveStatus } from "./unserved.ts";

export interface RunAccess {
  readonly journal: RunStore;
  readonly clock: Clock;
  /** The run whose step is executing the calling code. */
  currentRun(): string | undefined;
  /** `signal`: the caller no longer waits. */
  ended(run: string, signal?: AbortSignal): Promise<RunEnd>;
  /** The run has a new inbox message, or is unowned. */
  changed(run: string): void;
  newId(): string;
  /** Wall time, strictly increasing across calls. */
  sentMs(): number;
  /** The classes that the error of an aborted run may have. */
  readonly errors?: readonly ErrorClass[];
  /** Throws CLOSED if the engine was closed. */
  checkOpen?(): void;
}

export interface ApprovalDecision {
  /** The `path` of the request in the run's timeline. Required once the run has asked with this name twice. */
  readonly request?: string;
  readonly by?: string;
  readonly note?: string;
}

/** Checks the options of a public call, and runs it under their deadline. `known`: its other options. */
export function publicCall<T>(
  clock: Clock,
  action: string,
  options: WaitOptions,
  work: (signal: AbortSignal | undefined) => Promise<T>,
  known: readonly string[] = [],
): Promise<T> {
  checkKnownOptions(action, options, [...known, ...waitOptionNames]);
  return withDeadline(clock, action, options, work);
}

/** PostgreSQL's text cannot have the character 0. */
const isPortableId = (id: string): boolean => isId(id) && !id.includes("\0");

/** The data of a signal that decides an approval. */
const isDecisionData = objectOf({ ok: isBoolean });

function checkReason(action: string, reason: unknown): void {
  if (typeof reason !== "string") throw invalid(action, "the reason must be a string; options are the second argument");
}

/**
 * A handle for one execution of a saga, which may execute in any process. `signal` and `timeoutMs` end only the wait
 * for a call, with ABORTED and TIMEOUT: its change may still take effect.
 */
export class Run<O = unknown> {
  readonly id: string;
  readonly #access: RunAccess;
  /** Set for a run that this process executes. It resolves without querying the journal, if the run stays here. */
  readonly #end: Promise<RunEnd | undefined> | undefined;

  constructor(id: string, access: RunAccess, end?: Promise<RunEnd | undefined>) {
    this.id = id;
    this.#access = access;
    this.#end = end;
    end?.catch(() => undefined); // callers of `result` receive the error
  }

  /**
   * Waits for the result of the saga. Fails with `AlthingError` SAGA_ABORTED, whose `cause` is the saga's error, if
   * the run failed and was compensated; SAGA_PARKED if it needs an operator or no worker has registered its version for
   * a minute; NOT_FOUND; or UNAUTHENTICATED or ACCESS_DENIED if the client's credentials are rejected for 30 seconds.
   * `timeoutMs` and `signal` end only the wait, with TIMEOUT and ABORTED.
   */
  async result(options: WaitOptions = {}): Promise<O> {
    const current = this.#access.currentRun();
    if (current === this.id || current?.startsWith(`${this.id}/`) === true) {
      throw new UsageError(`a step of the run ${this.id} waits for the result of its own run, which would never come`);
    }
    const { status, data, note, isUnserved } = await this.#call("wait for", options, (signal) => this.#ended(signal));
    if (status === "completed") return decodePayload<O>(data);
    if (status === "aborted") throw abortedError(this.id, data, this.#access.errors);
    const next = isUnserved === true ? "" : "; fix the cause, then resume the run";
    throw new AlthingError("SAGA_PARKED", `Cannot continue the run ${this.id}: ${note ?? "it is parked"}${next}`, {
      details: { run: this.id },
    });
  }

  async #ended(signal: AbortSignal | undefined): Promise<RunEnd> {
    const first = await this.#end;
    if (first !== undefined && first.status !== "parked") return first;
    return await this.#access.ended(this.id, signal); // it may have been resumed
  }

  /**
   * Sends a signal, which is durable when this resolves and is delivered once. Signals with the same `id` are
   * deduplicated. Fails with `AlthingError` NOT_FOUND, REQUEST_TOO_LARGE, CONFLICT if the run has ended, or
   * QUOTA_EXCEEDED if it has too many pending signals.
   */
  async signal(
    name: string,
    data?: JsonCompatible,
    options: { readonly id?: string } & WaitOptions = {},
  ): Promise<void> {
    checkName("send a signal", name);
    if (options.id !== undefined && !isPortableId(options.id)) {
      const reason = `its id must be a string of 1 to ${ID_BYTES_MAX} bytes, without the character 0`;
      throw new AlthingError("REQUEST_INVALID", `Cannot send the signal ${name}: ${reason}`);
    }
    const send = async (): Promise<void> => {
      const value = data instanceof EncodedJson ? data.value : data;
      if (isDecisionData(value) && !isDecision(options.id ?? "")) {
        const requests = requestsOf(name, await this.#entriesUnlessLong());
        if (requests.isApproval)
          this.#checkDecision(`send the signal ${name}`, requests, Reflect.get(Object(value), "request"));
      }
      await this.#send("signal", name, data instanceof EncodedJson ? data.text : encodePayload(data), options.id);
    };
    await this.#call(`send the signal ${name} to`, options, send, ["id"]);
  }

  /**
   * Approves the `request` of `ctx.approve(name)`. Without one, it approves the run's first request with this name,
   * also in advance. Only the first decision for a request is delivered. Fails like `signal`, also with CONFLICT if the
   * request is decided or has timed out, or if `request` is missing and the run has asked twice.
   */
  async approve(name: string, options: ApprovalDecision & WaitOptions = {}): Promise<void> {
    await this.#decide(name, true, options);
  }

  /** Rejects a request of `ctx.approve(name)`. Otherwise the same as `approve`. */
  async reject(name: string, options: ApprovalDecision & WaitOptions = {}): Promise<void> {
    await this.#decide(name, false, options);
  }

  async #decide(name: string, ok: boolean, options: ApprovalDecision & WaitOptions): Promise<void> {
    const { signal, timeoutMs, request, ...decision } = options;
    const verb = `${ok ? "approve" : "reject"} ${name}`;
    checkKnownOptions(verb, options, ["request", "by", "note", ...waitOptionNames]);
    checkName("decide an approval", name);
    if (!optional(isString)(request)) throw invalid(verb, "request must be the path of a row of the run's timeline");
    await this.#call(`${verb} in`, { signal, timeoutMs }, async () => {
      const { journal } = this.#access;
      const read = async () => (await journal.entries(this.id)).flatMap(decodeEntries);
      const details = { run: this.id };
      const entries = await read();
      // Without the permission `read`, a run has no entries, as if it had yet to make its first request.
      if (entries.length === 0 && (await journal.views([this.id], true))[0] === undefined) {
        const why = "it does not exist, or the user lacks the permission read; nothing was sent";
        throw new AlthingError("NOT_FOUND", `Cannot ${verb} in the run ${this.id}: ${why}`, { details });
      }
      const requests = requestsOf(name, entries);
      this.#checkDecision(verb, requests, request);
      const id = decisionId(requests, request);
      const data = encodePayload({ ...decision, ok });
      await this.#send("signal", name, data, id);
      // A worker may have moved another decision from the inbox to the entries in the meantime.
      if ((await read()).some((entry) => entry.type === "done" && entry.message === id && entry.data !== data))
        throw decidedError(this.id, name);
    });
  }

  /** saga-approval/named-request */
  #checkDecision(verb: string, requests: Requests, request: unknown): void {
    const conflict = decisionConflict(requests, isString(request) ? request : undefined, this.#access.clock.wallMs());
    if (conflict === undefined) return;
    const message = `Cannot ${verb} in the run ${this.id}: ${conflict}; nothing was sent`;
    throw new AlthingError("CONFLICT", message, { details: { run: this.id } });
  }

  /** Empty if the caller cannot read them. The run's worker then makes the check. */
  async #entriesUnlessLong(): Promise<readonly RecordedEntry[]> {
    try {
      return (await this.#access.journal.entries(this.id)).flatMap(decodeEntries);
    } catch (error) {
      if (hasCode(error, "REQUEST_TOO_LARGE") || hasCode(error, "DATA_CORRUPT")) return [];
      throw error;
    }
  }

  /**
   * Cancels and compensates the run, unless it has passed its pivot. A running attempt ends first. A parked, paused or
   * queued run is resumed for the compensation. A run that no worker has claimed yet ends immediately. Fails like
   * `signal`.
   */
  async cancel(reason = "it was cancelled", options: WaitOptions = {}): Promise<void> {
    checkReason(`cancel the run ${this.id}`, reason);
    await this.#call("cancel", options, async () => {
      await this.#send("cancel", cut(reason));
      // The cancellation has been recorded, so a caller who may not read the run gets no error.
      const [view] = await this.#access.journal.views([this.id]);
      if (view === undefined || !isSuspended(view.status)) return;
      await resumeToUndo(this.#access.journal, this.id);
      this.#access.changed(this.id);
    });
  }

  /** Suspends the run until `resume`. An interrupted attempt is then retried. Fails like `signal`. */
  async pause(reason = "it was paused", options: WaitOptions = {}): Promise<void> {
    checkReason(`pause the run ${this.id}`, reason);
    await this.#call("pause", options, async () => {
      const { status } = await this.#stored();
      if (status === "paused" || status === "parked") return; // else it would stop again when it is resumed
      await this.#send("pause", cut(reason));
    });
  }

  /** Retries a failing step or compensation now, or resumes a parked run. Fails like `signal`. */
  async retry(options: WaitOptions = {}): Promise<void> {
    await this.#call("retry", options, async () => {
      const { status } = await this.status();
      if (status === "parked") await this.resume();
      else await this.#send("retry", "now");
    });
  }

  /**
   * Marks the compensation of a step as unnecessary, for example because it was done manually. Fails like `signal`,
   * with NOT_FOUND if the run has no such step, or with CONFLICT if the step is not being compensated.
   */
  async skip(path: string, options: WaitOptions = {}): Promise<void> {
    await this.#call("skip a step of", options, () => this.#skip(path));
  }

  async #skip(path: string): Promise<void> {
    const record = new RunRecord();
    for (const entry of beginningOf(await this.entries(), undefined).entries) record.apply(entry);
    const step = record.operations.get(path);
    const details = { run: this.id };
    if (step === undefined) {
      await this.#stored();
      throw new AlthingError("NOT_FOUND", `Cannot find the step ${path} in the run ${this.id}`, { details });
    }
    if (!step.owes || !record.isUndone(path)) {
      const reason = step.owes ? "it is not being undone; cancel the run first" : "it owes no compensation";
      throw new AlthingError("CONFLICT", `Cannot skip the step ${path} of the run ${this.id}: ${reason}`, { details });
    }
    await this.#send("skip", path);
  }

  /**
   * Resumes a parked or paused run. A run in a queue moves to its front. Fails with `AlthingError` NOT_FOUND, or with
   * CONFLICT if the run has another status or no worker has registered its version.
   */
  async resume(options: WaitOptions = {}): Promise<void> {
    await this.#call("resume", options, () => this.#resume());
  }

  async #resume(): Promise<void> {
    const stored = await this.#stored();
    const [effective] = await withEffectiveStatus(this.#access.journal, [stored]);
    if (isFree(stored) && effective?.status === "parked") {
      throw new AlthingError("CONFLICT", `Cannot resume the run ${this.id}: ${effective.note}`, {
        details: { run: this.id, status: effective.status },
      });
    }
    await this.#access.journal.resume(this.id, byOperator(this.id));
    this.#access.changed(this.id);
  }

  /** Returns the current state of the run. Fails with `AlthingError` NOT_FOUND. */
  async status(options: WaitOptions = {}): Promise<RunView> {
    return await this.#call("read", options, async () => {
      const stored = await this.#stored();
      const [effective = stored] = await withEffectiveStatus(this.#access.journal, [stored]);
      return effective;
    });
  }

  /**
   * Returns the last value of `ctx.setState`, or undefined. No worker is involved, and it also works after the end. `T`
   * is an unchecked assertion by the caller. Fails with `AlthingError` NOT_FOUND.
   */
  async state<T = unknown>(options: WaitOptions = {}): Promise<T | undefined> {
    return await this.#call("read", options, async () => {
      const [state] = await this.#access.journal.updates(this.id, "state");
      if (state === undefined) await this.#stored();
      return decodePayload<T | undefined>(state?.data);
    });
  }

  /**
   * Yields what the run has published with `ctx.setState` and `ctx.progress`, in order, until the run has ended. Fails
   * with `AlthingError` NOT_FOUND, or with SNAPSHOT_TOO_OLD if the next update is no longer retained.
   */
  stream<T = unknown>(options: StreamOptions = {}): AsyncGenerator<RunUpdate<T>, void> {
    return endedByReturn((returned) => this.#updates<T>(options, returned));
  }

  async *#updates<T>(options: StreamOptions, returned: AbortSignal): AsyncGenerator<RunUpdate<T>, void, undefined> {
    const action = `read the stream of the run ${this.id}`;
    checkKnownOptions(action, options, ["after", ...waitOptionNames]);
    if (options.after !== undefined && !isCount(options.after)) throw invalid(action, "after must be an update's id");
    const deadline = new Deadline(this.#access.clock, action, options);
    returned.addEventListener("abort", () => deadline.abort(), { once: true });
    const pages = updatePages(this.#access, this.id, options.after, deadline.signal);
    try {
      for (let page; (page = await deadline.race(pages.next())).done !== true;) {
        for (const { id, type, data } of page.value) yield { id, type, data: decodePayload<T>(data) };
      }
    } catch (error) {
      if (!returned.aborted) throw error;
    } finally {
      deadline.close();
    }
  }

  async #stored(): Promise<RunView> {
    const [view] = await this.#access.journal.views([this.id]);
    if (view === undefined) throw unknownRunError(this.id);
    return view;
  }

  /** Returns the journal entries of the run, in order. */
  async entries(options: WaitOptions = {}): Promise<readonly RecordedEntry[]> {
    return (await this.#call("read", options, () => this.#access.journal.entries(this.id))).flatMap(decodeEntries);
  }

  /** Returns one row for each step, timer and signal, with its outcome and the state of its compensation. */
  async timeline(options: WaitOptions = {}): Promise<readonly TimelineRow[]> {
    return timelineOf(await this.entries(options));
  }

  #call<T>(
    verb: string,
    options: WaitOptions,
    work: (signal: AbortSignal | undefined) => Promise<T>,
    known?: readonly string[],
  ): Promise<T> {
    // The journal would reject such an id, also in a read that it shares with the results of other runs.
    const checked: typeof work = (signal) =>
      isPortableId(this.id) ? work(signal) : Promise.reject(unknownRunError(this.id));
    return publicCall(this.#access.clock, `${verb} the run ${this.id}`, options, checked, known);
  }

  async #send(type: InboxMessage["type"], name: string, data?: JsonValue, id?: string): Promise<void> {
    const { journal } = this.#access;
    if (data !== undefined && data.length > journal.payloadMax) {
      const reason = `its data have ${data.length} characters, and at most ${journal.payloadMax} are allowed`;
      throw new AlthingError("REQUEST_TOO_LARGE", `Cannot send the signal ${name}: ${reason}`);
    }
    const message = { id: id ?? this.#access.newId(), type, name, data, sentMs: this.#access.sentMs() };
    await journal.send(this.id, message);
    this.#access.changed(this.id);
  }
}

function abortedError(run: string, data: JsonValue, errors: RunAccess["errors"]): AlthingError {
  const failure = JSON.parse(data ?? "null") as Failure | null; // written by the run machine
  const reason = failure?.message ?? "it was aborted";
  const details = { run, reason, ...(failure?.details === undefined ? {} : { details: failure.details }) };
  const message = `Cannot complete the run ${run}: ${reason}; its compensation is complete`;
  return new AlthingError("SAGA_ABORTED", message, {
    details,
    cause: failure === null ? undefined : errorOf(failure, errors),
  });
}
