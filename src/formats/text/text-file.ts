/**
 * Opens a text file by its first bytes, which decide its encoding and its layout.
 *
 * job-input/same-head. Each split of a file decides from the same bytes, however the pages are cut. If the file cannot
 *     be read from its middle, the first split reads all of it, and the others nothing.
 */
import { concatBytes, utf8 } from "../../base/bytes.ts";
import { decoderOf, type Encoding, encodingOf } from "./encoding.ts";
import { UnclearError } from "./file-options.ts";
import { type Range, type RecordReader, WHOLE_FILE } from "./record-reader.ts";

/** The first bytes of a file. UTF-16 is converted to UTF-8, because readers need newlines that are one byte. */
export interface FileHead {
  readonly bytes: Uint8Array;
  readonly isWhole: boolean;
  /** Of `bytes`. */
  readonly encoding: Encoding;
  readonly wasUtf16: boolean;
}

export interface TextFileOptions {
  readonly encoding?: Encoding | undefined;
  readonly headBytes: number;
  /** The first `headBytes` of the file, if the range does not start at 0. */
  readonly head?: Uint8Array | undefined;
}

/** For a split that has no records. */
export const emptyReader = ({ start }: Range): RecordReader => ({
  from: start,
  offset: start,
  push: () => false,
  end: () => undefined,
});

export class TextFile implements RecordReader {
  readonly from: number = 0;
  readonly #range: Range;
  readonly #options: TextFileOptions;
  readonly #open: (head: FileHead, range: Range) => RecordReader;
  #reader: RecordReader | undefined;
  /** The bytes until the head is complete. */
  #parts: Uint8Array[] = [];
  #partBytes = 0;
  #utf16: ReturnType<typeof decoderOf> | undefined;

  /** The reader of `open` may start anywhere within the head. */
  constructor(range: Range, options: TextFileOptions, open: (head: FileHead, range: Range) => RecordReader) {
    this.#range = range;
    this.#options = options;
    this.#open = open;
    if (range.start === 0) return;
    const head = this.#headOf(options.head ?? new Uint8Array(0));
    this.#reader = head.wasUtf16 ? emptyReader(range) : open(head, range);
    this.#utf16 = undefined;
    this.from = this.#reader.from;
  }

  get offset(): number {
    return this.#reader?.offset ?? 0;
  }

  push(bytes: Uint8Array): boolean {
    if (this.#reader !== undefined) return this.#reader.push(this.#converted(bytes));
    this.#partBytes += bytes.length;
    if (this.#partBytes >= this.#options.headBytes)
      return this.#begin(this.#parts.length === 0 ? bytes : concatBytes([...this.#parts, bytes]));
    if (bytes.length > 0) this.#parts.push(new Uint8Array(bytes));
    return true;
  }

  end(): void {
    if (this.#reader === undefined) this.#begin(concatBytes(this.#parts));
    if (this.#utf16 !== undefined) this.#converted(undefined);
    this.#reader?.end();
  }

  #begin(bytes: Uint8Array): boolean {
    const { headBytes } = this.#options;
    this.#parts = [];
    const head = this.#headOf(bytes.subarray(0, headBytes));
    const reader = this.#open(head, head.wasUtf16 ? WHOLE_FILE : this.#range);
    this.#reader = reader;
    const all = head.wasUtf16 ? concatBytes([head.bytes, this.#converted(bytes.subarray(headBytes))]) : bytes;
    return reader.push(all.subarray(reader.from));
  }

  #headOf(bytes: Uint8Array): FileHead {
    const encoding = encodingOf(bytes, this.#options.encoding);
    const wasUtf16 = encoding.startsWith("utf-16");
    if (wasUtf16) this.#utf16 = decoderOf(encoding);
    const isWhole = bytes.length < this.#options.headBytes;
    return { bytes: this.#converted(bytes), isWhole, encoding: wasUtf16 ? "utf-8" : encoding, wasUtf16 };
  }

  #converted(bytes: Uint8Array | undefined): Uint8Array {
    if (this.#utf16 === undefined && bytes !== undefined) return bytes;
    try {
      return utf8(this.#utf16?.(bytes) ?? "");
    } catch {
      throw new UnclearError(
        "the file has bytes that are not UTF-16, here or further on",
        (spell) => `Save the file again, or pass its encoding, as in ${spell("encoding", "utf-8")}`,
      );
    }
  }
}
