/** Checks JSON before parsing: our code and many applications traverse values recursively, and values need memory. */
import { AlthingError } from "./errors.ts";
import { findShapeLimit, IRREGULAR_PROPERTIES_MAX, NAME_CHARS_MAX } from "./json-shapes.ts";
import { runToEnd, SLICE_UNITS, type Steps } from "./slices.ts";

const QUOTE = 0x22;
const BACKSLASH = 0x5c;

/**
 * The first limit that `json` exceeds: on the nesting of objects and arrays, or on the number of objects, arrays and
 * commas, each of which can take 20 times its bytes when it is parsed. It need not be valid JSON.
 */
export function* findSizeLimit(
  json: Uint8Array,
  levels: number,
  values: number,
): Steps<"depth" | "values" | undefined> {
  const scan: Scan = { at: 0, depth: 0, count: 0, isInString: false };
  for (;;) {
    scanSlice(json, scan, levels);
    if (scan.depth > levels) return "depth";
    if (scan.count > values) return "values";
    if (scan.at >= json.length) return undefined;
    yield;
  }
}

interface Scan {
  at: number;
  depth: number;
  count: number;
  isInString: boolean;
}

/** Stops early beyond `levels`. */
function scanSlice(json: Uint8Array, scan: Scan, levels: number): void {
  let { at, depth, count, isInString } = scan;
  for (const end = Math.min(json.length, at + SLICE_UNITS); at < end && depth <= levels; at++) {
    const byte = json[at];
    if (byte === QUOTE) isInString = !isInString;
    else if (isInString) at += byte === BACKSLASH ? 1 : 0;
    else if (byte === 0x5d || byte === 0x7d) depth--;
    else if (byte === 0x2c) count++;
    else if (byte === 0x5b || byte === 0x7b) {
      depth++;
      count++;
    }
  }
  Object.assign(scan, { at, depth, count, isInString });
}

export const isDeeper = (json: Uint8Array, levels: number): boolean =>
  runToEnd(findSizeLimit(json, levels, Number.POSITIVE_INFINITY)) !== undefined;

export const hasMoreValues = (json: Uint8Array, max: number): boolean =>
  runToEnd(findSizeLimit(json, Number.POSITIVE_INFINITY, max)) !== undefined;

const shapeAdvice = {
  name: `a property name of over ${NAME_CHARS_MAX} characters; use a shorter one`,
  properties: `over ${IRREGULAR_PROPERTIES_MAX} properties with varying names; split it, or use arrays`,
} as const;

/** Fails with REQUEST_TOO_LARGE if the property names of `json` would make `JSON.parse` slow. */
export const checkShapes = (operation: string, json: string): void => runToEnd(checkShapesInSlices(operation, json));

export function* checkShapesInSlices(operation: string, json: string): Steps<void> {
  const limit = yield* findShapeLimit(json);
  if (limit !== undefined)
    throw new AlthingError("REQUEST_TOO_LARGE", `Cannot ${operation}: its JSON has ${shapeAdvice[limit]}`);
}
