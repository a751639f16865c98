/**
 * Requests that a tablet has accepted and not yet responded to.
 * Owns    responding to each one exactly once, and never before the caller's current step is done; the deadlines of
 *         requests that wait for something that may never come.
 * Source  Birrell & Nelson 1984, section 3 (the server's half of a call, at most once).
 */
import { RenewedMap } from "../../base/renewed-map.ts";
import type { TermConfirmation } from "../../group/handle.ts";
import type { TabletRequest, TabletResponse } from "../tablet-protocol.ts";

export interface PendingRequest {
  /** Increasing. */
  readonly id: number;
  readonly request: TabletRequest;
  readonly timeoutMs: number;
  /** On the monotonic clock. */
  readonly deadlineMs: number;
  readonly done: (response: TabletResponse) => void;
  /** Set if the request came from a follower of this node. */
  confirmation: TermConfirmation | undefined;
  isCancelled: boolean;
}

interface Completed {
  readonly call: PendingRequest;
  readonly response: TabletResponse;
}

export class PendingRequests {
  #ids = 0;
  readonly #open = new RenewedMap<number, PendingRequest>();
  readonly #waiting = new RenewedMap<number, PendingRequest>();
  /** Responses that are delivered in one batch, after the current step. */
  #completed: Completed[] = [];

  get size(): number {
    return this.#open.size;
  }

  /** An id for a request that has no caller. */
  nextId(): number {
    return ++this.#ids;
  }

  open(
    request: TabletRequest,
    timeoutMs: number,
    done: (response: TabletResponse) => void,
    nowMs: number,
  ): PendingRequest {
    const waitMs = request.type === "lock" ? request.waitMs : 0;
    const deadlineMs = nowMs + timeoutMs + waitMs;
    const call: PendingRequest = {
      id: ++this.#ids,
      request,
      timeoutMs,
      deadlineMs,
      done,
      confirmation: undefined,
      isCancelled: false,
    };
    this.#open.set(call.id, call);
    return call;
  }

  all(): readonly PendingRequest[] {
    return [...this.#open.values()];
  }

  get(id: number): PendingRequest | undefined {
    return this.#open.get(id);
  }

  respond(call: PendingRequest, response: TabletResponse): void {
    if (!this.#open.delete(call.id)) return;
    this.stopWaiting(call.id);
    if (this.#completed.push({ call, response }) === 1) queueMicrotask(() => this.#deliver());
  }

  #deliver(): void {
    const completed = this.#completed;
    this.#completed = [];
    for (const { call, response } of completed) if (!call.isCancelled) call.done(response);
  }

  /** Cancels the request. Returns true if it had no response yet. */
  cancel(call: PendingRequest): boolean {
    call.isCancelled = true;
    return this.#open.delete(call.id);
  }

  /** The request waits, so its deadline has to be checked. */
  wait(call: PendingRequest): void {
    this.#waiting.set(call.id, call);
  }

  /** Returns true if it was waiting. */
  stopWaiting(id: number): boolean {
    return this.#waiting.size > 0 && this.#waiting.delete(id);
  }

  /** Returns the requests whose deadline has passed. */
  expired(nowMs: number): readonly PendingRequest[] {
    if (this.#waiting.size === 0) return NONE;
    return [...this.#waiting.values()].filter(({ deadlineMs }) => deadlineMs <= nowMs);
  }
}

const NONE: readonly PendingRequest[] = [];
