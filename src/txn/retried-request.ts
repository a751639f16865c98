/**
 * Requests that are retried until they get a conclusive response: to one tablet, or about keys in many tablets.
 * Owns    the backoff between attempts; dividing the keys among tablets again after one has returned `wrong-tablet`.
 * Leaves  deciding whether a request may be retried at all to the caller: only idempotent requests are sent this way.
 * Source  RFC 9110, section 9.2.2 (idempotent requests may be retried when no response arrived).
 *
 * retried-request/counts-once. Each response counts once. A late response to an earlier attempt counts too, because all
 *     attempts are the same request.
 * retried-request/growing-timeout. Each `unknown` doubles the timeout of the next attempt, up to eight times the first.
 *     Otherwise a request that always takes longer, on a slow disk or link, would be retried forever.
 *     The gateway does not apply this to a lock request that may wait.
 */

import { backoffMs } from "../base/backoff.ts";
import type { Routing } from "./tablet-link.ts";
import type { TabletRequest, TabletResponse } from "./tablet-protocol.ts";

/** Send the request to the tablet that holds `key`. Exactly one `response` event follows, `unknown` on timeout. */
export interface SendEffect {
  readonly type: "send";
  readonly id: number;
  readonly key: Uint8Array;
  readonly request: TabletRequest;
  /** retried-request/growing-timeout: the sender multiplies its timeout by this. Default 1. */
  readonly timeoutFactor?: number;
}

const TIMEOUT_FACTOR_MAX = 8;

/** Allocates request ids for one state machine and its parts. */
export class RequestIds {
  #last = 0;

  next(): number {
    return ++this.#last;
  }
}

export interface RetryBackoff {
  readonly retryMs: number;
  readonly retryMsMax: number;
}

/** Responses after which the request must be retried. */
type Inconclusive = "unknown" | "unavailable" | "wrong-tablet";
export type FinalResponse = Exclude<TabletResponse, { readonly type: Inconclusive }>;

export interface KeyedRequest {
  readonly key: Uint8Array;
  readonly request: TabletRequest;
}

export class RetriedRequest {
  readonly target: KeyedRequest;
  readonly #ids: RequestIds;
  readonly #backoff: RetryBackoff;
  /** Ids of pending attempts; usually one. */
  #sent: readonly number[] = [];
  #retries = 0;
  #timeoutFactor = 1;
  #retryAtMs: number | undefined;

  constructor(target: KeyedRequest, ids: RequestIds, backoff: RetryBackoff) {
    this.target = target;
    this.#ids = ids;
    this.#backoff = backoff;
  }

  send(): SendEffect {
    const id = this.#ids.next();
    this.#sent = this.#sent.length === 0 ? [id] : [...this.#sent, id];
    this.#retryAtMs = undefined;
    const { key, request } = this.target;
    const effect: SendEffect = { type: "send", id, key, request };
    return this.#timeoutFactor === 1 ? effect : { ...effect, timeoutFactor: this.#timeoutFactor };
  }

  get wasRetried(): boolean {
    return this.#retries > 0;
  }

  has(id: number): boolean {
    return this.#sent.includes(id);
  }

  /** Returns undefined if the response is inconclusive. The request is then retried. */
  onResponse(id: number, response: TabletResponse, nowMs: number): FinalResponse | undefined {
    this.#sent = this.#sent.filter((other) => other !== id);
    if (response.type !== "unknown" && response.type !== "unavailable" && response.type !== "wrong-tablet")
      return response;
    if (response.type === "unknown") this.#timeoutFactor = Math.min(2 * this.#timeoutFactor, TIMEOUT_FACTOR_MAX);
    this.scheduleRetry(nowMs);
    return undefined;
  }

  /** Schedules a retry with capped exponential backoff: each delay is twice the previous one. */
  scheduleRetry(nowMs: number): void {
    this.#retryAtMs = nowMs + retryDelayMs(this.#backoff, ++this.#retries);
  }

  tick(nowMs: number): readonly SendEffect[] {
    return this.#retryAtMs !== undefined && nowMs >= this.#retryAtMs ? [this.send()] : [];
  }
}

type SomeKeys = [first: Uint8Array, ...others: Uint8Array[]];

/** Divides keys by the tablet that holds them. */
export function keysByTablet(keys: readonly Uint8Array[], routing: Routing): readonly Readonly<SomeKeys>[] {
  const parts = new Map<string, SomeKeys>();
  for (const key of keys) {
    const { tablet } = routing.at(key);
    const part = parts.get(tablet);
    if (part === undefined) parts.set(tablet, [key]);
    else part.push(key);
  }
  return [...parts.values()];
}

interface PartCall {
  readonly keys: readonly Uint8Array[];
  readonly call: RetriedRequest;
}

export interface KeysRequest {
  readonly keys: readonly Uint8Array[];
  readonly request: (keys: readonly Uint8Array[]) => TabletRequest;
}

export interface KeysResponse {
  /** undefined: there is nothing new, or some keys have to be requested again. */
  readonly response: FinalResponse | undefined;
  /** The keys that the response covers, in request order. */
  readonly keys: readonly Uint8Array[];
  readonly sends: readonly SendEffect[];
}

const NO_RESPONSE: KeysResponse = { response: undefined, keys: [], sends: [] };

/** A request for many keys, sent as one message per tablet. It is done when every key has a response. */
export class RetriedKeysRequest {
  readonly #request: KeysRequest["request"];
  readonly #routing: Routing;
  readonly #ids: RequestIds;
  readonly #backoff: RetryBackoff;
  #open: PartCall[] = [];
  readonly #first: readonly SendEffect[];

  constructor({ keys, request }: KeysRequest, routing: Routing, ids: RequestIds, backoff: RetryBackoff) {
    this.#request = request;
    this.#routing = routing;
    this.#ids = ids;
    this.#backoff = backoff;
    this.#first = this.#sendParts(keys);
  }

  /** Called once, at the beginning. */
  send(): readonly SendEffect[] {
    return this.#first;
  }

  get isDone(): boolean {
    return this.#open.length === 0;
  }

  has(id: number): boolean {
    return this.#open.some(({ call }) => call.has(id));
  }

  onResponse(id: number, response: TabletResponse, nowMs: number): KeysResponse {
    const part = this.#open.find(({ call }) => call.has(id));
    if (part === undefined) return NO_RESPONSE;
    const final = part.call.onResponse(id, response, nowMs);
    if (final !== undefined) {
      this.#open = this.#open.filter((each) => each !== part);
      return { response: final, keys: part.keys, sends: [] };
    }
    if (response.type !== "wrong-tablet" || keysByTablet(part.keys, this.#routing).length === 1) {
      return NO_RESPONSE;
    }
    this.#open = this.#open.filter((each) => each !== part);
    return { response: undefined, keys: [], sends: this.#sendParts(part.keys) };
  }

  tick(nowMs: number): readonly SendEffect[] {
    return this.#open.flatMap(({ call }) => call.tick(nowMs));
  }

  #sendParts(keys: readonly Uint8Array[]): SendEffect[] {
    return keysByTablet(keys, this.#routing).map((part) => {
      const call = new RetriedRequest({ key: part[0], request: this.#request(part) }, this.#ids, this.#backoff);
      this.#open.push({ keys: part, call });
      return call.send();
    });
  }
}

/** Returns the delay before a request is sent again, after `failures` consecutive failures. */
export function retryDelayMs(backoff: RetryBackoff, failures: number): number {
  return backoffMs({ initialDelayMs: backoff.retryMs, maxDelayMs: backoff.retryMsMax }, failures);
}
