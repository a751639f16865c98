/** The catalog objects that need the feature `vectors-and-ranges` of the cluster version. */
import { SqlError } from "../sql-error.ts";
import type { CatalogObject } from "./relation.ts";

/** The OIDs of the type and its array type (extension/fixed-oids), or its name in SQL or in an operator class. */
const HALFVEC = /(?<!"storage"|"typmod")[:,[]1560[23][,\]}]|"(sql|operatorClass)":"(?:[^"\\]|\\.)*?\bhalfvec/i;

/** `text`: the object as JSON, where quotes within strings are escaped. */
export const usesVectorsOrRanges = (text: string): boolean =>
  text.includes('"storesRanges":true') || HALFVEC.test(text);

/** For an object that is stored while the feature is not active. */
export function checkWithoutHalfvec(object: CatalogObject): void {
  if (!HALFVEC.test(JSON.stringify(object))) return;
  throw new SqlError("55000", "the type halfvec requires cluster version 3", {
    hint: "Finalize the upgrade of this cluster.",
  });
}
