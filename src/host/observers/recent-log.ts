/** The newest log events of a node, in memory, for the debug bundle. They do not depend on the configured log level. */
import type { ObservedEvent, Observer } from "../../ports/observer.ts";
import { logFields } from "./log-line.ts";

/** For each level, so that frequent information does not displace a rare error. */
const LINES_MAX = 500;

type Line = Readonly<Record<string, unknown>>;

export class RecentLog implements Observer {
  readonly #lines: Record<"info" | "warn" | "error", { number: number; line: Line }[]> = {
    info: [],
    warn: [],
    error: [],
  };
  #count = 0;

  observe(event: ObservedEvent): void {
    const { level = "debug" } = event;
    if (level === "debug" || event.type === "audit") return; // audit records need their own permission
    const line = { level, time: new Date().toISOString(), event: event.type, ...logFields(event) };
    if (this.#lines[level].push({ number: this.#count++, line }) > LINES_MAX) this.#lines[level].shift();
  }

  /** Oldest first, with the fields of the JSON log. */
  lines(): readonly Line[] {
    const all = Object.values(this.#lines).flat();
    return all.sort((a, b) => a.number - b.number).map(({ line }) => line);
  }
}
