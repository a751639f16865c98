/** Computes the digest, the size and the middle key of a tablet, from a frozen view and in short steps. */
import { ByteWriter, compareBytes } from "../base/bytes.ts";
import { TIMESTAMP_ZERO } from "../base/timestamp.ts";
import type { Kernels } from "../ports/kernels.ts";
import type { KeyRange } from "./key-range.ts";
import { allParts, EMPTY_MANIFEST, type Manifest } from "./runs/manifest.ts";
import { versionBytes } from "./stored-version.ts";
import { encodeRow, encodeVersion, type StateView, transactionRows } from "./tablet-stream.ts";
import { TabletView } from "./tablet-view.ts";

/** Bytes and rows between two yields to the event loop. */
const BATCH_BYTES = 256 * 1024;
const BATCH_ROWS = 1_024;
const BATCH_PARTS = 64;
/** Segments of at most this size are read for a measurement, because their indexes name too few keys. */
const READ_BYTES_MAX = 1024 * 1024;
/** The middle is exact to about one part in 256. */
const SAMPLES_MAX = 512;

/** Equal digests of equal ranges mean equal states, unless two states collide in CRC-32. */
export interface TabletDigest {
  readonly crc: number;
  readonly rows: number;
  readonly bytes: number;
}

export interface Measure {
  /** Size of the keys and values of all versions, and of the segments. */
  readonly bytes: number;
  /** About half of the bytes belong to smaller keys. undefined: there is no key at which the tablet could be split. */
  readonly splitKey: Uint8Array | undefined;
}

type Pause = () => Promise<void>;

/** Each step yields the cost of what it has read, in bytes. Throws DATA_CORRUPT. */
export function* digestSteps(
  view: StateView,
  range: KeyRange | undefined,
  kernels: Pick<Kernels, "crc32">,
): Generator<number, TabletDigest> {
  let [crc, rows, bytes] = [0, 0, 0];
  const out = new ByteWriter(4_096);
  let inBatch = 0;
  const sum = (): void => {
    const batch = out.finish();
    crc = kernels.crc32(batch, crc);
    bytes += batch.length;
    out.clear();
    inBatch = 0;
  };
  const { merge, retention } = view.versionMerge(range ?? view.range);
  while (merge.next()) {
    for (let isLast = false; !isLast;) {
      const row = merge.nextRetained(retention);
      isLast = row === undefined;
      if (row !== undefined) {
        encodeVersion(out, merge.keyBytes, merge.keyLength, row);
        rows++;
      }
      // A key counts too, because it may have only garbage.
      if (++inBatch < 2 * BATCH_ROWS && out.length < BATCH_BYTES) continue;
      sum();
      yield BATCH_BYTES;
    }
  }
  for (const row of transactionRows(view, range)) {
    if (row !== undefined) {
      encodeRow(out, row);
      rows++;
    }
    if (row !== undefined && ++inBatch < BATCH_ROWS && out.length < BATCH_BYTES) continue;
    sum();
    yield BATCH_BYTES;
  }
  sum();
  return { crc, rows, bytes };
}

/** The number of bytes that belong to keys smaller than `key`. */
interface Sample {
  readonly key: Uint8Array;
  readonly below: number;
}

/** Reads the memtables, and of large segments only the indexes. Garbage counts until it is removed. */
export async function measureOf({ range, memtables, manifest: all }: TabletView, pause: Pause): Promise<Measure> {
  const isSmall = all.committed.bytes <= READ_BYTES_MAX;
  const view = new TabletView(range, TIMESTAMP_ZERO, memtables, {
    ...EMPTY_MANIFEST,
    ...(isSmall && { committed: all.committed }),
  });
  const manifest = isSmall ? { ...all, committed: EMPTY_MANIFEST.committed } : all;
  let samples: Sample[] = [];
  let [bytes, spacing, inBatch, pausedAt] = [0, 0, 0, 0];
  let key: Uint8Array | undefined;
  for (const row of view.versions(view.range)) {
    if (row === undefined) continue;
    if (row.key !== key) {
      const isNew = key !== undefined; // the first key has nothing below it
      key = row.key;
      if (isNew && bytes >= (samples.at(-1)?.below ?? 0) + spacing)
        samples.push({ key: row.key.slice(), below: bytes });
      if (samples.length >= SAMPLES_MAX) {
        samples = samples.filter((_, i) => i % 2 === 0);
        spacing = Math.max(1, Math.floor((2 * bytes) / SAMPLES_MAX));
      }
    }
    bytes += versionBytes(row.key, row.stored);
    if (++inBatch < BATCH_ROWS && bytes - pausedAt < BATCH_BYTES) continue;
    [inBatch, pausedAt] = [0, bytes];
    await pause();
  }
  const readBytes = bytes;
  const slices = await segmentSlices(manifest, pause);
  if (slices.length > 0) {
    const bounds = [{ key: view.range.from, below: 0 }, ...samples];
    for (const [i, { key: from, below }] of bounds.entries())
      slices.push({ from, bytes: (bounds[i + 1]?.below ?? readBytes) - below });
    [samples, bytes] = [[], 0];
    for (const slice of slices.sort((a, b) => compareBytes(a.from, b.from))) {
      const isNew = compareBytes(slice.from, samples.at(-1)?.key ?? view.range.from) > 0;
      if (isNew && bytes > 0) samples.push({ key: slice.from.slice(), below: bytes });
      bytes += slice.bytes;
    }
  }
  let splitKey: Uint8Array | undefined;
  let least = Number.POSITIVE_INFINITY;
  for (const sample of samples) {
    const distance = Math.abs(2 * sample.below - bytes);
    if (distance >= least) break;
    least = distance;
    splitKey = sample.key;
  }
  return { bytes, splitKey };
}

/** Divides the segments into about `SAMPLES_MAX` key ranges, or into one per part if there are more. */
async function segmentSlices(manifest: Manifest, pause: Pause): Promise<{ from: Uint8Array; bytes: number }[]> {
  const parts = allParts(manifest);
  const total = parts.reduce((sum, { bytes }) => sum + bytes, 0);
  const slices: { from: Uint8Array; bytes: number }[] = [];
  for (const [number, { segment, from, to, bytes }] of parts.entries()) {
    let [first, blocks] = [0, 1];
    const wanted = Math.ceil((SAMPLES_MAX * bytes) / total);
    // One slice needs no index, which may not be in memory.
    if (wanted > 1) {
      const last = segment.blockOf(to);
      first = segment.blockOf(from);
      blocks =
        (last === first || compareBytes(segment.separator(last), to) < 0 ? segment.endOfChain(last) : last) - first;
    }
    const count = Math.min(blocks, wanted);
    for (let i = 0; i < count; i++) {
      // A part may begin at the successor of a key, which can exceed the key size limit. A split must not use that.
      const start =
        i === 0
          ? from.slice(0, from.at(-1) === 0 ? -1 : undefined)
          : segment.separator(first + Math.floor((i * blocks) / count));
      slices.push({ from: start, bytes: Math.floor(bytes / count) });
    }
    if (number % BATCH_PARTS === BATCH_PARTS - 1) await pause();
  }
  return slices;
}
