/** Turns the output of `EXPLAIN (FORMAT JSON)` into the steps of a tree. Nothing here depends on the DOM. */

import type { SqlTable } from "../../src/api/console-pages.ts";

export interface PlanStep {
  /** The positions of its ancestors and itself, such as `0.1.`. */
  readonly path: string;
  readonly depth: number;
  readonly title: string;
  /** Set for the root of a subquery, such as `InitPlan 1`. */
  readonly subplan: string | undefined;
  readonly details: readonly string[];
  readonly hasInputs: boolean;
  /** For one loop. */
  readonly estimatedRows: number | undefined;
  readonly rows: number | undefined;
  readonly loops: number | undefined;
  /** For all loops, with its inputs and without them. */
  readonly totalMs: number | undefined;
  readonly ownMs: number | undefined;
  readonly cost: number | undefined;
}

export interface QueryPlan {
  /** Each step precedes its inputs. */
  readonly steps: readonly PlanStep[];
  /** Set if the statement was run. */
  readonly executionMs: number | undefined;
}

type PlanJson = Readonly<Record<string, unknown>>;

/** The fields that are not details. */
const SHOWN = /^(?:Node Type|Plans|Plan Rows|Total Cost|Actual .*|Subplan Name|Parent Relationship)$/;

const isObject = (value: unknown): value is PlanJson => typeof value === "object" && value !== null;
const numberOf = (value: unknown): number | undefined => (typeof value === "number" ? value : undefined);
const textOf = (value: unknown): string => (typeof value === "string" ? value : JSON.stringify(value));

/** Undefined if the result is anything else. */
export function planOf({ columns, rows }: SqlTable): QueryPlan | undefined {
  if (columns.length !== 1 || columns[0]?.name !== "QUERY PLAN" || rows.length !== 1) return undefined;
  try {
    const [top]: readonly unknown[] = JSON.parse(rows[0]?.[0] ?? "") as unknown[]; // anything else throws
    if (!isObject(top) || !isObject(top["Plan"])) return undefined;
    return { steps: stepsOf(top["Plan"], "", 0), executionMs: numberOf(top["Execution Time"]) };
  } catch {
    return undefined;
  }
}

function totalMsOf(node: PlanJson): number | undefined {
  const perLoop = numberOf(node["Actual Total Time"]);
  return perLoop === undefined ? undefined : perLoop * (numberOf(node["Actual Loops"]) ?? 1);
}

function stepsOf(node: PlanJson, path: string, depth: number): readonly PlanStep[] {
  const inputs = Array.isArray(node["Plans"]) ? node["Plans"].filter(isObject) : [];
  const totalMs = totalMsOf(node);
  const inputsMs = inputs.reduce((sum, input) => sum + (totalMsOf(input) ?? 0), 0);
  const step: PlanStep = {
    ...{ path, depth, title: textOf(node["Node Type"]), hasInputs: inputs.length > 0 },
    subplan: "Subplan Name" in node ? textOf(node["Subplan Name"]) : undefined,
    details: Object.entries(node).flatMap(([name, value]) => (SHOWN.test(name) ? [] : `${name}: ${textOf(value)}`)),
    ...{ estimatedRows: numberOf(node["Plan Rows"]), cost: numberOf(node["Total Cost"]) },
    ...{ rows: numberOf(node["Actual Rows"]), loops: numberOf(node["Actual Loops"]) },
    ...{ totalMs, ownMs: totalMs === undefined ? undefined : Math.max(0, totalMs - inputsMs) },
  };
  return [step, ...inputs.flatMap((input, i) => stepsOf(input, `${path}${i}.`, depth + 1))];
}
