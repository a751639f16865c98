/** Builds a type from a definition of its specific behavior. */

import { assert } from "../../base/assert.ts";
import { SqlError } from "../sql-error.ts";
import { type Order, orderOfCodec, orders } from "./comparison.ts";
import { meteredFormats } from "./metered-types.ts";
import type { SqlType } from "./sql-type.ts";

type Essential = "oid" | "name" | "representation" | "category" | "textOf" | "parse" | "binaryOf" | "readBinary";

export interface TypeDefinition
  extends Pick<SqlType, Essential>,
    Partial<Omit<SqlType, Essential | "equals" | "nameWith">> {
  /** The suffix of the type name: `(10,2)`. */
  modifierText?(typmod: number): string;
}

const noOrder = { compare: () => 0, keyOf: () => 0 };

function defaultOrder({ representation, codec, name }: TypeDefinition): Order {
  if (representation === "array" || representation === "record") return noOrder;
  if (representation !== "custom") return orders[representation];
  assert(codec !== undefined, "a type with a custom representation has a codec", { name });
  return orderOfCodec(codec);
}

/* oxlint-disable typescript/unbound-method -- definitions are written as methods for their types, and none uses `this` */
export function defineType(definition: TypeDefinition): SqlType {
  const { representation, modifierText } = definition;
  const order = defaultOrder(definition);
  const compare = definition.compare ?? order.compare;
  const sqlName = definition.sqlName ?? definition.name;
  return {
    oid: definition.oid,
    name: definition.name,
    sqlName,
    schema: definition.schema ?? "pg_catalog",
    kind: definition.kind ?? "base",
    representation,
    category: definition.category,
    isPreferred: definition.isPreferred ?? false,
    length: definition.length ?? -1,
    element: definition.element,
    arrayOid: definition.arrayOid ?? 0,
    isComparable: definition.isComparable ?? true,
    codec: definition.codec,
    casts: definition.casts,
    hasStableText: definition.hasStableText,
    ...meteredFormats(definition),
    compare,
    equals: (a, b) => a === b || compare(a, b) === 0,
    keyOf: definition.keyOf ?? order.keyOf,
    coerce: definition.coerce ?? ((value) => value),
    typmodOf:
      definition.typmodOf ??
      (() => {
        throw new SqlError("42601", `type modifier is not allowed for type "${definition.name}"`);
      }),
    nameWith: (typmod) => {
      if (typmod < 0 || modifierText === undefined) return sqlName;
      const modifier = modifierText(typmod);
      // timestamp(3) without time zone, but character varying(20)
      const zone = /^(time|timestamp)( with.* time zone)$/.exec(sqlName);
      return zone === null ? `${sqlName}${modifier}` : `${zone[1]}${modifier}${zone[2]}`;
    },
  };
}

/** 22P03: the client's data is not in the type's binary format. */
export function invalidBinary(message = "incorrect binary data format"): SqlError {
  return new SqlError("22P03", message);
}

/** A view of a value of fixed size. */
export function binaryView(bytes: Uint8Array, size: number): DataView {
  if (bytes.length < size) throw new SqlError("08P01", "insufficient data left in message");
  if (bytes.length > size) throw invalidBinary();
  return new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
}

/** Big-endian, as everything in the protocol. */
export function fixedBytes(size: number, write: (view: DataView) => void): Uint8Array {
  const bytes = new Uint8Array(size);
  write(new DataView(bytes.buffer));
  return bytes;
}

const FIRST_VARIABLE_OID = 10_000;

/** For an OID in binary data. Those of user-defined types differ between databases, so they are not compared. */
export const isOtherType = (oid: number, expected: number): boolean =>
  oid !== expected && Math.max(oid, expected) < FIRST_VARIABLE_OID;
