/** `pg_index` and `pg_constraint`. */

import { builtins } from "../catalog/builtin-names.ts";
import type { Catalog } from "../catalog/catalog.ts";
import { parentsWith } from "../catalog/inheritance.ts";
import {
  accessMethodOf,
  type CollationId,
  type Constraint,
  deleteSetColumns,
  type ForeignKey,
  type Index,
  type Oid,
  type ReferenceAction,
  type Table,
} from "../catalog/relation.ts";
import type { SessionExecution } from "../execution/session-context.ts";
import { planStoredExpression } from "../query/table-expressions.ts";
import { requireType } from "../values/sql-type.ts";
import { operatorClassOid } from "./access-method-rows.ts";
import { collationOid } from "./class-rows.ts";
import { nodeTree, treeOf } from "./node-tree.ts";
import { planContextOf } from "./plan-context.ts";
import { ObjectRows } from "./row-cache.ts";
import type { SystemPart, SystemRow } from "./system-part.ts";
import { tablesOf } from "./type-rows.ts";

const DESCENDING = 1;
const NULLS_FIRST = 2;

function indexRow(catalog: Catalog, table: Table, index: Index): SystemRow {
  const { key, included } = index;
  const constraint = table.constraints.find((it) => "index" in it && it.index === index.oid);
  const expressions = key.flatMap(({ expression }) => expression ?? []);
  const collationOf = (column: number | undefined): CollationId | undefined =>
    table.columns.find(({ number }) => number === column)?.collation;
  return {
    indexrelid: index.oid,
    indrelid: table.oid,
    indnatts: key.length + included.length,
    indnkeyatts: key.length,
    indisunique: index.isUnique || constraint?.type === "unique" || constraint?.type === "primary-key",
    indnullsnotdistinct: index.nullsAreEqual,
    indisprimary: index.isPrimary || constraint?.type === "primary-key",
    indisexclusion: constraint?.type === "exclusion",
    indimmediate: constraint?.isDeferrable !== true,
    indisvalid: index.state === "public" && index.isIncomplete !== true,
    indisready: index.state !== "delete-only",
    indislive: true,
    indisclustered: table.clusteredIndex === index.oid,
    indisreplident: table.replicaIdentity === index.oid,
    indkey: [...key.map(({ column }) => column ?? 0), ...included],
    indcollation: key.map(({ type, collation, column }) =>
      collationOid(requireType(catalog.types, type), collation ?? collationOf(column)),
    ),
    indclass: key.map((part) => operatorClassOid(catalog, accessMethodOf(index), part)),
    indoption: key.map(
      ({ isDescending, nullsFirst }) => (isDescending ? DESCENDING : 0) | (nullsFirst ? NULLS_FIRST : 0),
    ),
    indexprs: expressions.length === 0 ? undefined : nodeTree({ expressions }),
    indpred: treeOf(index.where),
  };
}

const ACTIONS: Readonly<Record<ReferenceAction, string>> = {
  "no-action": "a",
  restrict: "r",
  cascade: "c",
  "set-null": "n",
  "set-default": "d",
};

/** The equality operator of a column's type. */
function equalityOf(table: Table | undefined, column: number): Oid {
  const VARCHAR = 1043;
  const TEXT = 25;
  const own = table?.columns.find(({ number }) => number === column)?.type;
  const type = own === VARCHAR ? TEXT : own;
  const operators = builtins("operators").byName.get("=") ?? [];
  return operators.find(({ detail }) => detail === `${type} ${type}`)?.oid ?? 0;
}

function foreignKeyColumns(table: Table, key: ForeignKey): SystemRow {
  const ofParent = ({ catalog }: SessionExecution): readonly Oid[] =>
    key.parentColumns.map((it) => equalityOf(catalog.tableOf(key.parent), it));
  return {
    contype: "f",
    conindid: key.parentIndex,
    confrelid: key.parent,
    confupdtype: ACTIONS[key.onUpdate],
    confdeltype: ACTIONS[key.onDelete],
    confmatchtype: key.match === "full" ? "f" : "s",
    conkey: key.columns,
    confkey: key.parentColumns,
    confdelsetcols: deleteSetColumns(key) ?? null,
    conpfeqop: ofParent,
    conppeqop: ofParent,
    conffeqop: () => key.columns.map((column) => equalityOf(table, column)),
  };
}

const checkedColumns = new WeakMap<Constraint, readonly number[]>();

/** The numbers of the columns that a check reads. */
export function checkColumns(
  execution: SessionExecution,
  table: Table,
  check: Constraint & { readonly type: "check" },
): readonly number[] {
  let columns = checkedColumns.get(check);
  if (columns !== undefined) return columns;
  columns = planStoredExpression(planContextOf(execution), table, check.expression, {
    clause: "check constraints",
  }).columns;
  checkedColumns.set(check, columns);
  return columns;
}

const KINDS = { "primary-key": "p", unique: "u", exclusion: "x" } as const;

function ownColumns(table: Table, constraint: Constraint): SystemRow {
  if (constraint.type === "foreign-key") return foreignKeyColumns(table, constraint);
  if (constraint.type !== "check") {
    const index = table.indexes.find(({ oid }) => oid === constraint.index);
    const conkey = index?.key.map(({ column }) => column ?? 0);
    return { contype: KINDS[constraint.type], conindid: constraint.index, conkey };
  }
  const { expression } = constraint;
  const conkey = (execution: SessionExecution): readonly number[] | undefined => {
    const columns = checkColumns(execution, table, constraint);
    return columns.length === 0 ? undefined : columns;
  };
  const own = { contype: "c", connoinherit: constraint.isNoInherit === true, conkey, conbin: treeOf(expression) };
  if (table.inherits === undefined) return own;
  const coninhcount = ({ catalog }: SessionExecution): number =>
    parentsWith(catalog, table, "check", constraint.name).length;
  return { ...own, conislocal: constraint.isInherited !== true, coninhcount };
}

function constraintRow(table: Table, constraint: Constraint): SystemRow {
  const isInherited = constraint.inheritedFrom !== undefined;
  return {
    oid: constraint.oid,
    conname: constraint.name,
    connamespace: table.schema,
    condeferrable: constraint.isDeferrable,
    condeferred: constraint.isInitiallyDeferred,
    convalidated: constraint.isValidated,
    conrelid: table.oid,
    conparentid: constraint.type === "check" ? 0 : constraint.inheritedFrom,
    confupdtype: " ",
    confdeltype: " ",
    confmatchtype: " ",
    conislocal: !isInherited,
    coninhcount: isInherited ? 1 : 0,
    connoinherit: !isInherited,
    ...ownColumns(table, constraint),
  };
}

const cached = { indexes: new ObjectRows(), constraints: new ObjectRows() };

export const constraintPart: SystemPart = {
  rows: {
    pg_index: (catalog) =>
      tablesOf(catalog).flatMap((table) =>
        cached.indexes.of(table, () => table.indexes.map((index) => indexRow(catalog, table, index))),
      ),
    pg_constraint: (catalog) =>
      tablesOf(catalog).flatMap((table) =>
        cached.constraints.of(table, () => table.constraints.map((it) => constraintRow(table, it))),
      ),
  },
};
