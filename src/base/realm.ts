/**
 * Type checks that also accept the values of another JavaScript realm. Jest loads Althing into a `vm` context, where
 * the errors and dates that Node.js creates, such as ENOENT or the `mtime` of a file, fail `instanceof`.
 */

const hasTag = (value: unknown, tag: string): boolean =>
  typeof value === "object" && Object.prototype.toString.call(value) === tag;

export const isError = (value: unknown): value is Error => value instanceof Error || hasTag(value, "[object Error]");

export const isDate = (value: unknown): value is Date => hasTag(value, "[object Date]");

export const isArrayBuffer = (value: unknown): value is ArrayBuffer => hasTag(value, "[object ArrayBuffer]");

export const isPromise = (value: unknown): value is Promise<unknown> =>
  value instanceof Promise || hasTag(value, "[object Promise]");

/** Whether this is a plain object: it has no prototype, or the root one. */
export function isPlain(value: object): boolean {
  const prototype: unknown = Object.getPrototypeOf(value);
  return prototype === null || Object.getPrototypeOf(prototype) === null;
}
