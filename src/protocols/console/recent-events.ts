/**
 * Recent node and cluster events for the console. Most arrive through the Observer; `server.ts` records the rest.
 *
 * console/bounded-events. Only a fixed number of the newest events is retained.
 * console/coalesced-events. Splits in quick succession are coalesced into one event, and so are merges. Otherwise
 *     thousands of them would evict all other events.
 */
import type { ClusterEvent, ClusterEventType } from "../../api/node.ts";
import type { ObservedEvent, Observer } from "../../ports/observer.ts";

/** The most recently reported resources of the node. */
export interface Resources {
  readonly diskFreeBytes: number | undefined;
}

export const RETAINED_EVENTS = 200;
/** The window in which splits, or merges, are coalesced (console/coalesced-events). */
const TABLETS_EVERY_MS = 5_000;

export class RecentEvents implements Observer {
  readonly #self: number;
  readonly #nowMs: () => number;
  #events: ClusterEvent[] = [];
  #last = 0;
  #hadSpace = true;
  readonly #connected = new Set<number>();
  readonly #lost = new Set<number>();
  resources: Resources = { diskFreeBytes: undefined };
  /** The number of leader elections that this node has observed. */
  leaderChanges = 0;

  constructor(self: number, nowMs: () => number = Date.now) {
    this.#self = self;
    this.#nowMs = nowMs;
    this.record("node-started", self);
  }

  /** The ids of the connected peers. */
  get connected(): readonly number[] {
    return [...this.#connected].sort((a, b) => a - b);
  }

  observe(event: ObservedEvent): void {
    const peer = Number(event["peer"]);
    switch (event.type) {
      case "peer-connected":
        this.#connected.add(peer);
        if (this.#lost.delete(peer)) this.record("node-back", peer);
        return;
      case "peer-lost":
        if (this.#connected.delete(peer)) this.record("node-lost", peer);
        this.#lost.add(peer);
        return;
      case "wal-space": {
        const hasSpace = event["hasSpace"] === true;
        if (hasSpace !== this.#hadSpace) this.record(hasSpace ? "disk-has-space" : "disk-full", this.#self);
        this.#hadSpace = hasSpace;
        return;
      }
      case "disk-stalled":
        if (event.level !== "debug") this.record("disk-stalled", this.#self);
        return;
      case "resources": {
        const free = event["diskFreeBytes"];
        this.resources = { diskFreeBytes: typeof free === "number" ? free : undefined };
        return;
      }
      default: // most events are for the log only
    }
  }

  record(type: ClusterEventType, node: number, term?: number): void {
    if (type === "leader-won") this.leaderChanges++;
    const atMs = this.#nowMs();
    const isRepeated = (event: ClusterEvent): boolean => event.type === type && atMs - event.atMs < TABLETS_EVERY_MS;
    // console/coalesced-events
    if ((type === "tablet-split" || type === "tablet-merged") && this.#events.some(isRepeated)) return;
    this.#last = Math.max(this.#last + 1, atMs);
    this.#events.push({
      number: this.#last,
      atMs,
      type,
      node,
      ...(term === undefined ? {} : { term }),
    });
    // console/bounded-events
    if (this.#events.length > 2 * RETAINED_EVENTS) this.#events = this.#events.slice(-RETAINED_EVENTS);
  }

  /** Returns the retained events with a sequence number above `number`. */
  after(number: number): readonly ClusterEvent[] {
    return this.#events.slice(-RETAINED_EVENTS).filter((event) => event.number > number);
  }
}
