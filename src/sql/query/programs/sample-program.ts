/**
 * The row program of ANALYZE: counts rows, and returns a random fraction of them. Its first result row has the counts,
 * under an empty key, which no stored row has.
 * Source  Bernoulli sampling with geometric gaps: Devroye 1986, "Non-Uniform Random Variate Generation", chapter 12.
 */
import { ByteReader, ByteWriter, EMPTY_BYTES, equalBytes, fromUtf8, utf8 } from "../../../base/bytes.ts";
import { Prng } from "../../../base/prng.ts";
import type { ProgramRun } from "../../../txn/tablet/row-programs.ts";
import { VALUE_OFFSET } from "../../../txn/tablet/stored-value.ts";
import type { StoredRow } from "../../storage/statement-reads.ts";

export interface Sampling {
  /** The probability with which each row is returned, from 0 to 1. */
  readonly fraction: number;
  readonly seed: number;
}

export interface SampledPage {
  /** Of all rows that were read. */
  readonly count: number;
  readonly bytes: number;
  readonly rows: readonly StoredRow[];
}

/** No `RowProgram` begins with it. */
const NAME = "sample ";
const RESPONSE_BYTES_MAX = 1024 * 1024;

export const sampleProgram = ({ fraction, seed }: Sampling): Uint8Array => utf8(`${NAME}${fraction} ${seed}`);

/** The number of rows before the next sampled one. */
const gapOf = (fraction: number, random: Prng): number =>
  fraction <= 0
    ? Number.POSITIVE_INFINITY
    : Math.floor(Math.log(1 - random.unit()) / Math.log1p(-Math.min(1, fraction)));

/** Each request has the same program, so the first key makes its gaps differ. */
const seedOf = (seed: number, key: Uint8Array): number =>
  key.reduce((hash, byte) => (Math.imul(hash, 31) + byte) >>> 0, seed);

/** Returns undefined for another program. `limit`: the size of a response, in rows. */
export function openSampleProgram(program: Uint8Array, limit: number): ProgramRun | undefined {
  if (!equalBytes(program.subarray(0, NAME.length), utf8(NAME))) return undefined;
  const [fraction = 0, seed = 0] = fromUtf8(program).slice(NAME.length).split(" ").map(Number);
  const rows: StoredRow[] = [];
  let random: Prng | undefined;
  let [count, bytes, sampledBytes, gap] = [0, 0, 0, 0];
  const isFull = (): boolean => rows.length >= limit || sampledBytes > RESPONSE_BYTES_MAX;
  return {
    add(batch, from, to) {
      const { keyPrefix, keyStarts, keyEnds, valueStarts, valueEnds } = batch;
      if (random === undefined) gap = gapOf(fraction, (random = new Prng(seedOf(seed, batch.key(from)))));
      for (let i = from; i < to; i++) {
        const [start, end] = [(valueStarts[i] ?? 0) + VALUE_OFFSET, valueEnds[i] ?? 0];
        count++;
        bytes += keyPrefix.length + (keyEnds[i] ?? 0) - (keyStarts[i] ?? 0) + end - start;
        if (gap-- > 0) continue;
        gap = gapOf(fraction, random);
        rows.push([batch.key(i), new Uint8Array(batch.bytes.subarray(start, end))]);
        sampledBytes += end - start;
        if (isFull()) return i + 1;
      }
      return to;
    },
    get isFull() {
      return isFull();
    },
    finish: () => [[EMPTY_BYTES, new ByteWriter(16).u53(count).u53(bytes).finish()], ...rows],
  };
}

/** Reads a page of such a scan, whether or not the program ran. */
export function sampledPage(page: readonly StoredRow[], fraction: number, random: Prng): SampledPage {
  const [first] = page;
  if (first?.[0].length === 0) {
    const counts = new ByteReader(first[1]);
    return { count: counts.u53(), bytes: counts.u53(), rows: page.slice(1) };
  }
  const bytes = page.reduce((sum, [key, value]) => sum + key.length + value.length, 0);
  return { count: page.length, bytes, rows: page.filter(() => random.unit() < fraction) };
}
