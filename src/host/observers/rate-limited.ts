/**
 * Limits the log lines that a client without credentials can cause, one for each connection.
 *
 * log-limit/per-type. At most `LINES_MAX` events of each such type pass in one window. The next one that passes has the
 *     number of omitted events in its field `omitted`.
 */
import type { Observer } from "../../ports/observer.ts";

const LINES_MAX = 10;
const WINDOW_MS = 60_000;
const LIMITED: ReadonlySet<string> = new Set([
  "client-connections-evicted",
  ...["client-certificate-rejected", "client-connection-rejected", "client-connections-idle", "client-accept-failed"],
  ...["client-keepalive-timeout", "client-ping-flood", "client-reset-flood", "client-stream-stalled"],
  ...["connection-dropped", "connection-rejected", "peer-rejected", "accept-failed", "response-aborted"],
]);

/** Has no timer, so an idle node stays idle. */
export function rateLimited(log: Observer, nowMs: () => number = () => performance.now()): Observer {
  const windows = new Map<string, { endMs: number; passed: number; omitted: number }>();
  return {
    observe(event) {
      if (!LIMITED.has(event.type)) return log.observe(event);
      const window = windows.get(event.type) ?? { endMs: 0, passed: 0, omitted: 0 };
      windows.set(event.type, window);
      if (nowMs() >= window.endMs) Object.assign(window, { endMs: nowMs() + WINDOW_MS, passed: 0 });
      if (window.passed++ >= LINES_MAX) {
        window.omitted++;
        return;
      } // log-limit/per-type
      log.observe(window.omitted === 0 ? event : { ...event, omitted: window.omitted });
      window.omitted = 0;
    },
  };
}
