/** The interface for reading and writing Parquet. `columns.ts` describes the values. Errors are `FormatError`s. */
import type { Column } from "../columns.ts";
import type { Compression } from "../compression.ts";
import type { Operator } from "../conditions.ts";

/** A file with random access. */
export interface FileSource {
  /** For error messages. */
  readonly path: string;
  readonly size: number;
  /** Returns exactly the bytes `[from, to)`, in memory that is not reused. */
  read(from: number, to: number): Promise<Uint8Array>;
}

export interface ParquetOptions {
  readonly compression: Compression;
  /** The limit for the pages that are in memory at the same time, one or two for each column. Default: 512 MiB. */
  readonly memoryBytes?: number;
  /** Called before memory is allocated, and with a negative size when it is released. It may throw to cancel. */
  readonly onMemory?: (bytes: number) => void;
  /** Awaited after every few milliseconds of decoding. It may yield to the event loop, or throw to cancel. */
  readonly pause?: () => Promise<void>;
}

/** A comparison of a top-level column with a value of its type. It is never true for null or NaN. */
export interface Condition {
  readonly column: string;
  readonly operator: Operator;
  readonly value: string | number | bigint | boolean;
}

export interface RowGroup {
  /** The position of its first page in the file. */
  readonly offset: number;
  /** The number of rows before it. */
  readonly firstRow: number;
  readonly rowCount: number;
}

export interface RowBatch {
  readonly rowCount: number;
  /** The values of each requested column. */
  readonly columns: readonly ArrayLike<unknown>[];
}

export interface ParquetFile {
  readonly columns: readonly Column[];
  readonly rowGroups: readonly RowGroup[];
  /** False if the statistics prove that no row of the group meets all conditions. Strings compare as UTF-8 bytes. */
  mayMatch(rowGroup: number, conditions: readonly Condition[]): boolean;
  /** Reads only the named columns, page by page, in batches of a few thousand rows at most. */
  read(rowGroup: number, columns: readonly string[]): AsyncIterable<RowBatch>;
}

export const parquetCodecs = ["snappy", "zstd", "gzip", "none"] as const;

export interface ParquetWriterOptions {
  readonly columns: readonly Column[];
  readonly compression: Compression;
  /** Default: snappy. */
  readonly codec?: (typeof parquetCodecs)[number];
  /** A row group is encoded in one synchronous step when its values reach about this size. Default: 16 MiB. */
  readonly rowGroupBytes?: number;
  /** Receives the next bytes of the file, in memory that is not reused. */
  readonly write: (bytes: Uint8Array) => void;
}

export interface ParquetWriter {
  /** One value for each column. If one does not fit its type, the row is not added. */
  add(row: readonly unknown[]): void;
  /** Writes the last row group and the footer. */
  finish(): void;
}
