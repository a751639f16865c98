/**
 * The stored form of an error: its message, class, code, properties and chain of causes.
 * Leaves  what a failure means for a run to `failure.ts`.
 *
 * saga-error/declared-classes. A class is restored only if it is built in or the saga declares it. So the class of an
 *     error does not depend on which errors this process has seen, and a replay takes the same `catch` branch.
 */

import { AlthingError, messageOf } from "../base/errors.ts";
import { isError } from "../base/realm.ts";
import { decodePayload, encodePayload } from "./payload.ts";
import { isString } from "./stored-data.ts";

export type ErrorClass = abstract new (...args: never[]) => Error;

export interface ErrorRecord {
  readonly message: string;
  readonly name?: string;
  /** The names of its class and superclasses below `Error`. Absent: only `name`. */
  readonly classes?: readonly string[];
  readonly code?: string | number;
  /** Its other own properties, as a payload. */
  readonly fields?: string;
  readonly cause?: ErrorRecord;
}

/** Longer messages are truncated: an error can contain a whole HTML page. */
const MESSAGE_MAX = 4_096;
const NAME_MAX = 128;
/** The properties of one error, in characters of JSON. */
const FIELDS_MAX = 4_096;
const CAUSES_MAX = 8;

const builtIn: readonly ErrorClass[] = [TypeError, RangeError, SyntaxError, ReferenceError, URIError, AlthingError];
const notFields: ReadonlySet<string> = new Set(["name", "message", "stack", "cause", "code", "__proto__"]);

/** An error of an undeclared class keeps that class in its record when it is thrown again. */
const recordedClasses = new WeakMap<Error, readonly string[]>();

/** Short enough for the note of a run. */
export const cut = (text: string): string =>
  text.length <= MESSAGE_MAX ? text : `${text.slice(0, MESSAGE_MAX)}…`.toWellFormed();

/** Never throws: recording a failure must not itself fail. `omitted`: a property that the caller stores. */
export function recordOf(error: unknown, omitted?: string, depth = 0): ErrorRecord {
  if (!isError(error)) return { message: cut(messageOf(error)) };
  const name = messageOf(propertyOf(error, "name")).slice(0, NAME_MAX);
  const classes = recordedClasses.get(error) ?? classesOf(error);
  const code = propertyOf(error, "code");
  const fields = fieldsOf(error, omitted);
  const cause = propertyOf(error, "cause");
  return {
    message: cut(messageOf(propertyOf(error, "message"))),
    name,
    ...((classes.length === 0 ? "Error" : classes.join()) === name ? {} : { classes }),
    ...(isCode(code) ? { code } : {}),
    ...(fields === undefined ? {} : { fields }),
    ...(cause === undefined || depth === CAUSES_MAX ? {} : { cause: recordOf(cause, undefined, depth + 1) }),
  };
}

/**
 * Gives `error` the properties of the record, and the nearest of its classes that is known and extends the class of
 * `error`. No constructor is called. The record comes from a journal, so it may have any shape.
 */
export function restored(error: Error, record: ErrorRecord, declared: readonly ErrorClass[], depth = 0): Error {
  const { name, code, cause, classes = [name] } = record;
  const names = Array.isArray(classes) ? classes.filter(isString) : [];
  // saga-error/declared-classes
  const known = [...declared, ...builtIn].filter((one) => one.prototype instanceof error.constructor);
  const [nearest] = names.flatMap((one) => known.filter((candidate) => candidate.name === one));
  if (nearest !== undefined) Object.setPrototypeOf(error, nearest.prototype as object);
  const define = (property: string, value: unknown, enumerable = true): void =>
    void Object.defineProperty(error, property, { value, enumerable, writable: true, configurable: true });
  if (error instanceof AlthingError && !("details" in error)) define("details", {});
  for (const [property, value] of fieldsIn(record)) define(property, value);
  if (isCode(code)) define("code", code);
  if (isString(name) && name !== error.name) define("name", name, false);
  if (names.length > 0) recordedClasses.set(error, names);
  if (isString(cause?.message) && depth < CAUSES_MAX) {
    define("cause", restored(new Error(cause.message), cause, declared, depth + 1), false);
  }
  return error;
}

const isCode = (code: unknown): code is string | number =>
  isString(code) ? code.length <= NAME_MAX : Number.isFinite(code);

function classesOf(error: Error): readonly string[] {
  const names: string[] = [];
  for (let at: unknown = Object.getPrototypeOf(error); at instanceof Error; at = Object.getPrototypeOf(at)) {
    names.push(messageOf(at.constructor?.name).slice(0, NAME_MAX));
  }
  return names;
}

/** Omits the properties that a journal cannot store, such as sockets, and those that exceed the limit. */
function fieldsOf(error: Error, omitted: string | undefined): string | undefined {
  const kept: [string, unknown][] = [];
  let chars = 0;
  for (const property of Object.keys(error)) {
    if (notFields.has(property) || property === omitted) continue;
    const value = propertyOf(error, property);
    try {
      const length = property.length + (encodePayload(value)?.length ?? FIELDS_MAX);
      if (chars + length > FIELDS_MAX) continue;
      encodePayload({ value }); // one level deeper
      chars += length;
      kept.push([property, value]);
    } catch {
      // it cannot be stored
    }
  }
  return kept.length === 0 ? undefined : encodePayload(Object.fromEntries(kept));
}

function fieldsIn({ fields }: ErrorRecord): readonly (readonly [string, unknown])[] {
  try {
    return Object.entries(decodePayload<object>(fields) ?? {}).filter(([property]) => !notFields.has(property));
  } catch {
    return [];
  }
}

/** A getter may throw. */
function propertyOf(error: Error, property: string): unknown {
  try {
    return Reflect.get(error, property);
  } catch {
    return undefined;
  }
}
