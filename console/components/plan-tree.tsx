/** A query plan as a tree, with the time and the rows of each step. */
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { formatCount, formatMs, formatPercent } from "../data/format.ts";
import type { PlanStep, QueryPlan } from "../data/query-plan.ts";
import { ProgressBar } from "./basics.tsx";
import { Table } from "./table.tsx";

const shown = (value: number | undefined, format: (value: number) => string): string =>
  value === undefined ? "–" : format(value);

export function PlanTree({ plan: { steps, executionMs } }: { readonly plan: QueryPlan }): JSX.Element {
  const [closed, setClosed] = useState<readonly string[]>([]);
  const isMeasured = steps.some(({ loops }) => loops !== undefined);
  const sumMs = steps.reduce((sum, { ownMs = 0 }) => sum + ownMs, 0);
  const slowest = steps.reduce((a, b) => ((b.ownMs ?? 0) > (a.ownMs ?? 0) ? b : a));
  const nameOf = (step: PlanStep): JSX.Element => {
    const { path, depth, title, subplan, details, hasInputs, loops } = step;
    const isOpen = !closed.includes(path);
    const toggle = (): void => setClosed(isOpen ? [...closed, path] : closed.filter((one) => one !== path));
    return (
      <div class="step">
        {Array.from({ length: depth }, (_, i) => (
          <i key={i} />
        ))}
        {hasInputs ? (
          <button
            type="button"
            class="plain"
            aria-expanded={isOpen}
            aria-label={`Inputs of ${title}`}
            onClick={toggle}
          />
        ) : (
          <span class="leaf" />
        )}
        <div>
          {title}
          {subplan !== undefined && <span class="badge">{subplan}</span>}
          {step === slowest && sumMs > 0 && steps.length > 1 && <span class="badge slowest">slowest</span>}
          {isMeasured && loops === undefined && <span class="badge">never executed</span>}
          {details.map((detail) => (
            <code key={detail}>{detail}</code>
          ))}
        </div>
      </div>
    );
  };
  const ownTime = ({ ownMs, title }: PlanStep): JSX.Element | string => {
    if (ownMs === undefined) return "–";
    const share = sumMs === 0 ? 0 : ownMs / sumMs;
    return (
      <span title={formatPercent(share)}>
        {formatMs(ownMs)} <ProgressBar value={share} label={`Share of ${title} in the time`} />
      </span>
    );
  };
  return (
    <div class="plan">
      <Table
        label="Query plan"
        rows={steps.filter(({ path }) => !closed.some((one) => one !== path && path.startsWith(one)))}
        keyOf={({ path }) => path}
        columns={[
          ["Step", nameOf, "header"],
          sumMs > 0 && ["Own time", ownTime, "number"],
          sumMs > 0 && ["With inputs", ({ totalMs }) => shown(totalMs, formatMs), "number"],
          isMeasured && ["Rows", ({ rows }) => shown(rows, formatCount), "number"],
          ["Estimated rows", ({ estimatedRows }) => shown(estimatedRows, formatCount), "number"],
          isMeasured && ["Loops", ({ loops }) => shown(loops, formatCount), "number"],
          !isMeasured && ["Cost", ({ cost }) => shown(cost, (value) => value.toFixed(2)), "number"],
        ]}
      />
      <p class="quiet">
        {executionMs === undefined
          ? "These are estimates. The statement was not run."
          : `The statement took ${formatMs(executionMs)}. ${isMeasured ? "Times are for all loops, and rows for one." : "Row-level security hides the figures of its steps."}`}
      </p>
    </div>
  );
}
