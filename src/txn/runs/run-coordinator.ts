/**
 * Commits a large transaction, at its gateway, once all its writes and locks are in provisional runs.
 * Owns    the order of the requests (seal, timestamp, validate, decide, resolve), and the outcome that is reported.
 * Source  Peng & Dabek 2010 (Percolator), section 2.2; Mohan, Lindsay & Obermarck 1986 (presumed abort).
 *
 * run-commit/timestamp-after-seals. The commit timestamp is taken after every tablet has sealed its run. So it is above
 *     every read that did not wait for the run, and no reader can force a retry.
 * run-commit/decide-then-resolve. Runs are committed only by a decision that is durable at the anchor. The gateway
 *     deletes them without one only as long as it has not asked for COMMITTED, because recovery never does.
 * run-commit/prepare-then-mark. PREPARE TRANSACTION has the same steps, with `prepare-run` in place of the seal and the
 *     record PREPARED in place of the decision. The record is written only when every run is prepared, and after the
 *     locks that were under a lease are known to have reached their runs while it lasted.
 *
 * Without run-commit/timestamp-after-seals: T takes 100, and a reader at 110 finds the run unsealed and reads a=old.
 * T seals and commits a=new at 100, below that read.
 */
import { assert } from "../../base/assert.ts";
import type { Timestamp } from "../../base/timestamp.ts";
import { intersectRanges, rangesOverlap, singleKeyRange } from "../../keyspace/key-range.ts";
import type { CommitWork } from "../gateway/commit-work.ts";
import type { CoordinatorEffect, CoordinatorEvent, CoordinatorOptions } from "../gateway/coordinator.ts";
import { ReadSet } from "../gateway/read-set.ts";
import { RetriedRequest } from "../retried-request.ts";
import type { Decision, TabletRequest, TabletResponse } from "../tablet-protocol.ts";
import type { Preparation, TransactionOutcome } from "../transaction-service.ts";
import type { FlushedRuns } from "./flushed-runs.ts";
import { protectedReads } from "./prepared-runs.ts";
import { hullOf, type RequestContext, RetriedSpanRequest, rangesByTablet } from "./retried-span-request.ts";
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
  readonly #preparation: Preparation | undefined;
  #phase: Phase = { type: "idle" };
  #deadlineMs = 0;
  #isReported = false;

  /** `work` has no writes. Its reads are validated. */
  constructor(
    work: CommitWork,
    runs: FlushedRuns,
    context: RequestContext & { readonly options: CoordinatorOptions },
    preparation?: Preparation,
  ) {
    assert(work.writes.length === 0 && runs.isSettled, "all writes are in runs before the commit");
    this.#work = work;
    this.#runs = runs;
    this.#context = context;
    this.#preparation = preparation;
  }

  get phase(): Phase["type"] {
    return this.#phase.type;
  }

  step(event: CoordinatorEvent): readonly CoordinatorEffect[] {
    switch (event.type) {
      case "start":
        this.#deadlineMs = event.nowMs + this.#context.options.commitMs;
        return this.#preparation === undefined ? this.#seal() : this.#prepareRuns(this.#preparation);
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

  #prepareRuns(preparation: Preparation): readonly CoordinatorEffect[] {
    const { transaction, reads: all, snapshot } = this.#work;
    const [runs, anchor] = [this.#runs, this.#anchor];
    const held = protectedReads({ reads: all, protects: preparation.protects });
    // flushed-runs/spans-first: a tablet that was only read gets a run too.
    for (const ranges of rangesByTablet(held, this.#context.routing)) runs.willSend(hullOf(ranges));
    const call = new RetriedSpanRequest((ranges) => {
      const range = hullOf(ranges);
      const reads = all.flatMap((read) => intersectRanges(read, range) ?? []);
      const protects = preparation.protects.filter((span) => rangesOverlap(span, range));
      return { type: "prepare-run", transaction, range, attempt: runs.attempt, anchor, snapshot, reads, protects };
    }, this.#context);
    this.#phase = { type: "sealing", call };
    const spans = new ReadSet(Number.POSITIVE_INFINITY);
    for (const range of [...runs.spans, ...all]) spans.add(range);
    return call.send(spans.spans());
  }

  /** run-commit/prepare-then-mark */
  #mark({ description }: Preparation): readonly CoordinatorEffect[] {
    const record = { type: "prepared", spans: this.#runs.spans, description } as const;
    const { transaction } = this.#work;
    return this.#sendToAnchor({ type: "mark-prepared", transaction, range: singleKeyRange(this.#anchor), record });
  }

  get #anchor(): Uint8Array {
    const { anchor } = this.#runs;
    assert(anchor !== undefined, "a transaction with runs has an anchor");
    return anchor;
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
    if (this.#preparation !== undefined) return this.#mark(this.#preparation);
    if (all.length === 0) return this.#decide(at);
    const call = new RetriedSpanRequest((reads) => {
      const work = { writes: [], locks: [], absent: [], reads, snapshot };
      return { type: "validate", transaction, at, work, isSealed: true };
    }, this.#context);
    this.#phase = { type: "validating", at, call };
    return call.send(all);
  }

  #decide(at: Timestamp): readonly CoordinatorEffect[] {
    const { transaction } = this.#work;
    const decision: Decision = { type: "committed", attempt: RUN_ATTEMPT, at };
    return this.#sendToAnchor({ type: "decide", transaction, anchor: this.#anchor, decision, ifAttempt: undefined });
  }

  #sendToAnchor(request: TabletRequest): readonly CoordinatorEffect[] {
    const call = new RetriedRequest({ key: this.#anchor, request }, this.#context.ids, this.#context.options);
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
    if (final.type === "state" && final.state.type === "aborted")
      return this.#end(ABORTED, { type: "retry", why: "forbidden" });
    // The record is PREPARED, or another client has already committed the transaction.
    if (final.type === "state") return this.#end(undefined, { type: "committed", at: this.#work.snapshot });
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
