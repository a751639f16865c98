/** Types created by CREATE TYPE … AS ENUM. */
import { utf8 } from "../../base/bytes.ts";
import { SqlError } from "../sql-error.ts";
import { defineType } from "./define-type.ts";
import type { SqlType } from "./sql-type.ts";
import { EnumValue } from "./sql-value.ts";
import { textOfBytes } from "./text-types.ts";

export interface EnumDefinition {
  readonly oid: number;
  readonly arrayOid: number;
  readonly name: string;
  readonly schema: string;
  readonly labels: readonly { readonly label: string; readonly order: number }[];
}

export interface EnumType extends SqlType {
  /** In sort order. */
  readonly values: readonly EnumValue[];
  /** Returns undefined if there is no such label. Rows store the sort order, which never changes. */
  byOrder(order: number): EnumValue | undefined;
}

export function enumType(definition: EnumDefinition): EnumType {
  const { oid, name } = definition;
  const values = definition.labels
    .map(({ label, order }) => new EnumValue(oid, label, order))
    .sort((a, b) => a.order - b.order);
  const byLabel = new Map(values.map((value) => [value.label, value]));
  const byOrder = new Map(values.map((value) => [value.order, value]));
  const parse = (text: string): EnumValue => {
    const value = byLabel.get(text);
    if (value === undefined) throw new SqlError("22P02", `invalid input value for enum ${name}: "${text}"`);
    return value;
  };
  const type = defineType({
    oid,
    name,
    schema: definition.schema,
    kind: "enum",
    representation: "enum",
    category: "E",
    length: 4,
    arrayOid: definition.arrayOid,
    textOf: (value: EnumValue) => value.label,
    parse,
    binaryOf: (value: EnumValue) => utf8(value.label),
    readBinary: (bytes) => parse(textOfBytes(bytes)),
  });
  return { ...type, values, byOrder: (order) => byOrder.get(order) };
}
