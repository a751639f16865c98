/**
 * The last things that happened to this node and its cluster, for the console: the curves dip, and the events say why. An Observer hears most of
 * them; `server.ts` tells the others.
 *
 * V1. A fixed number of events is kept, the newest ones.
 * V2. Splits that follow each other closely are one event, and so are merges. Thousands of them would push out all others.
 */
import type { ObservedEvent, Observer } from "../../ports/observer.ts";

export type ClusterEventType =
  | "node-started"
  | "leader-won"
  | "leader-lost"
  | "node-lost"
  | "node-back"
  | "disk-full"
  | "disk-has-room"
  | "disk-stalled"
  | "tablet-split"
  | "tablet-merged";

export interface ClusterEvent {
  /** Higher than that of the event before, also of an earlier process of this node. */
  readonly number: number;
  readonly atMs: number;
  readonly type: ClusterEventType;
  /** The node that it is about. */
  readonly node: number;
  /** Of the leader that won. */
  readonly term?: number;
}

/** The resources of the node, as it last told them. */
export interface Resources {
  readonly diskFreeBytes: number | undefined;
}

export const RETAINED_EVENTS = 200;
/** V2. */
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
  /** Leaders that this node has seen begin. */
  leaderChanges = 0;

  constructor(self: number, nowMs: () => number = Date.now) {
    this.#self = self;
    this.#nowMs = nowMs;
    this.record("node-started", self);
  }

  /** The nodes to which a connection stands. */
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
      case "wal-room": {
        const hasRoom = event["hasRoom"] === true;
        if (hasRoom !== this.#hadSpace) this.record(hasRoom ? "disk-has-room" : "disk-full", this.#self);
        this.#hadSpace = hasRoom;
        return;
      }
      case "disk-stalled":
        this.record("disk-stalled", this.#self);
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
    if ((type === "tablet-split" || type === "tablet-merged") && this.#events.some(isRepeated)) return; // V2
    this.#last = Math.max(this.#last + 1, atMs);
    this.#events.push({
      number: this.#last,
      atMs,
      type,
      node,
      ...(term === undefined ? {} : { term }),
    });
    if (this.#events.length > 2 * RETAINED_EVENTS) this.#events = this.#events.slice(-RETAINED_EVENTS); // V1
  }

  /** The newest events whose number is higher. */
  after(number: number): readonly ClusterEvent[] {
    return this.#events.slice(-RETAINED_EVENTS).filter((event) => event.number > number);
  }
}
