/** Binary formats: whole files, or fixed-size records. */
import { concatBytes } from "../../base/bytes.ts";
import { AlthingError } from "../../base/errors.ts";
import type { RecordReader, RecordSink } from "../../formats/text/record-reader.ts";
import type { Input } from "../job.ts";
import { inputPaths } from "../paths.ts";
import { Slice } from "../slice.ts";
import type { Format } from "./format.ts";

export interface WholeFile {
  readonly path: string;
  readonly bytes: Uint8Array;
}

/** One record for each file, which must fit in memory. */
export function files(paths: string | readonly string[] = [], ...extra: never[]): Input<WholeFile> {
  return { format: wholeFiles, paths: inputPaths("files", paths, extra) };
}

const wholeFiles: Format<WholeFile> = {
  canSplit: false,
  headBytes: 0,
  open(_range, sink, { path, recordBytesMax }) {
    const parts: Uint8Array[] = [];
    let length = 0;
    return {
      from: 0,
      offset: 0,
      push(bytes) {
        length += bytes.length;
        if (length <= recordBytesMax) parts.push(bytes.slice());
        return length <= recordBytesMax;
      },
      end() {
        if (length <= recordBytesMax) sink.record({ path, bytes: concatBytes(parts) });
        else sink.bad(`the file is larger than ${recordBytesMax} bytes`, "");
      },
    };
  },
};

/** Records of `size` bytes. A record is valid only until `map` returns; copy it to retain it. */
export function fixed(size: number, paths: string | readonly string[] = [], ...extra: never[]): Input<Uint8Array> {
  return input(size, inputPaths("fixed", paths, extra), (bytes, from, to) => bytes.subarray(from, to));
}

/** Like `fixed`, but with slices: `record.part(0, 10)` costs a tenth of `subarray`. */
export function byteRecords(size: number, paths: string | readonly string[] = [], ...extra: never[]): Input<Slice> {
  const record = new Slice();
  return input(size, inputPaths("byteRecords", paths, extra), (bytes, from, to) => record.move(bytes, from, to));
}

type RecordAt<R> = (bytes: Uint8Array, from: number, to: number) => R;

function input<R>(size: number, paths: readonly string[], recordAt: RecordAt<R>): Input<R> {
  if (!Number.isInteger(size) || size < 1) {
    throw new AlthingError(
      "REQUEST_INVALID",
      `Cannot read records of ${size} bytes: it must be an integer of at least 1`,
    );
  }
  const format: Format<R> = {
    canSplit: true,
    hasByteRecords: true,
    headBytes: 0,
    // A record belongs to the split in which its first byte lies.
    open: ({ start, end }, sink) => new FixedReader(size, Math.ceil(start / size) * size, end, sink, recordAt),
  };
  return { format, paths };
}

class FixedReader<R> implements RecordReader {
  readonly from: number;
  offset: number;
  readonly #size: number;
  readonly #end: number;
  readonly #sink: RecordSink<R>;
  readonly #recordAt: RecordAt<R>;
  readonly #part: Uint8Array;
  #partBytes = 0;

  constructor(size: number, from: number, end: number, sink: RecordSink<R>, recordAt: RecordAt<R>) {
    this.from = from;
    this.offset = from;
    this.#size = size;
    this.#end = end;
    this.#sink = sink;
    this.#recordAt = recordAt;
    this.#part = new Uint8Array(size);
  }

  push(bytes: Uint8Array): boolean {
    const size = this.#size;
    let at = 0;
    while (this.offset < this.#end) {
      if (this.#partBytes === 0 && at + size <= bytes.length) {
        this.#sink.record(this.#recordAt(bytes, at, at + size));
        at += size;
      } else {
        const piece = bytes.subarray(at, at + size - this.#partBytes);
        this.#part.set(piece, this.#partBytes);
        this.#partBytes += piece.length;
        at += piece.length;
        if (this.#partBytes < size) return true;
        this.#partBytes = 0;
        this.#sink.record(this.#recordAt(this.#part, 0, size));
      }
      this.offset += size;
    }
    return false;
  }

  end(): void {
    if (this.#partBytes > 0) this.#sink.bad(`the file ends after ${this.#partBytes} of ${this.#size} bytes`, "");
    this.#partBytes = 0;
  }
}
