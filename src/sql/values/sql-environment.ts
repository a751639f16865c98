/** The inputs of a function other than its arguments, for one statement. Plans are shared, so must not retain it. */
import type { Kernels } from "../../ports/kernels.ts";
import type { Random } from "../../ports/random.ts";
import type { SqlTypes } from "./sql-type.ts";
import type { ValueEnvironment } from "./value-environment.ts";

export interface SqlEnvironment extends ValueEnvironment {
  readonly statementTimestamp: bigint;
  /** `clock_timestamp()`. */
  readonly clock: () => bigint;
  readonly random: Random;
  /** The next `random()`, if the session has called `setseed`. */
  readonly seededRandom?: () => number | undefined;
  readonly kernels: Kernels;
  readonly types: SqlTypes;
  /** `current_setting`. Only in a session's own thread. */
  readonly setting?: (name: string, isOptional: boolean) => string | undefined;
}
