/**
 * Equal values need not be identical: 1.0 and 1.00, '1 month' and '30 days', −0 and 0. Grouping and indexes treat them
 * as one, but a result computed from one cannot be reused for the other.
 */
import { isNondeterministic } from "./collation.ts";
import type { SqlType } from "./sql-type.ts";
import type { SqlValue } from "./sql-value.ts";

const nonCanonical: ReadonlySet<SqlType["representation"]> = new Set([
  "float4",
  "float8",
  "numeric",
  "padded-text",
  "interval",
  "jsonb",
  "array",
  "record",
  "custom",
]);

/** Whether equal values of the type are indistinguishable. */
export const isCanonical = (type: SqlType): boolean =>
  !nonCanonical.has(type.representation) && !isNondeterministic(type);

/** Like `type.keyOf`, but equal only for indistinguishable values. */
export const exactKeyOf = (type: SqlType, value: SqlValue): ReturnType<SqlType["keyOf"]> =>
  isCanonical(type) ? type.keyOf(value) : serialize(value);

/** Values are trees of plain fields (`sql-value.ts`). */
function serialize(part: unknown): string {
  if (typeof part === "string") return `${part.length}:${part}`;
  if (typeof part !== "object" || part === null) return Object.is(part, -0) ? "-0" : String(part);
  if (part instanceof Uint8Array) return `x${(part).toHex()}`;
  const parts: readonly unknown[] = part instanceof Map ? [...part] : Object.values(part);
  return `${part.constructor.name}(${parts.map(serialize).join()})`;
}
