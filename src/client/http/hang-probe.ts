/**
 * Detects a hung node while a request to it is pending. A suspended process keeps its connections open, and a request
 * may be slow for a good reason, such as a lock. So the client sends a trivial request beside it, the probe.
 *
 * hang-probe/busy-is-not-hung. A node that responds to any request during the probe is not hung, and concurrent
 *     requests share a probe. A busy node accepts new connections slowly, and a probe usually needs one.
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

type Send = (endpoint: string) => Promise<Pick<HttpResponse, "close">>;

export const PROBE_AFTER_MS = 3_000;
export const PROBE_TIMEOUT_MS = 5_000;

export class HangProbe {
  readonly #clock: Clock;
  readonly #afterMs: number;
  readonly #send: Send;
  /** The probes in flight, by endpoint. Each resolves with whether the node has responded. */
  readonly #probes = new Map<string, Promise<boolean>>();
  /** The endpoints on which a request has succeeded since their last probe began. */
  readonly #responded = new Set<string>();

  /** `send` sends a probe, and fails if it times out. */
  constructor(clock: Clock, afterMs: number, send: Send) {
    this.#clock = clock;
    this.#afterMs = afterMs;
    this.#send = send;
  }

  /** Fails with TIMEOUT if the node hangs before `request` has ended. That aborts its signal, as `given` does. */
  async unlessHung<T>(
    endpoint: string,
    given: AbortSignal | undefined,
    request: (signal: AbortSignal) => Promise<T>,
  ): Promise<T> {
    const hung = new AbortController();
    const stopProbing = this.#startProbing(endpoint, () => hung.abort());
    try {
      const result = await request(given === undefined ? hung.signal : AbortSignal.any([hung.signal, given]));
      this.#responded.add(endpoint);
      return result;
    } catch (error) {
      if (!hung.signal.aborted) throw error;
      const reason = "it stopped responding; the call may still be executed";
      throw new AlthingError("TIMEOUT", `Cannot complete the request to ${endpoint}: ${reason}`, { cause: error });
    } finally {
      stopProbing();
    }
  }

  /** Calls `onHang` once if a probe fails. Returns a function that stops probing. */
  #startProbing(endpoint: string, onHang: () => void): () => void {
    let timer: Timer | undefined;
    let stopped = false;
    const schedule = (): void => {
      timer = this.#clock.timer(this.#afterMs, () => void check());
    };
    const check = async (): Promise<void> => {
      const probe = this.#probes.get(endpoint) ?? this.#probe(endpoint);
      this.#probes.set(endpoint, probe);
      const hasResponded = await probe;
      if (stopped) return;
      if (hasResponded) schedule();
      else onHang();
    };
    schedule();
    return () => {
      stopped = true;
      timer?.cancel();
    };
  }

  /** hang-probe/busy-is-not-hung */
  async #probe(endpoint: string): Promise<boolean> {
    this.#responded.delete(endpoint);
    const response = await this.#send(endpoint).catch(() => undefined);
    this.#probes.delete(endpoint);
    response?.close();
    return response !== undefined || this.#responded.has(endpoint);
  }
}
