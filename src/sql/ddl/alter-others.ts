/** ALTER VIEW, ALTER INDEX, and ALTER TABLE on a relation that is not a table. */

import type { AlterTableCmd, AlterTableStmt } from "@pgsql/types";
import { givenTo } from "../catalog/acl.ts";
import { accessMethodOf, type Index, type Sequence, type Table, type View } from "../catalog/relation.ts";
import { viewAsTable } from "../query/view-targets.ts";
import { notSupported, SqlError } from "../sql-error.ts";
import { as, nodesOf } from "../syntax/node-tag.ts";
import { checkDefault } from "./column-definitions.ts";
import type { DdlContext } from "./ddl-context.ts";
import { attachIndex } from "./partitions/inherited-parts.ts";
import { alterParameters, checkTablespace, statisticsTargetOf } from "./storage-options.ts";
import { checkCheckOption } from "./views.ts";

const isOfParameters = ({ subtype }: AlterTableCmd): boolean =>
  subtype === "AT_SetRelOptions" || subtype === "AT_ResetRelOptions";

export function alterRelation(ddl: DdlContext, found: View | Sequence, statement: AlterTableStmt): void {
  let relation = found;
  for (const command of nodesOf(statement.cmds, "AlterTableCmd")) {
    const { subtype = "" } = command;
    if (subtype === "AT_ChangeOwner") relation = givenTo(relation, ddl.owner(command.newowner));
    else if (relation.kind === "view" && isOfParameters(command)) relation = alterParameters("view", relation, command);
    else if (relation.kind === "view" && subtype === "AT_ColumnDefault") relation = withDefault(ddl, relation, command);
    else if (relation.kind === "sequence" && subtype.endsWith("Logged"))
      relation = { ...relation, isUnlogged: subtype === "AT_SetUnLogged" };
    else throw ddl.error("42809", `"${found.name}" is not a table`);
  }
  if (relation.kind === "view") checkCheckOption(ddl, relation);
  ddl.change.put(relation);
}

function withDefault(ddl: DdlContext, view: View, { name = "", def }: AlterTableCmd): View {
  const found = view.columns.find((it) => it.name === name);
  if (found === undefined) throw ddl.error("42703", `column "${name}" of relation "${view.name}" does not exist`);
  if (def !== undefined) checkDefault(ddl, viewAsTable(view), def, found);
  const { default: _, ...plain } = found;
  const column = def === undefined ? plain : { ...plain, default: ddl.stored(def) };
  return { ...view, columns: view.columns.map((it) => (it === found ? column : it)) };
}

function withStatisticsTarget(index: Index, command: AlterTableCmd): Index {
  const { name, num = 0 } = command;
  if (name !== undefined) throw notSupported("ALTER INDEX with the name of a column; use its number");
  const part = index.key[num - 1];
  if (part === undefined)
    throw new SqlError("42703", `column number ${num} of relation "${index.name}" does not exist`);
  if (part.expression === undefined) {
    const hint = "Alter statistics on table column instead.";
    throw new SqlError("0A000", `cannot alter statistics on non-expression column ${num} of index "${index.name}"`, {
      hint,
    });
  }
  return { ...index, key: index.key.with(num - 1, { ...part, statisticsTarget: statisticsTargetOf(command) }) };
}

/** Returns false if the statement does not name an index. */
export function alterIndex(ddl: DdlContext, statement: AlterTableStmt): boolean {
  const found = ddl.findIndex(statement.relation);
  if (found === undefined) return false;
  let { index } = found;
  for (const command of nodesOf(statement.cmds, "AlterTableCmd")) {
    if (command.subtype === "AT_AttachPartition") {
      if (statement.objtype !== "OBJECT_INDEX")
        throw new SqlError("42P17", `"${index.name}" is not a partitioned table`);
      attachIndex(ddl, found, as(command.def, "PartitionCmd")?.name);
      return true;
    }
    if (isOfParameters(command)) index = alterParameters(accessMethodOf(index), index, command);
    else if (command.subtype === "AT_SetStatistics") index = withStatisticsTarget(index, command);
    else if (command.subtype === "AT_SetTableSpace") checkTablespace(command.name);
    else throw notSupported(`ALTER INDEX (${(command.subtype ?? "").replace(/^AT_/, "")})`);
  }
  ddl.change.put({ ...found.table, indexes: found.table.indexes.map((it) => (it.oid === index.oid ? index : it)) });
  return true;
}

/** The commands that leave the columns and constraints as they are. */
const forMaterialized =
  /^AT_(ChangeOwner|(Set|Reset)(Rel)?Options|Set(Statistics|Storage|TableSpace|AccessMethod|Compression)|ClusterOn|DropCluster)$/;

export function checkForMaterialized({ name }: Table, command: AlterTableCmd): void {
  const subtype: string = command.subtype ?? "";
  if (forMaterialized.test(subtype)) return;
  const action = subtype
    .replace(/^AT_/, "")
    .replace(/\B[A-Z]/g, " $&")
    .toUpperCase();
  throw new SqlError("42809", `ALTER action ${action} cannot be performed on relation "${name}"`, {
    detail: "This operation is not supported for materialized views.",
  });
}
