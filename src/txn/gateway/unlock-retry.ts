/**
 * Repeats an `unlock` that a tablet has not executed, because its locks were passing to another leader or tablet
 * (`tablet/lock-handover.ts`). Otherwise they would block other transactions until `lockTtlMs` has passed.
 * Source  idempotent requests: Gray & Reuter 1993, section 10.4.
 */
import type { Clock } from "../../ports/clock.ts";
import { keysByTablet, retryDelayMs } from "../retried-request.ts";
import type { TabletLink } from "../tablet-link.ts";
import type { RequestOf, TabletResponse } from "../tablet-protocol.ts";

export interface UnlockRetryOptions {
  readonly link: TabletLink;
  readonly clock: Clock;
  readonly timeoutMs: number;
  readonly isClosed: () => boolean;
}

const BACKOFF = { retryMs: 5, retryMsMax: 400 };
/** Together they last about `lockTtlMs`. */
const RETRIES_MAX = 12;

export function retryUnlock(
  request: RequestOf<"unlock">,
  { type }: TabletResponse,
  options: UnlockRetryOptions,
  failures = 1,
): void {
  if ((type !== "unavailable" && type !== "wrong-tablet") || failures > RETRIES_MAX) return;
  const { link, clock, timeoutMs, isClosed } = options;
  if (isClosed()) return;
  clock.timer(retryDelayMs(BACKOFF, failures), () => {
    for (const keys of isClosed() ? [] : keysByTablet(request.keys, link.routing)) {
      const part = { ...request, keys };
      link.send(keys[0], part, timeoutMs, (response) => retryUnlock(part, response, options, failures + 1));
    }
  });
}
