/**
 * Merges sorted runs with a tree of losers: each record costs one comparison per level, half as many as a heap.
 * Source  Knuth, The Art of Computer Programming, volume 3, section 5.4.1 (replacement selection, "tree of losers").
 *
 * shuffle/stable-merge. Records with equal keys come in run order, so the same runs always give the same result.
 */
import { compareViews, viewOf } from "./arena.ts";
import { type EngineHost, type Run, RunCursor, RunWriter } from "./run-file.ts";
import type { SortedRecords } from "./sorted-records.ts";

const AT_END = Number.POSITIVE_INFINITY;

export class Merge implements SortedRecords {
  partition = -1;
  bytes: Uint8Array = new Uint8Array(0);
  view: DataView = viewOf(this.bytes);
  keyAt = 0;
  keyEnd = 0;
  valueEnd = 0;
  isRepeat = false;

  readonly #cursors: readonly RunCursor[];
  /** Each run's partition and key prefix as one number, or infinity at its end. Most comparisons need no more. */
  readonly #heads: Float64Array;
  /** Node i holds the run that lost there, and has the children 2i and 2i + 1. The runs are the leaves. */
  readonly #losers: Int32Array;
  #winner = -1;

  constructor(cursors: readonly RunCursor[]) {
    this.#cursors = cursors;
    this.#heads = new Float64Array(cursors.length);
    this.#losers = new Int32Array(Math.max(1, cursors.length));
  }

  next(): boolean {
    if (this.#winner === -1) return this.#start();
    const winner = this.#cursors[this.#winner] as RunCursor; // it is a run of the tree
    const hasRecord = winner.next();
    this.isRepeat = winner.isRepeat;
    if (!winner.isRepeat) return this.#replay(hasRecord);
    // shuffle/stable-merge: with the same key, the run wins again.
    this.keyAt = winner.keyAt;
    this.keyEnd = winner.keyEnd;
    this.valueEnd = winner.valueEnd;
    return true;
  }

  #start(): boolean {
    if (this.#cursors.length === 0) return false;
    for (const [run, cursor] of this.#cursors.entries()) this.#setHead(run, cursor.next());
    return this.#choose(this.#play(1));
  }

  #choose(winner: number): boolean {
    this.#winner = winner;
    if (this.#heads[winner] === AT_END) return false;
    const cursor = this.#cursors[winner] as RunCursor; // it is a run of the tree
    this.partition = cursor.partition;
    this.bytes = cursor.bytes;
    this.view = cursor.view;
    this.keyAt = cursor.keyAt;
    this.keyEnd = cursor.keyEnd;
    this.valueEnd = cursor.valueEnd;
    return true;
  }

  #setHead(run: number, hasRecord: boolean): void {
    const cursor = this.#cursors[run] as RunCursor; // it is a run of the tree
    this.#heads[run] = hasRecord ? cursor.partition * 2 ** 32 + cursor.prefix : AT_END;
  }

  /** The first tournament. Returns the winner below `node`. */
  #play(node: number): number {
    const { length } = this.#cursors;
    if (node >= length) return node - length;
    const left = this.#play(2 * node);
    const right = this.#play(2 * node + 1);
    const isLeft = this.#isBefore(left, right);
    this.#losers[node] = isLeft ? right : left;
    return isLeft ? left : right;
  }

  /** Only the path of the last winner has changed. */
  #replay(hasRecord: boolean): boolean {
    this.#setHead(this.#winner, hasRecord);
    const heads = this.#heads;
    const losers = this.#losers;
    let winner = this.#winner;
    for (let node = (winner + heads.length) >> 1; node >= 1; node >>= 1) {
      const loser = losers[node] as number; // there is one at each node, and a head for each run
      const theirs = heads[loser] as number;
      const ours = heads[winner] as number;
      // A branchless swap: the CPU would mispredict a branch half of the time.
      const wins = theirs === ours ? Number(this.#isBefore(loser, winner)) : Number(theirs < ours);
      const change = (loser ^ winner) & (0 - wins);
      losers[node] = loser ^ change;
      winner ^= change;
    }
    return this.#choose(winner);
  }

  #isBefore(a: number, b: number): boolean {
    const heads = this.#heads;
    if (heads[a] !== heads[b] || heads[a] === AT_END) return (heads[a] as number) < (heads[b] as number);
    const left = this.#cursors[a] as RunCursor; // both are runs of the tree
    const right = this.#cursors[b] as RunCursor;
    const keys = compareViews(left.view, left.keyAt, left.keyEnd, right.view, right.keyAt, right.keyEnd);
    return keys !== 0 ? keys < 0 : a < b;
  }
}

export interface MergeOptions {
  /** The number of runs merged in one pass. Each needs a buffer of one block. */
  readonly fanIn: number;
  /** The maximum number of runs that may remain. */
  readonly runsMax: number;
  readonly blockBytes: number;
  readonly name: string;
  /** Writes merged records, perhaps fewer than there were. */
  readonly write: (records: SortedRecords, writer: RunWriter) => void;
}

/** Merges adjacent runs until at most `runsMax` are left. Unless `isOwned`, `runs` stay for other attempts. */
export function narrow(
  host: EngineHost,
  runs: readonly Run[],
  options: MergeOptions & { readonly partition?: number; readonly isOwned: boolean },
): readonly Run[] {
  const { fanIn, runsMax, blockBytes, name, write, partition, isOwned } = options;
  const inputs = new Set(runs);
  let level = runs;
  for (let depth = 0; level.length > runsMax; depth++) {
    const next: Run[] = [];
    for (let i = 0; i < level.length; i += fanIn) {
      const some = level.slice(i, i + fanIn);
      const [only] = some;
      if (some.length === 1 && only !== undefined) {
        next.push(only);
        continue;
      }
      const writer = new RunWriter(host, `${name}/merge-${depth}-${next.length}`, blockBytes);
      write(new Merge(some.map((run) => new RunCursor(host, run, partition))), writer);
      next.push(writer.finish());
      for (const run of some) if (isOwned || !inputs.has(run)) host.runs.remove(run.file);
    }
    level = next;
  }
  return level;
}
