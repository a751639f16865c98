/** The names of sagas, steps, runs and queues. */
import { invalid } from "./failure.ts";

export const NAME_MAX = 128;

/** Validates a name. Paths such as `all/tax/rate#2` reserve `/` and `#`, and HTTP headers allow no line breaks. */
export function checkName(
  doing: string,
  name: unknown,
  what = "a name",
  max: number = NAME_MAX,
): asserts name is string {
  if (typeof name !== "string" || name === "") throw invalid(doing, `${what} must be a string that is not empty`);
  if (name.length > max) throw invalid(doing, `${what} has at most ${max} characters`);
  if (/[/#]|\p{C}/u.test(name)) throw invalid(doing, `${what} must not contain /, # or control characters`);
}
