/**
 * The input of a run whose starter does not have the saga's schema, such as a SQL statement.
 *
 * saga-input/checked-first. The saga function never receives such an input if its schema rejects it: the run is parked
 *     before its first operation. The schema's output is recorded, so a replay does not depend on the schema.
 */
import type { Entry } from "../entry.ts";
import type { AnySaga } from "../saga.ts";

/** No name of an operation contains `#`. */
export const INPUT_PATH = "#input";

/** `recorded`: replay the value at `INPUT_PATH`. `due`: validate and record it. `given`: use the header's input. */
export function inputSource(
  saga: AnySaga,
  entries: readonly Entry[],
  isUnchecked = false,
): "recorded" | "due" | "given" {
  const first = entries.find((entry) => "path" in entry);
  if (first !== undefined) return first.path === INPUT_PATH ? "recorded" : "given";
  return isUnchecked && saga.schema !== undefined ? "due" : "given";
}
