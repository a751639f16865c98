/**
 * Retries the requests of one staged round that got no response, for a blocking commit (isolation/no-retry). Recovery
 * would find the outcome too, but aborts the transaction if a request was lost before it reached its tablet.
 * Source  idempotent requests: Gray & Reuter 1993, section 10.4.
 *
 * The attempt and its timestamp stay the same. For the tablets that is a request that the network has delivered twice
 * (participant/deterministic), so the response to the retry counts as the response to the original.
 */
import { type RequestIds, RetriedRequest, type RetryBackoff, type SendEffect } from "../retried-request.ts";
import type { TabletResponse } from "../tablet-protocol.ts";
import { LEADER_DISK_FULL } from "../txn-limits.ts";
import { count, type Tally } from "./response-tally.ts";

export class RetriedPrepares {
  readonly #sends: readonly SendEffect[];
  readonly #tally: Tally;
  readonly #ids: RequestIds;
  readonly #backoff: RetryBackoff;
  /** `first`: the id of the original request, which the tally waits for. */
  readonly #calls: { readonly first: number; readonly call: RetriedRequest }[] = [];

  constructor(sends: readonly SendEffect[], tally: Tally, ids: RequestIds, backoff: RetryBackoff) {
    this.#sends = sends;
    this.#tally = tally;
    this.#ids = ids;
    this.#backoff = backoff;
  }

  /** Like `count` of `response-tally.ts`: returns true for the last response of the round. */
  count(id: number, response: TabletResponse, nowMs: number): boolean {
    const retried = this.#calls.find(({ call }) => call.has(id));
    if (retried === undefined) {
      const send = response.type === "unknown" ? this.#sends.find((each) => each.id === id) : undefined;
      if (send === undefined) return count(this.#tally, id, response);
      const call = new RetriedRequest(send, this.#ids, this.#backoff);
      call.onResponse(id, response, nowMs);
      this.#calls.push({ first: id, call });
      return false;
    }
    // Another retry would get the same response, and the original may have been prepared, so recovery decides.
    const isPermanent =
      response.type === "wrong-tablet" || (response.type === "unavailable" && response.why === LEADER_DISK_FULL);
    const final = isPermanent ? ({ type: "unknown" } as const) : retried.call.onResponse(id, response, nowMs);
    return final !== undefined && count(this.#tally, retried.first, final);
  }

  tick(nowMs: number): readonly SendEffect[] {
    return this.#calls.flatMap(({ call }) => call.tick(nowMs));
  }
}
