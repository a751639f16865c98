/**
 * Plans statement templates (`syntax/statement-template.ts`), and converts a statement's literals to their parameters.
 *
 * template-plan/own-errors. If the template cannot be planned or a literal is invalid, the statement is parsed and
 *     planned itself. So it reports its own error, with the position in its own text.
 * template-plan/same-access-path. A template is not used where the planner chooses an index by a literal's value: for a
 *     table with a partial index, for an indexed column with a very common value, and for a range unless the primary
 *     key is the only index that could be used.
 */
import type { Node } from "@pgsql/types";
import type { CatalogVersion } from "../catalog/catalog-version.ts";
import type { DatabaseStatistics, Table } from "../catalog/relation.ts";
import { type PlannedStatement, planStatement, shapeOf } from "../execution/planned-statement.ts";
import type { SessionContext } from "../execution/session-context.ts";
import type { TemplateMatch } from "../execution/statement-cache.ts";
import { StatementPlans } from "../execution/statement-plans.ts";
import type { StatementSetup } from "../execution/statement-setup.ts";
import { SMALL_TABLE_ROWS } from "../query/plan/estimate.ts";
import { SqlError } from "../sql-error.ts";
import type { TransactionBlock } from "../state/transaction-block.ts";
import { as } from "../syntax/node-tag.ts";
import type { StatementTemplate } from "../syntax/statement-template.ts";
import type { SqlEnvironment } from "../values/sql-environment.ts";
import type { SqlType } from "../values/sql-type.ts";
import type { SqlValue } from "../values/sql-value.ts";

/** The catalog version and statistics with which a template was last found unusable. */
const unusable = new WeakMap<StatementTemplate, readonly [CatalogVersion, DatabaseStatistics]>();
/** A value that fewer rows have is found through an index, like an unknown one. */
const COMMON_SHARE = 0.1;

export class TemplatePlans {
  readonly #session: SessionContext;
  readonly #setup: StatementSetup;
  readonly #plans: StatementPlans;

  constructor(session: SessionContext, setup: StatementSetup) {
    this.#session = session;
    this.#setup = setup;
    this.#plans = new StatementPlans(session);
  }

  /** Returns undefined if the statement itself has to be planned. */
  bind(
    match: TemplateMatch,
    block: TransactionBlock,
    catalog: CatalogVersion,
  ): { readonly planned: PlannedStatement; readonly parameters: readonly SqlValue[] } | undefined {
    const { template } = match;
    const { statement, parameterTypes } = template;
    const planned = this.#plans.get(statement, catalog, parameterTypes) ?? this.#plan(template, block, catalog);
    if (planned === undefined) return undefined;
    const parameters = parametersOf(match, shapeOf(planned).parameterTypes, this.#setup.environment(block, catalog));
    if (parameters === undefined) return undefined;
    const { counts } = this.#session.services;
    if (counts !== undefined) counts.fromTemplate++;
    return { planned, parameters };
  }

  #plan(template: StatementTemplate, block: TransactionBlock, catalog: CatalogVersion): PlannedStatement | undefined {
    const { statistics } = this.#plans;
    const known = unusable.get(template);
    if (known?.[0] === catalog && known[1] === statistics) return undefined;
    const { statement, parameterTypes } = template;
    const { plans } = this.#session.services;
    try {
      const planned = planStatement(statement, 0, this.#setup.context(block, catalog, parameterTypes), plans);
      if (plans.hasCached(planned) && isEquivalent(template, planned, catalog, statistics)) {
        this.#plans.set(statement, { planned, catalog, parameterTypes, isInferred: true });
        return planned;
      }
    } catch (error) {
      if (!(error instanceof SqlError)) throw error; // template-plan/own-errors
    }
    unusable.set(template, [catalog, statistics]);
    return undefined;
  }
}

/** Returns undefined if a literal is not a value of its type (template-plan/own-errors). */
export function parametersOf(
  { template, literals }: TemplateMatch,
  types: readonly SqlType[],
  environment: SqlEnvironment,
): readonly SqlValue[] | undefined {
  try {
    return template.parameters.map(({ literal, sign }, i) =>
      // The plan has a type for each parameter, and the shape a literal.
      (types[i] as SqlType).parse(sign + (literals[literal]?.value ?? ""), -1, environment),
    );
  } catch (error) {
    if (error instanceof SqlError) return undefined;
    throw error;
  }
}

function isEquivalent(
  template: StatementTemplate,
  planned: PlannedStatement,
  catalog: CatalogVersion,
  statistics: DatabaseStatistics,
): boolean {
  if (planned.type === "other" || planned.plan.parameterTypes.length !== template.parameters.length) return false;
  // An interval literal is parsed with the fields of its column or cast, and a parameter without them.
  if (planned.plan.parameterTypes.some(({ name, kind }) => name === "interval" || kind === "pseudo")) return false;
  const { equalColumns, rangeColumns, statement } = template;
  if (equalColumns.length + rangeColumns.length === 0) return true;
  // template-plan/same-access-path
  const relations = planned.plan.reads.map((oid) => catalog.relationOf(oid));
  const tables = relations.filter((relation) => relation?.kind === "table");
  if (tables.some(({ indexes }) => indexes.some(({ where }) => where !== undefined))) return false;
  if (tables.some((one) => hasCommonValue(one, equalColumns, statistics))) return false;
  const [table] = tables;
  if (rangeColumns.length === 0) return true;
  return table !== undefined && relations.length === 1 && !mayUseSecondaryIndex(table, statement.node);
}

function hasCommonValue(
  { indexes, rows, columns }: Table,
  names: readonly string[],
  { tables }: DatabaseStatistics,
): boolean {
  const statistics = tables.get(rows.storage);
  if (statistics === undefined || statistics.rowCount < SMALL_TABLE_ROWS) return false;
  return statistics.columns.some(({ number, frequent: [first] }) => {
    const isIndexed = indexes.some(({ storage, key }) => storage !== rows.storage && key[0]?.column === number);
    const isCompared = columns.some((column) => column.number === number && names.includes(column.name));
    return (first?.share ?? 0) > COMMON_SHARE && isIndexed && isCompared;
  });
}

function mayUseSecondaryIndex({ indexes, rows, columns }: Table, node: Node): boolean {
  const { whereClause } = as(node, "SelectStmt") ?? as(node, "UpdateStmt") ?? as(node, "DeleteStmt") ?? {};
  const { sortClause, groupClause, limitCount, targetList } = as(node, "SelectStmt") ?? {};
  // ORDER BY may refer to the select list, and an index is read for its order mainly with LIMIT.
  const clauses = JSON.stringify([whereClause, sortClause, groupClause, limitCount && targetList]);
  return indexes.some(({ storage, key: [first] }) => {
    const name = columns.find(({ number }) => number === first?.column)?.name;
    return storage !== rows.storage && (name === undefined || clauses.includes(JSON.stringify({ sval: name })));
  });
}
