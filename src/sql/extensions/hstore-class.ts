/** `gin_hstore_ops`: a term for each key, and one for each pair. */
import {
  allTerms,
  anyOf,
  EVERY_ROW,
  type GinClass,
  hashOfTerm,
  TERMS_MAX,
  termQuery,
} from "../functions/gin/gin-class.ts";
import type { SqlArray } from "../values/sql-value.ts";
import type { Hstore } from "./hstore-type.ts";

const keyTerm = (key: string): string => `?${key}`;

const pairTerms = ({ pairs }: Hstore): readonly string[] | undefined =>
  pairs.size > TERMS_MAX
    ? undefined
    : Array.from(pairs, ([key, value]) => hashOfTerm(value ?? "", hashOfTerm(key)).toString(36));

const keyTerms = ({ items }: SqlArray): readonly string[] | undefined =>
  items.length > TERMS_MAX ? undefined : items.filter((key) => typeof key === "string").map(keyTerm);

export const hstoreClass: GinClass = {
  termsOf: (value: Hstore) => pairTerms(value)?.concat(Array.from(value.pairs.keys(), keyTerm)),
  searches: {
    "@> self": (value: Hstore) => allTerms(pairTerms(value)),
    "? text": (key: string) => termQuery(keyTerm(key)),
    "?& _text": (keys: SqlArray) => allTerms(keyTerms(keys)),
    "?| _text": (keys: SqlArray) => {
      const terms = keyTerms(keys);
      return terms === undefined ? EVERY_ROW : anyOf(terms.map(termQuery));
    },
  },
};
