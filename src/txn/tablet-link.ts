/**
 * How a gateway reaches the tablets, whichever node leads them. `node/tablets/tablet-router.ts` implements it with the
 * tablet map and the connections between nodes; tests use tablets in one process.
 * Source  the stub of a remote procedure call, at most once: Birrell & Nelson 1984, section 3.
 */
import type { Timestamp } from "../base/timestamp.ts";
import type { KeyRange } from "../keyspace/key-range.ts";
import type { DeadlockMessage } from "./deadlock.ts";
import type { DrawRequest, LockingRequest, ReadRequest, TabletRequest, TabletResponse } from "./tablet-protocol.ts";

/**
 * Which tablet holds a key, as far as this gateway knows. The map may be stale: a tablet that does not hold the
 * key returns `wrong-tablet`, and the request is retried once the map is refreshed (cached tablet locations: Chang et
 * al.
 * 2006, Bigtable, section 5.1).
 */
export interface Routing {
  /** The tablet that holds `key`. Its range contains the key. */
  at(key: Uint8Array): TabletLocation;
  /** The tablet that holds the keys just below `end`; undefined: the last tablet. Its range ends at `end` or above. */
  below(end: Uint8Array | undefined): TabletLocation;
  /** A hint: a request to the tablet of `key` has failed, and it has not staged a commit since. */
  isUnresponsive?(key: Uint8Array): boolean;
}

export interface TabletLocation {
  /** Used only to distinguish tablets. Requests are routed by key. */
  readonly tablet: string;
  readonly range: KeyRange;
}

/** A new timestamp of the oracle, and the responses to reads at it. */
export interface FreshRead {
  readonly at: Timestamp;
  /** One per request: `values` or `rows`, or undefined if the request has to be sent. */
  readonly responses: readonly (TabletResponse | undefined)[];
}

export interface TabletLink {
  /** Always usable. An `wrong-tablet` response is delivered only after the map was refreshed, or after a delay. */
  readonly routing: Routing;
  /**
   * Sends the request to the leader of the tablet that holds `key`, at most once. `done` is called once and never
   * synchronously: after `timeoutMs` at the latest, then with `unknown`. Returns a function to call when the response
   * is no longer needed; it also cancels a lock request.
   */
  send(
    key: Uint8Array,
    request: TabletRequest,
    timeoutMs: number,
    done: (response: TabletResponse) => void,
  ): () => void;
  /**
   * Serves a read synchronously from a leader in this process, if that needs no message and no wait. undefined: use
   * `send`. The request's timestamp was taken in this event-loop iteration, or is that of an earlier read. Absent: no
   * fast path.
   */
  readNow?(key: Uint8Array, request: ReadRequest): TabletResponse | undefined;
  /**
   * Takes a timestamp and reads at it, in one round trip. Each request is for one tablet; its `at` is ignored. Returns
   * false, and does nothing, unless the oracle's node leads one of the tablets. Otherwise `done` is called once, never
   * synchronously; with undefined if the caller has to get its timestamp from the oracle. Absent: no fast path.
   */
  readFresh?(requests: readonly ReadRequest[], done: (read: FreshRead | undefined) => void): boolean;
  /** Acquires a free lock synchronously from a leader in this process. Undefined: nothing was done, use `send`. */
  lockNow?(key: Uint8Array, request: LockingRequest): TabletResponse | undefined;
  /** Draws tickets synchronously from a leader in this process. Undefined: use `send`. */
  drawNow?(request: DrawRequest): TabletResponse | undefined;
  /** Sends a message to the gateway of a process, perhaps this one. It is lost if that process cannot be reached. */
  notify(process: number, message: DeadlockMessage): void;
}
