/** INSERT, UPDATE, DELETE and MERGE as lines of EXPLAIN. Their sessions execute them. */
import type { MaybePromise } from "../../maybe-promise.ts";
import type { ChangePlan, Execution } from "../query-plan.ts";
import { measureOf, type Operator } from "./operator.ts";

/** The operator above the one whose rows the statement writes. */
export function changeOperator({ title, source }: ChangePlan["description"]): Operator {
  const inputs = source === undefined ? [] : [source as Operator]; // the planner has created it
  const { cost, rows } = inputs[0]?.info ?? { cost: 0, rows: 1 };
  return {
    variables: [],
    info: { title, details: [], inputs, cost, rows },
    open: () => {
      throw new TypeError("a DML statement is executed by its session");
    },
  };
}

/** `run` executes the statement, and returns the number of changed rows. */
export async function measureChange(
  { info }: Operator,
  execution: Execution,
  run: () => MaybePromise<number>,
): Promise<void> {
  const measure = measureOf(info, execution);
  if (measure === undefined) {
    await run();
    return;
  }
  const { clock } = execution.environment;
  const from = clock();
  const rows = await run();
  measure.loops++;
  measure.rows += rows;
  measure.milliseconds += Number(clock() - from) / 1000;
}
