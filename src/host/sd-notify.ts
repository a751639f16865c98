/**
 * Notifies systemd, for units with `Type=notify` (sd_notify(3)). Node.js has no datagram sockets in the file system, so
 * the program `systemd-notify` sends the message; the unit needs `NotifyAccess=all`. Outside systemd nothing happens.
 */
import { execFile } from "node:child_process";

/** Sends one assignment, such as `READY=1` or `STOPPING=1`. Never rejects, even if it cannot be sent. */
export function notifySystemd(state: string): Promise<void> {
  if (process.env["NOTIFY_SOCKET"] === undefined) return Promise.resolve();
  return new Promise<void>((resolve) => {
    execFile("systemd-notify", [state], { timeout: 5_000 }, () => resolve());
  }).catch(() => undefined); // without memory, `execFile` throws
}

/** Sends `WATCHDOG=1` at half the unit's `WatchdogSec`, as long as the event loop runs. */
export function startWatchdog(): { close(): void } {
  const everyMs = Number(process.env["WATCHDOG_USEC"] ?? 0) / 2_000;
  if (!(everyMs >= 1)) return { close: () => undefined };
  const timer = setInterval(() => void notifySystemd("WATCHDOG=1"), everyMs).unref();
  return { close: () => clearInterval(timer) };
}
