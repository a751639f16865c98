/**
 * Makes evicted runs claimable shortly before their timers are due. A claim and a replay cost several times as much as
 * the timer itself, so a burst of timers would otherwise be seconds late. The replayed run then waits in memory.
 * Leaves  every timer that is not woken here to `admitter.ts`, when it is due.
 *
 * saga-early/once. A process passes each entry of the due list once. So a run that its worker has evicted again, for
 *     lack of room, is not sent back and forth.
 * saga-early/spare-room. Runs are woken only into slots that the worker does not need for other work.
 */
import { type EnginePorts, sizesOf } from "../engine/engine-options.ts";
import { idIn } from "../shared-rows.ts";
import { COMMON, dueEntries, positionAt, positionOf } from "./due-list.ts";

export interface EarlyHost {
  /** saga-early/spare-room. After 0, the host asks for a round when it has room again. */
  spareSlots(): number;
  /** Runs have become claimable. */
  onEarlyWork(): void;
}

export class EarlyWakes {
  readonly #ports: EnginePorts;
  readonly #leadMs: number;
  readonly #host: EarlyHost;
  /** saga-early/once: the position in the list up to which this process has looked. */
  #passed = "";

  constructor(ports: EnginePorts, leadMs: number, host: EarlyHost) {
    this.#ports = ports;
    this.#leadMs = leadMs;
    this.#host = host;
  }

  /** Resolves with the wall time of the next round that has work: 0 for now, infinity if none is known. */
  async round(): Promise<number> {
    const { journal, clock } = this.#ports;
    const limit = Math.min(this.#host.spareSlots(), sizesOf(this.#ports).moved);
    if (limit <= 0) return Number.POSITIVE_INFINITY;
    const untilMs = clock.wallMs() + this.#leadMs;
    const [now, end] = [positionAt(clock.wallMs()), positionAt(untilMs)];
    // A clock that was set back would otherwise pass over all entries until it has caught up.
    const after = this.#passed > now && this.#passed <= `${end}~` ? this.#passed : now;
    const entries = await journal.share((rows) => dueEntries(rows, COMMON, limit, after));
    const near = entries.filter(({ atMs }) => atMs <= untilMs);
    const last = near.length === limit ? near.at(-1) : undefined;
    this.#passed = last === undefined ? end : positionOf(last, COMMON);
    const timers = near.filter(({ type }) => type === "timer");
    if (timers.length > 0) {
      await journal.admit((rows) => {
        for (const { row } of timers) rows.delete(row); // saga-due/with-cause
        return Promise.resolve({ woken: timers.map(({ name }) => idIn(name)), nowMs: untilMs });
      });
      this.#host.onEarlyWork();
    }
    return last === undefined ? (entries[near.length]?.atMs ?? Number.POSITIVE_INFINITY) - this.#leadMs : 0;
  }
}
