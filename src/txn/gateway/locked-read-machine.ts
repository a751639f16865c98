/**
 * Runs a locked read that needs messages: its request, the validation of witnesses, and the timestamp for its lease.
 * Leaves  the rules to `locked-read.ts`; waiting for busy rows, and timeouts, to `statement-machine.ts`.
 * Source  Gray & Reuter 1993, section 7.6.
 */
import type { Timestamp } from "../../base/timestamp.ts";
import type { RetriedKeysRequest, SendEffect } from "../retried-request.ts";
import type { LockedReadRequest, LockGrant, RequestedLock, TabletResponse } from "../tablet-protocol.ts";
import type { StatementResult, TransactionOutcome } from "../transaction-service.ts";
import {
  type LockedRead,
  type LockedReadEnd,
  planLockedRead,
  proofOf,
  takeGrant,
  takeLockedValues,
} from "./locked-read.ts";
import type { TransactionState } from "./transaction-state.ts";

export type StatementEnd =
  | { readonly type: "done"; readonly result: StatementResult }
  | { readonly type: "failed"; readonly outcome: TransactionOutcome };

type Effects = readonly (SendEffect | { readonly type: "timestamp" } | StatementEnd)[];
type Values = Extract<StatementResult, { readonly type: "values" }>;

type Stage =
  | { readonly type: "idle" }
  | { readonly type: "requesting"; readonly id: number; readonly request: LockedReadRequest }
  /** `grant`: of the busy row, once the caller has it. */
  | { readonly type: "waiting"; readonly request: LockedReadRequest; grant?: LockGrant }
  | { readonly type: "proving"; readonly proof: WitnessProof; readonly result: Values }
  | { readonly type: "timing"; readonly result: Values };

const DECLINED: Effects = [{ type: "done", result: { type: "declined" } }];
/** One request, and another one after a wait for busy rows. */
const REQUESTS_MAX = 2;

/** locked-read/witness-validated: validates all witnesses that are not proved. */
export class WitnessProof {
  readonly call: RetriedKeysRequest;
  readonly #state: TransactionState;

  constructor(state: TransactionState) {
    this.#state = state;
    this.call = proofOf(state);
  }

  /** undefined: all witnesses are proved. */
  onResponse(id: number, response: TabletResponse, nowMs: number): Effects | undefined {
    const { response: final, sends } = this.call.onResponse(id, response, nowMs);
    if (final !== undefined && final.type !== "yes")
      return [{ type: "failed", outcome: { type: "retry", why: "changed" } }];
    if (!this.call.isDone) return sends;
    for (const witness of this.#state.witnesses) witness.isProved = true;
    return undefined;
  }
}

export class LockedReadMachine {
  readonly #statement: LockedRead;
  readonly #state: TransactionState;
  #stage: Stage = { type: "idle" };
  #requests = 0;
  /** locked-read/precondition. It is requested together with the rows, so it adds no latency. */
  #leaseAt: Timestamp | "requested" | undefined;

  constructor(statement: LockedRead, state: TransactionState) {
    this.#statement = statement;
    this.#state = state;
  }

  get pendingLocks(): readonly Uint8Array[] {
    if (this.#stage.type !== "requesting") return [];
    const { shared, keys } = this.#stage.request;
    return shared === undefined ? keys : [shared, ...keys];
  }

  /** Sends one request without retries. After any unusual response the caller reads and locks as usual. */
  request(): Effects {
    const stage = this.#stage;
    const waited = stage.type === "waiting" ? takeGrant(this.#statement, this.#state, stage) : undefined;
    if (waited !== undefined) return this.#prove(waited);
    const plan = this.#requests++ < REQUESTS_MAX ? planLockedRead(this.#statement, this.#state) : undefined;
    if (plan === undefined) return DECLINED;
    const { key, request } = plan;
    const timing: Effects = plan.needsTimestamp && this.#leaseAt === undefined ? [{ type: "timestamp" }] : [];
    if (timing.length > 0) this.#leaseAt = "requested";
    if (request === undefined) return [...timing, ...this.#prove(takeLockedValues(this.#statement, this.#state))];
    const id = this.#state.ids.next();
    this.#stage = { type: "requesting", id, request };
    return [...timing, { type: "send", id, key, request }];
  }

  granted(grant: LockGrant): void {
    if (this.#stage.type === "waiting") this.#stage.grant = grant;
  }

  timestamp(at: Timestamp): Effects {
    if (this.#leaseAt === "requested") this.#leaseAt = at;
    return this.#stage.type === "timing" ? this.#finish(this.#stage.result) : [];
  }

  /** `busy`: the caller waits for these locks, and then calls `request` again. */
  onResponse(
    id: number,
    response: TabletResponse,
    nowMs: number,
  ): Effects | { readonly busy: readonly RequestedLock[] } {
    const stage = this.#stage;
    if (stage.type === "proving") return stage.proof.onResponse(id, response, nowMs) ?? this.#finish(stage.result);
    if (stage.type !== "requesting" || id !== stage.id) return [];
    if (response.type !== "locked-values") return DECLINED;
    const end = takeLockedValues(this.#statement, this.#state, stage.request, response);
    if (end.type !== "busy") return this.#prove(end);
    this.#stage = { type: "waiting", request: stage.request };
    this.#state.contended = end.keys[0];
    return { busy: end.keys.map((key) => ({ key, strength: stage.request.strength })) };
  }

  tick(nowMs: number): Effects {
    return this.#stage.type === "proving" ? this.#stage.proof.call.tick(nowMs) : [];
  }

  #prove(end: LockedReadEnd): Effects {
    if (end.type !== "values") return DECLINED;
    const result = { type: "values", values: end.values } as const;
    if (!end.needsProof) return this.#finish(result);
    const proof = new WitnessProof(this.#state);
    this.#stage = { type: "proving", proof, result };
    return proof.call.send();
  }

  #finish(result: Values): Effects {
    const at = this.#leaseAt;
    if (at !== "requested") return [{ type: "done", result: at === undefined ? result : { ...result, at } }];
    this.#stage = { type: "timing", result };
    return [];
  }
}
