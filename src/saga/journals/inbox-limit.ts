/**
 * The size limit of a run's inbox. A worker reads the whole inbox, so an unbounded one could exhaust its memory.
 *
 * saga-inbox/bounded. A signal is rejected while the inbox is full. Commands have twice the limit, so that a flooded
 *     run can still be cancelled, and a wake-up has none.
 */
import { AlthingError } from "../../base/errors.ts";
import type { InboxMessage } from "../journal.ts";

export interface InboxSize {
  readonly count: number;
  readonly chars: number;
}

export const INBOX_MAX: InboxSize = { count: 10_000, chars: 32_000_000 };

export function inboxLimitFor({ type }: Pick<InboxMessage, "type">): InboxSize | undefined {
  if (type === "wake") return undefined;
  return type === "signal" ? INBOX_MAX : { count: 2 * INBOX_MAX.count, chars: 2 * INBOX_MAX.chars };
}

export const isFull = (size: InboxSize, limit: InboxSize): boolean =>
  size.count >= limit.count || size.chars >= limit.chars;

export function inboxFullError(run: string, { count, chars }: InboxSize): AlthingError {
  const why = `it has reached the limit of ${count} pending messages or ${chars} characters`;
  const next = "nothing was sent; retry when it has received some, or cancel it";
  return new AlthingError("QUOTA_EXCEEDED", `Cannot send to the run ${run}: ${why}; ${next}`, { details: { run } });
}
