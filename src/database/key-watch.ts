/**
 * Notifies an application when database keys change, so that it need not poll.
 * Owns    the set of watched keys, one long-poll request for all of them, and when it is sent again.
 * Leaves  waiting to the tablet leaders (`txn/tablet/key-watches.ts`).
 * Source  one-time watches: Hunt et al. 2010 (ZooKeeper), section 2.1.
 *
 * key-watch/no-missed-change. After `add` has resolved with true, a caller that reads the keys and then waits is
 *     notified of every later change, or receives `lost`.
 * key-watch/reported-once. A key is reported once, and is watched again after the next `add`. A notification may be
 *     spurious: it is a hint to read.
 * key-watch/bounded-load. At most `CALLS_MAX` requests are in flight, and the nodes check at most `KEYS_PER_MS` keys
 *     per millisecond.
 *
 * Why key-watch/no-missed-change needs a timestamp:
 *     add("a")         takes the timestamp 50
 *     read a           at 60: "old"
 *     another client   a = "new", at 70
 *     the request      arrives only now, with timestamp 50: the tablet finds version 70 and responds immediately
 */

import { type Backoff, backoffMs } from "../base/backoff.ts";
import { AlthingError } from "../base/errors.ts";
import { notify } from "../base/notify.ts";
import type { Timestamp } from "../base/timestamp.ts";
import type { Timer } from "../ports/clock.ts";
import { keyName } from "../txn/key-name.ts";
import type { TransactionService } from "../txn/transaction-service.ts";
import { copyOfArgument } from "./argument-copy.ts";
import type { Key } from "./database-key.ts";
import { type KeyAccess, keyIn, NO_KEYS } from "./reserved-rows.ts";
import type { RunPorts } from "./transaction-runner.ts";

export type KeyChange =
  | { readonly type: "changed"; readonly key: Key }
  /** No key is watched any longer, because the cluster is unavailable. */
  | { readonly type: "lost" };

interface Watched {
  readonly key: Key;
  readonly bytes: Uint8Array;
  readonly after: Timestamp;
}

/** The maximum number of keys in one request (`txn-limits.ts`). */
export const WATCHED_KEYS_MAX = 1_000;
/** key-watch/bounded-load: superseded requests end automatically a little later. */
const CALLS_MAX = 4;
const KEYS_PER_MS = 4;
/** Keys that are added within this time share a request. */
const BATCH_MS = 5;
/** The delays after consecutive failures add up to more than an election takes. */
const BACKOFF: Backoff = { initialDelayMs: 50, maxDelayMs: 800 };
const FAILURES_MAX = 6;
/** No key is watched for this long after `lost`. */
export const LOST_PAUSE_MS = 5_000;

export class KeyWatch {
  readonly #service: TransactionService;
  readonly #ports: RunPorts;
  readonly #listener: (change: KeyChange) => void;
  readonly #access: KeyAccess;
  readonly #watcher: number;
  readonly #keys = new Map<string, Watched>();
  #calls: readonly AbortController[] = [];
  #last = 0;
  #timer: Timer | undefined;
  #failures = 0;
  #pausedUntilMs = 0;
  #isClosed = false;

  constructor(
    service: TransactionService,
    ports: RunPorts,
    listener: (change: KeyChange) => void,
    access: KeyAccess = "application",
  ) {
    this.#service = service;
    this.#ports = ports;
    this.#listener = listener;
    this.#access = access;
    this.#watcher = ports.random.below(2 ** 40);
  }

  /**
   * Adds keys to the watch (key-watch/no-missed-change). Resolves with false if they cannot be watched now, because the
   * watch would exceed 1,000 keys or the cluster is unavailable; the caller should poll instead. Fails with
   * `AlthingError` like a read.
   */
  async add(keys: readonly Key[]): Promise<boolean> {
    const { keyBytesMax } = this.#service.limits;
    const encoded = copyOfArgument(keys).map((key) => ({ key, bytes: keyIn(this.#access, "watch", key, keyBytesMax) }));
    const names = new Set(encoded.map(({ bytes }) => keyName(bytes)));
    if (!this.#canAdd(names)) return false;
    const after = await this.#now();
    if (after === undefined || !this.#canAdd(names)) return false;
    for (const { key, bytes } of encoded) {
      const name = keyName(bytes);
      // A key that is still watched keeps the older timestamp, because a change since then may not be reported yet.
      const known = this.#keys.get(name)?.after;
      this.#keys.set(name, { key, bytes, after: known !== undefined && known < after ? known : after });
    }
    this.#callWithin(BATCH_MS);
    return true;
  }

  /** Stops watching a key. */
  remove(key: Key): void {
    this.#keys.delete(keyName(keyIn(this.#access, "watch", key, this.#service.limits.keyBytesMax)));
  }

  /** Stops watching all keys and cancels the pending requests. */
  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
    this.#keys.clear();
    for (const call of this.#calls) call.abort();
  }

  #canAdd(names: ReadonlySet<string>): boolean {
    if (this.#isClosed || this.#service.watch === undefined) return false;
    const count = [...names].filter((name) => !this.#keys.has(name)).length;
    return this.#keys.size + count <= WATCHED_KEYS_MAX && this.#ports.clock.monotonicMs() >= this.#pausedUntilMs;
  }

  /** A timestamp below those of all later snapshots. */
  async #now(): Promise<Timestamp | undefined> {
    const reader = this.#service.begin({ level: "repeatable-read", isSingleRead: true });
    try {
      const found = await reader.run([], { type: "scan", range: NO_KEYS, reverse: false, limit: 1 });
      return found.type === "rows" ? found.at : undefined;
    } finally {
      reader.abort();
    }
  }

  /** key-watch/bounded-load */
  #callWithin(delayMs: number): void {
    if (this.#timer !== undefined || this.#isClosed) return;
    this.#timer = this.#ports.clock.timer(Math.max(delayMs, this.#keys.size / KEYS_PER_MS), () => {
      this.#timer = undefined;
      void this.#call();
    });
  }

  async #call(): Promise<void> {
    if (this.#keys.size === 0) return;
    const call = new AbortController();
    if (this.#calls.length === CALLS_MAX) this.#calls[0]?.abort();
    this.#calls = [...this.#calls.slice(1 - CALLS_MAX), call];
    const number = ++this.#last;
    const changed = await this.#longPoll(call.signal);
    this.#calls = this.#calls.filter((other) => other !== call);
    if (this.#isClosed) return;
    for (const bytes of changed ?? []) this.#notify(keyName(bytes));
    if (number !== this.#last) return; // the latest request has all keys
    if (changed !== undefined) {
      this.#failures = 0;
      this.#callWithin(BATCH_MS);
    } else if (++this.#failures === FAILURES_MAX) this.#lose();
    else this.#callWithin(backoffMs(BACKOFF, this.#failures)); // perhaps a tablet has moved
  }

  async #longPoll(signal: AbortSignal): Promise<readonly Uint8Array[] | undefined> {
    const keys = [...this.#keys.values()].map(({ bytes, after }) => ({ key: bytes, after }));
    try {
      return await this.#service.watch?.({ watcher: this.#watcher, keys }, signal);
    } catch (error) {
      if (!(error instanceof AlthingError)) throw error;
      return undefined;
    }
  }

  /** key-watch/reported-once */
  #notify(name: string): void {
    const watched = this.#keys.get(name);
    if (!this.#keys.delete(name) || watched === undefined) return;
    notify(() => this.#listener({ type: "changed", key: watched.key }));
  }

  #lose(): void {
    this.#keys.clear();
    this.#failures = 0;
    this.#pausedUntilMs = this.#ports.clock.monotonicMs() + LOST_PAUSE_MS;
    notify(() => this.#listener({ type: "lost" }));
  }
}
