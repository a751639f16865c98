/** The records of a JSON file as lines: a value on each line, or the elements of one array. */
import { UnclearError } from "./file-options.ts";
import { LineReader } from "./line-reader.ts";
import { LayeredReader, type Range, type RecordReader, type RecordSink, WHOLE_FILE } from "./record-reader.ts";
import { emptyReader, TextFile, type TextFileOptions } from "./text-file.ts";
import { stylesOf, type ValueStyle } from "./value-styles.ts";

export interface JsonFileOptions extends TextFileOptions {
  readonly recordBytesMax: number;
  /** Whether a file that begins with this text is one array. Default: if that is `[`. */
  readonly isArray?: (beginning: string) => boolean;
  readonly dateFormat?: string | undefined;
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
      if (!this.isArray) return new LineReader(own, options.recordBytesMax, sink, { encoding });
      if (own.start > 0) return emptyReader(own); // job-input/same-head
      return new ArrayReader(new LineReader(WHOLE_FILE, options.recordBytesMax, sink, { encoding }));
    });
  }

  get offset(): number {
    return this.source.offset;
  }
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
