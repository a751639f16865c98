/** ALTER TYPE … ADD, DROP and ALTER ATTRIBUTE. */

import type { AlterTableCmd, AlterTableStmt, RangeVar } from "@pgsql/types";
import type { UserType } from "../catalog/relation.ts";
import { as, nodesOf } from "../syntax/node-tag.ts";
import { checkStorableType } from "./column-definitions.ts";
import type { DdlContext } from "./ddl-context.ts";
import { checkRowTypeUnused, containsRow } from "./row-type-uses.ts";
import { collationOf } from "./storage-options.ts";

function compositeOf(ddl: DdlContext, range: RangeVar | undefined): UserType {
  const type = ddl.findType(range);
  if (type?.kind === "composite") return type;
  const relation = ddl.find(range);
  throw relation === undefined ? ddl.missing(range) : ddl.error("42809", `"${relation.name}" is not a composite type`);
}

/** sql-budget/time-slice: each command searches and copies the attributes. */
const FIELD_WORK = 200;

/** The commands of one statement run in this order, however they are written. */
const passOf = ({ subtype = "AT_AddColumn" }: AlterTableCmd): number =>
  ["AT_DropColumn", "AT_AlterColumnType", "AT_AddColumn"].indexOf(subtype);

export async function alterComposite(ddl: DdlContext, statement: AlterTableStmt): Promise<void> {
  let type = compositeOf(ddl, statement.relation);
  for (const command of nodesOf(statement.cmds, "AlterTableCmd").toSorted((a, b) => passOf(a) - passOf(b))) {
    const fields = alter(ddl, type, command);
    const isDropped = fields.length < (type.fields?.length ?? 0);
    type = { ...type, fields, ...(isDropped && { droppedFields: (type.droppedFields ?? 0) + 1 }) };
    await ddl.pace(fields.length * FIELD_WORK);
  }
  ddl.change.put(type);
}

type Fields = NonNullable<UserType["fields"]>;

function alter(ddl: DdlContext, type: UserType, command: AlterTableCmd): Fields {
  const { fields = [] } = type;
  const definition = as(command.def, "ColumnDef");
  const name = command.name ?? definition?.colname ?? "";
  const title = `column "${name}" of relation "${type.name}"`;
  const exists = fields.some((field) => field.name === name);
  const isAdded = command.subtype === "AT_AddColumn";
  if (exists && isAdded) throw ddl.error("42701", `${title} already exists`);
  if (!exists && !isAdded) {
    ddl.skip(command.missing_ok, ddl.error("42703", `${title} does not exist`), "00000");
    return fields;
  }
  checkRowTypeUnused(ddl, type, { isNullAdded: isAdded });
  if (definition === undefined) return fields.filter((field) => field.name !== name);
  const { type: own, typmod } = ddl.type(definition.typeName);
  checkStorableType(ddl, name, own);
  if (containsRow(ddl, own.oid, type)) {
    throw ddl.error("42P16", `composite type ${type.name} cannot be made a member of itself`);
  }
  const field = { name, type: own.oid, typmod, collation: collationOf(ddl, definition.collClause?.collname, own) };
  return isAdded ? [...fields, field] : fields.map((it) => (it.name === name ? field : it));
}

export function renameAttribute(ddl: DdlContext, range: RangeVar | undefined, from: string, to: string): void {
  const type = compositeOf(ddl, range);
  const { fields = [] } = type;
  if (!fields.some(({ name }) => name === from)) throw ddl.error("42703", `column "${from}" does not exist`);
  if (fields.some(({ name }) => name === to)) {
    throw ddl.error("42701", `column "${to}" of relation "${type.name}" already exists`);
  }
  ddl.change.put({ ...type, fields: fields.map((it) => (it.name === from ? { ...it, name: to } : it)) });
}
