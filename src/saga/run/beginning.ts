/**
 * Where the replay of a run starts: after its last checkpoint, or at its first entry.
 * Source  Gray & Reuter 1992 (Transaction Processing), section 11.3: a restart reads from the last checkpoint.
 *
 * saga-checkpoint/fresh-paths. Paths after a checkpoint start with its number (`#41/charge`). So the same step has
 *     different idempotency keys in the first and the second month.
 * saga-checkpoint/signals. Signals pending at a checkpoint are received after it. Received ones are not received again.
 *     While the checkpoint waits for steps that were not awaited, none is received: the next input is already fixed.
 *     A timer that would overtake such a signal does not fire.
 * saga-checkpoint/races. The exception is a branch of `ctx.race` or `ctx.any` whose win would cancel such a step. It
 *     receives its signals and its timers fire, because the step may never end otherwise.
 * saga-checkpoint/keeps-pivot. A run that has passed its pivot is not aborted after a checkpoint either, until it
 *     begins its next transaction: a step with a compensation, or another pivot. A cancellation takes effect just
 *     before that, so a loop with a pivot in each round can still be stopped.
 * saga-checkpoint/yields. After a checkpoint, the run continues in a later turn of the event loop. Otherwise a loop of
 *     checkpoints without I/O would block the process, and fill its heap with unwritten entries.
 */
import type { Entry, JsonValue } from "../entry.ts";

export interface Beginning {
  readonly entries: readonly Entry[];
  /** The number of entries that precede them. */
  readonly before: number;
  readonly received: readonly string[];
  /** As in the checkpoint. */
  readonly asked: readonly string[];
  readonly pivoted: boolean;
  readonly input: JsonValue;
  /** The prefix of all paths: "", or a string that ends in `/`. */
  readonly prefix: string;
}

export function beginningOf(entries: readonly Entry[], input: JsonValue): Beginning {
  const at = entries.findLastIndex(({ type }) => type === "checkpoint");
  const checkpoint = entries[at];
  if (checkpoint?.type !== "checkpoint")
    return { entries, before: 0, received: [], asked: [], pivoted: false, input, prefix: "" };
  const { number, received, asked = [], pivoted = false, data } = checkpoint;
  const carried = { received, asked, pivoted };
  // saga-checkpoint/fresh-paths, saga-checkpoint/signals
  return { entries: entries.slice(at + 1), before: number + 1, ...carried, input: data, prefix: `#${number}/` };
}
