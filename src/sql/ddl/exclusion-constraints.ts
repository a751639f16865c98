/**
 * EXCLUDE in CREATE TABLE and ALTER TABLE. `dml/exclusion-checks.ts` enforces it.
 * Source  PostgreSQL 15, ComputeIndexAttrs() in src/backend/commands/indexcmds.c, for the rules and messages.
 */
import type { Constraint as ConstraintNode, IndexStmt, Node } from "@pgsql/types";
import type { Constraint, Table } from "../catalog/relation.ts";
import { as, namesOf } from "../syntax/node-tag.ts";
import type { ConstraintResult } from "./constraints.ts";
import { checkConstraintName } from "./constraints.ts";
import type { DdlContext } from "./ddl-context.ts";
import { checkExclusionOperators } from "./index-methods.ts";
import { defineIndex } from "./indexes.ts";

export async function addExclusion(ddl: DdlContext, table: Table, node: ConstraintNode): Promise<ConstraintResult> {
  const { conname, access_method: accessMethod = "btree", where_clause: whereClause, options, indexspace } = node;
  if (table.partitioning !== undefined)
    throw ddl.error("0A000", "exclusion constraints are not supported on partitioned tables", node.location);
  const pairs = (node.exclusions ?? []).map((pair) => as(pair, "List")?.items ?? []);
  const missing = pairs
    .map(([element]) => as(element, "IndexElem")?.name)
    .find((name) => name !== undefined && !table.columns.some((column) => column.name === name));
  if (missing !== undefined) throw ddl.error("42703", `column "${missing}" named in key does not exist`);
  const statement: IndexStmt = {
    accessMethod,
    indexParams: pairs.flatMap(([element]) => element ?? []),
    indexIncludingParams: namesOf(node.including).map((name): Node => ({ IndexElem: { name } })),
    ...(conname === undefined ? {} : { idxname: conname }),
    ...(whereClause === undefined ? {} : { whereClause }),
    ...(options === undefined ? {} : { options }),
    ...(indexspace === undefined ? {} : { tableSpace: indexspace }),
  };
  const operators = pairs.map(([, operator]) => namesOf(as(operator, "List")?.items).at(-1) ?? "");
  ddl.requireCreate(table.schema);
  const index = await defineIndex(ddl, table, statement, "public", operators);
  checkConstraintName(ddl, table, index.name);
  checkExclusionOperators(ddl, index);
  const constraint: Constraint = {
    oid: ddl.change.newOid(),
    name: index.name,
    type: "exclusion",
    index: index.oid,
    isDeferrable: node.deferrable === true,
    isInitiallyDeferred: node.initdeferred === true,
    isValidated: true,
  };
  const changed = { ...table, indexes: [...table.indexes, index], constraints: [...table.constraints, constraint] };
  return { table: changed, constraint, index };
}
