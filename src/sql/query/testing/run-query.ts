/** Plans and runs one query over in-memory tables, and returns the result in PostgreSQL's text format. */
import { SqlError } from "../../sql-error.ts";
import { as } from "../../syntax/node-tag.ts";
import { parseStatements } from "../../syntax/parse-statement.ts";
import type { SqlValue } from "../../values/sql-value.ts";
import { testEnvironment } from "../../values/testing/test-environment.ts";
import { type OperatorPlan, planQuery } from "../plan-query.ts";
import type { Execution, PlanContext } from "../query-plan.ts";
import type { MemoryTables } from "./memory-tables.ts";

export interface QueryResult {
  readonly names: readonly string[];
  readonly types: readonly string[];
  /** name:type:typmod, as the protocol sends them. */
  readonly columns: readonly string[];
  readonly rows: readonly (readonly (string | null)[])[];
}

const environment = testEnvironment();

export function contextOf(tables: MemoryTables, parameterTypes?: readonly number[]): PlanContext {
  return {
    catalog: tables.catalog,
    statistics: { version: 1, tables: tables.statistics },
    searchPath: ["public"],
    environment,
    parameterTypes: parameterTypes ?? [],
    hasParameters: parameterTypes !== undefined,
  };
}

export function planText(tables: MemoryTables, text: string, parameterTypes?: readonly number[]): OperatorPlan {
  const select = as(parseStatements(text)[0]?.node, "SelectStmt");
  if (select === undefined) throw new Error(`no query: ${text}`);
  return planQuery(select, text, contextOf(tables, parameterTypes));
}

export async function runQuery(
  tables: MemoryTables,
  text: string,
  parameters?: readonly SqlValue[],
  overrides: Partial<Execution> = {},
): Promise<QueryResult> {
  const plan = planText(tables, text, parameters && []);
  const execution: Execution = {
    environment,
    parameters: parameters ?? [],
    reads: tables,
    memoryBytesMax: 64 * 1024 * 1024,
    ...overrides,
  };
  const cursor = plan.run(execution);
  const rows: (string | null)[][] = [];
  try {
    for (let batch = await cursor.next(); batch !== undefined; batch = await cursor.next()) {
      for (const row of batch) {
        rows.push(
          row.map((value, i) => (value === null ? null : (plan.columns[i]?.type.textOf(value, environment) ?? "?"))),
        );
      }
    }
  } finally {
    await cursor.close();
  }
  return {
    names: plan.columns.map(({ name }) => name),
    types: plan.columns.map(({ type, typmod }) => type.nameWith(typmod)),
    columns: plan.columns.map(({ name, type, typmod }) => `${name}:${type.oid}:${typmod}`),
    rows,
  };
}

/** The rows, or the SQLSTATE and the message. */
export async function outcomeOf(
  run: () => Promise<QueryResult>,
): Promise<
  QueryResult | { readonly sqlState: string; readonly message: string; readonly position: number | undefined }
> {
  try {
    return await run();
  } catch (error) {
    if (error instanceof SqlError)
      return { sqlState: error.sqlState, message: error.message, position: error.fields.position };
    throw error;
  }
}
