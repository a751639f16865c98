/**
 * Which operations a view accepts: `pg_relation_is_updatable`, `pg_column_is_updatable`, and for `information_schema`.
 */
import type { Oid } from "../catalog/relation.ts";
import type { RowOperation } from "../catalog/trigger.ts";
import type { SessionExecution } from "../execution/session-context.ts";
import { binders } from "../query/bind/binders.ts";
import { Binding } from "../query/bind/binding.ts";
import { withinSteps } from "../query/bound/planning-steps.ts";
import { basePositions, bindTarget } from "../query/view-targets.ts";
import { hasState } from "../sql-error.ts";
import { planContextOf } from "./plan-context.ts";
import { type SystemPart, systemFunction } from "./system-part.ts";

interface Question {
  /** Whether INSTEAD OF triggers count. */
  readonly usesTriggers?: boolean;
  /** The number of a column that has to be updatable. */
  readonly column?: number | undefined;
}

export function accepts(
  execution: SessionExecution,
  oid: Oid,
  operations: readonly RowOperation[],
  { usesTriggers = false, column }: Question = {},
): boolean {
  const { catalog } = execution;
  const relation = catalog.relationOf(oid);
  if (relation?.kind !== "view") return relation?.kind === "table" && relation.materialized === undefined;
  const range = { schemaname: catalog.schemaOf(relation.schema)?.name ?? "", relname: relation.name };
  try {
    return operations.every((operation) => {
      const binding = new Binding({ ...planContextOf(execution), skipsViews: true }, "", binders);
      const target = withinSteps(() => bindTarget(binding, range, operation, usesTriggers));
      const positions = basePositions(target).filter((_, i) => column === undefined || i + 1 === column);
      return operation === "DELETE" || positions.some((at) => at >= 0);
    });
  } catch (error) {
    if (hasState(error, "55000")) return false;
    throw error;
  }
}

const BITS = [
  ["UPDATE", 4],
  ["INSERT", 8],
  ["DELETE", 16],
] as const;

export const updatabilityPart: SystemPart = {
  functions: [
    systemFunction("pg_relation_is_updatable(regclass, bool) int4", ({ execution }, oid: Oid, usesTriggers: boolean) =>
      BITS.reduce(
        (bits, [operation, bit]) => bits | (accepts(execution, oid, [operation], { usesTriggers }) ? bit : 0),
        0,
      ),
    ),
    systemFunction(
      "pg_column_is_updatable(regclass, int2, bool) bool",
      ({ execution }, oid: Oid, column: number, usesTriggers: boolean) =>
        column > 0 && accepts(execution, oid, ["UPDATE", "DELETE"], { usesTriggers, column }),
    ),
  ],
};
