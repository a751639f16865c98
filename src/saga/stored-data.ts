/** Checks for data from a journal. Any client can write its rows: a corrupt one may fail its own run, but no other. */
import { utf8 } from "../base/bytes.ts";

export type Check = (value: unknown) => boolean;
/** A check for each property. Other properties are ignored. */
export type Shape = Readonly<Record<string, Check>>;

/** The size limit of a run id. It is part of keys in the keyspace and in PostgreSQL. */
export const ID_BYTES_MAX = 600;

export const isString = (value: unknown): value is string => typeof value === "string";
export const isNumber: Check = (value) => Number.isFinite(value);
export const isCount: Check = (value) => Number.isSafeInteger(value) && Number(value) >= 0;
export const isBoolean: Check = (value) => typeof value === "boolean";

/** Whether the value can be a part of a key in every journal. */
export const isId = (value: unknown): value is string =>
  isString(value) &&
  value !== "" &&
  value.isWellFormed() &&
  (3 * value.length <= ID_BYTES_MAX || utf8(value).length <= ID_BYTES_MAX);

export const optional =
  (check: Check): Check =>
  (value) =>
    value === undefined || check(value);

export const nullable =
  (check: Check): Check =>
  (value) =>
    value === undefined || value === null || check(value);

export const oneOf =
  (...values: readonly unknown[]): Check =>
  (value) =>
    values.includes(value);

export const arrayOf =
  (check: Check): Check =>
  (value) =>
    Array.isArray(value) && value.every(check);

export function objectOf(shape: Shape): Check {
  const checks = Object.entries(shape);
  return (value) =>
    typeof value === "object" && value !== null && checks.every(([name, check]) => check(Reflect.get(value, name)));
}

/** Undefined: the string is not JSON, or fails the check. The check must establish the type. */
export function parseStored<T>(text: string, check: Check): T | undefined {
  try {
    const value: unknown = JSON.parse(text);
    return check(value) ? (value as T) : undefined;
  } catch {
    return undefined;
  }
}
