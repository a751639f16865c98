/**
 * Serves the `watch` requests of a tablet's leader (tablet-watch/no-missed-commit): whether a key has changed already,
 * and which waits a write ends.
 * Leaves  the index of the waits to `key-watches.ts`.
 * Source  one-time watches: Hunt et al. 2010 (ZooKeeper), section 2.1.
 */
import { TIMESTAMP_MAX } from "../../base/timestamp.ts";
import { containsKey, containsRange } from "../../keyspace/key-range.ts";
import { keyOfName } from "../key-name.ts";
import { sealedWriter } from "../runs/run-records.ts";
import type { RequestOf, TabletResponse, WatchedKey } from "../tablet-protocol.ts";
import { KeyWatches } from "./key-watches.ts";
import { isBeingCommitted, type LeaderMemory, mayHaveNewKeys } from "./leader-reads.ts";
import { BUSY } from "./leader-responses.ts";
import { wrongTablet } from "./validation.ts";

const NO_CHANGE: TabletResponse = { type: "changed", keys: [] };

export class LeaderWatches {
  readonly #memory: LeaderMemory;
  readonly #respond: (id: number, response: TabletResponse) => void;
  readonly #watches = new KeyWatches();

  constructor(memory: LeaderMemory, respond: (id: number, response: TabletResponse) => void) {
    this.#memory = memory;
    this.#respond = respond;
  }

  watch(id: number, { watcher, keys }: RequestOf<"watch">, nowMs: number): void {
    const { state, limits, latin1 } = this.#memory;
    const isHere = ({ key, to }: WatchedKey): boolean =>
      containsKey(state.range, key) && (to === undefined || containsRange(state.range, { from: key, to }));
    if (!keys.every(isHere)) return this.#respond(id, wrongTablet(state));
    const changed = keys.filter((key) => this.#hasChanged(key)).map(({ key }) => key);
    if (changed.length > 0) return this.#respond(id, { type: "changed", keys: changed });
    if (this.#watches.size + keys.length > limits.watchesMax) return this.#respond(id, BUSY);
    const names = keys.map(({ key }) => latin1(key));
    const ranges = keys.flatMap(({ key, to }) => (to === undefined ? [] : { from: latin1(key), to: latin1(to) }));
    const last = this.#watches.add(id, watcher, names, nowMs, ranges);
    if (last !== undefined) this.#respond(last, NO_CHANGE);
  }

  #hasChanged({ key, to, after }: WatchedKey): boolean {
    if (to !== undefined) return mayHaveNewKeys(this.#memory, { from: key, to }, after);
    const { state } = this.#memory;
    const newest = state.latest(key);
    if (newest !== undefined && newest.timestamp > after) return true;
    if (newest === undefined && after < state.horizon) return true; // its deletion may be garbage collected
    return isBeingCommitted(state, key);
  }

  readonly #isWatched = ({ key }: { readonly key: Uint8Array }): boolean =>
    this.#watches.isWatched(this.#memory.latin1(key));

  written(writes: readonly { readonly key: Uint8Array }[]): void {
    if (this.#watches.size === 0 || !writes.some(this.#isWatched)) return;
    const names = writes.map(({ key }) => this.#memory.latin1(key));
    for (const [id, changed] of this.#watches.changed(names))
      this.#respond(id, { type: "changed", keys: changed.map(keyOfName) });
  }

  runSealed(): void {
    const { state } = this.#memory;
    const keys = [...this.#watches.names()].map(keyOfName).filter((key) => isBeingCommitted(state, key));
    for (const { from, to } of this.#watches.ranges()) {
      const range = { from: keyOfName(from), to: keyOfName(to) };
      if (sealedWriter(state, range, TIMESTAMP_MAX, undefined) !== undefined) keys.push(range.from);
    }
    this.written(keys.map((key) => ({ key })));
  }

  tick(nowMs: number): void {
    for (const id of this.#watches.expired(nowMs)) this.#respond(id, NO_CHANGE);
  }

  cancel(id: number): void {
    this.#watches.remove(id);
  }

  /** The keys may be in another tablet now, or at another leader. */
  endAll(response: TabletResponse): void {
    for (const id of this.#watches.takeAll()) this.#respond(id, response);
  }
}
