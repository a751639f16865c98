/** When a statement uses typed batches and generated code. Results do not depend on these options. */
import { TYPED_ROWS_MAX } from "./typed-batch.ts";

export interface LoopOptions {
  /** Joins and aggregates use typed batches above a scan that is expected to read this many rows. */
  readonly scannedRowsMin: number;
  /** Closures evaluate this many rows of a loop before its code is generated. */
  readonly closureRows: number;
  /** At most `TYPED_ROWS_MAX`. */
  readonly batchRows: number;
}

/** By the values of the setting `althing.generated_loops`. */
export const loopOptions: Readonly<Record<"auto" | "on" | "off", LoopOptions>> = {
  auto: { scannedRowsMin: 1_000, closureRows: 256, batchRows: TYPED_ROWS_MAX },
  on: { scannedRowsMin: 0, closureRows: 0, batchRows: TYPED_ROWS_MAX },
  off: { scannedRowsMin: Number.POSITIVE_INFINITY, closureRows: Number.POSITIVE_INFINITY, batchRows: TYPED_ROWS_MAX },
};

export const loopOptionsOf = (setting: string): LoopOptions =>
  setting === "on" || setting === "off" ? loopOptions[setting] : loopOptions.auto;
