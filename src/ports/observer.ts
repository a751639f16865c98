/**
 * Events: typed facts about what happened. The code below `host/` and `sim/` writes no log. It passes events to an
 * Observer, which feeds the log, the metrics, the console, the simulator's trace and the checkers. The type of an event
 * is kebab-case; the size of its fields is limited.
 */
import { notify } from "../base/notify.ts";

export type ObservedLevel = "debug" | "info" | "warn" | "error";

export interface ObservedEvent {
  readonly type: string;
  /** Default `debug`. An event of level `error` fails a simulated run. */
  readonly level?: ObservedLevel;
  readonly [field: string]: unknown;
}

export interface Observer {
  observe(event: ObservedEvent): void;
}

export const noopObserver: Observer = { observe: () => undefined };

/** For an application's observer: an error that it throws is uncaught, and does not interrupt the code that reports. */
export const isolated = (observer: Observer): Observer => ({
  observe: (event) => notify(() => observer.observe(event)),
});
