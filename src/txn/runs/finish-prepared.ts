/**
 * Finds prepared transactions, and commits or aborts them. It needs nothing from the gateway that prepared them, so it
 * runs on any node. Several may work on one transaction: the first decision at the anchor counts.
 * Leaves  what the tablets do to `prepared-runs.ts`.
 * Source  Gray & Lamport 2006, section 4 (any process may finish what the leader began);
 *         design/transactions.md#prepared-transactions.
 *
 * prepared/always-found. A transaction is found from the moment its record is PREPARED until it is decided. Both
 *     lookups need a proof of leadership, because a transaction manager takes "does not exist" for "finished".
 * prepared/absent-is-final. While a prepared run has no record, `mark-prepared` may still arrive, even if PREPARE has
 *     reported an unknown outcome. A lookup by name waits until it has, or until recovery has aborted the transaction.
 * prepared/commit-completes. A commit has the steps of a large transaction (run-commit/timestamp-after-seals). Only a
 *     commit seals a prepared run, so recovery finishes the commit when it finds one, and its readers stop waiting.
 */
import { type Backoff, backoffMs } from "../../base/backoff.ts";
import { AlthingError } from "../../base/errors.ts";
import type { Timestamp } from "../../base/timestamp.ts";
import { type KeyRange, singleKeyRange } from "../../keyspace/key-range.ts";
import { type Clock, sleep } from "../../ports/clock.ts";
import type { FinalResponse } from "../retried-request.ts";
import type { TabletLink } from "../tablet-link.ts";
import type { Decision, PreparedRun, RecordState, TabletRequest, TabletResponse } from "../tablet-protocol.ts";
import type { PreparedTransaction, PreparedTransactions } from "../transaction-service.ts";
import { hullOf, rangesByTablet } from "./retried-span-request.ts";
import { RUN_ATTEMPT } from "./run-records.ts";

export interface FinisherOptions {
  readonly link: TabletLink;
  readonly clock: Clock;
  readonly nextTimestamp: () => Promise<Timestamp>;
}

/** What one call may take. A cancelled call stops before its next retry. */
interface Limit {
  readonly untilMs: number;
  readonly signal?: AbortSignal | undefined;
}

const REQUEST_MS = 2_000;
/** Several elections. */
const CALL_MS = 30_000;
/** How long a caller waits for the release of the locks. Recovery resolves the runs that remain. */
const RESOLVE_MS = 3_000;
const RETRY: Backoff = { initialDelayMs: 10, maxDelayMs: 500 };

export class PreparedFinisher implements PreparedTransactions {
  readonly #options: FinisherOptions;
  readonly #closed = new AbortController();

  constructor(options: FinisherOptions) {
    this.#options = options;
  }

  close(): void {
    this.#closed.abort();
  }

  async holders(range: KeyRange, signal?: AbortSignal): Promise<readonly PreparedRun[]> {
    const request = (part: KeyRange): TabletRequest => ({ type: "find-prepared", range: part });
    const responses = await this.#call([range], request, this.#limit(CALL_MS, signal));
    return (responses ?? this.#throwUnavailable()).flatMap((it) => (it.type === "prepared-runs" ? it.runs : []));
  }

  async read(holder: PreparedRun, signal?: AbortSignal): Promise<PreparedTransaction | undefined> {
    return preparedOf(holder, await this.#inquire(holder, this.#limit(CALL_MS, signal)));
  }

  /** prepared/absent-is-final */
  async find(name: Uint8Array, signal?: AbortSignal): Promise<PreparedTransaction | undefined> {
    const limit = this.#limit(CALL_MS, signal);
    for (let failures = 1; ; failures++) {
      const [holder] = await this.holders(singleKeyRange(name), signal);
      if (holder === undefined) return undefined;
      const state = await this.#inquire(holder, limit);
      if (state?.type !== "none") return preparedOf(holder, state);
      if (!(await this.#pause(failures, limit))) this.#throwUnavailable();
    }
  }

  async #inquire({ transaction, anchor }: PreparedRun, limit: Limit): Promise<RecordState | undefined> {
    const request = (): TabletRequest => ({ type: "inquire", transaction, anchor });
    const [response] = (await this.#call([singleKeyRange(anchor)], request, limit)) ?? this.#throwUnavailable();
    return response?.type === "state" ? response.state : undefined;
  }

  async finish(
    { transaction, anchor, spans }: PreparedTransaction,
    action: "commit" | "abort",
    signal?: AbortSignal,
  ): Promise<Decision | undefined> {
    const limit = this.#limit(CALL_MS, signal);
    let request: TabletRequest = { type: "inquire", transaction, anchor };
    const decide = { type: "decide", transaction, anchor, ifAttempt: RUN_ATTEMPT } as const;
    if (action === "abort") request = { ...decide, decision: { type: "aborted" } };
    else {
      const votes = await this.#call(spans, (range) => ({ type: "seal-run", transaction, range, attempt: 1 }), limit);
      if (votes === undefined) return undefined;
      // A run that rejects the seal is resolved, so the record has the decision.
      if (votes.every(({ type }) => type === "yes")) {
        const at = await this.#timestamp(limit); // run-commit/timestamp-after-seals
        if (at === undefined) return undefined;
        request = { ...decide, decision: { type: "committed", attempt: RUN_ATTEMPT, at } };
      }
    }
    const [response] = (await this.#call([singleKeyRange(anchor)], () => request, limit)) ?? [];
    const decision = response && decisionIn(response);
    if (decision === undefined) return undefined;
    await this.#call(
      spans,
      (range) => ({ type: "resolve-run", transaction, range, decision }),
      this.#limit(RESOLVE_MS),
    );
    return decision;
  }

  #limit(durationMs: number, signal?: AbortSignal): Limit {
    return { untilMs: this.#options.clock.monotonicMs() + durationMs, signal };
  }

  /** False: the caller has to give up. */
  async #pause(failures: number, { untilMs, signal }: Limit): Promise<boolean> {
    const { clock } = this.#options;
    await sleep(clock, backoffMs(RETRY, failures), this.#closed.signal);
    return !this.#closed.signal.aborted && signal?.aborted !== true && clock.monotonicMs() < untilMs;
  }

  async #timestamp(limit: Limit): Promise<Timestamp | undefined> {
    for (let failures = 1; ; failures++) {
      try {
        return await this.#options.nextTimestamp();
      } catch (error) {
        if (!(error instanceof AlthingError)) throw error;
        if (!(await this.#pause(failures, limit))) return undefined;
      }
    }
  }

  /** Sends an idempotent request to each tablet of the ranges. undefined: one of them has not responded in time. */
  async #call(
    ranges: readonly KeyRange[],
    request: (range: KeyRange) => TabletRequest,
    limit: Limit,
  ): Promise<readonly FinalResponse[] | undefined> {
    const { link } = this.#options;
    const responses: FinalResponse[] = [];
    for (let open = ranges, failures = 1; !this.#closed.signal.aborted; failures++) {
      // The timeout grows with each attempt, but not beyond the time that the call has left.
      const leftMs = limit.untilMs - this.#options.clock.monotonicMs();
      const timeoutMs = Math.max(REQUEST_MS, Math.min(REQUEST_MS * Math.min(failures, 8), leftMs));
      const parts = rangesByTablet(open, link.routing).map(async (part) => {
        const range = hullOf(part);
        const response = await new Promise<TabletResponse>((done) =>
          link.send(range.from, request(range), timeoutMs, done),
        );
        if (response.type === "unknown" || response.type === "unavailable" || response.type === "wrong-tablet")
          return part;
        responses.push(response);
        return [];
      });
      open = (await Promise.all(parts)).flat();
      if (open.length === 0) return responses;
      if (!(await this.#pause(failures, limit))) break;
    }
    return undefined;
  }

  #throwUnavailable(): never {
    const [code, why] = this.#closed.signal.aborted
      ? (["CLOSED", "this node is shutting down; use another node"] as const)
      : (["UNREACHABLE", "a tablet did not respond in time; try again later"] as const);
    throw new AlthingError(code, `Cannot read the prepared transactions: ${why}`);
  }
}

const preparedOf = ({ transaction, anchor }: PreparedRun, state?: RecordState): PreparedTransaction | undefined =>
  state?.type === "prepared" ? { transaction, anchor, spans: state.spans, description: state.description } : undefined;

function decisionIn(response: FinalResponse): Decision | undefined {
  if (response.type === "decided") return response.decision;
  const state = response.type === "state" ? response.state : undefined;
  return state?.type === "committed" || state?.type === "aborted" ? state : undefined;
}
