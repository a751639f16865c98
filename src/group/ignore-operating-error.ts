/** Ignores operating errors, but not bugs: for work that is retried anyway, or is only an optimization. */
import { AlthingError } from "../base/errors.ts";

/** Use it as a rejection handler. If it throws, the rejection is unhandled and stops the node (`base/assert.ts`). */
export function ignoreOperatingError(error: unknown): void {
  if (!(error instanceof AlthingError)) throw error;
}
