/** How the records of a result are written. */
import { csvLine } from "../formats/text/csv-line.ts";
import { bytesText, isPlainObject, jsonLine, jsonText } from "./codecs.ts";
import type { Arena } from "./engine/arena.ts";
import { putText } from "./engine/put-text.ts";
import { outputPath } from "./paths.ts";
import { Slice } from "./slice.ts";

export interface OutputFormat {
  readonly type: "text" | "jsonl" | "csv" | "binary" | "parquet";
  /** The output directory. Undefined if the command line names it. */
  readonly path: string | undefined;
  /** The extension of the output files. */
  readonly suffix: string;
  write(out: Arena, key: unknown, value: unknown): void;
  /** Whether `write` only concatenates the bytes of keys and values. The engine may then copy them directly. */
  readonly isCopy: boolean;
  /** Whether `write` turns a string key and a string value into key, TAB, value and a newline. */
  readonly isTabbed?: boolean;
  /** Set if the file is more than a sequence of records. Its encoder then replaces `write`. */
  loadEncoder?(): Promise<OpenEncoder>;
}

export type OpenEncoder = (write: (bytes: Uint8Array) => void) => FileEncoder;

/** Writes one file. */
export interface FileEncoder {
  write(key: unknown, value: unknown): void;
  finish(): void;
}

/** One line per record: key, TAB, value. Array elements are separated by TABs, and other objects become JSON. */
export function text(path?: string, ...extra: never[]): OutputFormat {
  return {
    type: "text",
    path: outputPath("text", path, extra),
    suffix: "",
    isCopy: false,
    isTabbed: true,
    write(out, key, value) {
      if (typeof value === "number" && (typeof key === "string" || key instanceof Slice)) putCount(out, key, value);
      else {
        const fields = fieldsOf(key, value);
        let line = fields.length === 0 ? "" : textOf(fields[0]);
        for (let i = 1; i < fields.length; i++) line += `\t${textOf(fields[i])}`;
        putLine(out, line);
      }
    },
  };
}

/** One JSON object per line: `{"key":…,"value":…}`. A record whose key is null is written as its value alone. */
export function jsonl(path?: string, ...extra: never[]): OutputFormat {
  return {
    type: "jsonl",
    path: outputPath("jsonlOutput", path, extra),
    suffix: ".jsonl",
    isCopy: false,
    write(out, key, value) {
      putLine(out, jsonLine(key === null || key === undefined ? (value ?? null) : { key, value }));
    },
  };
}

/**
 * One CSV row per record (RFC 4180): the elements of the key, then those of the value. A null element is an empty
 * field. A key or value that is null has no field, so write `emit([city], 3)` if `city` can be null. An object
 * is a field of JSON. A plain one fails the job if it is the whole record.
 */
export function csv(path?: string, ...extra: never[]): OutputFormat {
  return {
    type: "csv",
    path: outputPath("csvOutput", path, extra),
    suffix: ".csv",
    isCopy: false,
    write(out, key, value) {
      const fields = fieldsOf(key, value);
      if (fields.length === 1 && (isPlainObject(key) || isPlainObject(value)))
        throw new TypeError(
          "Cannot write an object as a CSV row: emit an array of its fields, as in [row.id, row.name]",
        );
      putLine(out, csvLine(fields.map((field) => textOf(field ?? ""))));
    },
  };
}

/** The raw bytes of each key and value, without separators. */
export function binary(path?: string, ...extra: never[]): OutputFormat {
  return {
    type: "binary",
    path: outputPath("binaryOutput", path, extra),
    suffix: "",
    isCopy: true,
    write(out, key, value) {
      for (const part of [key, value]) {
        if (part instanceof Uint8Array) out.append(part, 0, part.length);
        else if (part instanceof Slice) out.append(part.bytes, part.from, part.to);
        else if (part !== undefined && part !== null) throw new TypeError(`Cannot write a ${typeof part} as bytes`);
      }
    },
  };
}

function fieldsOf(key: unknown, value: unknown): readonly unknown[] {
  const fields: unknown[] = [];
  addFields(fields, key);
  addFields(fields, value);
  return fields;
}

function addFields(fields: unknown[], part: unknown): void {
  if (Array.isArray(part)) for (const field of part) fields.push(field);
  else if (part !== null && part !== undefined) fields.push(part);
}

function textOf(field: unknown): string {
  if (typeof field === "string") return field;
  if (typeof field === "number" || typeof field === "bigint" || typeof field === "boolean") return String(field);
  if (field instanceof Slice) return field.toJSON();
  if (field instanceof Uint8Array) return bytesText(field);
  if (field === undefined) return "";
  const json = jsonText(field);
  return json.startsWith('"') ? (JSON.parse(json) as string) : json; // from `toJSON`, as for a Date
}

/** A fast path of `putLine` for the most common records. It allocates no array, and no string for bytes. */
function putCount(out: Arena, key: string | Slice, value: number): void {
  if (key instanceof Slice) out.append(key.bytes, key.from, key.to);
  else putText(out, key);
  const digits = String(value);
  out.reserve(digits.length + 2);
  const { bytes } = out;
  let at = out.length;
  bytes[at++] = 9;
  for (let i = 0; i < digits.length; i++) bytes[at++] = digits.charCodeAt(i); // digits are ASCII
  bytes[at++] = 10;
  out.length = at;
}

function putLine(out: Arena, line: string): void {
  putText(out, line);
  out.reserve(1);
  out.bytes[out.length++] = 10;
}
