/** The records of a JSON file as lines: a value on each line, or the elements of one array. */
import type { Encoding } from "./encoding.ts";
import { UnclearError } from "./file-options.ts";
import { JsonScanner, memberTable } from "./json-scanner.ts";
import { LineReader } from "./line-reader.ts";
import { LayeredReader, type Range, type RecordReader, type RecordSink, WHOLE_FILE } from "./record-reader.ts";
import { SCANNED_BYTES } from "./scanner.ts";
import { emptyReader, TextFile, type TextFileOptions } from "./text-file.ts";
import { stylesOf, type ValueStyle } from "./value-styles.ts";

export interface JsonFileOptions extends TextFileOptions {
  readonly recordBytesMax: number;
  /** Whether a file that begins with this text is one array. Default: if that is `[`. */
  readonly isArray?: (beginning: string) => boolean;
  readonly dateFormat?: string | undefined;
  readonly members?: MemberSink | undefined;
}

/** May get the lines that are valid objects instead of the sink, as the values of some members. */
export interface MemberSink {
  readonly names: readonly string[];
  /** The next call overwrites `values`. An absent member is undefined. `line` returns the text of the object. */
  record(values: readonly unknown[], line: () => string): void;
}

/** The sink also gets blank lines. Its methods throw UnclearError. */
export class JsonFile extends LayeredReader {
  protected readonly source: TextFile;
  /** These two are known before the first record. */
  isArray = false;
  /** Of the dates in the strings of the file. */
  style: ValueStyle | undefined;

  constructor(range: Range, sink: RecordSink<string>, options: JsonFileOptions) {
    super();
    this.source = new TextFile(range, options, (head, own) => {
      const { encoding } = head;
      const text = new TextDecoder().decode(head.bytes);
      const dates = (): readonly (readonly string[])[] => Array.from(text.matchAll(DATE), ([, date = ""]) => [date]);
      this.style = stylesOf(options, dates)(0);
      this.isArray = options.isArray?.(text.trimStart()) ?? /^\s*\[/.test(text);
      if (!this.isArray) return linesOf(own, sink, encoding, options);
      if (own.start > 0) return emptyReader(own); // job-input/same-head
      return new ArrayReader(linesOf(WHOLE_FILE, sink, encoding, options));
    });
  }

  get offset(): number {
    return this.source.offset;
  }
}

function linesOf(range: Range, sink: RecordSink<string>, encoding: Encoding, options: JsonFileOptions): LineReader {
  const { recordBytesMax, members } = options;
  const table = encoding === "utf-8" ? members && memberTable(members.names) : undefined;
  if (members === undefined || table === undefined) return new LineReader(range, recordBytesMax, sink, { encoding });
  const indexes = [...members.names.keys()];
  const onBlock = (text: string, bytes: Uint8Array): boolean => {
    if (bytes.length > SCANNED_BYTES) return false;
    const row = new JsonScanner(text, bytes, table);
    const line = (): string => text.slice(reader.lineAt, row.end);
    try {
      for (; row.next(); reader.lineAt = row.end + 1) {
        if (row.count < 0) sink.record(line());
        else members.record(row.pick(indexes), line);
      }
    } finally {
      row.close();
    }
    return true;
  };
  const reader: LineReader = new LineReader(range, recordBytesMax, sink, { encoding, onBlock });
  return reader;
}

const DATE = /"(\d\d?[-/.]\d\d?[-/.]\d{4})[" T]/g;
const [NEWLINE, SPACE, QUOTE, COMMA, BACKSLASH] = [10, 32, 34, 44, 92];
/** `[` and `]` differ from these in one bit. */
const [OPENING, CLOSING] = [0x7b, 0x7d];

/** Rewrites an array so that each element is one line. No byte moves, so offsets remain those of the file. */
class ArrayReader implements RecordReader {
  readonly from = 0;
  readonly #lines: LineReader;
  #depth = 0;
  #state: "before" | "inside" | "string" | "escape" | "after" = "before";

  constructor(lines: LineReader) {
    this.#lines = lines;
  }

  get offset(): number {
    return this.#lines.offset;
  }

  push(bytes: Uint8Array): boolean {
    const out = new Uint8Array(bytes);
    let state = this.#state;
    for (let i = 0; i < out.length; i++) {
      const byte = out[i] as number; // in range by the loop's bound
      if (state === "string") state = byte === QUOTE ? "inside" : byte === BACKSLASH ? "escape" : state;
      else if (state === "escape") state = "string";
      else if (byte <= SPACE) out[i] = byte === NEWLINE ? SPACE : byte;
      else if (state === "after") {
        this.#lines.push(out.subarray(0, i));
        throw new UnclearError(
          "text follows the end of the JSON array",
          () => "Write one array, or one object per line",
        );
      } else if (byte === QUOTE) state = "string";
      else if (byte === COMMA && this.#depth === 1) out[i] = NEWLINE;
      else if ((byte | 32) === OPENING && this.#depth++ === 0) [out[i], state] = [SPACE, "inside"];
      else if ((byte | 32) === CLOSING && --this.#depth === 0) [out[i], state] = [NEWLINE, "after"];
    }
    this.#state = state;
    return this.#lines.push(out);
  }

  end(): void {
    if (this.#state !== "after")
      throw new UnclearError("the JSON array is not closed", () => "Check whether the file is complete");
    this.#lines.end();
  }
}
