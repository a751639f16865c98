/**
 * Collations. An expression with a collation has a variant of its type, whose `compare` follows that collation
 * (design/sql.md#collations). The orders themselves are in `collation/`.
 * Source  PostgreSQL 15, section 24.2 of its documentation.
 *
 * collation/deterministic. Unless a collation is nondeterministic, strings are equal only if their bytes are. So its
 *     equality and hashing are those of "C", and any index with such a collation serves them.
 */
import { compareArrays, keyOfArray } from "./array-type.ts";
import { type Locale, orderNamed, orderNameOf } from "./collation/locales.ts";
import type { Collation, CollationUse, SqlType } from "./sql-type.ts";
import type { SqlArray, SqlValue } from "./sql-value.ts";

/* oxlint-disable no-restricted-properties -- the language is explicit, so the host's locale has no effect */

/** The order and the case mappings of a locale. Fails with 0A000 if it is not supported. */
export function collationWith(identity: Pick<Collation, "id" | "name" | "schema">, definition: Locale): Collation {
  const order = orderNamed(orderNameOf(definition));
  // these have their own case mappings
  const language = /^(tr|az|lt|el)\b/i.exec(definition.locale.replace("_", "-"))?.[0].toLowerCase();
  if (definition.provider === "libc" && language !== "tr") return { ...identity, order };
  const lower = (text: string): string => text.toLocaleLowerCase(language ?? "en");
  const upper = (text: string): string => text.toLocaleUpperCase(language ?? "en");
  return { ...identity, order, cases: { language, lower, upper } };
}

export const isCollatable = (type: SqlType): boolean => (type.element ?? type).category === "S";

/** Whether the type's values have another order than that of their code points. */
export const hasLocaleOrder = ({ order }: SqlType): boolean => order !== undefined;

/** Whether values with different bytes can be equal (collation/deterministic). */
export const isNondeterministic = ({ order }: SqlType): boolean => order?.isDeterministic === false;

/** What a collation compares of a string: char(n) without its padding, and citext in lower case. */
export const comparedText = (type: SqlType, value: SqlValue): string =>
  (type.representation === "text" ? value : (type.uncollated ?? type).keyOf(value)) as string; // both are strings

/** The variant of a collatable type. Without `use`, the type with the default collation. */
export function collatedType(given: SqlType, use: CollationUse | undefined): SqlType {
  const type = given.uncollated ?? given;
  if (use === undefined) return type;
  const element = type.element && collatedType(type.element, use);
  const { order } = use.collation;
  const base = type.base && collatedType(type.base, use);
  const variant = { ...type, element, base, collationUse: use, uncollated: type, order };
  if (order === undefined) return variant;
  const compare: SqlType["compare"] =
    element !== undefined
      ? (a: SqlArray, b: SqlArray) => compareArrays(a, b, element)
      : type.representation === "text"
        ? order.compare
        : (a, b) => order.compare(comparedText(type, a), comparedText(type, b));
  if (order.isDeterministic) return { ...variant, compare };
  const keyOf: SqlType["keyOf"] =
    element === undefined
      ? (value) => order.identityOf(comparedText(type, value))
      : (value: SqlArray) => keyOfArray(value, element);
  return { ...variant, compare, equals: (a, b) => compare(a, b) === 0, keyOf };
}
