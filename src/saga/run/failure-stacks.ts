/**
 * Adds the stack of an error to the entry that records the failure. Stacks are only for display: a program never sees
 * one, so its replay does not depend on them.
 */
import { isError } from "../../base/realm.ts";
import type { Entry } from "../entry.ts";
import { Cancelled, RetryLater, SagaAbort } from "../failure.ts";
import type { RunEvent } from "./run-events.ts";

const CAUSES_MAX = 3;
const FRAMES_MAX = 12;
const LINE_CHARS_MAX = 300;

/** The name, the first line of the message and the frames of the error and its causes. Never throws. */
export function stackOf(error: unknown): string | undefined {
  if (error instanceof SagaAbort || error instanceof RetryLater || error instanceof Cancelled) return undefined;
  const lines: string[] = [];
  try {
    for (let at = error, depth = 0; isError(at) && depth <= CAUSES_MAX; at = at.cause, depth++) {
      const [head = ""] = `${depth === 0 ? "" : "Caused by "}${at.name}: ${at.message}`.split("\n", 1);
      const frames = String(at.stack)
        .split("\n")
        .filter((line) => line.startsWith("    at "));
      lines.push(head, ...frames.slice(-FRAMES_MAX));
    }
  } catch {
    // a getter of the error has thrown
  }
  return lines.length === 0 ? undefined : lines.map((line) => line.slice(0, LINE_CHARS_MAX).toWellFormed()).join("\n");
}

export class FailureStacks {
  /** The stack of the event that is being handled, or that of the program's failure. */
  current: string | undefined;
  #ofProgram: string | undefined;
  /** The last stack in the journal, by the path of a step that is being retried. */
  readonly #written = new Map<string, string>();

  constructor(entries: readonly Entry[]) {
    for (const entry of entries)
      if ("attempt" in entry && entry.stack !== undefined) this.#written.set(entry.path, entry.stack);
  }

  note(event: RunEvent): void {
    if (event.type === "failed") this.#ofProgram = event.stack;
    this.current = event.type === "threw" ? event.stack : this.#ofProgram;
  }

  /** A step may be retried for days, so a stack that repeats is written once. An empty one replaces an earlier one. */
  added(entry: Entry): Entry {
    const stack = this.current;
    if (entry.type === "failed" || entry.type === "parked") return stack === undefined ? entry : { ...entry, stack };
    if (!("attempt" in entry) || (this.#written.get(entry.path) ?? "") === (stack ?? "")) return entry;
    this.#written.set(entry.path, stack ?? "");
    return { ...entry, stack: stack ?? "" };
  }
}
