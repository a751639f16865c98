/** Rate-limits lookups of groups that get messages and are not open here. Memory and lookups stay bounded. */
import { BoundedMap } from "../base/bounded-map.ts";
import type { GroupId, NodeId } from "../base/ids.ts";
import type { Clock } from "../ports/clock.ts";

const LOOKUP_INTERVAL_MS = 500;
const KNOWN_MAX = 1_024;
const LOOKUPS_MAX = 16;

export class UnknownGroups {
  readonly #clock: Clock;
  readonly #lookUp: (group: GroupId, from: NodeId) => Promise<void>;
  /** When each group was last looked up. */
  readonly #lookedUpMs = new BoundedMap<number, GroupId>(KNOWN_MAX);
  readonly #calls = new Set<Promise<void>>();
  #closed = false;

  constructor(clock: Clock, lookUp: (group: GroupId, from: NodeId) => Promise<void>) {
    this.#clock = clock;
    this.#lookUp = lookUp;
  }

  onMessage(group: GroupId, from: NodeId): void {
    if (this.#closed || this.#calls.size >= LOOKUPS_MAX) return;
    const nowMs = this.#clock.monotonicMs();
    const before = this.#lookedUpMs.get(group);
    if (before !== undefined && nowMs - before < LOOKUP_INTERVAL_MS) return;
    this.#lookedUpMs.put(group, nowMs);
    const call = this.#lookUp(group, from).finally(() => void this.#calls.delete(call));
    this.#calls.add(call);
  }

  close(): void {
    this.#closed = true;
  }

  async idle(): Promise<void> {
    await Promise.all(this.#calls);
  }
}
