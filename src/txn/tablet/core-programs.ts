/**
 * The row programs that run on the core thread, because they cost less than passing their rows through a reader thread:
 * those of ANALYZE and of DDL. They need no SQL. The invariants of `row-programs.ts` apply.
 * Source  sending the query to the data: Bacon et al. 2017, "Spanner: Becoming a SQL System", section 3.
 */
import { equalBytes } from "../../base/bytes.ts";
import { isCoreError } from "../../base/errors.ts";
import { runToEnd, unlimited } from "../../base/slices.ts";
import type { ExportedRange, ExportRequest } from "../../keyspace/exported-range.ts";
import { scanBatches } from "../../keyspace/runs/row-batch.ts";
import type { ComputeRequest, TabletResponse } from "../tablet-protocol.ts";
import { PACKING_PROGRAM, PackingRun } from "./packing-program.ts";
import { computeRows, continuedAfter, NOT_COMPUTED, type ProgramRun } from "./row-programs.ts";
import { openSampleProgram, sampleSegments, samplingOf } from "./sample-program.ts";

/** row-program/bounded: the segments of one layer that a request of each program considers. */
const PACKED_PARTS_MAX = 8;
const SAMPLED_PARTS_MAX = 64;
/** The same for its scan, in units of the response's limit. Other work waits meanwhile. */
const READ_AMPLIFICATION_MAX = 4;

export const isCoreProgram = (program: Uint8Array): boolean =>
  equalBytes(program, PACKING_PROGRAM) || samplingOf(program) !== undefined;

/** `program` satisfies `isCoreProgram`. `limit`: the size of a response, in rows. */
export function openCoreProgram(program: Uint8Array, limit: number): ProgramRun {
  const sampling = samplingOf(program);
  return sampling === undefined ? new PackingRun(limit) : openSampleProgram(sampling, limit);
}

/** As `computeInThread`. */
export function computeOnCore(
  { range, at, limit, program }: ComputeRequest,
  exportRange: (request: ExportRequest) => ExportedRange | undefined,
): TabletResponse {
  const sampling = samplingOf(program);
  const partsMax = sampling === undefined ? PACKED_PARTS_MAX : SAMPLED_PARTS_MAX;
  try {
    const exported = exportRange({ range, at, unflushedKeysMax: limit, inPlace: { partsMax } });
    if (exported === undefined) return NOT_COMPUTED;
    const { manifest, range: covered } = exported;
    const sampled = sampling && sampleSegments(sampling, manifest, covered, at);
    if (sampled !== undefined) return continuedAfter({ type: "computed", ...sampled }, covered, range);
    const batches = scanBatches([], manifest, covered, at);
    const steps = computeRows(() => openCoreProgram(program, limit), batches, limit, unlimited, READ_AMPLIFICATION_MAX);
    return continuedAfter(runToEnd(steps), covered, range);
  } catch (error) {
    if (!isCoreError(error)) throw error;
    return NOT_COMPUTED; // row-program/optional
  }
}
