/** The OIDs and the SQL in a descriptor. They are found by the names of fields, so a new kind of object is covered. */
import type { Oid, StoredExpression } from "./relation.ts";

/** As in PostgreSQL: lower OIDs belong to built-in objects. */
export const FIRST_OID = 16_384;
/** PostgreSQL's OID for `public`. */
export const PUBLIC_SCHEMA = 2_200;

/** Fields whose numbers may be as large as OIDs. */
const otherNumbers = /^(storage|typmod|modulus|remainder|cost|rows|ownerSerial|changeLog|oldLogs|id)$/;
/** The OIDs that an object defines. */
export const ownOids: RegExp = /^(oid|rowType|rowArrayType|arrayOid)$/;

export interface DescriptorParts {
  /** Its own OID, and those of its types, indexes, constraints and other parts. */
  readonly defined: Oid[];
  /** The user-defined objects and parts that it refers to by OID. */
  readonly referenced: Oid[];
  readonly texts: StoredExpression[];
}

export function partsOf(descriptor: object): DescriptorParts {
  const parts: DescriptorParts = { defined: [], referenced: [], texts: [] };
  addParts(descriptor, parts);
  return parts;
}

function addParts(value: object, parts: DescriptorParts, isOwn = true): void {
  const { sql, statements = [], searchPath } = value as Partial<StoredExpression> & { statements?: readonly string[] };
  if (Array.isArray(searchPath))
    for (const text of sql === undefined ? statements : [sql]) parts.texts.push({ sql: text, searchPath });
  for (const [field, inner] of Object.entries(value) as [string, unknown][]) {
    if (typeof inner === "object") {
      // An aggregate lists the OIDs of other functions.
      if (inner !== null && field !== "oldLogs") addParts(inner, parts, isOwn && field !== "aggregate");
    } else if (
      typeof inner === "number" &&
      (inner >= FIRST_OID || inner === PUBLIC_SCHEMA) &&
      !otherNumbers.test(field)
    )
      (isOwn && ownOids.test(field) ? parts.defined : parts.referenced).push(inner);
  }
}
