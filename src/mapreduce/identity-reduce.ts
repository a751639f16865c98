/** The reduce of jobs that only sort. */
import type { Values } from "./engine/groups.ts";
import type { EmitOutput } from "./job.ts";

/**
 * Outputs every record unchanged, in key order, like Hadoop's `IdentityReducer`. If keys and values are bytes and the
 * output is binary, or strings and the output is text, the engine copies them
 * without calling this function.
 */
export function identityReduce<K, V>(_key: K, values: Values<V, K>, emit: EmitOutput): void {
  for (const value of values) emit(values.key, value);
}
