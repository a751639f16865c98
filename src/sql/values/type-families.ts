/**
 * Families of built-in types that most statements do not use. They are built when a lookup first misses the common
 * types. Their functions are registered in `functions/function-catalog.ts`.
 */
import type { SqlType } from "./sql-type.ts";
import { systemTypes } from "./system-types.ts";

/** Each returns its types without their array types. */
export const typeFamilies: readonly (() => readonly SqlType[])[] = [
  // One family per line.
  systemTypes,
];
