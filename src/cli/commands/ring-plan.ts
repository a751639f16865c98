/**
 * `althing ring plan`: computes which replicas move when nodes are added, removed or reweighted. It sends no requests,
 * so the nodes need not exist. Each node's bar shows its unchanged, added and removed replicas.
 */

import type { PlanAlgorithm } from "../choices.ts";
import type { CommandContext, GlobalOptions } from "../context.ts";
import { type ChangeFlags, parseChanges, parseNodes } from "../ring/node-list.ts";
import { type NodeChangeRow, type PlacementChange, planChange } from "../ring/placement-change.ts";
import type { Style } from "../style.ts";
import { type Cell, right, shrink } from "../table.ts";

export interface RingPlanOptions extends GlobalOptions, ChangeFlags {
  readonly current: string;
  readonly algorithm: PlanAlgorithm;
  readonly slots?: number;
  readonly replicas?: number;
  readonly zones?: number;
  readonly seed?: number;
  readonly moves?: boolean;
}

const BAR_WIDTH = 30;

export function ringPlan(context: CommandContext, options: RingPlanOptions): Promise<void> {
  const { output } = context;
  const plan = planChange({
    algorithm: options.algorithm,
    nodes: parseNodes("--current", options.current),
    changes: parseChanges(options),
    ...(options.slots === undefined ? {} : { slots: options.slots }),
    ...(options.replicas === undefined ? {} : { replicas: options.replicas }),
    ...(options.zones === undefined ? {} : { minZones: options.zones }),
    ...(options.seed === undefined ? {} : { seed: options.seed }),
  });
  const isTable = options.algorithm === "slot-table";
  for (const row of plan.nodes) output.record({ type: "node", ...row });
  if (options.moves === true) {
    for (const { unit, from, to } of plan.moves)
      output.record({ type: "move", [isTable ? "slot" : "sample"]: unit, from, to });
  }
  output.record({ type: "plan", algorithm: options.algorithm, ...summaryOf(plan) });

  output.table(
    [
      shrink("NODE"),
      shrink("ZONE"),
      right("WEIGHT"),
      right("BEFORE"),
      right("AFTER"),
      right("IN"),
      right("OUT"),
      "REPLICAS",
    ],
    plan.nodes.map((row) => cellsOf(row, plan, output.style)),
  );
  if (options.moves === true) {
    output.line();
    const unit = isTable ? "slot" : "sample";
    for (const move of plan.moves) output.line(`${unit} ${move.unit}: ${move.from} → ${move.to}`);
  }
  output.line();
  for (const line of summaryLines(plan, isTable)) output.line(line);
  output.note("█ unchanged  ▓ added  ░ removed");
  return Promise.resolve();
}

function cellsOf(row: NodeChangeRow, plan: PlacementChange, style: Style): readonly Cell[] {
  const largest = Math.max(...plan.nodes.map(({ before, after }) => Math.max(before, after)));
  const columns = (copies: number): number =>
    copies === 0 ? 0 : Math.max(1, Math.round((copies / largest) * BAR_WIDTH));
  const unchanged = "█".repeat(columns(row.before - row.outgoing));
  const bar = unchanged + "▓".repeat(columns(row.incoming)) + "░".repeat(columns(row.outgoing));
  const marks = { unchanged: "", added: "+ ", removed: "- " } as const;
  const paints = {
    unchanged: (text: string) => text,
    added: (text: string) => style.ok(text),
    removed: (text: string) => style.warn(text),
  } as const;
  const number = (value: number): string => (value === 0 ? "" : String(value));
  return [
    { text: `${marks[row.state]}${row.id}`, paint: paints[row.state] },
    row.zone,
    String(row.weight),
    number(row.before),
    number(row.after),
    number(row.incoming),
    number(row.outgoing),
    { text: bar, paint: (text) => style.accent(text) },
  ];
}

function summaryOf(plan: PlacementChange): Readonly<Record<string, unknown>> {
  const moved = plan.moves.length;
  return {
    units: plan.units,
    copies: plan.copies,
    moved,
    minimum: plan.minimum,
    share: moved / plan.copies,
    firstChanged: plan.firstChanged,
    peakToAverage: { before: plan.before.peakToAverage, after: plan.after.peakToAverage },
    copysets: { before: plan.before.copysets, after: plan.after.copysets },
  };
}

function summaryLines(plan: PlacementChange, isTable: boolean): readonly string[] {
  const moved = plan.moves.length;
  const percent = ((100 * moved) / plan.copies).toFixed(2);
  const extra =
    moved === plan.minimum ? "the minimum for these loads" : `the minimum for these loads is ${plan.minimum}`;
  const peak = `${plan.before.peakToAverage.toFixed(3)} → ${plan.after.peakToAverage.toFixed(3)}`;
  const what = isTable ? "replicas" : "sampled replicas";
  return [
    `${moved} of ${plan.copies} ${what} move (${percent} %): ${isTable ? "the minimum" : extra}`,
    `${plan.firstChanged} of ${plan.units} ${isTable ? "slots" : "samples"} get a new primary; peak-to-average load ${peak}`,
  ];
}
