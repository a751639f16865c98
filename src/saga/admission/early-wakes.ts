/**
 * Makes evicted runs claimable shortly before their timers are due. A claim and a replay cost several times as much as
 * the timer itself, so a burst of timers would otherwise be seconds late. The replayed run then waits in memory.
 * Leaves  every timer that is not woken here to `admitter.ts`, when it is due.
 *
 * saga-early/once. A process passes each entry of the due list once. So a run that its worker has evicted again, for
 *     lack of room, is not sent back and forth.
 * saga-early/spare-room. Runs are woken only into slots that the worker does not need for other work. It keeps
 *     a tenth of them free, but only a hundredth from runs that are due within `IMMINENT_MS`.
 */
import { type EnginePorts, IMMINENT_MS, sizesOf } from "../engine/engine-options.ts";
import { idIn } from "../shared-rows.ts";
import { COMMON, dueEntries, positionAt, positionOf } from "./due-list.ts";

/** How often imminent timers check for room. */
const RETRY_MS = 100;

export interface EarlyHost {
  /** saga-early/spare-room. After 0, the host asks for a round when it has room again. */
  spareSlots(): number;
  /** The slots for imminent timers. */
  lastSlots(): number;
  /** Runs have become claimable. */
  onEarlyWork(): void;
}

export class EarlyWakes {
  readonly #ports: EnginePorts;
  readonly #leadMs: number;
  readonly #host: EarlyHost;
  /** saga-early/once: the position in the list up to which this process has looked. */
  #passed = "";
  /** No entry after that position is due before this wall time. 0: none is known. */
  #nextMs = 0;

  constructor(ports: EnginePorts, leadMs: number, host: EarlyHost) {
    this.#ports = ports;
    this.#leadMs = leadMs;
    this.#host = host;
  }

  /** Resolves with the wall time of the next round that has work: 0 for now, infinity if none is known. */
  async round(): Promise<number> {
    const { journal, clock } = this.#ports;
    const spare = this.#host.spareSlots();
    const leadMs = spare > 0 ? this.#leadMs : Math.min(this.#leadMs, IMMINENT_MS); // saga-early/spare-room
    const limit = Math.min(spare > 0 ? spare : this.#host.lastSlots(), sizesOf(this.#ports).moved);
    const nowMs = clock.wallMs();
    if (limit <= 0)
      return this.#nextMs > nowMs ? Math.max(this.#nextMs - leadMs, nowMs + RETRY_MS) : Number.POSITIVE_INFINITY;
    const untilMs = nowMs + leadMs;
    const [now, end] = [positionAt(nowMs), positionAt(untilMs)];
    // A clock that was set back would otherwise pass over all entries until it has caught up.
    const after = this.#passed > now && this.#passed <= `${positionAt(nowMs + this.#leadMs)}~` ? this.#passed : now;
    const entries = await journal.share((rows) => dueEntries(rows, COMMON, limit, after));
    const near = entries.filter(({ atMs }) => atMs <= untilMs);
    const last = near.length === limit ? near.at(-1) : undefined;
    if (last !== undefined) this.#passed = positionOf(last, COMMON);
    else this.#passed = after > end ? after : end;
    this.#nextMs = (last ?? entries[near.length])?.atMs ?? 0;
    const timers = near.filter(({ type }) => type === "timer");
    if (timers.length > 0) {
      await journal.admit((rows) => {
        for (const { row } of timers) rows.delete(row); // saga-due/with-cause
        return Promise.resolve({ woken: timers.map(({ name }) => idIn(name)), nowMs: untilMs });
      });
      this.#host.onEarlyWork();
    }
    return last === undefined ? (entries[near.length]?.atMs ?? Number.POSITIVE_INFINITY) - leadMs : 0;
  }
}
