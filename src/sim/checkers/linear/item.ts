/** Prepares operations for the search, and removes as many unknowns as possible in advance. */
import type { Operation } from "../history.ts";
import type { Model } from "../model.ts";

/** An operation as the search uses it. */
export interface Item<Input, Output> {
  readonly operation: Operation<Input, Output>;
  readonly input: Input;
  readonly end: number;
  /** True if the operation is completed and certainly changed nothing. */
  readonly isRead: boolean;
  /** The value that the operation may write, after `forget`; undefined for reads. */
  readonly writes: string | undefined;
  readonly saw: string | undefined;
  readonly needs: string | undefined;
}

/**
 * Removes unknowns before the search:
 * - If only one operation writes a value, and a completed operation saw this value, then the write took effect before
 *   the other operation ended. So the write gets that end, and is no longer unknown.
 * - If no other operation saw or refers to the value that an operation writes, the value does not matter. `forget`
 *   replaces all such values with the same one, so that operations with equal inputs become interchangeable.
 */
export function prepare<State, Input, Output>(
  model: Model<State, Input, Output>,
  operations: readonly Operation<Input, Output>[],
): readonly Item<Input, Output>[] {
  const witnessed = new Map<string, number>();
  const named = new Set<string>();
  const writers = new Map<string, number>();
  const initial = model.holds?.(model.init());
  // An operation that saw the initial value need not have seen a writer.
  if (initial !== undefined) writers.set(initial, 1);
  for (const { input, output, end } of operations) {
    const { writes, saw, names } = model.values?.(input, output) ?? {};
    const isRead = output !== undefined && (model.isRead?.(input, output) ?? false);
    if (writes !== undefined && !isRead) writers.set(writes, (writers.get(writes) ?? 0) + 1);
    if (saw !== undefined) witnessed.set(saw, Math.min(end, witnessed.get(saw) ?? end));
    if (names !== undefined) named.add(names);
  }
  return operations.map((operation): Item<Input, Output> => {
    const { input, output, call, end } = operation;
    const { writes, saw, needs } = model.values?.(input, output) ?? {};
    const isRead = output !== undefined && (model.isRead?.(input, output) ?? false);
    const item = { operation, input, end, isRead, writes: isRead ? undefined : writes, saw, needs };
    if (writes === undefined || isRead) return item;
    const seenBy = witnessed.get(writes);
    if (seenBy === undefined && !named.has(writes)) {
      const forgotten = model.forget?.(input);
      return forgotten === undefined ? item : { ...item, input: forgotten, writes: undefined };
    }
    // If the other operation ended before the call, this is a violation, which the search finds without this step.
    const known = seenBy !== undefined && writers.get(writes) === 1 && seenBy > call;
    return end === Number.POSITIVE_INFINITY && known ? { ...item, end: seenBy } : item;
  });
}
