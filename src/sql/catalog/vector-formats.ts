/** The catalog objects that need the feature `vectors-and-ranges` of the cluster version. */
import { SqlError } from "../sql-error.ts";
import type { CatalogObject } from "./relation.ts";

/** The OIDs of the type and its array type (extension/fixed-oids), or its name in SQL or in an operator class. */
const HALFVEC = /(?<!"storage"|"typmod")[:,[]1560[23][,\]}]|"(sql|operatorClass)":"(?:[^"\\]|\\.)*?\bhalfvec/i;

export const storesRanges = (object: CatalogObject): boolean =>
  object.kind === "table" && object.indexes.some((index) => index.storesRanges === true);

/** For an object that is stored while the feature is not active. */
export function checkWithoutHalfvec(object: CatalogObject): void {
  if (!HALFVEC.test(JSON.stringify(object))) return;
  throw new SqlError("0A000", "the type halfvec cannot be stored until the cluster's upgrade is finalized", {
    hint: 'Nothing was changed. Run "althing upgrade finalize", or use the type vector.',
  });
}
