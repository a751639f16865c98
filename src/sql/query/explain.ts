/**
 * EXPLAIN: prints the operators of a plan in PostgreSQL's format. ANALYZE runs the query and adds actual results to
 * each line.
 * Source  chapter 14.1 of PostgreSQL's documentation, for the format; the costs are our own.
 *
 * explain/no-hidden-counts. If a policy or a security barrier hides rows, no operator shows an estimate or a
 *     measurement. The row count of an index scan below the policy would reveal which values the hidden rows have.
 */
import type { SqlRow } from "../values/sql-row.ts";
import type { Expression } from "./bound/bound-tree.ts";
import { type FormatContext, formatDetail } from "./plan/format-expression.ts";
import type { Execution, Measure } from "./query-plan.ts";
import { type BatchCursor, type Operator, type OperatorInfo, type Subplan, start } from "./run/operator.ts";

export interface ExplainOptions {
  readonly isAnalyzed: boolean;
  readonly hasCosts: boolean;
  readonly hasTiming: boolean;
  readonly format: "text" | "json";
  /** explain/no-hidden-counts */
  readonly hidesRows?: boolean;
}

interface ExplainContext extends ExplainOptions, FormatContext {}

interface PlanNode {
  readonly info: OperatorInfo;
  /** With ANALYZE, if it ran. Operators that share a line, such as a scan and its projection, share one measure. */
  readonly measure: Measure | undefined;
  readonly inputs: readonly PlanNode[];
  readonly subplans: readonly { readonly name: string; readonly kind: string; readonly node: PlanNode }[];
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
  const { environment } = execution;
  const { clock } = environment;
  const from = clock();
  if (measures !== undefined) await run({ ...execution, measures });
  const milliseconds = Number(clock() - from) / 1000;
  const isHidden = requested.hidesRows === true;
  const tree = new PlanTree(isHidden ? undefined : measures);
  const root = tree.nodeOf(operator);
  const options = {
    ...requested,
    hasCosts: requested.hasCosts && !isHidden,
    environment,
    subplanNames: tree.subplanNames,
  };
  if (options.format === "json") {
    const plan = {
      Plan: asObject(root, options),
      ...(placements.length === 0
        ? {}
        : { Tables: placements.map(({ table, tablets, nodes }) => ({ Name: table, Tablets: tablets, Nodes: nodes })) }),
      ...(measures === undefined ? {} : { "Execution Time": milliseconds }),
    };
    return [JSON.stringify([plan], undefined, 2)];
  }
  const lines = [...linesOf(root, options), ...placements.map(formatPlacement)];
  if (isHidden && (requested.hasCosts || requested.isAnalyzed))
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

async function runToEnd(cursor: BatchCursor): Promise<void> {
  try {
    let rows: readonly SqlRow[] | undefined;
    do rows = await cursor.next();
    while (rows !== undefined);
  } finally {
    await cursor.close();
  }
}

/** The operators as they are shown. */
class PlanTree {
  readonly subplanNames: Map<Expression, string> = new Map();
  readonly #measures: ReadonlyMap<object, Measure> | undefined;

  constructor(measures: ReadonlyMap<object, Measure> | undefined) {
    this.#measures = measures;
  }

  /** `inherited`: the subplans of the operators that have left their work to this one. */
  nodeOf({ info }: Operator, inherited: readonly Subplan[] = []): PlanNode {
    const subplans = [...inherited, ...(info.subplans ?? [])];
    const measure = this.#measureOf(info);
    const [first, ...others] = info.delegates?.filter((it) => this.#measureOf(it.info) !== undefined) ?? [];
    if (first !== undefined && others.length === 0) return this.nodeOf(first, subplans);
    const shown =
      first === undefined ? info : { ...info, title: "Adaptive Plan", details: [], inputs: [first, ...others] };
    const unused = this.#unusedOf(info.alternatives ?? []);
    const inputs = shown.inputs.filter((input) => !unused.includes(input)).map((input) => this.nodeOf(input));
    return { info: shown, measure, inputs, subplans: this.#subplansOf(subplans) };
  }

  #unusedOf(alternatives: readonly Operator[]): readonly Operator[] {
    if (this.#measures === undefined) return [];
    const unused = alternatives.filter(({ info }) => this.#measureOf(info) === undefined);
    return unused.length === alternatives.length ? unused.slice(1) : unused;
  }

  #measureOf(info: OperatorInfo): Measure | undefined {
    const measure = this.#measures?.get(info);
    return measure?.loops === 0 ? undefined : measure;
  }

  /** Of the plans of one expression, those that ran are shown, or else the last. */
  #subplansOf(all: readonly Subplan[]): PlanNode["subplans"] {
    return [...Map.groupBy(new Set(all), ({ expression }) => expression)].flatMap(([expression, plans]) => {
      const executed = plans.filter(({ operator }) => this.#measureOf(operator.info) !== undefined);
      const shown = executed.length > 0 ? executed : plans.slice(-1);
      const kind = plans.every(({ frame }) => frame.isUncorrelated) ? "InitPlan" : "SubPlan";
      const name = this.subplanNames.get(expression) ?? `${kind} ${this.subplanNames.size + 1}`;
      this.subplanNames.set(expression, name);
      return shown.map(({ operator }) => ({ name, kind, node: this.nodeOf(operator) }));
    });
  }
}

/** The details, each condition followed by the rows that it has removed per loop. */
function detailsOf(
  { info, measure }: PlanNode,
  context: ExplainContext,
): readonly (readonly [string, string | number])[] {
  const removed = (by: string, rows: number): readonly (readonly [string, number])[] =>
    measure === undefined || rows === 0 ? [] : [[`Rows Removed by ${by}`, Math.round(rows / measure.loops)]];
  const filter = info.details.findLast(([name]) => name.endsWith("Filter"));
  const filtered = removed(filter?.[0] ?? "Index Recheck", measure?.filtered ?? 0);
  return [
    ...info.details.flatMap((detail) => [
      [detail[0], formatDetail(detail, context)] as const,
      ...(detail === filter ? filtered : []),
    ]),
    ...(filter === undefined && info.inputs.length === 0 ? filtered : []),
    ...removed("Join Keys", measure?.unmatched ?? 0),
  ];
}

/** `column`: that of the node's arrow. Undefined for the root, which has none. */
function linesOf(node: PlanNode, context: ExplainContext, column?: number): readonly string[] {
  const { info } = node;
  const arrow = column === undefined ? "" : `${" ".repeat(column)}->  `;
  const inner = arrow.length + 2;
  const indent = " ".repeat(inner);
  const costs = context.hasCosts ? `  (cost=${info.cost.toFixed(2)} rows=${info.rows})` : "";
  return [
    `${arrow}${info.title}${costs}${measuredText(node, context)}`,
    ...detailsOf(node, context).map(([name, value]) => `${indent}${name}: ${value}`),
    ...node.inputs.flatMap((input) => linesOf(input, context, inner)),
    ...node.subplans.flatMap((subplan) => [`${indent}${subplan.name}`, ...linesOf(subplan.node, context, inner + 2)]),
  ];
}

function measuredText({ measure }: PlanNode, { hasTiming, isAnalyzed, hidesRows }: ExplainContext): string {
  if (!isAnalyzed || hidesRows === true) return "";
  if (measure === undefined) return " (never executed)";
  const rows = Math.round(measure.rows / measure.loops);
  const time = hasTiming ? `time=${(measure.milliseconds / measure.loops).toFixed(3)} ` : "";
  return ` (actual ${time}rows=${rows} loops=${measure.loops})`;
}

function asObject(node: PlanNode, context: ExplainContext): Readonly<Record<string, unknown>> {
  const { info, measure } = node;
  const plans = [
    ...node.inputs.map((input) => asObject(input, context)),
    ...node.subplans.map((subplan) => ({
      ...asObject(subplan.node, context),
      "Parent Relationship": subplan.kind,
      "Subplan Name": subplan.name,
    })),
  ];
  return {
    "Node Type": info.title,
    ...(context.hasCosts ? { "Total Cost": Number(info.cost.toFixed(2)), "Plan Rows": info.rows } : {}),
    ...(measure === undefined
      ? {}
      : { "Actual Rows": Math.round(measure.rows / measure.loops), "Actual Loops": measure.loops }),
    ...(measure === undefined || !context.hasTiming
      ? {}
      : { "Actual Total Time": measure.milliseconds / measure.loops }),
    ...Object.fromEntries(detailsOf(node, context)),
    ...(plans.length === 0 ? {} : { Plans: plans }),
  };
}
