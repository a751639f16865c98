/** Chooses how an index or a partition key encodes a value: in the order of a locale, or as a digest. */
import { collationById, databaseCollation } from "../catalog/collations.ts";
import type { AccessMethod, CollationId, IndexPart, Partitioning, Table } from "../catalog/relation.ts";
import { planStoredExpression } from "../query/table-expressions.ts";
import { SqlError } from "../sql-error.ts";
import type { TextOrder } from "../values/collation/locale-order.ts";
import { isCollatable } from "../values/collation.ts";
import { builtinNameOf, requireType } from "../values/sql-type.ts";
import type { DdlContext } from "./ddl-context.ts";

type IndexKind = { readonly method?: AccessMethod; readonly exclusionOperators?: readonly string[] | undefined };
type KeyPart = Partitioning["key"][number];

/** The order of the part's collation: its own, or else that of its column, its expression or the database. */
export function localeOrderOf(ddl: DdlContext, table: Table, part: KeyPart): TextOrder | undefined {
  const { catalog } = ddl.change;
  const declared = requireType(catalog.types, part.type);
  if (!isCollatable(declared)) return undefined;
  const type = part.expression
    ? planStoredExpression(ddl.plan, table, part.expression, { clause: "index expressions" }).type
    : declared;
  const id: CollationId =
    part.collation ??
    table.columns.find(({ number }) => number === part.column)?.collation ??
    type.collationUse?.collation.id ??
    (builtinNameOf(type.element ?? type) === "name" ? "C" : "default");
  return (id === "default" ? databaseCollation(catalog) : collationById(catalog, id))?.order;
}

/** A hash index accepts values of any length. That of an EXCLUDE constraint has other entries. */
export function indexPartFor(ddl: DdlContext, table: Table, index: IndexKind, part: IndexPart): IndexPart {
  const { method = "btree" } = index;
  const isLong = requireType(ddl.change.catalog.types, part.type).length < 0 && ddl.change.store.hasCollations;
  const isHashed = isLong && method === "hash" && index.exclusionOperators === undefined;
  return { ...withOrder(ddl, table, method, part), isHashed: isHashed ? true : undefined };
}

/** Keys that serve only equality stay bytewise, which is shorter, unless the collation has another equality. */
export function withOrder<T extends KeyPart>(
  ddl: DdlContext,
  table: Table,
  method: AccessMethod | "list",
  part: T,
): T & Pick<IndexPart, "order"> {
  const order = localeOrderOf(ddl, table, part);
  const isForPatterns = part.operatorClass?.endsWith("_pattern_ops") === true;
  if (order?.isDeterministic === false && isForPatterns) {
    const message = `nondeterministic collations are not supported for operator class "${part.operatorClass}"`;
    throw new SqlError("0A000", message);
  }
  const isNeeded = order?.isDeterministic === false || (method === "btree" && !isForPatterns);
  return { ...part, order: isNeeded && ddl.change.store.hasCollations ? order?.name : undefined };
}
