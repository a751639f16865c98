/** Parquet has times in nanoseconds, and SQL in microseconds. The input functions of SQL would round them. */
import type { JsonFile } from "../functions/json-records.ts";
import { baseTypeOf, builtinNameOf, type SqlType } from "../values/sql-type.ts";

/** Whether it is a time or a timestamp, or a domain or an array of those. */
export function holdsTimes(type: SqlType): boolean {
  const base = baseTypeOf(type);
  return base.element === undefined ? /^time(?:stamp)?(?:tz)?$/.test(builtinNameOf(base)) : holdsTimes(base.element);
}

/** As in DuckDB and Spark. Rounding would move 23:59:59.999999999 to the next day. */
export const withoutNanos = (text: string): string => text.replace(/(:\d\d\.\d{6})\d+/g, "$1");

/** Truncates the times in a JSON value, including those in the fields of a composite type. */
export const TRUNCATING: JsonFile = { inputText: (text, type) => (holdsTimes(type) ? withoutNanos(text) : text) };
