/**
 * Detects a hung node while a request to it is pending. A suspended process keeps its connections open, and a request
 * may be slow for a good reason, such as a lock. So the client sends a trivial request beside it, the probe.
 */
import { AlthingError } from "../../base/errors.ts";
import type { Clock, Timer } from "../../ports/clock.ts";
import type { HttpResponse } from "./transport.ts";

export interface ProbeTimings {
  /** The interval between probes while a request is pending. Default 3 s. */
  readonly probeAfterMs?: number;
  /** A node that does not respond to a probe within this time is considered hung. Default 5 s. */
  readonly probeTimeoutMs?: number;
}

export interface HangProbe {
  readonly clock: Clock;
  readonly afterMs: number;
  send(endpoint: string): Promise<HttpResponse>;
}

export const PROBE_AFTER_MS = 3_000;
export const PROBE_TIMEOUT_MS = 5_000;

/** Fails with TIMEOUT if a probe fails before `request` has ended. Its signal is then aborted, as it is by `given`. */
export async function unlessHung<T>(
  probe: HangProbe,
  endpoint: string,
  given: AbortSignal | undefined,
  request: (signal: AbortSignal) => Promise<T>,
): Promise<T> {
  const hung = new AbortController();
  const stopProbing = startProbing(probe, endpoint, () => hung.abort());
  try {
    return await request(given === undefined ? hung.signal : AbortSignal.any([hung.signal, given]));
  } catch (error) {
    if (!hung.signal.aborted) throw error;
    const reason = "it stopped responding; the call may still be executed";
    throw new AlthingError("TIMEOUT", `Cannot complete the request to ${endpoint}: ${reason}`, { cause: error });
  } finally {
    stopProbing();
  }
}

/** Calls `onHang` once if a probe fails. Returns a function that stops probing. */
function startProbing(probe: HangProbe, endpoint: string, onHang: () => void): () => void {
  let timer: Timer | undefined;
  let stopped = false;
  const schedule = (): void => {
    timer = probe.clock.timer(probe.afterMs, () => void check());
  };
  const check = async (): Promise<void> => {
    const response = await probe.send(endpoint).catch(() => undefined);
    response?.close();
    if (stopped) return;
    if (response === undefined) onHang();
    else schedule();
  };
  schedule();
  return () => {
    stopped = true;
    timer?.cancel();
  };
}
