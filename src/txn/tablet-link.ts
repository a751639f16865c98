/**
 * How a gateway reaches the tablets, whichever node leads them. `node/tablets/tablet-router.ts` implements it with the
 * tablet map and the connections between nodes; tests use tablets in one process.
 * Source  the stub of a remote procedure call, at most once: Birrell & Nelson 1984, section 3.
 */
import type { KeyRange } from "../keyspace/key-range.ts";
import type { DeadlockMessage } from "./deadlock.ts";
import type { LockingRequest, ReadRequest, TabletAnswer, TabletRequest } from "./tablet-protocol.ts";

/**
 * Which tablet holds a key, as far as this gateway knows. The map may be out of date: a tablet that does not hold the
 * key answers `elsewhere`, and the request is sent again once the map is renewed (cached tablet locations: Chang et al.
 * 2006, Bigtable, section 5.1).
 */
export interface Routing {
  /** The tablet that holds `key`. Its range contains the key. */
  at(key: Uint8Array): TabletPlace;
  /** The tablet that holds the keys just below `end`; undefined: the last tablet. Its range ends at `end` or above. */
  below(end: Uint8Array | undefined): TabletPlace;
}

export interface TabletPlace {
  /** Only for telling tablets apart. Requests are addressed by key. */
  readonly tablet: string;
  readonly range: KeyRange;
}

export interface TabletLink {
  /** Always ready to use. An answer `elsewhere` is passed on only after the map was renewed, or after a pause. */
  readonly routing: Routing;
  /**
   * Sends the request to the leader of the tablet that holds `key`, at most once. `done` is called once and never
   * synchronously: after `timeoutMs` at the latest, then with `unknown`. Returns a function to call when the answer is
   * no longer needed; it also withdraws a lock request.
   */
  send(key: Uint8Array, request: TabletRequest, timeoutMs: number, done: (answer: TabletAnswer) => void): () => void;
  /**
   * The answer of a leader in this process that need not ask or wait for anybody; undefined: `send` it. The request holds a timestamp that was taken in
   * this turn, or one of an earlier read. Absent: never.
   */
  readNow?(key: Uint8Array, request: ReadRequest): TabletAnswer | undefined;
  /** The grant of a leader in this process, if the lock is free; undefined: nothing was done, `send` it. Absent: never. */
  lockNow?(key: Uint8Array, request: LockingRequest): TabletAnswer | undefined;
  /** Sends a message to the gateway of a process, perhaps this one. It is lost if that process cannot be reached. */
  tell(process: number, message: DeadlockMessage): void;
}
