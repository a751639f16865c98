/**
 * Row programs: pushdown for large scans. Rows are filtered, projected or aggregated in a reader thread of the tablet's
 * leader. `sql/` interprets a program; here it is opaque bytes.
 * Owns    one request for `compute`: its round trip to the thread, and how much it reads.
 * Leaves  the proof of leadership, intents and the timestamp cache to `tablet-leader.ts`, which has settled the range
 *         before.
 * Source  sending the query to the data: Bacon et al. 2017, "Spanner: Becoming a SQL System", section 3; ADR 31.
 *
 * row-program/optional. Programs are only an optimization. On any failure the response is `done`, and the gateway falls
 *     back to a plain scan. So an error of the query is raised there, for the right row.
 * row-program/bounded. One request reads a bounded number of rows, and its response is bounded too.
 */
import { ByteReader, ByteWriter, concatBytes } from "../../base/bytes.ts";
import { isCoreError } from "../../base/errors.ts";
import { ROW_UNITS, type SliceMeter } from "../../base/slices.ts";
import { type ExportedRange, type ExportRequest, openExportedRange } from "../../keyspace/exported-range.ts";
import { compareEnds } from "../../keyspace/key-range.ts";
import type { Version } from "../../keyspace/tablet-state.ts";
import type { Kernels } from "../../ports/kernels.ts";
import type { ReaderJob, ReaderLane } from "../../storage/engine/reader-lane.ts";
import type { ReaderWork, ReaderWorks } from "../../storage/engine/reader-work.ts";
import type { ComputeRequest, TabletResponse } from "../tablet-protocol.ts";
import { decodeResponse, encodeResponse } from "../tablet-wire.ts";
import type { Row } from "../transaction-service.ts";
import { valueOf } from "./stored-value.ts";

/** One run of a program. Its functions may throw anything (row-program/optional). */
export interface ProgramRun {
  /** Processes the next row, in key order. */
  add(key: Uint8Array, value: Uint8Array): void;
  /** How many rows `finish` would return now, and about how many bytes. */
  readonly rows: number;
  readonly bytes: number;
  finish(): readonly Row[];
}

export type OpenProgram = (program: Uint8Array, kernels: Kernels) => ProgramRun;

/** row-program/bounded: maximum rows that a request reads per row that it may return. Likewise for bytes. */
const READ_AMPLIFICATION_MAX = 32;
const RESPONSE_BYTES_MAX = 1024 * 1024;
const WORK = "row-program";
const NOT_COMPUTED: TabletResponse = { type: "done" };

/** The node's side. `exportRange` returns undefined if the tablet cannot serve the range any more. */
export async function computeInThread(
  readers: ReaderLane,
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
    const outcome = await readers.read(prepare, isNeeded);
    if (outcome.type !== "done" || exported?.isStillValid() !== true) return NOT_COMPUTED;
    const response = decodeResponse(concatBytes(outcome.response));
    const isTruncated = compareEnds(exported.range.to, range.to) < 0;
    return response.type === "computed" && isTruncated
      ? { ...response, more: response.more ?? exported.range.to }
      : response;
  } catch (error) {
    if (!isCoreError(error)) throw error;
    return NOT_COMPUTED; // row-program/optional
  }
}

/** The thread's side. */
export function rowProgramWorks(open: OpenProgram): ReaderWorks {
  const work: ReaderWork = function* ([head = new Uint8Array(0), range = new Uint8Array(0)], context) {
    const { kernels, meter } = context;
    const input = new ByteReader(head);
    const limit = input.varint();
    const rows = openExportedRange(new ByteReader(range), context.rows, kernels).rows();
    const response = yield* computeRows(() => open(input.raw(input.remaining), kernels), rows, limit, meter);
    yield encodeResponse(response);
  };
  return { [WORK]: work };
}

/** row-program/optional, row-program/bounded. `limit` applies to the rows of the response. */
export function* computeRows(
  open: () => ProgramRun,
  rows: Iterable<readonly [key: Uint8Array, version: Version]>,
  limit: number,
  meter: SliceMeter,
): Generator<undefined, TabletResponse, void> {
  try {
    const run = open();
    let rowsLeft = READ_AMPLIFICATION_MAX * limit;
    let bytesLeft = READ_AMPLIFICATION_MAX * RESPONSE_BYTES_MAX;
    for (const [key, { value }] of rows) {
      const isFull = run.rows >= limit || run.bytes > RESPONSE_BYTES_MAX;
      if (isFull || rowsLeft-- === 0 || bytesLeft < 0) return { type: "computed", rows: run.finish(), more: key };
      if (value !== undefined) run.add(key, valueOf(value));
      const bytes = value?.length ?? 0;
      bytesLeft -= bytes;
      if (meter.spend(ROW_UNITS + bytes)) yield;
    }
    return { type: "computed", rows: run.finish(), more: undefined };
  } catch {
    return NOT_COMPUTED;
  }
}
