/**
 * Validates the access method of an index and the operator classes of its parts.
 * Source  PostgreSQL 15, DefineIndex() and ResolveOpClass() in src/backend/commands/indexcmds.c, for rules and
 *         messages.
 */
import type { IndexElem } from "@pgsql/types";
import { findExtension, visibleExtensions } from "../catalog/extensions.ts";
import {
  acceptsType,
  accessMethods,
  classOfPart,
  defaultClassOf,
  isAccessMethod,
  type OperatorClass,
  operatorClasses,
} from "../catalog/operator-classes.ts";
import { RangeLayout } from "../catalog/range-entries.ts";
import {
  type AccessMethod,
  accessMethodOf,
  hasEntries,
  type Index,
  type IndexPart,
  isOrderedIndex,
  type Table,
  vectorMetricOf,
} from "../catalog/relation.ts";
import { INDEXED_VECTORS_MIN } from "../extensions/vector-index/training.ts";
import { resolveOperator } from "../functions/function-resolution.ts";
import { notSupported, SqlError } from "../sql-error.ts";
import { namesOf } from "../syntax/node-tag.ts";
import { isCollatable } from "../values/collation.ts";
import { baseTypeOf, requireType, type SqlType } from "../values/sql-type.ts";
import type { DdlContext } from "./ddl-context.ts";
import { classParameters } from "./storage-options.ts";

const hasExtension = (ddl: DdlContext, name: string | undefined): boolean =>
  name === undefined || findExtension(ddl.change.catalog, name) !== undefined;

export function methodOf(ddl: DdlContext, name = "btree"): AccessMethod {
  if (name === "rtree") {
    ddl.notice("00000", 'substituting access method "gist" for obsolete method "rtree"');
    return "gist";
  }
  if (isAccessMethod(name) && hasExtension(ddl, accessMethods[name].extension)) return name;
  throw new SqlError("42704", `access method "${name}" does not exist`);
}

export interface IndexUse {
  readonly isUnique: boolean;
  readonly hasInclude: boolean;
  readonly hasExclusion: boolean;
  readonly elements: readonly IndexElem[];
}

/** Rejects what PostgreSQL's implementation of the method does not support. */
export function checkFeatures(method: AccessMethod, { elements, ...use }: IndexUse): void {
  const features = accessMethods[method];
  const isSet = (option: string | undefined): boolean => option?.endsWith("_DEFAULT") === false;
  const rules = [
    ["unique indexes", use.isUnique, features.isUnique],
    ["included columns", use.hasInclude, features.hasInclude],
    ["multicolumn indexes", elements.length > 1, features.isMulticolumn],
    ["exclusion constraints", use.hasExclusion, features.hasExclusion],
    ["ASC/DESC options", elements.some(({ ordering }) => isSet(ordering)), features.hasOrder],
    ["NULLS FIRST/LAST options", elements.some(({ nulls_ordering: nulls }) => isSet(nulls)), features.hasOrder],
  ] as const;
  const [what] = rules.find(([, isUsed, isSupported]) => isUsed && isSupported !== true) ?? [];
  if (what !== undefined) throw new SqlError("0A000", `access method "${method}" does not support ${what}`);
}

const noDefault = (method: AccessMethod, type: SqlType): SqlError =>
  new SqlError("42704", `data type ${type.sqlName} has no default operator class for access method "${method}"`, {
    hint: "You must specify an operator class for the index or define a default operator class for the data type.",
  });

function checkAccepts(operatorClass: OperatorClass, type: SqlType): void {
  if (acceptsType(operatorClass, type)) return;
  throw new SqlError("42804", `operator class "${operatorClass.name}" does not accept data type ${type.sqlName}`);
}

/** Returns undefined for an ordered index on a comparable type that has no class of its own. */
function defaultClass(ddl: DdlContext, method: AccessMethod, type: SqlType): OperatorClass | undefined {
  const found = defaultClassOf(method, type, (it) => hasExtension(ddl, it.extension));
  if (method === "btree" || method === "hash" ? type.isComparable : found !== undefined) return found;
  throw noDefault(method, type);
}

function namedClass(ddl: DdlContext, method: AccessMethod, names: readonly string[]): OperatorClass {
  const [name, schema] = names.toReversed();
  const found = operatorClasses().find((it) => it.method === method && it.name === name);
  const isVisible =
    found?.extension === undefined
      ? schema === undefined || schema === "pg_catalog"
      : visibleExtensions(ddl.change.catalog, ddl.path, schema).some(({ object }) => object.name === found.extension);
  if (found !== undefined && isVisible) return found;
  throw new SqlError("42704", `operator class "${names.join(".")}" does not exist for access method "${method}"`);
}

/** The class of one part, with its parameters. As in `pg_get_indexdef`, a default class without any is left out. */
export function classOfElement(
  ddl: DdlContext,
  method: AccessMethod,
  { opclass, opclassopts }: IndexElem,
  type: SqlType,
): Pick<IndexPart, "operatorClass" | "operatorClassParameters"> {
  if (opclass === undefined) {
    defaultClass(ddl, method, type);
    return {};
  }
  const named = namedClass(ddl, method, namesOf(opclass));
  checkAccepts(named, type);
  if (opclassopts !== undefined)
    return { operatorClass: named.name, operatorClassParameters: classParameters(named, opclassopts) };
  return named === defaultClassOf(method, type) ? {} : { operatorClass: named.name };
}

/** Keys are compared as values of their type. The class of a unique or partition key must have that equality. */
export function checkOwnEquality({ operatorClass = "" }: Pick<IndexPart, "operatorClass">, type: SqlType): void {
  const { name } = baseTypeOf(type);
  const isOther =
    name === "citext" ? !operatorClass.startsWith(name) : operatorClass.startsWith("bpchar") && name !== "bpchar";
  if (operatorClass !== "" && isOther)
    throw notSupported(`the operator class ${operatorClass} in a unique or partition key of type ${type.sqlName}`);
}

/** After ALTER COLUMN TYPE, the collations and classes have to accept the new types. */
export function checkRetyped(ddl: DdlContext, index: Index): void {
  const method = accessMethodOf(index);
  for (const part of index.key) {
    const type = requireType(ddl.change.catalog.types, part.type);
    if (part.collation !== undefined && !isCollatable(type))
      throw new SqlError("42804", `collations are not supported by type ${type.sqlName}`);
    if (index.isUnique) checkOwnEquality(part, type);
    const named = part.operatorClass === undefined ? undefined : classOfPart(method, part, type);
    if (named !== undefined) checkAccepts(named, type);
    else if (!isOrderedIndex(index) || !type.isComparable) defaultClass(ddl, method, type);
  }
  checkExclusionOperators(ddl, index);
}

/** The commutative and immutable operators of a class. */
function exclusionOperatorsOf({ name, type, extension }: OperatorClass): readonly string[] {
  if (type.endsWith("range")) return ["=", "&&", "-|-"];
  if (name === "inet_ops") return ["=", "<>", "&&"];
  return extension === "btree_gist" ? ["=", "<>"] : type === "text" ? ["="] : [];
}

export function checkExclusionOperators(ddl: DdlContext, index: Index): void {
  const { types } = ddl.change.catalog;
  const method = accessMethodOf(index);
  for (const [i, name] of (index.exclusionOperators ?? []).entries()) {
    const part = index.key[i] as IndexPart; // there is an operator for each part
    const type = baseTypeOf(requireType(types, part.type));
    const own = classOfPart(method, part, type);
    const allowed = method === "btree" || method === "hash" || own === undefined ? ["="] : exclusionOperatorsOf(own);
    if (allowed.includes(name)) continue;
    const { argumentTypes } = resolveOperator(name, type, type, types);
    const operands =
      own?.type.startsWith("any") === true ? [own.type, own.type] : argumentTypes.map(({ sqlName }) => sqlName);
    const operator = `operator ${name}(${operands.join()})`;
    if (!["=", "<>", "&&", "-|-", "+", "*"].includes(name))
      throw new SqlError("42809", `${operator} is not commutative`, {
        detail: "Only commutative operators can be used in exclusion constraints.",
      });
    const family = /^int[248]$/.test(type.name) && own?.extension === undefined ? "integer_ops" : own?.name;
    throw new SqlError("42809", `${operator} is not a member of operator family "${family}"`, {
      detail: "The exclusion operator must be related to the index operator class for the constraint.",
    });
  }
}

/** Marks a GiST index that has a range for `range-entries.ts`. For an index that is about to be filled. */
export function withRangeEntries({ change }: DdlContext, index: Index): Index {
  if (index.method !== "gist" || index.exclusionOperators !== undefined || !change.store.hasVectorsAndRanges)
    return index;
  return new RangeLayout(index, change.catalog.types).ranges.length > 0 ? { ...index, storesRanges: true } : index;
}

/** Results do not depend on such an index, but latency may. */
export async function noticeIfUnused(ddl: DdlContext, table: Table, index: Index): Promise<void> {
  const why = await whyUnused(ddl, table, index);
  if (why !== undefined) ddl.notice("00000", `index "${index.name}" is recorded, but queries do not use ${why}`);
}

async function whyUnused(ddl: DdlContext, table: Table, index: Index): Promise<string | undefined> {
  const method = accessMethodOf(index);
  const isVector = vectorMetricOf(index) !== undefined;
  const hasRanges = method === "gist" && new RangeLayout(index, ddl.change.catalog.types).ranges.length > 0;
  if (!ddl.change.store.hasVectorsAndRanges && isVector) return "it until the cluster's upgrade is finalized";
  if (hasRanges && !hasEntries(index)) return "it until the cluster's upgrade is finalized and REINDEX has run";
  if (isVector && table.partitioning === undefined && !(await ddl.rows.hasMoreRows(table, INDEXED_VECTORS_MIN - 1)))
    return `it until the table has ${INDEXED_VECTORS_MIN} vectors`;
  if (hasEntries(index)) return undefined;
  if (method === "gist") return "gist indexes without a range of numbers, dates or times";
  return method === "hnsw" ? "indexes for the L1 distance" : `${method} indexes`;
}
