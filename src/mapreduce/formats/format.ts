/**
 * The contract of a record format: it parses the bytes of a file into records. Large files are read by several tasks,
 * each from its own offset.
 *
 * job-input/each-record-once. However a file is split, each record is delivered exactly once.
 */
import type { Column } from "../../formats/columns.ts";
import { FormatError } from "../../formats/format-error.ts";
import type { FileSource } from "../../formats/parquet/parquet.ts";
import type { Range, RecordReader, RecordSink } from "../../formats/text/record-reader.ts";

export interface Format<R> {
  /** False: one task reads the whole file. */
  readonly canSplit: boolean;
  /** The number of bytes from the start of the file that every split needs, as `head`. */
  readonly headBytes: number;
  /** True if a part of a file, from the start of any line, can be read as a file of its own. */
  readonly isHeadOptional?: boolean;
  /** True if the first row of each file names the columns. */
  readonly hasHeader?: boolean;
  /** True if a record is bytes, which cannot be joined. */
  readonly hasByteRecords?: boolean;
  /** True if one object, other than a `Slice`, stands for all records. An async map cannot read such a format. */
  readonly reusesRecord?: boolean;
  open(range: Range, sink: RecordSink<R>, options: ReadOptions): RecordReader;
  /** Set if the format needs random access. It then replaces `open`. */
  readonly columnar?: Columnar<R>;
  /** Set if a reader cannot find the first record of its split. It aligns the `offsets` offsets to records. */
  readonly startsOf?: (offsets: readonly number[], recordBytesMax: number, path: string) => StartFinder;
}

/** Whether records are objects whose keys come from the file. The files of one input must agree on them. */
export const hasSchema = ({ columnar, hasHeader, hasByteRecords }: Format<unknown>): boolean =>
  columnar !== undefined || (hasHeader === true && hasByteRecords !== true);

export interface Columnar<R> {
  /** The columns that `scan` reads. Undefined: it skips the file. */
  columnsOf(source: FileSource): Promise<readonly Column[] | undefined>;
  /** Yields after each batch of records, with the number of the split's bytes that it has covered. */
  scan(source: FileSource, range: Range, sink: RecordSink<R>, position: ScanPosition): AsyncIterable<number>;
}

export interface ScanPosition {
  /** The number of the row that the sink is receiving, from 0. */
  row: number;
}

/** A file in memory. */
export const sourceOfBytes = (path: string, bytes: Uint8Array): FileSource => ({
  path,
  size: bytes.length,
  read: (from, to) => Promise.resolve(bytes.subarray(from, to)),
});

/** Gets the bytes of a file from its beginning. */
export interface StartFinder {
  /** Returns false once all starts are found. */
  push(bytes: Uint8Array): boolean;
  /** The file has ended, or `push` has returned false. */
  end(): void;
  /** For each offset, the first record that starts at or after it. Offsets after the last record are omitted. */
  readonly found: readonly number[];
}

export interface ReadOptions {
  readonly path: string;
  readonly recordBytesMax: number;
  /** The first bytes of the file, if the format wants them and the split is not the first. */
  readonly head: Uint8Array;
  readonly projection?: Projection | undefined;
}

/** Lets a format omit the properties of its records that the map does not read. It must still check their values. */
export interface Projection {
  readonly names: ReadonlySet<string>;
  /** The format sets it. For messages, it returns the whole record, if the sink is receiving only a part. */
  whole?: () => unknown;
}

/** A table's rows are always terminated, so they are limited only by V8's maximum string length. */
export const TABLE_RECORD_BYTES_MAX: number = 500 * 1024 * 1024;

/** Whether the file is named like one that `csvOutput()` has written. */
export const isCsvOutput = (path: string): boolean => /(?:^|[/\\])part-\d{5}\.csv(?:\.\w+)?$/.test(path);

/** The option `header`. Its default would drop the first row of a file that `csvOutput()` has written. */
export function hasHeaderRow(path: string, { header }: { readonly header?: boolean }): boolean {
  if (header !== undefined || !isCsvOutput(path)) return header ?? true;
  throw new FormatError(
    `Cannot read ${path}: it is named like a file of \`csvOutput()\`, which has no header; ` +
      "pass `{ header: false }`, or `{ header: true }` if its first row does name the columns",
  );
}
