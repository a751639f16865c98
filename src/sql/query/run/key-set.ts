/**
 * A key set that is queried while it grows, so it cannot be partitioned and processed one partition at a time.
 *
 * When memory is full, the keys spill to a file as one run, in hash buckets. A Bloom filter for each run stays in
 * memory, at one byte per key. So a spilled key costs one read, and most absent keys cost none.
 * Source  O'Neil et al. 1996, "The Log-Structured Merge-Tree"; Bloom 1970
 */
import { concatBytes, fromUtf8, utf8 } from "../../../base/bytes.ts";
import type { MaybePromise } from "../../maybe-promise.ts";
import { hashOf } from "../../values/comparison.ts";
import { type RowKey, RowMap } from "./row-map.ts";
import type { Runtime } from "./runtime.ts";
import type { RowsFile } from "./temporary-files.ts";

const bucketKeys = 32;
const bitsForKey = 5;

interface Run {
  /** Where each bucket begins in the file, and where the last one ends. */
  readonly starts: readonly number[];
  readonly filter: Uint8Array;
}

export class KeySet {
  readonly #runtime: Runtime;
  readonly #maySpill: boolean;
  readonly #keys = new RowMap<true>();
  readonly #runs: Run[] = [];
  #file: RowsFile | undefined;
  #reserved = 0;

  /** `maySpill`: as for `RowStore`. */
  constructor(runtime: Runtime, maySpill = true) {
    this.#runtime = runtime;
    this.#maySpill = maySpill;
  }

  has(key: RowKey): MaybePromise<boolean> {
    if (this.#keys.has(key)) return true;
    if (this.#runs.length === 0) return false;
    const text = textOf(key);
    const hash = hashOf(text);
    const runs = this.#runs.filter(({ filter }) =>
      bitsOf(hash, filter).every((bit) => ((filter[bit >>> 3] as number) & (1 << (bit & 7))) !== 0),
    );
    return runs.length > 0 && this.#isInFile(text, hash, runs);
  }

  async #isInFile(text: string, hash: number, runs: readonly Run[]): Promise<boolean> {
    for (const { starts } of runs) {
      const bucket = hash % (starts.length - 1);
      const [from = 0, to = 0] = starts.slice(bucket, bucket + 2);
      const bytes = await (this.#file as RowsFile).read(from, to - from); // a run is in it
      if ((JSON.parse(fromUtf8(bytes)) as readonly string[]).includes(text)) return true;
    }
    return false;
  }

  /** The caller must await the promise, if one is returned. */
  add(key: RowKey): Promise<void> | undefined {
    if (this.#keys.has(key)) return undefined;
    this.#keys.set(key, true);
    const bytes = 48 + (typeof key === "string" ? key.length : 0);
    if (!this.#maySpill) this.#runtime.reserve(bytes);
    else if (!this.#runtime.tryReserve(bytes, this.#reserved)) return this.#spill();
    this.#reserved += bytes;
    return undefined;
  }

  async #spill(): Promise<void> {
    const runtime = this.#runtime;
    const file = (this.#file ??= await runtime.files.create());
    const filter = new Uint8Array(this.#keys.size);
    const buckets = Array.from({ length: Math.ceil(this.#keys.size / bucketKeys) }, (): string[] => []);
    for (const [key] of this.#keys) {
      const text = textOf(key);
      const hash = hashOf(text);
      buckets[hash % buckets.length]?.push(text);
      for (const bit of bitsOf(hash, filter)) filter[bit >>> 3] = (filter[bit >>> 3] as number) | (1 << (bit & 7));
      const pause = runtime.spend(1);
      if (pause !== undefined) await pause;
    }
    const starts = [file.length];
    for (let at = 0; at < buckets.length; at += 64) {
      const parts = buckets.slice(at, at + 64).map((bucket) => utf8(JSON.stringify(bucket)));
      for (const part of parts) starts.push((starts.at(-1) ?? 0) + part.length);
      await file.append(concatBytes(parts));
      await runtime.spend(parts.length * bucketKeys);
    }
    this.#runs.push({ starts, filter });
    this.#keys.clear();
    this.#release();
  }

  #release(): void {
    this.#runtime.release(this.#reserved);
    this.#reserved = 0;
  }

  /** Idempotent. A set that has not spilled can still be queried. */
  close(): Promise<void> | undefined {
    this.#release();
    const file = this.#file;
    this.#file = undefined;
    return file?.remove();
  }
}

const textOf = (key: RowKey): string => `${(typeof key).slice(0, 2)}${String(key)}`;

function bitsOf(hash: number, filter: Uint8Array): readonly number[] {
  const step = (hash >>> 17) | (hash << 15);
  const bits: number[] = [];
  for (let i = 0; i < bitsForKey; i++) bits.push(((hash + Math.imul(i, step)) >>> 0) % (8 * filter.length));
  return bits;
}
