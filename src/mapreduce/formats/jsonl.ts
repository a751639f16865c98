/** JSON lines as the input of a job. */
import { checkKnownOptions } from "../../base/known-options.ts";
import { recordOfFields } from "../../formats/record-maker.ts";
import { UnclearError } from "../../formats/text/file-options.ts";
import { JsonFile, type MemberSink } from "../../formats/text/json-file.ts";
import { jsonValues, parseJson } from "../../formats/text/json-lines.ts";
import type { RecordReader, RecordSink } from "../../formats/text/record-reader.ts";
import type { Input } from "../job.ts";
import { inputPaths } from "../paths.ts";
import type { Format, Projection } from "./format.ts";
import {
  checkEncoding,
  explained,
  headBytesOf,
  type HiveOptions,
  partitionAdder,
  partitionsOf,
  type TextOptions,
  withPartitions,
} from "./text-options.ts";

export interface JsonlOptions extends TextOptions, HiveOptions {
  /**
   * Whether a file is one array, whose elements are the records. One task then reads it. By default it is, if `[` is
   * alone on the first line, or if the file ends in `.json` and begins with an array of objects.
   */
  readonly array?: boolean;
}

/** One JSON value for each line. Blank lines are skipped. `T` is an unchecked assertion by the caller. */
export function jsonl<T = unknown>(paths: string | readonly string[] = [], options: JsonlOptions = {}): Input<T> {
  // `paths.map(jsonl)` passes an index.
  if (typeof options !== "number") checkKnownOptions("read JSON lines", options, ["array", "encoding", "hive"]);
  checkEncoding(options);
  const { array, encoding } = options;
  const headBytes = headBytesOf(options, 64);
  const format: Format<unknown> = {
    canSplit: true,
    headBytes,
    isHeadOptional: array !== true,
    open(range, sink, { path, head, recordBytesMax, projection }) {
      let mayBeArray = false;
      const isArray = (text: string): boolean => {
        if (!text.startsWith("[") || array !== undefined) return text.startsWith("[") && array === true;
        if (/^\[\s*\n/.test(text) || (/\.json(?:\.\w+)?$/i.test(path) && /^\[\s*[{\]]/.test(text))) return true;
        mayBeArray = range.start === 0 && /^\[\s*\{/.test(text) && !/part-\d{5}/.test(path);
        return false;
      };
      const values = jsonValues(withPartitions(sink, path, options));
      let [count, bytes, length] = [0, 0, 0];
      const members = projection && new ReadMembers(projection, sink, path, options);
      const record = (line: string): void => {
        members?.reset();
        if (mayBeArray && line.trim() !== "") [count, length] = [count + 1, line.length];
        values.record(line);
      };
      return explained(path, (): RecordReader => {
        const all = { encoding, head, headBytes, recordBytesMax, isArray, members };
        const file = new JsonFile(range, { ...values, record }, all);
        return {
          from: file.from,
          get offset() {
            return file.offset;
          },
          push(page) {
            bytes += page.length;
            return file.push(page);
          },
          end() {
            file.end();
            // The split may also have ended after the first of several lines.
            const isAll = range.end === Number.POSITIVE_INFINITY || bytes <= length + 2;
            if (count === 1 && members?.hasRecords !== true && isAll) throw oneArray();
          },
        };
      });
    },
  };
  return { format: format as Format<T>, paths: inputPaths("jsonl", paths) };
}

/** Makes records with only the members that the map reads. */
class ReadMembers implements MemberSink {
  readonly names: readonly string[];
  hasRecords = false;
  readonly #sink: RecordSink<unknown>;
  readonly #make: (values: readonly unknown[], row: number) => unknown;
  /** The values of the file's directories, if one of them is read. */
  readonly #defaults: readonly unknown[] | undefined;
  /** Set while the sink's records come from here. */
  #line: (() => string) | undefined;

  constructor(projection: Projection, sink: RecordSink<unknown>, path: string, options: HiveOptions) {
    const names = (this.names = [...projection.names]);
    const partitions = partitionsOf(path, options);
    this.#sink = sink;
    this.#make = recordOfFields(names);
    if (names.some((name) => partitions.has(name))) this.#defaults = names.map((name) => partitions.get(name));
    const addPartitions = partitionAdder(path, options) ?? ((record: unknown) => record);
    projection.whole = () => this.#line && addPartitions(parseJson(this.#line(), BigInt));
  }

  record(values: readonly unknown[], line: () => string): void {
    if (this.#line !== line) [this.#line, this.hasRecords] = [line, true]; // a store costs a write barrier
    const all = this.#defaults?.map((value, i) => (values[i] === undefined ? value : values[i])) ?? values;
    this.#sink.record(this.#make(all, 0));
  }

  /** The next record is whole. */
  reset(): void {
    this.#line = undefined;
  }
}

const oneArray = (): UnclearError =>
  new UnclearError(
    "the file is one array, which can be one record or a list of them",
    (spell) => `Pass ${spell("array", true)} if its elements are the records, or ${spell("array", false)}`,
    1,
  );
