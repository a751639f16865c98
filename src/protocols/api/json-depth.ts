/** Checks JSON before parsing: our code and many applications traverse values recursively, and values need memory. */
import { AlthingError } from "../../base/errors.ts";
import { exceededShapeLimit, IRREGULAR_PROPERTIES_MAX, NAME_CHARS_MAX } from "../../base/json-shapes.ts";

const QUOTE = 0x22;
const BACKSLASH = 0x5c;

/** True if `json` nests objects and arrays more than `levels` deep. It need not be valid JSON. */
export function isDeeper(json: Uint8Array, levels: number): boolean {
  let depth = 0;
  for (let at = 0; at < json.length; at++) {
    const byte = json[at];
    if (byte === QUOTE) {
      for (at++; at < json.length && json[at] !== QUOTE; at++) if (json[at] === BACKSLASH) at++;
    } else if (byte === 0x5b || byte === 0x7b) {
      if (++depth > levels) return true;
    } else if (byte === 0x5d || byte === 0x7d) depth--;
  }
  return false;
}

/** True if `json` has more than `max` objects, arrays and commas. Parsed, each can take 20 times its bytes. */
export function hasMoreValues(json: Uint8Array, max: number): boolean {
  let count = 0;
  for (let at = 0; at < json.length; at++) {
    const byte = json[at];
    if (byte === QUOTE) {
      for (at++; at < json.length && json[at] !== QUOTE; at++) if (json[at] === BACKSLASH) at++;
    } else if ((byte === 0x5b || byte === 0x7b || byte === 0x2c) && ++count > max) return true;
  }
  return false;
}

const shapeAdvice = {
  name: `a property name of over ${NAME_CHARS_MAX} characters; use a shorter one`,
  properties: `over ${IRREGULAR_PROPERTIES_MAX} properties with varying names; split it, or use arrays`,
} as const;

/** Fails with REQUEST_TOO_LARGE if the property names of `json` would make `JSON.parse` slow. */
export function checkShapes(operation: string, json: string): void {
  const limit = exceededShapeLimit(json);
  if (limit !== undefined)
    throw new AlthingError("REQUEST_TOO_LARGE", `Cannot ${operation}: its JSON has ${shapeAdvice[limit]}`);
}
