/**
 * Finds JSON that `JSON.parse`, which cannot be interrupted, would need seconds for. V8 describes an object by the
 * sequence of its property names, its shape. A property of a known shape is cheap, and one that creates a shape or
 * enlarges a hash table costs several times as much.
 */
import { runToEnd, SLICE_UNITS, type Steps } from "./slices.ts";

/** V8 hashes only the length of a string of more than 16,383 characters, so such names cost quadratic time. */
export const NAME_CHARS_MAX = 16_000;
/** The properties that may lie outside the remembered shapes. */
export const IRREGULAR_PROPERTIES_MAX = 100_000;
/** Each prefix of a sequence of names counts as a shape. V8 forgets those beyond 1,536 with a common prefix. */
const SHAPES_MAX = 1_000;

/** The shapes that have one more name. */
type Shape = Map<string, Shape>;

/** The end of the string whose content begins at `from`, or of the text. */
export function closingQuote(json: string, from: number): number {
  for (let at = json.indexOf('"', from); at !== -1; at = json.indexOf('"', at + 1)) {
    let backslashes = 0;
    while (json[at - backslashes - 1] === "\\") backslashes++;
    if (backslashes % 2 === 0) return at;
  }
  return json.length;
}

/** Returns the limit that `json` exceeds, or undefined. It need not be valid JSON. Takes linear time. */
export function exceededShapeLimit(json: string): "name" | "properties" | undefined {
  return json.length <= NAME_CHARS_MAX ? undefined : runToEnd(findShapeLimit(json));
}

/** `exceededShapeLimit` in slices. */
export function* findShapeLimit(json: string): Steps<"name" | "properties" | undefined> {
  if (json.length <= NAME_CHARS_MAX) return undefined;
  const empty: Shape = new Map();
  const enclosing: (Shape | undefined)[] = [];
  /** Of the innermost object so far. undefined: it is not remembered. */
  let shape: Shape | undefined;
  let [shapes, irregular, from, to] = [0, 0, 0, 0];
  for (let at = 0, pauseAt = SLICE_UNITS; at < json.length; at++) {
    if (at >= pauseAt) {
      pauseAt = at + SLICE_UNITS;
      yield;
    }
    switch (json[at]) {
      case '"':
        from = at + 1;
        at = to = closingQuote(json, from);
        break;
      case "{":
        if (enclosing.push(shape) > IRREGULAR_PROPERTIES_MAX) return "properties"; // each level needs a property
        shape = empty;
        break;
      case "}":
        shape = enclosing.pop();
        break;
      case ":": {
        if (to - from > NAME_CHARS_MAX) return "name";
        const name = json.slice(from, to);
        from = to; // in invalid JSON, more colons may follow
        if (shape?.has(name) === false && shapes++ < SHAPES_MAX) shape.set(name, new Map());
        shape = shape?.get(name);
        if (shape === undefined && ++irregular > IRREGULAR_PROPERTIES_MAX) return "properties";
        break;
      }
      default:
    }
  }
  return undefined;
}
