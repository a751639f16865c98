/**
 * EXPLAIN: prints the operators of a plan in PostgreSQL's format. ANALYZE runs the query and adds actual results to
 * each line.
 * Source  chapter 14.1 of PostgreSQL's documentation, for the format; the costs are our own.
 *
 * explain/no-hidden-counts. If a policy or a security barrier hides rows, no operator shows an estimate or a
 *     measurement. The row count of an index scan below the policy would reveal which values the hidden rows have.
 */
import type { SqlEnvironment } from "../values/sql-environment.ts";
import type { SqlRow } from "../values/sql-row.ts";
import { formatDetail } from "./plan/format-expression.ts";
import type { Execution, Measure } from "./query-plan.ts";
import { type BatchCursor, type Operator, start } from "./run/operator.ts";

export interface ExplainOptions {
  readonly isAnalyzed: boolean;
  readonly hasCosts: boolean;
  readonly hasTiming: boolean;
  readonly format: "text" | "json";
  /** explain/no-hidden-counts */
  readonly hidesRows?: boolean;
}

interface ExplainContext extends ExplainOptions {
  readonly environment: SqlEnvironment;
  /** With ANALYZE. Operators that share a plan line, such as a scan and its projection, share one measure. */
  readonly measures: ReadonlyMap<object, Measure> | undefined;
}

/** The subject of EXPLAIN: a query, or the source rows of a DML statement. */
export interface ExplainTarget {
  readonly operator: Operator;
  /** For ANALYZE. Default: the operator's rows are read. */
  readonly run?: (execution: Execution) => Promise<void>;
  /** The tablets and nodes that store its tables. */
  readonly placements?: readonly TablePlacement[];
}

export interface TablePlacement {
  readonly table: string;
  readonly tablets: readonly number[];
  /** The nodes that have a replica of any of the tablets. */
  readonly nodes: readonly number[];
}

/** The lines of the column QUERY PLAN. */
export async function explain(
  { operator, run = (measured) => runToEnd(start(operator, measured)), placements = [] }: ExplainTarget,
  execution: Execution,
  requested: ExplainOptions,
): Promise<readonly string[]> {
  const measures = requested.isAnalyzed ? new Map<object, Measure>() : undefined;
  const shown = requested.hidesRows === true ? { hasCosts: false, measures: undefined } : { measures };
  const options: ExplainContext = { ...requested, environment: execution.environment, ...shown };
  const { clock } = execution.environment;
  const from = clock();
  if (measures !== undefined) await run({ ...execution, measures });
  const milliseconds = Number(clock() - from) / 1000;
  if (options.format === "json") {
    const plan = {
      Plan: asObject(operator, options),
      ...(placements.length === 0
        ? {}
        : { Tables: placements.map(({ table, tablets, nodes }) => ({ Name: table, Tablets: tablets, Nodes: nodes })) }),
      ...(measures === undefined ? {} : { "Execution Time": milliseconds }),
    };
    return [JSON.stringify([plan], undefined, 2)];
  }
  const lines = [...linesOf(operator, options, 0), ...placements.map(formatPlacement)];
  if (requested.hidesRows === true && (requested.hasCosts || requested.isAnalyzed))
    lines.push("Costs and row counts are hidden by row-level security");
  return measures === undefined || !options.hasTiming
    ? lines
    : [...lines, `Execution Time: ${milliseconds.toFixed(3)} ms`];
}

const LISTED_TABLETS_MAX = 5;

function formatPlacement({ table, tablets, nodes }: TablePlacement): string {
  const listed = tablets.slice(0, LISTED_TABLETS_MAX).join(", ");
  const more = tablets.length > LISTED_TABLETS_MAX ? ` and ${tablets.length - LISTED_TABLETS_MAX} more` : "";
  const numbers = nodes.join(", ");
  return `Rows of ${table}: tablet${tablets.length === 1 ? "" : "s"} ${listed}${more} on node${nodes.length === 1 ? "" : "s"} ${numbers}`;
}

/** INSERT, UPDATE and DELETE as the operator above the one whose rows they write. */
export function changeOperator(title: string, source: Operator | undefined): Operator {
  const inputs = source === undefined ? [] : [source];
  const { cost, rows } = source?.info ?? { cost: 0, rows: 1 };
  return {
    variables: [],
    info: { title, details: [], inputs, cost, rows },
    open: () => {
      throw new TypeError("a DML statement is executed by its session");
    },
  };
}

async function runToEnd(cursor: BatchCursor): Promise<void> {
  try {
    let rows: readonly SqlRow[] | undefined;
    do rows = await cursor.next();
    while (rows !== undefined);
  } finally {
    await cursor.close();
  }
}

function linesOf(operator: Operator, options: ExplainContext, depth: number): readonly string[] {
  const { info } = operator;
  const indent = depth === 0 ? "" : `${" ".repeat(6 * depth - 4)}->  `;
  const more = " ".repeat(depth === 0 ? 2 : 6 * depth + 2);
  const costs = options.hasCosts ? `  (cost=${info.cost.toFixed(2)} rows=${info.rows})` : "";
  return [
    `${indent}${info.title}${costs}${measuredText(info, options)}`,
    ...info.details.map((detail) => `${more}${detail[0]}: ${formatDetail(detail, options.environment)}`),
    ...info.inputs.flatMap((input) => linesOf(input, options, depth + 1)),
  ];
}

function measuredText(info: Operator["info"], { hasTiming, measures }: ExplainContext): string {
  if (measures === undefined) return "";
  const measure = measures.get(info);
  if (measure === undefined) return " (never executed)";
  const rows = Math.round(measure.rows / measure.loops);
  const time = hasTiming ? `time=${(measure.milliseconds / measure.loops).toFixed(3)} ` : "";
  return ` (actual ${time}rows=${rows} loops=${measure.loops})`;
}

function asObject(operator: Operator, options: ExplainContext): Readonly<Record<string, unknown>> {
  const { info } = operator;
  const measure = options.measures?.get(info);
  const inputs = info.inputs.map((input) => asObject(input, options));
  return {
    "Node Type": info.title,
    ...(options.hasCosts ? { "Total Cost": Number(info.cost.toFixed(2)), "Plan Rows": info.rows } : {}),
    ...(measure === undefined
      ? {}
      : { "Actual Rows": Math.round(measure.rows / measure.loops), "Actual Loops": measure.loops }),
    ...(measure === undefined || !options.hasTiming
      ? {}
      : { "Actual Total Time": measure.milliseconds / measure.loops }),
    ...Object.fromEntries(info.details.map((detail) => [detail[0], formatDetail(detail, options.environment)])),
    ...(inputs.length === 0 ? {} : { Plans: inputs }),
  };
}
