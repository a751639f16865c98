/** Chooses the order in which an index or a partition key encodes a string. */
import { collationById, databaseCollation } from "../catalog/collations.ts";
import type { AccessMethod, CollationId, IndexPart, Partitioning, Table } from "../catalog/relation.ts";
import { planStoredExpression } from "../query/table-expressions.ts";
import { SqlError } from "../sql-error.ts";
import type { TextOrder } from "../values/collation/locale-order.ts";
import { isCollatable } from "../values/collation.ts";
import { builtinNameOf, requireType } from "../values/sql-type.ts";
import type { DdlContext } from "./ddl-context.ts";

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
