/** CREATE TYPE and ALTER TYPE for enums and composite types; CREATE SCHEMA. */

import type { AlterEnumStmt, CompositeTypeStmt, CreateEnumStmt, CreateSchemaStmt } from "@pgsql/types";
import type { UserType } from "../catalog/relation.ts";
import { notSupported } from "../sql-error.ts";
import { namesOf, nodesOf } from "../syntax/node-tag.ts";
import { addedLabel, renamedLabel } from "../values/enum-type.ts";
import { checkStorableType } from "./column-definitions.ts";
import { checkSchemaName, type DdlContext } from "./ddl-context.ts";
import { collationOf } from "./storage-options.ts";

/** PostgreSQL's limit for names. */
const LABEL_BYTES_MAX = 63;

export function newType(ddl: DdlContext, names: readonly string[]): Omit<UserType, "kind"> {
  const [name = "", schemaName] = names.toReversed();
  const schema = ddl.schemaFor(schemaName);
  const { catalog } = ddl.change;
  if (catalog.types.byName(name, schema.name) !== undefined) throw ddl.error("42710", `type "${name}" already exists`);
  return { oid: ddl.change.newOid(), arrayOid: ddl.change.newOid(), schema: schema.oid, name, owner: ddl.user };
}

export function createEnum(ddl: DdlContext, { typeName, vals }: CreateEnumStmt): string {
  const labels = namesOf(vals);
  for (const label of labels) checkLabel(ddl, label);
  if (new Set(labels).size < labels.length)
    throw ddl.error("23505", 'duplicate key value violates unique constraint "pg_enum_typid_label_index"');
  ddl.change.put({
    ...newType(ddl, namesOf(typeName)),
    kind: "enum",
    labels: labels.map((label, i) => addedLabel(label, i + 1)),
  });
  return "CREATE TYPE";
}

function checkLabel(ddl: DdlContext, label: string): void {
  if (new TextEncoder().encode(label).length <= LABEL_BYTES_MAX) return;
  throw ddl.error("42602", `invalid enum label "${label}"`).with({ detail: "Labels must be 63 bytes or less." });
}

export function alterEnum(ddl: DdlContext, statement: AlterEnumStmt): string {
  const [name = "", schemaName] = namesOf(statement.typeName).toReversed();
  const type = ddl.change.catalog.userType(name, ddl.pathFor(schemaName));
  if (type === undefined) throw ddl.error("42704", `type "${name}" does not exist`);
  if (type.kind !== "enum") throw ddl.error("42809", `${name} is not an enum`);
  const labels = type.labels ?? [];
  const { oldVal, newVal = "", newValNeighbor, newValIsAfter, skipIfNewValExists } = statement;
  checkLabel(ddl, newVal);
  if (labels.some(({ label }) => label === newVal)) {
    ddl.skip(skipIfNewValExists, ddl.error("42710", `enum label "${newVal}" already exists`));
    return "ALTER TYPE";
  }
  if (oldVal !== undefined) {
    if (!labels.some(({ label }) => label === oldVal))
      throw ddl.error("22023", `"${oldVal}" is not an existing enum label`);
    ddl.change.put({
      ...type,
      labels: labels.map((it) => (it.label === oldVal ? renamedLabel(it, newVal) : it)),
    });
    return "ALTER TYPE";
  }
  const sorted = labels.toSorted((a, b) => a.order - b.order);
  const at =
    newValNeighbor === undefined ? sorted.length - 1 : sorted.findIndex(({ label }) => label === newValNeighbor);
  if (newValNeighbor !== undefined && at < 0) {
    throw ddl.error("22023", `"${newValNeighbor}" is not an existing enum label`);
  }
  const isAfter = newValNeighbor === undefined || newValIsAfter === true;
  const [before, after] = isAfter ? [sorted[at], sorted[at + 1]] : [sorted[at - 1], sorted[at]];
  // Stored rows contain the sort order, so existing labels keep theirs: a label between 1 and 2 gets 1.5.
  const order =
    before === undefined
      ? (after?.order ?? 2) - 1
      : after === undefined
        ? before.order + 1
        : orderBetween(before.order, after.order, labels.indexOf(after) > labels.indexOf(before));
  if (order === before?.order || order === after?.order) throw notSupported("another label between these two");
  ddl.change.put({ ...type, labels: [...labels, addedLabel(newVal, order)] });
  return "ALTER TYPE";
}

/**
 * The sort order of a label between two others. Repeated halving exhausts a double after about 50 labels. So in a
 * narrow gap the label goes next to its newer neighbor, which leaves room for the next label of the same series.
 */
function orderBetween(low: number, high: number, isHighNewer: boolean): number {
  const gap = high - low;
  const order = gap > 2 ** -8 ? low + gap / 2 : isHighNewer ? high - gap / 256 : low + gap / 256;
  return order > low && order < high ? order : low + gap / 2;
}

export function createComposite(ddl: DdlContext, { typevar, coldeflist }: CompositeTypeStmt): string {
  const names =
    typevar?.schemaname === undefined ? [typevar?.relname ?? ""] : [typevar.schemaname, typevar.relname ?? ""];
  const seen = new Set<string>();
  const fields = nodesOf(coldeflist, "ColumnDef").map((definition) => {
    const { colname: name = "" } = definition;
    if (seen.has(name)) throw ddl.error("42701", `column "${name}" specified more than once`);
    seen.add(name);
    const { type, typmod } = ddl.type(definition.typeName);
    checkStorableType(ddl, name, type);
    const collation = collationOf(ddl, definition.collClause?.collname, type);
    return { name, type: type.oid, typmod, collation };
  });
  ddl.change.put({ ...newType(ddl, names), kind: "composite", fields });
  return "CREATE TYPE";
}

export function createSchema(ddl: DdlContext, statement: CreateSchemaStmt): string {
  const owner = ddl.owner(statement.authrole);
  const name = statement.schemaname ?? owner;
  checkSchemaName(ddl, name);
  if (ddl.change.catalog.schema(name) !== undefined) {
    ddl.skip(statement.if_not_exists, ddl.error("42P06", `schema "${name}" already exists`));
    return "CREATE SCHEMA";
  }
  ddl.change.put({ oid: ddl.change.newOid(), kind: "schema", name, owner });
  return "CREATE SCHEMA";
}
