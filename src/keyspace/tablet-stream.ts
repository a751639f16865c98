/**
 * A tablet as a stream of bytes: for replicas that lag behind, for digests, and for a merge. The stream may be cut into
 * chunks anywhere.
 *
 *     "ALTTAB01"  u32 length, range · horizon  rows …  u8 0  u53 rows  u32 crc        crc over everything before it
 *     row:  u8 kind, u32 length, body
 *     body of a version: bytes key, u53 timestamp, flag · value; of another row: bytes name, the row
 *     body of a row of a run: bytes key, u53 sequence number, u8 kind, u8 tag, value
 *
 * Versions come first, in key order, and for each key the newest first. Then come intents, records and rejections, by
 * name, and then each provisional run, followed by its rows. Versions that only reads below the horizon could see are
 * omitted, and so are discarded rows. So equal states give equal bytes, whatever is in memory, on disk or not yet
 * collected.
 */
import {
  ByteReader,
  BytesError,
  ByteWriter,
  compareBytes,
  concatBytes,
  EMPTY_BYTES,
  varintSize,
} from "../base/bytes.ts";
import { ChunkReader } from "../base/chunk-reader.ts";
import { AlthingError } from "../base/errors.ts";
import { TIMESTAMP_BYTES, type Timestamp, timestamp } from "../base/timestamp.ts";
import type { Kernels } from "../ports/kernels.ts";
import { containsKey, decodeRange, encodeRange, type KeyRange } from "./key-range.ts";
import { RowKind, TAG_MAX } from "./runs/block.ts";
import { decodeRun, encodeRun } from "./runs/manifest.ts";
import type { CursorRow, ProvisionalRun, RunReader } from "./runs/provisional-run.ts";
import { STORED_KEY_BYTES_MAX, STORED_NAME_BYTES_MAX } from "./stored-keys.ts";
import { checkFlag, storedFlag } from "./stored-version.ts";
import type { RowSpace } from "./tablet-state.ts";
import type { TabletView, VersionRow } from "./tablet-view.ts";
import { ROW_SPACES as spaces, type RowView } from "./transaction-rows.ts";

const MAGIC = 0x3130_4241_5454_4c41n; // "ALTTAB01", little-endian
const CHUNK_BYTES = 256 * 1024;
/** The size limit of a value also bounds a version. A greater length indicates corruption. */
const BODY_BYTES_MAX = 256 * 1024 * 1024;
const END = 0;
const VERSION = 1;
const rowKinds: readonly RowKind[] = Object.values(RowKind);
const RUN = 5;
const RUN_ROW = 6;
/** Keys of a run without rows that are skipped between two yields. */
const SKIPPED_KEYS_MAX = 1_024;

/** The replicated state of a tablet. */
type StateRows = Pick<TabletView, "range" | "horizon" | "versions"> & Pick<RowView, "rows"> & RunReader;

export type StateView = StateRows & Pick<TabletView, "versionMerge">;

export interface RunRow {
  readonly key: Uint8Array;
  readonly sequence: number;
  readonly kind: RowKind;
  readonly tag: number;
  readonly bytes: Uint8Array;
}

export type StateRow =
  | ({ readonly type: "version" } & VersionRow)
  | { readonly type: RowSpace; readonly key: Uint8Array; readonly bytes: Uint8Array }
  /** `bytes` are the encoded run, and `key` is empty. */
  | { readonly type: "run"; readonly key: Uint8Array; readonly bytes: Uint8Array; readonly run: ProvisionalRun }
  | ({ readonly type: "run-row" } & RunRow);

/**
 * The rows of a view in the order of the stream. With `range`: only the versions and intents in it. An undefined
 * element means that much garbage was skipped, and that the caller should yield to the event loop.
 */
export function* stateRows(view: StateRows, range?: KeyRange): Generator<StateRow | undefined, void, undefined> {
  for (const row of view.versions(range ?? view.range))
    yield row && { type: "version", key: row.key, timestamp: row.timestamp, stored: row.stored };
  yield* transactionRows(view, range);
}

/** The rows of `stateRows` after the versions. */
export function* transactionRows(view: StateRows, range?: KeyRange): Generator<StateRow | undefined, void, undefined> {
  for (const space of spaces) {
    if (range !== undefined && space !== "intent") continue;
    for (const [key, bytes] of view.rows(space, space === "intent" ? (range ?? view.range) : undefined))
      yield { type: space, key, bytes };
  }
  if (range === undefined) for (const run of view.runs) yield* runRows(view, run);
}

function* runRows(view: StateRows, run: ProvisionalRun): Generator<StateRow | undefined, void, undefined> {
  const out = new ByteWriter();
  encodeRun(out, run);
  yield { type: "run", key: EMPTY_BYTES, bytes: out.finish(), run };
  let skipped = 0;
  for (const cursor = view.runCursor(run.owner, view.range); cursor.isValid; cursor.next()) {
    if (cursor.count === 0 && ++skipped % SKIPPED_KEYS_MAX === 0) yield undefined;
    const key = cursor.key();
    for (let i = 0; i < cursor.count; i++) {
      const { kind, tag, stamp, bytes, start, end } = cursor.rows[i] as CursorRow; // below `count`
      yield { type: "run-row", key, sequence: stamp, kind, tag, bytes: bytes.subarray(start, end) };
    }
  }
}

/** Size overhead per row, because processing even the shortest row takes some microseconds. */
const ROW_BYTES = 64;

/** The size of all rows, `ROW_BYTES` each in addition to their content. Stops once it is above `bytesMax`. */
export function contentBytesOf(view: StateRows, bytesMax: number): number {
  let bytes = 0;
  for (const row of stateRows(view)) {
    if (row === undefined) continue;
    bytes += ROW_BYTES + row.key.length + (row.type === "version" ? row.stored.length : row.bytes.length);
    if (bytes > bytesMax) break;
  }
  return bytes;
}

export function encodeRow(out: ByteWriter, row: StateRow): void {
  out.u8(kindOf(row));
  const at = out.length;
  out.u32(0).bytes(row.key);
  if (row.type === "version") out.u53(row.timestamp).raw(row.stored);
  else if (row.type === "run-row") out.u53(row.sequence).u8(row.kind).u8(row.tag).raw(row.bytes);
  else out.raw(row.bytes);
  out.patchU32(at, out.length - at - 4);
}

/** As `encodeRow`, for a version whose key is the first `keyLength` bytes of `key`. */
export function encodeVersion(out: ByteWriter, key: Uint8Array, keyLength: number, row: CursorRow): void {
  const { kind, stamp, bytes, start } = row;
  const end = kind === RowKind.put ? row.end : start;
  out.u8(VERSION).u32(varintSize(keyLength) + keyLength + TIMESTAMP_BYTES + 1 + end - start);
  out.varint(keyLength).part(key, 0, keyLength).u53(stamp).u8(storedFlag(kind)).part(bytes, start, end);
}

function kindOf({ type }: StateRow): number {
  if (type === "version") return VERSION;
  return type === "run" ? RUN : type === "run-row" ? RUN_ROW : VERSION + 1 + spaces.indexOf(type);
}

type Crc32 = Pick<Kernels, "crc32">;

/** The stream in chunks of at most 256 KiB. */
export async function* encodeTablet(
  view: StateRows,
  kernels: Crc32,
  pause: () => Promise<void>,
): AsyncGenerator<Uint8Array> {
  for (const chunk of chunksOf(view, kernels)) {
    if (chunk === undefined) await pause();
    else yield chunk;
  }
}

/** The stream as one array, built in one step. For tablets that are known to be small. */
export function packTablet(view: StateRows, kernels: Crc32): Uint8Array {
  return concatBytes([...chunksOf(view, kernels)].filter((chunk) => chunk !== undefined));
}

function* chunksOf(view: StateRows, kernels: Crc32): Generator<Uint8Array | undefined, void, undefined> {
  const head = new ByteWriter(64);
  encodeRange(head, view.range);
  head.u53(view.horizon);
  const headBytes = head.finish();
  let crc = 0;
  let rows = 0;
  let out = new ByteWriter(CHUNK_BYTES + 4_096).u64(MAGIC).u32(headBytes.length).raw(headBytes);
  const cut = function* (): Generator<Uint8Array> {
    const bytes = out.finish();
    crc = kernels.crc32(bytes, crc);
    for (let at = 0; at < bytes.length; at += CHUNK_BYTES) yield bytes.subarray(at, at + CHUNK_BYTES);
    out = new ByteWriter(CHUNK_BYTES + 4_096);
  };
  for (const row of stateRows(view)) {
    if (row === undefined) {
      yield undefined;
      continue;
    }
    encodeRow(out, row);
    rows++;
    if (out.length >= CHUNK_BYTES) yield* cut();
  }
  out.u8(END).u53(rows);
  yield* cut();
  yield out.u32(crc).finish();
}

type PackedRow = Exclude<StateRow, { readonly type: "run" | "run-row" }>;

export interface TabletContent {
  readonly range: KeyRange;
  readonly horizon: Timestamp;
  readonly rows: readonly PackedRow[];
}

/** Decodes the output of `packTablet`, as views of it. Undefined: the input is corrupt, or has a provisional run. */
export function unpackTablet(bytes: Uint8Array, kernels: Crc32): TabletContent | undefined {
  try {
    const input = new ByteReader(bytes);
    if (input.u64() !== MAGIC) return undefined;
    const { range, horizon } = decodeHeader(input.raw(input.u32()));
    const rows: PackedRow[] = [];
    for (let kind = input.u8(); kind !== END; kind = input.u8()) {
      const row = decodeRow(kind, input.raw(input.u32()));
      checkRow(row, rows.at(-1), range);
      if (row.type === "run" || row.type === "run-row") return undefined;
      rows.push(row);
    }
    if (input.u53() !== rows.length) return undefined;
    const crc = kernels.crc32(bytes.subarray(0, input.offset));
    if (input.u32() !== crc) return undefined;
    input.end();
    return { range, horizon, rows };
  } catch (error) {
    if (error instanceof BytesError) return undefined;
    throw error;
  }
}

/** Receives the content of a stream, in its order. */
export interface TabletSink {
  begin(range: KeyRange, horizon: Timestamp): Promise<void>;
  /** If it returns a promise, the next row waits for it. */
  row(row: StateRow): Promise<void> | undefined;
}

/** Passes the content of a stream to `sink`. Fails with DATA_CORRUPT if it is corrupt, truncated or out of order. */
export async function decodeTablet(
  chunks: AsyncIterable<Uint8Array>,
  sink: TabletSink,
  kernels: Kernels,
): Promise<void> {
  const input = new ChunkReader(chunks, kernels);
  try {
    if (new ByteReader(await input.read(8)).u64() !== MAGIC) throw new BytesError("not the stream of a tablet");
    const { range, horizon } = decodeHeader(await input.read(await readLength(input)));
    await sink.begin(range, horizon);
    let rows = 0;
    let before: StateRow | undefined;
    for (;;) {
      const kind = new ByteReader(input.tryRead(1) ?? (await input.read(1))).u8();
      if (kind === END) break;
      const length = await readLength(input);
      const row = decodeRow(kind, input.tryRead(length) ?? (await input.read(length)));
      checkRow(row, before, range);
      before = row;
      rows++;
      const wait = sink.row(row);
      if (wait !== undefined) await wait;
    }
    if (new ByteReader(await input.read(8)).u53() !== rows) throw new BytesError("rows are missing");
    const crc = input.crc;
    if (new ByteReader(await input.read(4)).u32() !== crc) throw new BytesError("the checksum does not match");
  } catch (cause) {
    if (!(cause instanceof BytesError)) throw cause;
    throw new AlthingError("DATA_CORRUPT", "Cannot install a snapshot of a tablet: its stream is damaged", { cause });
  } finally {
    await input.close();
  }
}

async function readLength(input: ChunkReader): Promise<number> {
  const length = new ByteReader(input.tryRead(4) ?? (await input.read(4))).u32();
  if (length > BODY_BYTES_MAX) throw new BytesError("a row is too long");
  return length;
}

function decodeHeader(bytes: Uint8Array): Omit<TabletContent, "rows"> {
  const input = new ByteReader(bytes);
  const header = { range: decodeRange(input), horizon: timestamp(input.u53()) };
  input.end();
  return header;
}

function decodeRow(kind: number, bytes: Uint8Array): StateRow {
  const input = new ByteReader(bytes);
  const key = input.bytes();
  if (kind === VERSION) {
    if (key.length > STORED_KEY_BYTES_MAX) throw new BytesError("a key is too long");
    const at = input.u53();
    const stored = input.raw(input.remaining);
    checkFlag(stored);
    return { type: "version", key, timestamp: timestamp(at), stored };
  }
  if (kind === RUN) {
    const encoded = input.raw(input.remaining);
    return { type: "run", key, bytes: encoded, run: decodeRun(new ByteReader(encoded)) };
  }
  if (kind === RUN_ROW) return decodeRunRow(key, input);
  const type = spaces[kind - VERSION - 1];
  if (type === undefined) throw new BytesError("an unknown kind of row");
  if (key.length > STORED_NAME_BYTES_MAX) throw new BytesError("a name is too long");
  return { type, key, bytes: input.raw(input.remaining) };
}

function decodeRunRow(key: Uint8Array, input: ByteReader): StateRow {
  const [sequence, number, tag] = [input.u53(), input.u8(), input.u8()];
  const kind = rowKinds[number];
  if (kind === undefined || tag > TAG_MAX || key.length > STORED_KEY_BYTES_MAX) throw new BytesError("not a run's row");
  return { type: "run-row", key, sequence, kind, tag, bytes: input.raw(input.remaining) };
}

function checkRow(row: StateRow, before: StateRow | undefined, range: KeyRange): void {
  if (before !== undefined && !isBefore(before, row)) throw new BytesError("rows out of order");
  if (row.type === "run-row" && (before === undefined || kindOf(before) < RUN))
    throw new BytesError("a row without a run");
  if ((row.type === "version" || row.type === "intent" || row.type === "run-row") && !containsKey(range, row.key))
    throw new BytesError("a key of another tablet");
}

function isBefore(a: StateRow, b: StateRow): boolean {
  if (b.type === "run") return true;
  if (a.type !== b.type) return kindOf(a) < kindOf(b);
  const order = compareBytes(a.key, b.key);
  return order < 0 || (order === 0 && stampOf(a) > stampOf(b));
}

const stampOf = (row: StateRow): number =>
  row.type === "version" ? row.timestamp : row.type === "run-row" ? row.sequence : 0;
