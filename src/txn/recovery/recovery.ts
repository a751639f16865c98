/**
 * Ends a transaction whose gateway is unresponsive: determines its outcome from the logs, makes that durable, and
 * resolves its intents.
 * Owns    one recovery of one transaction. Several may run concurrently, on different nodes, and concurrently with the
 *         gateway itself.
 * Leaves  when to begin, and how many at a time, to `recovery-queue.ts`.
 * Source  Gray & Lamport 2006, section 4 (any process may finish what the leader began). The rules are explained in
 *         docs/internals/two-phase-commit.md.
 *
 * recovery/anchor-decides. Clocks decide only when recovery begins. The outcome is a decision in the log of the
 *     transaction's anchor.
 * recovery/all-prepared. A staged attempt is committed only if every key of its record is prepared by that attempt at
 *     its timestamp.
 * recovery/names-attempt. A decision names the attempt that was read. If the record has moved on, recovery starts over.
 *     Otherwise "attempt 1 was not prepared" could abort attempt 2, which a gateway that woke up has reported as
 *     committed.
 * recovery/decide-first. Intents are resolved only after the decision is durable.
 *
 * Example, staged form: a reader encounters an intent on m, which names a as its anchor, and the gateway has been
 * unresponsive for a second.
 *
 *   inquire  at a: STAGING, attempt 1 at 100, keys a and m. (Without a record: write ABORTED at a, remove the intent.)
 *   forbid   at a and at m: is this attempt prepared at 100? A tablet where it is not rejects it from now on.
 *   decide   at a: all prepared, so COMMITTED at 100; otherwise ABORTED. Only if the record is still that of attempt 1.
 *   resolve  at a and at m: the intents become values, or are removed. The reader continues.
 */
import { assert } from "../../base/assert.ts";
import { singleKeyRange } from "../../keyspace/key-range.ts";
import {
  type FinalResponse,
  RequestIds,
  RetriedKeysRequest,
  RetriedRequest,
  type RetryBackoff,
  type SendEffect,
} from "../retried-request.ts";
import type { Routing } from "../tablet-link.ts";
import type {
  Attempt,
  Decision,
  PreparedState,
  RecordState,
  TabletRequest,
  TabletResponse,
  TransactionId,
} from "../tablet-protocol.ts";

export interface Suspicion {
  readonly transaction: TransactionId;
  readonly anchor: Uint8Array;
  /** Keys with an intent of the transaction, as far as is known. */
  readonly keys: readonly Uint8Array[];
  /** The transaction is large: `keys` are keys of tablets in which it has a provisional run. */
  readonly isRun?: boolean;
  /** The run is prepared. If it is also sealed, COMMIT PREPARED has begun. */
  readonly prepared?: "unsealed" | "sealed" | undefined;
}

export interface RecoveryOptions extends RetryBackoff {
  /** Recovery begins after the anchor's leader has had no heartbeat for this long. 0: the gateway itself recovers. */
  readonly heartbeatTimeoutMs: number;
}

export type RecoveryEvent =
  | { readonly type: "start"; readonly nowMs: number }
  | { readonly type: "response"; readonly id: number; readonly response: TabletResponse; readonly nowMs: number }
  | { readonly type: "tick"; readonly nowMs: number };

export type RecoveryEffect =
  | SendEffect
  /** The final, durable decision. The intents are resolved next. */
  | { readonly type: "decided"; readonly decision: Decision }
  /** `forgotten`: the transaction is so old that its record was deleted, and it has no intents any more. */
  | { readonly type: "ended"; readonly how: "resolved" | "forgotten" }
  /** prepared/stays: recovery has ended without a decision. */
  | { readonly type: "ended"; readonly how: "prepared"; readonly record: PreparedState };

type Staging = Extract<RecordState, { readonly type: "staging" }>;

type Phase =
  | { readonly type: "idle" }
  | { readonly type: "inquiring"; readonly call: RetriedRequest }
  | { readonly type: "forbidding"; readonly record: Staging; readonly call: RetriedKeysRequest; isForbidden: boolean }
  | { readonly type: "deciding"; readonly keys: readonly Uint8Array[]; readonly call: RetriedRequest }
  | { readonly type: "resolving"; readonly call: RetriedKeysRequest }
  | { readonly type: "ended" };

/** A large transaction gets this many times the timeout: its heartbeats are less frequent, and a retry costs more. */
const RUN_TIMEOUTS = 4;
const NOTHING: readonly RecoveryEffect[] = [];

export class Recovery {
  readonly transaction: TransactionId;
  readonly #anchor: Uint8Array;
  readonly #keys: readonly Uint8Array[];
  readonly #isRun: boolean;
  readonly #isPrepared: boolean;
  readonly #routing: Routing;
  readonly #options: RecoveryOptions;
  readonly #ids: RequestIds;
  #phase: Phase = { type: "idle" };

  constructor(
    { transaction, anchor, keys, isRun = false, prepared }: Suspicion,
    routing: Routing,
    options: RecoveryOptions,
    ids: RequestIds = new RequestIds(),
  ) {
    this.transaction = transaction;
    this.#anchor = anchor;
    this.#keys = keys;
    this.#isRun = isRun;
    this.#isPrepared = prepared !== undefined;
    this.#routing = routing;
    this.#options = options;
    this.#ids = ids;
  }

  get phase(): Phase["type"] {
    return this.#phase.type;
  }

  step(event: RecoveryEvent): readonly RecoveryEffect[] {
    switch (event.type) {
      case "start":
        assert(this.#phase.type === "idle", "a recovery starts once");
        return this.#inquire();
      case "response":
        return this.#onResponse(event.id, event.response, event.nowMs);
      case "tick":
        return this.#tick(event.nowMs);
    }
  }

  #tick(nowMs: number): readonly RecoveryEffect[] {
    const phase = this.#phase;
    return phase.type === "idle" || phase.type === "ended" ? NOTHING : phase.call.tick(nowMs);
  }

  #onResponse(id: number, response: TabletResponse, nowMs: number): readonly RecoveryEffect[] {
    const phase = this.#phase;
    switch (phase.type) {
      case "idle":
      case "ended":
        return NOTHING;
      case "inquiring": {
        if (!phase.call.has(id)) return NOTHING;
        const final = phase.call.onResponse(id, response, nowMs);
        return final === undefined ? NOTHING : this.#afterInquiry(final, phase.call, nowMs);
      }
      case "forbidding": {
        const { response: final, sends } = phase.call.onResponse(id, response, nowMs);
        if (final !== undefined && final.type !== "prepared") phase.isForbidden = true;
        return phase.call.isDone ? this.#afterForbid(phase.record, phase.isForbidden) : sends;
      }
      case "deciding": {
        if (!phase.call.has(id)) return NOTHING;
        const final = phase.call.onResponse(id, response, nowMs);
        if (final === undefined) return NOTHING;
        if (final.type === "decided") return this.#resolve(final.decision, phase.keys);
        // prepared/record-outlives-runs
        if (final.type === "no" && this.#isPrepared) return this.#resolve({ type: "aborted" }, phase.keys);
        if (final.type === "no") return this.#end("forgotten");
        return this.#inquire(); // recovery/names-attempt
      }
      case "resolving": {
        const { sends } = phase.call.onResponse(id, response, nowMs);
        return phase.call.isDone ? this.#end("resolved") : sends;
      }
    }
  }

  #inquire(): readonly RecoveryEffect[] {
    const { transaction } = this;
    const request = { type: "inquire", transaction, anchor: this.#anchor } as const;
    const call = this.#anchorRequest(request);
    this.#phase = { type: "inquiring", call };
    return [call.send()];
  }

  #afterInquiry(final: FinalResponse, call: RetriedRequest, nowMs: number): readonly RecoveryEffect[] {
    if (final.type === "decided") return this.#resolve(final.decision, this.#keys);
    if (final.type === "no") return this.#end("forgotten");
    assert(final.type === "state", "an inquiry returns a state", { got: final.type });
    const { state, heartbeatAgeMs } = final;
    switch (state.type) {
      case "committed":
      case "aborted":
        return this.#resolve(state, this.#keys);
      case "prepared":
        this.#phase = { type: "ended" };
        return [{ type: "ended", how: "prepared", record: state }];
      case "none":
      case "staging":
        if (heartbeatAgeMs < (this.#isRun ? RUN_TIMEOUTS : 1) * this.#options.heartbeatTimeoutMs) {
          call.scheduleRetry(nowMs);
          return NOTHING;
        }
        return state.type === "none" ? this.#decide({ type: "aborted" }, 0, this.#keys) : this.#forbid(state);
    }
  }

  #forbid(record: Staging): readonly RecoveryEffect[] {
    const { transaction } = this;
    const { attempt, at } = record;
    const call = new RetriedKeysRequest(
      { keys: record.keys, request: (keys) => ({ type: "forbid", transaction, attempt, at, keys }) },
      this.#routing,
      this.#ids,
      this.#options,
    );
    this.#phase = { type: "forbidding", record, call, isForbidden: false };
    return call.send();
  }

  /** recovery/all-prepared */
  #afterForbid({ attempt, at, keys }: Staging, isForbidden: boolean): readonly RecoveryEffect[] {
    return this.#decide(isForbidden ? { type: "aborted" } : { type: "committed", attempt, at }, attempt, keys);
  }

  #decide(decision: Decision, ifAttempt: Attempt, keys: readonly Uint8Array[]): readonly RecoveryEffect[] {
    const { transaction } = this;
    const call = this.#anchorRequest({ type: "decide", transaction, anchor: this.#anchor, decision, ifAttempt });
    this.#phase = { type: "deciding", keys, call };
    return [call.send()];
  }

  /** recovery/decide-first */
  #resolve(decision: Decision, keys: readonly Uint8Array[]): readonly RecoveryEffect[] {
    const { transaction } = this;
    const decided: RecoveryEffect = { type: "decided", decision };
    const request = (part: readonly Uint8Array[]): TabletRequest =>
      this.#isRun && part[0] !== undefined
        ? { type: "resolve-run", transaction, decision, range: singleKeyRange(part[0]) }
        : { type: "resolve", transaction, decision, keys: part };
    const call = new RetriedKeysRequest({ keys, request }, this.#routing, this.#ids, this.#options);
    this.#phase = { type: "resolving", call };
    if (call.isDone) return [decided, ...this.#end("resolved")];
    return [decided, ...call.send()];
  }

  #end(how: "resolved" | "forgotten"): readonly RecoveryEffect[] {
    this.#phase = { type: "ended" };
    return [{ type: "ended", how }];
  }

  #anchorRequest(request: TabletRequest): RetriedRequest {
    return new RetriedRequest({ key: this.#anchor, request }, this.#ids, this.#options);
  }
}
