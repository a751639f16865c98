/** What `engine/evictor.ts` must know about the recent past of a run in memory. */
export class RunActivity {
  /** The number of events so far, and the wall time of the last one. */
  events = 0;
  atMs: number;
  /** When its wait ends, if that was too soon for an eviction. 0 after each event. */
  untilMs = 0;
  /** The run is not evicted while this is above 0. */
  holds = 0;
  /** Set at the eviction. Called if the function continues all the same, after an `await` outside a step. */
  onContinue: (() => void) | undefined;
  #messages: Set<string> | undefined;

  constructor(nowMs: number) {
    this.atMs = nowMs;
  }

  /** Ids of the inbox messages that were delivered to the run, and that it has not removed. */
  get messages(): readonly string[] {
    return [...(this.#messages ?? [])];
  }

  note(nowMs: number): void {
    this.events++;
    this.atMs = nowMs;
    this.untilMs = 0;
  }

  delivered(message: string): void {
    this.#messages ??= new Set();
    this.#messages.add(message);
  }

  removed(message: string): void {
    this.#messages?.delete(message);
  }
}
