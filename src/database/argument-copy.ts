/** Copies an argument that is validated or stored after its call has returned, when the caller may have changed it. */

import { objectFromEntries } from "../base/object-from-entries.ts";
import { isDate, isPlain } from "../base/realm.ts";
import { DEPTH_MAX } from "./value-codec.ts";

/** Copies plain objects, arrays and bytes. Other values are kept, so that a schema or their encoding judges them. */
export function copyOfArgument<T>(value: T): T {
  try {
    return copyOf(value, 0) as T; // of the same shape
  } catch {
    return value; // it contains itself or a getter fails, which its encoding reports
  }
}

function copyOf(value: unknown, depth: number): unknown {
  if (typeof value !== "object" || value === null) return value;
  if (depth > DEPTH_MAX) throw new RangeError("the value is nested too deeply");
  if (value instanceof Uint8Array) return Uint8Array.prototype.slice.call(value); // a Buffer's own does not copy
  // oxlint-disable-next-line no-restricted-globals -- only copies a value, and never reads the clock
  if (isDate(value)) return new Date(value.getTime());
  // The rows of a query have further properties.
  if (Array.isArray(value)) return "command" in value ? value : value.map((item) => copyOf(item, depth + 1));
  if (!isPlain(value)) return value;
  return objectFromEntries(Object.entries(value).map(([name, item]) => [name, copyOf(item, depth + 1)]));
}
