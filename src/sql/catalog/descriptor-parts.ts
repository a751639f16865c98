/** The OIDs and the SQL in a descriptor. They are found by the names of fields, so a new kind of object is covered. */
import type { Oid, StoredExpression } from "./relation.ts";
import { bodyTexts, type Routine } from "./routine.ts";

/** As in PostgreSQL: lower OIDs belong to built-in objects. */
export const FIRST_OID = 16_384;
/** PostgreSQL's OID for `public`. */
export const PUBLIC_SCHEMA = 2_200;

/** Fields whose numbers may be as large as OIDs. */
const otherNumbers = /^(storage|typmod|modulus|remainder|cost|rows|ownerSerial|changeLog|oldLogs|id)$/;
/** The OIDs that an object defines. */
export const ownOids: RegExp = /^(oid|rowType|rowArrayType|arrayOid)$/;

interface Parts {
  /** Its own OID, and those of its types, indexes, constraints and other parts. */
  readonly defined: Oid[];
  /** The user-defined objects and parts that it refers to by OID, apart from those in bindings. */
  readonly referenced: Oid[];
  readonly texts: StoredExpression[];
}

export type DescriptorParts = { readonly [Name in keyof Parts]: Readonly<Parts[Name]> };

/** Descriptors are immutable, and one DDL statement asks several times for the few that it changes. */
const RECENT_MAX = 32;
let recent = new WeakMap<object, DescriptorParts>();
let recentCount = 0;

export function partsOf(descriptor: object): DescriptorParts {
  const known = recent.get(descriptor);
  if (known !== undefined) return known;
  const parts: Parts = { defined: [], referenced: [], texts: [] };
  addParts(descriptor, parts);
  if (++recentCount % RECENT_MAX === 0) recent = new WeakMap();
  recent.set(descriptor, parts);
  return parts;
}

type Body = NonNullable<Routine["standardBody"]>;

function addParts(value: object, parts: Parts, isOwn = true): void {
  if ("searchPath" in value) {
    // Nothing else has a search path.
    parts.texts.push(...("sql" in value ? [value as StoredExpression] : bodyTexts({ standardBody: value as Body })));
    return;
  }
  for (const field in value) {
    const inner = (value as Readonly<Record<string, unknown>>)[field]; // a descriptor is plain data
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
