/**
 * Measures how late this process runs, so that it does not blame its peers or its disk for its own lack of CPU.
 * Source  Dadgar, Phillips & Currey 2018, "Lifeguard: local health awareness for more accurate failure detection".
 * Owns    the recent pauses of the event loop, the extension of failure timeouts that follows from them, and the report
 *         that the node is starved.
 * Leaves  each timeout to its owner: elections, connection heartbeats, the disk watchdog and the majority check.
 *
 * lag/repeated-pauses-extend. A process that was paused at least twice within `WINDOW_MS` extends its failure timeouts
 *     by a multiple of the second-longest pause. Nodes often share a host or a workload, so its peers are probably as
 *     late as it is. A single pause, such as a garbage collection or a migration of the virtual machine, extends
 *     nothing. Only this node's timeouts grow: healthy followers still replace a starved leader promptly.
 * lag/bounded-extension. The extension is at most `EXTENSION_ELECTIONS_MAX` election timeouts, so a real failure is
 *     still detected. A closed connection is acted on immediately, as always.
 */
import type { Timer } from "../ports/clock.ts";
import type { Ports } from "../ports/ports.ts";
import type { Pace } from "./pace.ts";

const PROBE_MS = 100;
/** A timer that is less late than this shows ordinary work. */
const PAUSE_MS_MIN = 50;
const WINDOW_MS = 30_000;
/** The peers' pauses add up with each other and with ours: a round trip has several. */
const EXTENSION_FACTOR = 4;
const EXTENSION_ELECTIONS_MAX = 8;

/** What a failure detector needs to know about the process in which it runs. */
export interface Lag {
  /** The time to add to a failure timeout. 0 on a node with enough CPU. */
  readonly extensionMs: number;
  /** How long the process was paused within the last `spanMs`, including a pause that has only just ended. */
  pausedWithin(spanMs: number): number;
}

export class LagMonitor implements Lag {
  readonly #ports: Pick<Ports, "clock" | "observer">;
  readonly #electionMs: number;
  readonly #pace: Pace | undefined;
  /** Oldest first. At most one for each probe within the window. */
  #pauses: { readonly endMs: number; readonly ms: number }[] = [];
  #dueMs = 0;
  #timer: Timer;
  #extensionMs = 0;
  #isStarved = false;

  constructor(ports: Pick<Ports, "clock" | "observer">, electionMs: number, pace?: Pace) {
    this.#pace = pace;
    this.#ports = ports;
    this.#electionMs = electionMs;
    this.#timer = this.#arm();
  }

  get extensionMs(): number {
    return this.#extensionMs;
  }

  pausedWithin(spanMs: number): number {
    const nowMs = this.#ports.clock.monotonicMs();
    const sinceMs = nowMs - spanMs;
    // After a pause, the caller's timer may fire before the probe.
    let pausedMs = Math.max(0, nowMs - Math.max(this.#dueMs, sinceMs));
    for (const { endMs, ms } of this.#pauses) pausedMs += Math.max(0, Math.min(ms, endMs - sinceMs));
    return pausedMs;
  }

  close(): void {
    this.#timer.cancel();
  }

  #arm(): Timer {
    const { clock } = this.#ports;
    const nowMs = clock.monotonicMs();
    const restMs = this.#pace?.delayMs(nowMs) ?? PROBE_MS;
    // After a pause, the next ones are measured as exactly as on a busy node.
    const delayMs = this.#pauses.length === 0 || restMs <= PROBE_MS ? restMs : Math.min(PROBE_MS, restMs - PROBE_MS);
    this.#dueMs = nowMs + delayMs;
    return clock.timer(delayMs, () => {
      this.#probe(clock.monotonicMs());
      this.#timer = this.#arm();
    });
  }

  #probe(nowMs: number): void {
    const lateMs = nowMs - this.#dueMs;
    if (lateMs >= PAUSE_MS_MIN) this.#pauses.push({ endMs: nowMs, ms: lateMs });
    else if (nowMs - (this.#pauses[0]?.endMs ?? nowMs) <= WINDOW_MS) return;
    this.#pauses = this.#pauses.filter(({ endMs }) => nowMs - endMs <= WINDOW_MS);
    const [, pauseMs = 0] = this.#pauses.map(({ ms }) => ms).sort((a, b) => b - a); // lag/repeated-pauses-extend
    this.#extensionMs = Math.min(EXTENSION_FACTOR * pauseMs, EXTENSION_ELECTIONS_MAX * this.#electionMs);
    // Two thresholds, so that a node at the limit is reported once.
    const isStarved = pauseMs >= this.#electionMs / (this.#isStarved ? 4 : 2);
    if (isStarved === this.#isStarved) return;
    this.#isStarved = isStarved;
    const { observer } = this.#ports;
    if (!isStarved) return observer.observe({ type: "cpu-recovered", level: "info" });
    const why = "the event loop is repeatedly late, because the node gets too little CPU or is overloaded";
    observer.observe({ type: "cpu-starved", level: "warn", why, pauseMs: Math.round(pauseMs) });
  }
}
