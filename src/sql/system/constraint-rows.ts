/** `pg_index` and `pg_constraint`. */

import { builtins } from "../catalog/builtin-names.ts";
import type { Catalog } from "../catalog/catalog.ts";
import { builtinOfMember, installedExtensions } from "../catalog/extensions.ts";
import { parentsWith } from "../catalog/inheritance.ts";
import { inputTypesOf } from "../catalog/operator-classes.ts";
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
import { baseTypeOf, requireType, type SqlType } from "../values/sql-type.ts";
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

/** The OID of the operator that a constraint applies to two types, or 0. */
function operatorOid(catalog: Catalog, name: string, left: SqlType, right: SqlType = left): Oid {
  const ofExtensions = installedExtensions(catalog).flatMap(({ contents }) =>
    contents.named(name).map((it) => builtinOfMember(catalog, it)),
  );
  const operators = [...ofExtensions, ...(builtins("operators").byName.get(name) ?? [])];
  const operandsOf = (type: SqlType): readonly (Oid | undefined)[] => [
    baseTypeOf(type).oid,
    ...inputTypesOf(type).map((input) => builtins("types").byName.get(input)?.[0]?.oid),
  ];
  // Without an operator for both types, the right operand is converted.
  const pairs = [right, left].flatMap((other) =>
    operandsOf(left).flatMap((a) => operandsOf(other).map((b) => `${a} ${b}`)),
  );
  return pairs.flatMap((pair) => operators.find(({ detail }) => detail === pair)?.oid ?? [])[0] ?? 0;
}

function foreignKeyColumns(table: Table, key: ForeignKey): SystemRow {
  type Pair = readonly [parent: SqlType, own: SqlType];
  const operators =
    (find: (catalog: Catalog, types: Pair) => Oid) =>
    ({ catalog }: SessionExecution): readonly Oid[] => {
      const typeOf = (owner: Table | undefined, column: number | undefined): SqlType =>
        requireType(catalog.types, owner?.columns.find(({ number }) => number === column)?.type ?? 0);
      const parent = catalog.tableOf(key.parent);
      return key.columns.map((own, i) => find(catalog, [typeOf(parent, key.parentColumns[i]), typeOf(table, own)]));
    };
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
    conpfeqop: operators((catalog, [parent, own]) => operatorOid(catalog, "=", parent, own)),
    conppeqop: operators((catalog, [parent]) => operatorOid(catalog, "=", parent)),
    conffeqop: operators((catalog, [parent, own]) => {
      const isConverted = operatorOid(catalog, "=", parent, own) === operatorOid(catalog, "=", parent);
      return operatorOid(catalog, "=", isConverted ? parent : own);
    }),
    ...(table.partitioning !== undefined && { connoinherit: false }),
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
    const conexclop = ({ catalog }: SessionExecution): readonly Oid[] | undefined =>
      index?.exclusionOperators?.map((name, i) =>
        operatorOid(catalog, name, requireType(catalog.types, index.key[i]?.type ?? 0)),
      );
    return { contype: KINDS[constraint.type], conindid: constraint.index, conkey, conexclop };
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
