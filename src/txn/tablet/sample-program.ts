/**
 * The row program of ANALYZE: counts rows, and returns a random fraction of them. Its first result row has the counts.
 * All have an empty key, which no stored row has.
 * Source  Bernoulli sampling with geometric gaps: Devroye 1986, "Non-Uniform Random Variate Generation", chapter 12.
 *
 * sample/uniform. Each visible row has the same chance to be returned, independently of its neighbours. Whole blocks
 *     would be cheaper, but a column whose equal values are adjacent would then seem to have few distinct ones.
 *
 * A small range, or a large fraction, is scanned. Otherwise only the blocks of the chosen rows are read: the indexes of
 * the segments number all stored versions, and a chosen version counts if it is the visible one of its key. The share
 * of those gives the number of rows, which is exact if the range has no garbage.
 */
import { ByteReader, ByteWriter, compareBytes, EMPTY_BYTES, equalBytes, fromUtf8, utf8 } from "../../base/bytes.ts";
import { Prng } from "../../base/prng.ts";
import { Slab } from "../../base/slab.ts";
import type { Timestamp } from "../../base/timestamp.ts";
import { compareEnds, type KeyRange, rangesOverlap } from "../../keyspace/key-range.ts";
import { type Block, KIND_MASK, RowKind } from "../../keyspace/runs/block.ts";
import { affects } from "../../keyspace/runs/discards.ts";
import type { Manifest } from "../../keyspace/runs/manifest.ts";
import {
  clipped,
  hasCeiling,
  newestOf,
  oldestOf,
  overlaps,
  type SegmentPart,
} from "../../keyspace/runs/segment-list.ts";
import { TabletView } from "../../keyspace/tablet-view.ts";
import type { Row } from "../transaction-service.ts";
import type { ProgramRun } from "./row-programs.ts";
import { VALUE_OFFSET } from "./stored-value.ts";

export interface Sampling {
  /** The probability with which each row is returned, from 0 to 1. */
  readonly fraction: number;
  readonly seed: number;
}

export interface SampledPage {
  /** Of all rows that the page covers. */
  readonly count: number;
  readonly bytes: number;
  readonly rows: readonly Row[];
}

/** No `RowProgram` begins with it. */
const NAME = utf8("sample ");
const RESPONSE_BYTES_MAX = 1024 * 1024;
/** One request chooses at least this many versions, to estimate the garbage, and about the second number at most. */
const PROBES_MIN = 64;
const PROBES_MAX = 512;
/** Above this share of the versions, a scan reads the same blocks. */
const PROBED_SHARE_MAX = 1 / 32;
/** Below this share of visible versions, the estimate is too coarse. */
const VISIBLE_SHARE_MIN = 1 / 8;

export const sampleProgram = ({ fraction, seed }: Sampling): Uint8Array => utf8(`${fromUtf8(NAME)}${fraction} ${seed}`);

/** Returns undefined for another program. */
export function samplingOf(program: Uint8Array): Sampling | undefined {
  if (!equalBytes(program.subarray(0, NAME.length), NAME)) return undefined;
  const [fraction = 0, seed = 0] = fromUtf8(program.subarray(NAME.length)).split(" ").map(Number);
  return { fraction, seed };
}

/** The number of rows before the next sampled one. */
const gapOf = (fraction: number, random: Prng): number =>
  fraction <= 0
    ? Number.POSITIVE_INFINITY
    : Math.floor(Math.log(1 - random.unit()) / Math.log1p(-Math.min(1, fraction)));

/** Each request has the same program, so the first key makes its gaps differ. */
const randomAt = (seed: number, key: Uint8Array): Prng =>
  new Prng(key.reduce((hash, byte) => (Math.imul(hash, 31) + byte) >>> 0, seed));

/** The rows of a response. */
class Sample {
  readonly rows: Row[] = [];
  bytes = 0;
  readonly #slab = new Slab(16 * 1024);

  add(stored: Uint8Array): void {
    const value = this.#slab.allocate(stored.length - VALUE_OFFSET);
    value.set(stored.subarray(VALUE_OFFSET));
    this.rows.push([EMPTY_BYTES, value]);
    this.bytes += value.length;
  }

  withCounts(count: number, bytes: number): readonly Row[] {
    return [[EMPTY_BYTES, new ByteWriter(16).u53(count).u53(bytes).finish()], ...this.rows];
  }
}

/** Samples by a scan. `limit`: the size of a response, in rows. */
export function openSampleProgram({ fraction, seed }: Sampling, limit: number): ProgramRun {
  const sample = new Sample();
  let random: Prng | undefined;
  let [count, bytes, gap] = [0, 0, 0];
  const isFull = (): boolean => sample.rows.length >= limit || sample.bytes > RESPONSE_BYTES_MAX;
  return {
    add(batch, from, to) {
      const { keyPrefix, keyStarts, keyEnds, valueStarts, valueEnds } = batch;
      if (random === undefined) gap = gapOf(fraction, (random = randomAt(seed, batch.key(from))));
      for (let i = from; i < to; i++) {
        const start = valueStarts[i] ?? 0;
        const end = valueEnds[i] ?? 0;
        count++;
        bytes += keyPrefix.length + (keyEnds[i] ?? 0) - (keyStarts[i] ?? 0) + end - start - VALUE_OFFSET;
        if (gap-- > 0) continue;
        gap = gapOf(fraction, random);
        sample.add(batch.bytes.subarray(start, end));
        if (isFull()) return i + 1;
      }
      return to;
    },
    get isFull() {
      return isFull();
    },
    finish: () => sample.withCounts(count, bytes),
  };
}

/**
 * Samples a beginning of `range` by the indexes of its segments. `manifest` has all versions of the range. Returns
 * undefined if a scan is better. Throws DATA_CORRUPT.
 */
export function sampleSegments(
  { fraction, seed }: Sampling,
  manifest: Manifest,
  range: KeyRange,
  at: Timestamp,
): { readonly rows: readonly Row[]; readonly more: Uint8Array | undefined } | undefined {
  const more = windowEnd(manifest, range, fraction);
  const window = { from: range.from, to: more ?? range.to };
  const parts = manifest.committed.parts.flatMap((part) => clipped(part, window));
  const spans = parts.map(({ segment, from, to }) => [segment.rowsBelow(from), segment.rowsBelow(to)] as const);
  const stored = spans.reduce((sum, [first, end]) => sum + end - first, 0);
  const storedBytes = parts.reduce((sum, part) => sum + part.bytes, 0);
  const share = Math.max(fraction, Math.min(PROBES_MIN / stored, (4 * RESPONSE_BYTES_MAX) / storedBytes));
  if (share > PROBED_SHARE_MAX) return undefined;

  const [random, sample, view] = [randomAt(seed, range.from), new Sample(), new TabletView(window, at, [], manifest)];
  const hasCleared = manifest.cleared.some((cleared) => rangesOverlap(cleared, window));
  let [probes, visible, bytes, gap] = [0, 0, 0, gapOf(share, random)];
  let buffer: Uint8Array = EMPTY_BYTES;
  const bufferOf = (length: number): Uint8Array =>
    (length > buffer.length ? (buffer = new Uint8Array(2 * length)) : buffer).subarray(0, length);
  for (const [i, part] of parts.entries()) {
    const [{ segment }, [first, end] = [0, 0]] = [part, spans[i]];
    const isPlain = !hasCleared && hasOnlyVisibleRows(part, parts, at);
    let [block, blockNumber]: [Block | undefined, number] = [undefined, -1];
    let position = first + gap;
    for (; position < end; position += 1 + gapOf(share, random)) {
      const number = segment.blockOfRow(position);
      if (block === undefined || number !== blockNumber)
        [block, blockNumber] = [segment.blocks(number, number + 1, bufferOf)[0] as Block, number]; // one was requested
      const row = position - segment.rowsBefore(number);
      const value = block.bytes.subarray(block.offset(row), block.offset(row + 1));
      const suffix = block.count + row;
      probes++;
      if (!isPlain && !isVisible(view, part, block, row, value)) continue;
      visible++;
      bytes += block.prefix.length + block.offset(suffix + 1) - block.offset(suffix) + value.length - VALUE_OFFSET;
      if (random.unit() * share < fraction) sample.add(value);
    }
    gap = position - end;
  }
  if (visible === 0 || visible < probes * VISIBLE_SHARE_MIN) return undefined;
  const scale = stored / probes;
  return { rows: sample.withCounts(Math.round(visible * scale), Math.round(bytes * scale)), more };
}

/** row-program/bounded: the start of the first part that one request does not sample. Undefined: it samples all. */
function windowEnd({ committed }: Manifest, range: KeyRange, fraction: number): Uint8Array | undefined {
  let [probes, bytes] = [0, 0];
  for (const part of committed.parts) {
    const isFull = probes >= PROBES_MAX || bytes >= RESPONSE_BYTES_MAX;
    if (isFull && compareBytes(part.from, range.from) > 0 && compareEnds(part.from, range.to) < 0) return part.from;
    for (const within of clipped(part, range)) {
      probes += fraction * part.segment.sizeOf(within).rows;
      bytes += fraction * within.bytes;
    }
  }
  return undefined;
}

/** Whether each row of `part` is a put that nothing hides. */
function hasOnlyVisibleRows(part: SegmentPart, all: readonly SegmentPart[], at: Timestamp): boolean {
  const { segment, commit, lowestStamp, highestStamp } = part;
  if (segment.summary.obsoleteRows > 0 || newestOf(part) > at || hasCeiling(part)) return false;
  if (commit !== undefined && affects(commit.discards, lowestStamp, highestStamp)) return false;
  return !all.some((other) => other !== part && newestOf(other) >= oldestOf(part) && overlaps(other, part));
}

/** The versions that one transaction has written have the same timestamp, so the value is compared too. */
function isVisible(view: TabletView, part: SegmentPart, block: Block, row: number, value: Uint8Array): boolean {
  if ((block.flags(row) & KIND_MASK) !== RowKind.put) return false;
  const suffix = block.bytes.subarray(block.offset(block.count + row), block.offset(block.count + row + 1));
  const version = view.get(new ByteWriter().raw(block.prefix).raw(suffix).finish(), view.horizon);
  const stamp = part.commit?.at ?? part.firstSequence + block.stamp(row);
  return version?.value !== undefined && version.timestamp === stamp && equalBytes(version.value, value);
}

/** Reads a page of such a scan, whether or not the program ran. */
export function sampledPage(page: readonly Row[], fraction: number, random: Prng): SampledPage {
  const [first] = page;
  if (first?.[0].length === 0) {
    const counts = new ByteReader(first[1]);
    return { count: counts.u53(), bytes: counts.u53(), rows: page.slice(1) };
  }
  const bytes = page.reduce((sum, [key, value]) => sum + key.length + value.length, 0);
  // A value is a view that would keep its whole page alive.
  const rows = page
    .filter(() => random.unit() < fraction)
    .map(([, value]): Row => [EMPTY_BYTES, new Uint8Array(value)]);
  return { count: page.length, bytes, rows };
}
