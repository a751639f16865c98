/**
 * Equal values need not be the same: 1.0 and 1.00, '1 month' and '30 days', −0 and 0. Grouping and indexes take them for one, but what is computed from one
 * cannot stand for the other.
 */
import { hexOf } from "../../base/bytes.ts";
import type { SqlType } from "./sql-type.ts";
import type { SqlValue } from "./sql-value.ts";

const loose: ReadonlySet<SqlType["representation"]> = new Set([
  "float4",
  "float8",
  "numeric",
  "padded-text",
  "interval",
  "jsonb",
  "array",
  "record",
]);

/** As `type.keyOf`, but equal only for values that nothing can tell apart. */
export const exactKeyOf = (type: SqlType, value: SqlValue): ReturnType<SqlType["keyOf"]> =>
  loose.has(type.representation) ? spelled(value) : type.keyOf(value);

/** Values are trees of plain fields (`sql-value.ts`). */
function spelled(part: unknown): string {
  if (typeof part === "string") return `${part.length}:${part}`;
  if (typeof part !== "object" || part === null) return Object.is(part, -0) ? "-0" : String(part);
  if (part instanceof Uint8Array) return `x${hexOf(part)}`;
  const parts: readonly unknown[] = part instanceof Map ? [...part] : Object.values(part);
  return `${part.constructor.name}(${parts.map(spelled).join()})`;
}
