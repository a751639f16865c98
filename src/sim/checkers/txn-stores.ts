/**
 * Small stores that each provide exactly one isolation level. Use them to try a checker, or a test that uses one, on
 * histories with known anomalies. They keep everything in memory and run one call at a time; the caller decides how
 * transactions interleave.
 * Source  Berenson et al. 1995 (what each level allows); Kung & Robinson 1981 (validation at commit).
 *
 * - strict-serializable: at commit, every value that the transaction read must still be the latest. The commit takes
 *   effect at that moment.
 * - serializable: like strict-serializable, but a read-only transaction may read from an old, consistent state. So real
 *   time can be violated.
 * - snapshot-isolation: a transaction reads from the state at its beginning. If two overlapping transactions write
 *   the same key, one aborts.
 * - read-committed: each read returns the latest committed state. A written key is locked until the end, so that
 *   writes of two transactions do not interleave. A transaction that encounters a lock is aborted.
 * - read-uncommitted: writes are visible immediately, and are undone if the transaction aborts. Locks are as in
 *   read-committed.
 */
import { assert } from "../../base/assert.ts";
import { addToList } from "../../base/maps.ts";
import { Prng } from "../../base/prng.ts";
import type { Level } from "./anomalies.ts";
import type { TxnValue } from "./transaction.ts";

/** All values written to a key. For a register, the last one is its value. */
type Contents = readonly TxnValue[];

/** One transaction of a store. It ends with `commit` or `abort`. */
export interface StoreTransaction {
  /** All values written to the key so far, as this transaction sees them. The last one is the register's value. */
  read(key: string): Contents;
  /** False: the store aborted the transaction. */
  write(key: string, value: TxnValue): boolean;
  /** False: the store aborted the transaction. */
  commit(): boolean;
  abort(): void;
}

export interface TxnStore {
  begin(): StoreTransaction;
}

/**
 * Creates a store that provides this level. With overlapping clients it also shows that it provides no stronger one.
 * The seed decides how stale the reads of a "serializable" store are; the other levels use no randomness.
 */
export function createStore(level: Level, seed: number): TxnStore {
  const prng = new Prng(seed);
  const state = new CommittedState();
  const locks: Locks = new Map();
  const staleSnapshot = (): number => Math.max(0, state.now - prng.below(STALE_COMMITS_MAX));
  switch (level) {
    case "strict-serializable":
      return { begin: () => new ValidatingTransaction(state, state.now, "reads") };
    case "serializable":
      return { begin: () => new ValidatingTransaction(state, staleSnapshot(), "reads") };
    case "snapshot-isolation":
      return { begin: () => new ValidatingTransaction(state, state.now, "writes") };
    case "read-committed":
      return { begin: () => new ReadCommittedTransaction(state, locks) };
    case "read-uncommitted": {
      const shared = new Map<string, TxnValue[]>();
      return { begin: () => new ReadUncommittedTransaction(shared, locks) };
    }
  }
}

const STALE_COMMITS_MAX = 8;
const NONE: Contents = [];

/** All committed states, by the number of commits. */
class CommittedState {
  readonly #versions = new Map<string, { readonly at: number; readonly contents: Contents }[]>();
  #commits = 0;

  get now(): number {
    return this.#commits;
  }

  readAt(key: string, moment: number): Contents {
    return this.#versions.get(key)?.findLast(({ at }) => at <= moment)?.contents ?? NONE;
  }

  changedAt(key: string): number {
    return this.#versions.get(key)?.at(-1)?.at ?? 0;
  }

  install(writes: ReadonlyMap<string, Contents>): void {
    if (writes.size === 0) return;
    const at = ++this.#commits;
    for (const [key, values] of writes) {
      const contents = [...this.readAt(key, at), ...values];
      addToList(this.#versions, key, { at, contents });
    }
  }
}

/** Writes that no other transaction sees yet. */
class WriteBuffer {
  readonly #writes = new Map<string, TxnValue[]>();

  get all(): ReadonlyMap<string, Contents> {
    return this.#writes;
  }

  add(key: string, value: TxnValue): void {
    addToList(this.#writes, key, value);
  }

  over(key: string, contents: Contents): Contents {
    const own = this.#writes.get(key);
    return own === undefined ? contents : [...contents, ...own];
  }
}

/** Reads from a snapshot. Its commit fails if a key that it `validates` has changed since. */
class ValidatingTransaction implements StoreTransaction {
  readonly #state: CommittedState;
  readonly #snapshot: number;
  readonly #validates: "reads" | "writes";
  readonly #read = new Set<string>();
  readonly #buffer = new WriteBuffer();

  constructor(state: CommittedState, snapshot: number, validates: "reads" | "writes") {
    this.#validates = validates;
    this.#state = state;
    this.#snapshot = snapshot;
  }

  read(key: string): Contents {
    this.#read.add(key);
    return this.#buffer.over(key, this.#state.readAt(key, this.#snapshot));
  }

  write(key: string, value: TxnValue): boolean {
    this.#buffer.add(key, value);
    return true;
  }

  commit(): boolean {
    const writes = this.#buffer.all;
    if (writes.size === 0) return true; // a read-only transaction is consistent at its snapshot
    const keys = this.#validates === "reads" ? this.#read : writes.keys();
    if ([...keys].some((key) => this.#state.changedAt(key) > this.#snapshot)) return false;
    this.#state.install(writes);
    return true;
  }

  abort(): void {}
}

/** Which transaction may write a key until it ends. */
type Locks = Map<string, StoreTransaction>;

function lock(locks: Locks, key: string, owner: StoreTransaction): boolean {
  return locks.getOrInsertComputed(key, () => owner) === owner;
}

function unlockAll(locks: Locks, owner: StoreTransaction): void {
  for (const [key, holder] of locks) if (holder === owner) locks.delete(key);
}

class ReadCommittedTransaction implements StoreTransaction {
  readonly #state: CommittedState;
  readonly #locks: Locks;
  readonly #buffer = new WriteBuffer();

  constructor(state: CommittedState, locks: Locks) {
    this.#state = state;
    this.#locks = locks;
  }

  read(key: string): Contents {
    return this.#buffer.over(key, this.#state.readAt(key, this.#state.now));
  }

  write(key: string, value: TxnValue): boolean {
    if (!lock(this.#locks, key, this)) {
      this.abort();
      return false;
    }
    this.#buffer.add(key, value);
    return true;
  }

  commit(): boolean {
    this.#state.install(this.#buffer.all);
    unlockAll(this.#locks, this);
    return true;
  }

  abort(): void {
    unlockAll(this.#locks, this);
  }
}

class ReadUncommittedTransaction implements StoreTransaction {
  readonly #shared: Map<string, TxnValue[]>;
  readonly #locks: Locks;
  readonly #written: { readonly key: string; readonly value: TxnValue }[] = [];

  constructor(shared: Map<string, TxnValue[]>, locks: Locks) {
    this.#shared = shared;
    this.#locks = locks;
  }

  read(key: string): Contents {
    return [...(this.#shared.get(key) ?? NONE)];
  }

  write(key: string, value: TxnValue): boolean {
    if (!lock(this.#locks, key, this)) {
      this.abort();
      return false;
    }
    this.#written.push({ key, value });
    addToList(this.#shared, key, value);
    return true;
  }

  commit(): boolean {
    unlockAll(this.#locks, this);
    return true;
  }

  abort(): void {
    for (const { key, value } of this.#written) {
      const contents = this.#shared.get(key);
      assert(contents?.includes(value) === true, "a dirty write exists until it is undone", { key, value });
      contents.splice(contents.indexOf(value), 1);
    }
    unlockAll(this.#locks, this);
  }
}
