/** The GIN operator classes whose terms are whole values: `array_ops`, and the scalar classes of btree_gin. */
import { encodeKey } from "../../values/key-codec.ts";
import type { SqlType, SqlTypes } from "../../values/sql-type.ts";
import type { SqlArray, SqlValue } from "../../values/sql-value.ts";
import { allTerms, anyOf, EVERY_ROW, type GinClass, TERMS_MAX, termQuery } from "./gin-class.ts";

/** The rest of a longer key does not count. */
const KEY_BYTES_MAX = 512;

/** Equal values have equal terms (sql-key/canonical). No term is empty. */
function termOf(value: SqlValue, type: SqlType, types: SqlTypes): string {
  if (type.representation === "text") return `=${value as string}`; // as the representation says
  // An integer column can be searched for a bigint. One that is rounded here is beyond its range anyway.
  const own = type.representation === "integer" ? Number(value) : value;
  const key = encodeKey([own], [{ type, isDescending: false, areNullsFirst: false }], types);
  let term = "";
  for (let i = 0; i < Math.min(key.length, KEY_BYTES_MAX); i++) term += String.fromCharCode((key[i] as number) + 1);
  return term;
}

export const scalarClass = (type: SqlType, types: SqlTypes): GinClass => ({
  termsOf: (value) => [termOf(value, type, types)],
  searches: { "= self": (value) => termQuery(termOf(value, type, types)) },
});

/** The term of an empty array, which every array contains. */
const EMPTY = "";

export function arrayClass(element: SqlType, types: SqlTypes): GinClass {
  const itemsOf = ({ items }: SqlArray): readonly string[] | undefined =>
    items.length > TERMS_MAX
      ? undefined
      : items.filter((item) => item !== null).map((item) => termOf(item, element, types));
  const termsOf = (array: SqlArray): readonly string[] | undefined =>
    array.items.length === 0 ? [EMPTY] : itemsOf(array);
  return {
    termsOf,
    searches: {
      "@> self": (array: SqlArray) => allTerms(itemsOf(array)),
      "= self": (array: SqlArray) => allTerms(termsOf(array)),
      "&& self": (array: SqlArray) => {
        const terms = itemsOf(array);
        return terms === undefined ? EVERY_ROW : anyOf(terms.map(termQuery));
      },
      "<@ self": (array: SqlArray) => {
        const terms = itemsOf(array);
        return terms === undefined ? EVERY_ROW : anyOf([EMPTY, ...terms].map(termQuery));
      },
    },
  };
}
