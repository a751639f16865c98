/**
 * Encodes parsed JSON as a payload in slices, for a node that receives it from a client.
 *
 * payload-slices/same-text. The result is that of `encodePayload`, and so is whether the value is too deep.
 */
import type { Steps } from "../base/slices.ts";
import { DEPTH_MAX } from "../database/value-codec.ts";
import { encodePayload, type JsonValue } from "./payload.ts";

/** About two milliseconds. */
const SLICE_VALUES = 4_096;
/** Later conversions of a payload, as for a response, cannot be interrupted. Their time grows with this number. */
export const CONTAINERS_MAX = 400_000;

/** Parsed JSON and its payload, which need not be encoded again. */
export class EncodedJson {
  readonly value: unknown;
  readonly text: JsonValue;

  constructor(value: unknown, text: JsonValue) {
    this.value = value;
    this.text = text;
  }
}

/** An array or object whose end has not been written. */
interface Level {
  /** Undefined: an array. */
  readonly names: readonly string[] | undefined;
  readonly members: Readonly<Record<string | number, unknown>>;
  readonly count: number;
  /** It is written as the entries of a tagged object. */
  readonly isEntries: boolean;
  /** The depth of its members in the text. */
  readonly depth: number;
  at: number;
}

const TOO_DEEP = `the value is nested more than ${DEPTH_MAX} levels deep`;

/**
 * `json` may contain `bigint`. `isTagged`: it has the stored form already, so its tags are not escaped. Throws
 * TypeError. Stops early when the text has more than `charsMax` characters, and returns that part.
 */
export function* encodeInSlices(json: unknown, charsMax: number, isTagged = false): Steps<JsonValue> {
  if (json === undefined) return undefined;
  const levels: Level[] = [];
  const slices: string[] = [];
  let parts: string[] = [];
  let [chars, containers] = [0, 0];
  const write = (value: unknown, depth: number): void => {
    const isContainer = typeof value === "object" && value !== null;
    if (!isContainer) {
      const needsTag = typeof value === "bigint" || (typeof value === "number" && !Number.isFinite(value));
      if (needsTag && depth >= DEPTH_MAX) throw new TypeError(TOO_DEEP);
      parts.push((needsTag ? encodePayload(value) : JSON.stringify(value)) ?? "");
      return;
    }
    if (++containers > CONTAINERS_MAX) throw new TypeError(`it has more than ${CONTAINERS_MAX} objects and arrays`);
    const names = Array.isArray(value) ? undefined : Object.keys(value);
    const isEntries = !isTagged && Object.hasOwn(value, "$type");
    const inner = depth + (isEntries ? 3 : 1);
    if (inner > DEPTH_MAX) throw new TypeError(TOO_DEEP);
    if (isEntries) names?.sort();
    const { length: count } = names ?? (value as readonly unknown[]); // an array has no names
    levels.push({ names, members: value as Level["members"], count, isEntries, depth: inner, at: 0 });
    parts.push(isEntries ? '{"$type":"Object","value":[' : names === undefined ? "[" : "{");
  };
  write(json, 0);
  for (let level = levels.at(-1), steps = 1; level !== undefined; level = levels.at(-1), steps++) {
    const { names, isEntries } = level;
    const at = level.at++;
    if (at === level.count) {
      parts.push(isEntries ? "]]}" : names === undefined ? "]" : "}");
      levels.pop();
    } else {
      const name = names?.[at];
      if (at > 0) parts.push(isEntries ? "]," : ",");
      if (name !== undefined) parts.push(isEntries ? `[${JSON.stringify(name)},` : `${JSON.stringify(name)}:`);
      write(level.members[name ?? at], level.depth);
    }
    if (steps % SLICE_VALUES !== 0) continue;
    const slice = parts.join("");
    slices.push(slice);
    parts = [];
    chars += slice.length;
    if (chars > charsMax) break;
    yield;
  }
  return [...slices, ...parts].join("");
}
