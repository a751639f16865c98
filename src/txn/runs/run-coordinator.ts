/**
 * Commits a large transaction, at its gateway, once all its writes and locks are in provisional runs.
 * Owns    the order of the requests (seal, timestamp, validate, decide, resolve), and the outcome that is reported.
 * Source  Peng & Dabek 2010 (Percolator), section 2.2; Mohan, Lindsay & Obermarck 1986 (presumed abort).
 *
 * run-commit/timestamp-after-seals. The commit timestamp is taken after every tablet has sealed its run. So it is above
 *     every read that did not wait for the run, and no reader can force a retry.
 * run-commit/decide-then-resolve. Runs are committed only by a decision that is durable at the anchor. The gateway
 *     deletes them without one only as long as it has not asked for COMMITTED, because recovery never does.
 *
 * Without run-commit/timestamp-after-seals: T takes 100, and a reader at 110 finds the run unsealed and reads a=old.
 * T seals and commits a=new at 100, below that read.
 */
import { assert } from "../../base/assert.ts";
import type { Timestamp } from "../../base/timestamp.ts";
import type { CommitWork } from "../gateway/commit-work.ts";
import type { CoordinatorEffect, CoordinatorEvent, CoordinatorOptions } from "../gateway/coordinator.ts";
import { RetriedRequest } from "../retried-request.ts";
import type { Decision, TabletResponse } from "../tablet-protocol.ts";
import type { TransactionOutcome } from "../transaction-service.ts";
import type { FlushedRuns } from "./flushed-runs.ts";
import { hullOf, type RequestContext, RetriedSpanRequest } from "./retried-span-request.ts";
import { RUN_ATTEMPT } from "./run-records.ts";

type Phase =
  | { readonly type: "idle" }
  | { readonly type: "sealing"; readonly call: RetriedSpanRequest }
  | { readonly type: "timing" }
  | { readonly type: "pausing"; readonly untilMs: number }
  | { readonly type: "validating"; readonly at: Timestamp; readonly call: RetriedSpanRequest }
  | { readonly type: "deciding"; readonly call: RetriedRequest }
  | { readonly type: "ended" };

const NOTHING: readonly CoordinatorEffect[] = [];
const ABORTED: Decision = { type: "aborted" };

/** After `ended`, the resolves are still pending in `FlushedRuns`. */
export class RunCoordinator {
  readonly #work: CommitWork;
  readonly #runs: FlushedRuns;
  readonly #context: RequestContext & { readonly options: CoordinatorOptions };
  #phase: Phase = { type: "idle" };
  #deadlineMs = 0;
  #isReported = false;

  /** `work` has no writes. Its reads are validated. */
  constructor(work: CommitWork, runs: FlushedRuns, context: RequestContext & { readonly options: CoordinatorOptions }) {
    assert(work.writes.length === 0 && runs.isSettled, "all writes are in runs before the commit");
    this.#work = work;
    this.#runs = runs;
    this.#context = context;
  }

  get phase(): Phase["type"] {
    return this.#phase.type;
  }

  step(event: CoordinatorEvent): readonly CoordinatorEffect[] {
    switch (event.type) {
      case "start":
        this.#deadlineMs = event.nowMs + this.#context.options.commitMs;
        return this.#seal();
      case "timestamp":
        return this.#phase.type === "timing" ? this.#validate(event.at, event.nowMs) : NOTHING;
      case "response":
        return this.#onResponse(event.id, event.response, event.nowMs);
      case "abort":
        return this.#timedOut();
      case "tick":
        return this.#tick(event.nowMs);
    }
  }

  #seal(): readonly CoordinatorEffect[] {
    const { transaction } = this.#work;
    const { attempt, spans } = this.#runs;
    const call = new RetriedSpanRequest(
      (ranges) => ({ type: "seal-run", transaction, range: hullOf(ranges), attempt }),
      this.#context,
    );
    this.#phase = { type: "sealing", call };
    return call.send(spans);
  }

  #requestTimestamp(): readonly CoordinatorEffect[] {
    this.#phase = { type: "timing" };
    return [{ type: "timestamp" }];
  }

  #validate(at: Timestamp, nowMs: number): readonly CoordinatorEffect[] {
    const { transaction, reads: all, snapshot, lease } = this.#work;
    const leased = lease?.check(at); // commit/within-lease
    if (leased === "lost") return this.#end(ABORTED, { type: "retry", why: "forbidden" });
    if (leased === "lapsed") {
      this.#phase = { type: "pausing", untilMs: nowMs + this.#context.options.retryMs };
      return NOTHING;
    }
    if (all.length === 0) return this.#decide(at);
    const call = new RetriedSpanRequest((reads) => {
      const work = { writes: [], locks: [], absent: [], reads, snapshot };
      return { type: "validate", transaction, at, work, isSealed: true };
    }, this.#context);
    this.#phase = { type: "validating", at, call };
    return call.send(all);
  }

  #decide(at: Timestamp): readonly CoordinatorEffect[] {
    const { anchor } = this.#runs;
    assert(anchor !== undefined, "a transaction with runs has an anchor");
    const { transaction } = this.#work;
    const decision: Decision = { type: "committed", attempt: RUN_ATTEMPT, at };
    const request = { type: "decide", transaction, anchor, decision, ifAttempt: undefined } as const;
    const call = new RetriedRequest({ key: anchor, request }, this.#context.ids, this.#context.options);
    this.#phase = { type: "deciding", call };
    return [call.send()];
  }

  #onResponse(id: number, response: TabletResponse, nowMs: number): readonly CoordinatorEffect[] {
    const phase = this.#phase;
    if (phase.type === "sealing" || phase.type === "validating") {
      const { final, sends } = phase.call.onResponse(id, response, nowMs);
      if (final !== undefined && final.type !== "yes")
        return this.#end(ABORTED, { type: "retry", why: final.type === "no" ? final.rejection.type : "changed" });
      if (!phase.call.isDone) return sends;
      // run-commit/timestamp-after-seals
      return phase.type === "sealing" ? this.#requestTimestamp() : this.#decide(phase.at);
    }
    const final =
      phase.type === "deciding" && phase.call.has(id) ? phase.call.onResponse(id, response, nowMs) : undefined;
    if (final === undefined) return NOTHING;
    // The record was garbage collected, so no run is left, and an earlier delivery may have committed.
    if (final.type !== "decided") return this.#end(undefined, { type: "unknown" });
    const { decision } = final;
    const isCommitted = decision.type === "committed";
    return this.#end(
      decision,
      isCommitted ? { type: "committed", at: decision.at } : { type: "retry", why: "forbidden" },
    );
  }

  #tick(nowMs: number): readonly CoordinatorEffect[] {
    const phase = this.#phase;
    if (this.#isReported && nowMs >= this.#deadlineMs + this.#context.options.cleanupMs)
      return this.#end(undefined, { type: "unknown" });
    if (!this.#isReported && nowMs >= this.#deadlineMs) return this.#timedOut();
    if (phase.type === "pausing" && nowMs >= phase.untilMs) return this.#requestTimestamp();
    return "call" in phase ? phase.call.tick(nowMs) : NOTHING;
  }

  /** run-commit/decide-then-resolve */
  #timedOut(): readonly CoordinatorEffect[] {
    if (this.#phase.type === "deciding") return this.#report({ type: "unknown" });
    return this.#end(ABORTED, { type: "retry", why: "unavailable" });
  }

  /** `decision` undefined: recovery resolves the runs. */
  #end(decision: Decision | undefined, outcome: TransactionOutcome): readonly CoordinatorEffect[] {
    if (this.#phase.type === "ended") return NOTHING;
    this.#phase = { type: "ended" };
    const resolves = decision === undefined ? NOTHING : this.#runs.resolve(decision);
    return [...resolves, ...this.#report(outcome), { type: "ended" }];
  }

  /** commit/one-outcome */
  #report(outcome: TransactionOutcome): readonly CoordinatorEffect[] {
    if (this.#isReported) return NOTHING;
    this.#isReported = true;
    return [{ type: "outcome", outcome }];
  }
}
