/** Types created by CREATE TYPE … AS ENUM. */
import { utf8 } from "../../base/bytes.ts";
import { SqlError } from "../sql-error.ts";
import { defineType } from "./define-type.ts";
import type { SqlType } from "./sql-type.ts";
import { EnumValue } from "./sql-value.ts";
import { textOfBytes } from "./text-types.ts";

interface EnumLabel {
  readonly label: string;
  readonly order: number;
}

export interface EnumDefinition {
  readonly oid: number;
  readonly arrayOid: number;
  readonly name: string;
  readonly schema: string;
  readonly labels: readonly EnumLabel[];
}

export interface EnumType extends SqlType {
  /** In sort order. */
  readonly values: readonly EnumValue[];
  /** Returns undefined if there is no such label. Rows store the sort order, which never changes. */
  byOrder(order: number): EnumValue | undefined;
}

/**
 * For the labels of uncommitted catalogs and their values: the label as it was added. A rollback frees its sort order
 * for another label. The commit removes the entry of the added label, which then keeps its sort order forever.
 */
const additions = new WeakMap<EnumLabel, EnumLabel>();

export function addedLabel(label: string, order: number): EnumLabel {
  const added = { label, order };
  additions.set(added, added);
  return added;
}

export function markCommitted(labels: readonly EnumLabel[]): void {
  for (const label of labels) additions.delete(additions.get(label) ?? label);
}

export const renamedLabel = (old: EnumLabel, label: string): EnumLabel => inherit(old, { label, order: old.order });

function inherit<T extends EnumLabel>(from: EnumLabel, to: T): T {
  const added = additions.get(from);
  if (added !== undefined) additions.set(to, added);
  return to;
}

/** Whether `current`, which has the sort order of `value` in another catalog version, is known to be the same label. */
export function isSameLabel(value: EnumValue, current: EnumValue): boolean {
  if (value.label === current.label) return true;
  const added = additions.get(value);
  return added === undefined || !additions.has(added) || added === additions.get(current);
}

export function enumType(definition: EnumDefinition): EnumType {
  const { oid, name } = definition;
  const values = definition.labels
    .map((it) => inherit(it, new EnumValue(oid, it.label, it.order)))
    .sort((a, b) => a.order - b.order);
  const byLabel = new Map(values.map((value) => [value.label, value]));
  const byOrder = new Map(values.map((value) => [value.order, value]));
  const parse = (text: string): EnumValue => {
    const value = byLabel.get(text);
    if (value === undefined) throw new SqlError("22P02", `invalid input value for enum ${name}: "${text}"`);
    return value;
  };
  /** A variable can outlive the name of its label. */
  const labelOf = (value: EnumValue): string => {
    const current = byOrder.get(value.order);
    return current !== undefined && isSameLabel(value, current) ? current.label : value.label;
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
    textOf: labelOf,
    parse,
    binaryOf: (value: EnumValue) => utf8(labelOf(value)),
    readBinary: (bytes) => parse(textOfBytes(bytes)),
  });
  return { ...type, values, byOrder: (order) => byOrder.get(order) };
}
