/** The contract of the text formats: the caller pushes the bytes of a file, and a sink receives its records. */

/** A byte range `[start, end)` of a file. The last split ends at infinity, since the file may have grown. */
export interface Range {
  readonly start: number;
  readonly end: number;
}

export const WHOLE_FILE: Range = { start: 0, end: Number.POSITIVE_INFINITY };

export interface RecordSink<R> {
  record(record: R): void;
  /** Reports bytes that are not a valid record. */
  bad(reason: string, raw: string): void;
}

export interface RecordReader {
  /** The offset at which reading must start. It may precede the split: a line starts where the previous one ends. */
  readonly from: number;
  /** Consumes the next bytes of the file, which may be overwritten afterwards. False: the reader needs no more. */
  push(bytes: Uint8Array): boolean;
  /** The file has ended, or `push` has returned false. Called once. */
  end(): void;
  /** The offset of the record that the sink is receiving. */
  readonly offset: number;
  /** Its first line, from 1, if the reader counts lines. */
  readonly lineNumber?: number | undefined;
}

/** The first 1,000 bytes of a bad record. One character per byte, because they may not be valid text. */
export const excerptOf = (bytes: Uint8Array): string => String.fromCharCode(...bytes.subarray(0, 1_000));

/** A longer line or file is a bad record. */
export const RECORD_BYTES_MAX: number = 64 * 1024 * 1024;

/** A reader that passes its bytes to another one, and makes its records from what that one delivers. */
export abstract class LayeredReader implements RecordReader {
  protected abstract readonly source: Omit<RecordReader, "offset">;
  abstract readonly offset: number;

  get from(): number {
    return this.source.from;
  }

  push(bytes: Uint8Array): boolean {
    return this.source.push(bytes);
  }

  end(): void {
    this.source.end();
  }
}
