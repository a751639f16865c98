/** Evaluates expressions without variables whenever an operator starts, so that they fail even if it has no rows. */
import type { Compute } from "./compute.ts";
import type { Operator } from "./operator.ts";
import type { Runtime } from "./runtime.ts";

export function evaluatingFirst(operator: Operator, operands: readonly Compute[]): Operator {
  const { keyed, typed, point } = operator;
  const evaluated = (runtime: Runtime): Runtime => {
    for (const operand of operands) operand([], runtime);
    return runtime;
  };
  return {
    ...operator,
    open: (runtime) => operator.open(evaluated(runtime)),
    point: point && ((runtime, take) => point(evaluated(runtime), take)),
    typed: typed && { ...typed, open: (runtime, filters) => typed.open(evaluated(runtime), filters) },
    ...(keyed && { keyed: { ...keyed, keys: (runtime) => keyed.keys(evaluated(runtime)) } }),
  };
}
