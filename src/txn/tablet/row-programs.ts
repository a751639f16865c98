/**
 * Row programs: pushdown for large scans. Rows are filtered, projected or aggregated in a reader thread of the tablet's
 * leader. `sql/` interprets a program; here it is opaque bytes.
 * Owns    one request for `compute`: its round trip to the thread, and how much it reads.
 * Leaves  the proof of leadership, intents and the timestamp cache to `tablet-leader.ts`, which has settled the range
 *         before.
 * Source  sending the query to the data: Bacon et al. 2017, "Spanner: Becoming a SQL System", section 3;
 *         design/sql.md#scans.
 *
 * row-program/optional. Programs are only an optimization. On any failure the response is `done`, and the gateway falls
 *     back to a plain scan. So an error of the query is raised there, for the right row.
 * row-program/bounded. One request reads a bounded number of rows, and its response is bounded too.
 */
import { ByteReader, ByteWriter, concatBytes } from "../../base/bytes.ts";
import { isCoreError } from "../../base/errors.ts";
import { freeIfLarge, markExclusive } from "../../base/exclusive-memory.ts";
import { ROW_UNITS, type SliceMeter } from "../../base/slices.ts";
import { type ExportedRange, type ExportRequest, openExportedRange } from "../../keyspace/exported-range.ts";
import { compareEnds, type KeyRange } from "../../keyspace/key-range.ts";
import type { RowBatch } from "../../keyspace/runs/row-batch.ts";
import type { Kernels } from "../../ports/kernels.ts";
import type { ReaderJob } from "../../storage/engine/reader-lane.ts";
import type { ReaderPool } from "../../storage/engine/reader-pool.ts";
import type { ReaderWork, ReaderWorks } from "../../storage/engine/reader-work.ts";
import type { ComputeRequest, TabletResponse } from "../tablet-protocol.ts";
import { tabletResponse } from "../tablet-wire.ts";
import type { Row } from "../transaction-service.ts";

/** One run of a program. Its functions may throw anything (row-program/optional). */
export interface ProgramRun {
  /** Processes rows from `from` to before `to`, at least one, and returns the next row. Rows arrive in key order. */
  add(batch: RowBatch, from: number, to: number): number;
  /** The response has about its maximum size (row-program/bounded). */
  readonly isFull: boolean;
  finish(): readonly Row[];
}

/** `limit`: the size of a response, in rows. */
export type OpenProgram = (program: Uint8Array, kernels: Kernels, limit: number) => ProgramRun;

/** row-program/bounded: the work of a request, in rows read from the engine per row that it may return. */
const READ_AMPLIFICATION_MAX = 32;
/** The units of a `SliceMeter`. Rows that are read in their block cost much less than others. */
const COPIED_UNITS = { row: ROW_UNITS, byte: 1 };
const IN_PLACE_UNITS = { row: ROW_UNITS / 32, byte: 1 / 8 };
const EXPORT_ATTEMPTS = 3;
const WORK = "row-program";
export const NOT_COMPUTED: TabletResponse = { type: "done" };

/** The node's side. `exportRange` returns undefined if the tablet cannot serve the range any more. */
export async function computeInThread(
  readers: ReaderPool,
  { range, at, limit, program }: ComputeRequest,
  exportRange: (request: ExportRequest) => ExportedRange | undefined,
  isNeeded: () => boolean,
): Promise<TabletResponse> {
  let exported: ExportedRange | undefined;
  const prepare = async (): Promise<ReaderJob | undefined> => {
    exported = exportRange({ range, at, unflushedKeysMax: limit });
    if (exported === undefined) return undefined;
    const head = new ByteWriter(program.length + 16).varint(limit).raw(program).finish();
    return { work: WORK, input: [head, exported.bytes], opened: () => undefined };
  };
  try {
    let outcome = await readers.read(prepare, isNeeded);
    // A compaction invalidates an export, but not the range.
    for (let attempt = 1; attempt < EXPORT_ATTEMPTS && exported?.isStillValid() === false; attempt++)
      outcome = await readers.read(prepare, isNeeded);
    if (outcome.type !== "done" || exported?.isStillValid() !== true) return NOT_COMPUTED;
    const response = tabletResponse.decode(concatBytes(outcome.response));
    for (const part of outcome.response) freeIfLarge(part);
    return continuedAfter(response, exported.range, range);
  } catch (error) {
    if (!isCoreError(error)) throw error;
    return NOT_COMPUTED; // row-program/optional
  }
}

/** The response for `requested`, given that for its beginning `covered`. */
export const continuedAfter = (response: TabletResponse, covered: KeyRange, requested: KeyRange): TabletResponse =>
  response.type === "computed" && compareEnds(covered.to, requested.to) < 0
    ? { ...response, more: response.more ?? covered.to }
    : response;

/** The thread's side. */
export function rowProgramWorks(open: OpenProgram): ReaderWorks {
  const work: ReaderWork = function* ([head = new Uint8Array(0), range = new Uint8Array(0)], context) {
    const { kernels, meter } = context;
    const input = new ByteReader(head);
    const limit = input.varint();
    const batches = openExportedRange(new ByteReader(range), context.rows, kernels).batches();
    const response = yield* computeRows(() => open(input.raw(input.remaining), kernels, limit), batches, limit, meter);
    const encoded = tabletResponse.encode(response);
    markExclusive(encoded); // it is freed once it is copied
    yield encoded;
  };
  return { [WORK]: work };
}

/** row-program/optional, row-program/bounded. `limit` applies to the rows of the response. */
export function* computeRows(
  open: () => ProgramRun,
  batches: Iterable<RowBatch>,
  limit: number,
  meter: SliceMeter,
  amplificationMax: number = READ_AMPLIFICATION_MAX,
): Generator<undefined, TabletResponse, void> {
  try {
    const run = open();
    let unitsLeft = amplificationMax * limit * ROW_UNITS;
    for (const batch of batches) {
      const { count, valueStarts, valueEnds } = batch;
      const { row: rowUnits, byte: byteUnits } = batch.isInPlace ? IN_PLACE_UNITS : COPIED_UNITS;
      const before = unitsLeft;
      for (let from = 0; from < count;) {
        if (run.isFull || unitsLeft <= 0) return { type: "computed", rows: run.finish(), more: batch.key(from) };
        const next = run.add(batch, from, Math.min(count, from + Math.ceil(unitsLeft / rowUnits)));
        unitsLeft -= (next - from) * rowUnits + ((valueEnds[next - 1] ?? 0) - (valueStarts[from] ?? 0)) * byteUnits;
        from = next;
      }
      unitsLeft -= (batch.examined - count) * rowUnits;
      if (unitsLeft <= 0 && count === 0) return { type: "computed", rows: run.finish(), more: batch.resumeKey() };
      if (meter.spend(before - unitsLeft)) yield;
    }
    return { type: "computed", rows: run.finish(), more: undefined };
  } catch {
    return NOT_COMPUTED;
  }
}
