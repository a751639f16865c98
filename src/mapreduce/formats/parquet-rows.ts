/** Writes the records of a job as the rows of a Parquet file. It is loaded on first use. */
import type { Column } from "../../formats/columns.ts";
import type { ParquetWriterOptions } from "../../formats/parquet/parquet.ts";
import { parquetWriter } from "../../formats/parquet/parquet-writer.ts";
import { isPlainObject, jsonText } from "../codecs.ts";
import type { FileEncoder } from "../outputs.ts";
import { Slice } from "../slice.ts";

export function parquetEncoder(options: ParquetWriterOptions): FileEncoder {
  const { columns } = options;
  const writer = parquetWriter(options);
  const cellOf = (value: unknown, i: number): unknown => {
    const type = columns[i]?.type.type;
    if (type === "json" && (typeof value === "string" || value instanceof Slice)) checkJson(value.toString());
    if (value instanceof Slice) return type === "bytes" ? value.bytes.subarray(value.from, value.to) : value.toJSON();
    return type === "json" && typeof value !== "string" && !isAbsent(value) ? jsonText(value) : value;
  };
  // JavaScript lists such properties of `columns` first, so the order in which they were declared is lost.
  const moved = columns.length > 1 ? columns.find(({ name }) => /^(0|[1-9]\d*)$/.test(name)) : undefined;
  return {
    write(key, value) {
      if (moved !== undefined && !isByName(key, value)) {
        const next = "emit a null key and an object, or rename the column";
        throw new TypeError(`Cannot fill columns by position, because the name "${moved.name}" is a number; ${next}`);
      }
      writer.add(rowOf(columns, key, value).map(cellOf));
    },
    finish: () => writer.finish(),
  };
}

/** Otherwise every reader of the file would fail. */
function checkJson(text: string): void {
  try {
    JSON.parse(text);
  } catch (cause) {
    const shown = JSON.stringify(text.slice(0, 100));
    throw new TypeError(`Cannot write ${shown} as the text of a JSON column: convert it with JSON.stringify`, {
      cause,
    });
  }
}

const isAbsent = (value: unknown): boolean => value === null || value === undefined;

const isByName = (key: unknown, value: unknown): boolean =>
  isAbsent(key) ? isPlainObject(value) : isPlainObject(key) && value === undefined;

/** The key fills the first columns. The value fills the rest: an array by position, and an object by name. */
function rowOf(columns: readonly Column[], key: unknown, value: unknown): readonly unknown[] {
  if (isPlainObject(key) && value === undefined) return rowOf(columns, undefined, key);
  const first: readonly unknown[] = Array.isArray(key) ? key : isAbsent(key) ? [] : [key];
  const rest = columns.slice(first.length);
  const only = rest.length === 1 ? rest[0]?.type.type : undefined;
  if (Array.isArray(value) && only !== "list" && only !== "json") return [...first, ...(value as readonly unknown[])];
  const isWhole = first.length > 0 && (only === "struct" || only === "map" || only === "json");
  if (!isPlainObject(value) || isWhole) return rest.length === 0 && isAbsent(value) ? first : [...first, value];
  const given = new Map<string, unknown>(Object.entries(value));
  const row = [...first];
  for (const { name } of rest) {
    row.push(given.get(name));
    given.delete(name);
  }
  for (const name of given.keys())
    throw new TypeError(
      `Cannot write the property "${name}": the value's columns are ${rest.map((one) => one.name).join(", ")}`,
    );
  return row;
}
