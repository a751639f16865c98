/** DELETE. */

import type { DeleteStmt } from "@pgsql/types";
import type { ChangeBinding } from "../query/change-rows.ts";
import type { PlanContext } from "../query/query-plan.ts";
import { changeInstead } from "./instead-of.ts";
import { changeLocked, pointChange } from "./lock-targets.ts";
import type { PlannedChange } from "./planned-change.ts";
import { withStatementTriggers } from "./relation-triggers.ts";
import { TableWriter } from "./table-writer.ts";

export function planDelete(statement: DeleteStmt, change: ChangeBinding, context: PlanContext): PlannedChange {
  const targets = change.delete(statement);
  if (change.instead !== undefined) return changeInstead(context, change.instead, "DELETE", targets);
  const { table, returning } = targets;
  const writer = new TableWriter(context, table);
  const plan = { targets, writer, strength: "update", assign: undefined } as const;
  return {
    columns: returning?.columns,
    table,
    description: { title: `Delete on ${table.name}`, source: targets.operator },
    byKey: targets.isByKey ? { table, strength: "update" } : undefined,
    run: withStatementTriggers(writer.triggers, ["DELETE"], changeLocked(plan)),
    point: pointChange(plan),
  };
}
