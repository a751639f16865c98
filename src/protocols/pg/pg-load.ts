/** What the PostgreSQL clients of a node share: memory for messages and notifications, and event-loop time. */

import { type Ledger, Resource, type ResourceSpec } from "../../base/ledger.ts";
import type { ThreadTime } from "../../base/thread-time.ts";
import { defaultLimits, type Limits } from "../../config/limits.ts";
import { memoryBudget } from "../../host/memory-budget.ts";
import { MESSAGE_BYTES_MAX } from "./client-messages.ts";
import { ResponseBatch } from "./response-batch.ts";

/** The share of one user holds one message of the largest size, and those of its other clients. */
const RECEIVED_BYTES_MAX = (9 / 8) * (MESSAGE_BYTES_MAX + 32 * 1024 * 1024);
const ANONYMOUS_BYTES_MAX = 8 * 1024 * 1024;
/** The longest time that clients with many pipelined messages can delay the node's heartbeats. */
const SLICE_MS = 5;

export interface PgLoadOptions {
  readonly ledger?: Ledger;
  readonly limits?: Limits;
}

export class PgLoad {
  /** The node shuts down, so each session ends with its transaction. */
  endsSessions = false;
  /** Bytes that were received and not yet processed. */
  readonly received: Resource;
  /** Bytes of notifications that clients have not read. */
  readonly notifications: Resource;
  /** Undefined: the clients are the application that embeds the node, and are not delayed between messages. */
  readonly time: ThreadTime | undefined;
  readonly responses: ResponseBatch = new ResponseBatch();
  /** After this time, messages wait unless the iteration in which the slice began has ended. */
  #untilMs = 0;
  /** Resolves when that iteration ends. undefined: it has. */
  #nextSlice: Promise<void> | undefined;

  constructor({ ledger, limits = defaultLimits }: PgLoadOptions = {}) {
    const resource = (spec: ResourceSpec): Resource => ledger?.resource(spec) ?? new Resource(spec);
    this.time = ledger?.time;
    this.received = resource({
      name: "sql_message_bytes",
      unit: "bytes of unprocessed messages",
      max: Math.min(RECEIVED_BYTES_MAX, memoryBudget(limits.memoryBytesMax).partBytesMax),
      anonymousMax: ANONYMOUS_BYTES_MAX,
      next: "send this one again later, or in parts",
    });
    this.notifications = resource({
      name: "sql_notification_bytes",
      unit: "bytes of unread notifications",
      max: limits.unreadBytesMax,
      setting: "limits.unreadBytesMax",
      next: "read them sooner",
    });
  }

  /**
   * Called before each message. A client may pipeline 100,000, and statements served from memory never yield: without
   * this they would all run in one event-loop iteration. undefined: there is time left.
   */
  yieldIfDue(): Promise<void> | undefined {
    return this.hasTime() ? undefined : this.#wait();
  }

  hasTime(nowMs: number = performance.now()): boolean {
    if (nowMs <= this.#untilMs) return true;
    if (this.#nextSlice !== undefined) return false;
    this.#untilMs = nowMs + SLICE_MS;
    this.#nextSlice = new Promise((resolve) => {
      setImmediate(() => {
        this.#nextSlice = undefined;
        resolve();
      });
    });
    return true;
  }

  async #wait(): Promise<void> {
    do await this.#nextSlice;
    while (!this.hasTime()); // other clients may have used up that iteration
  }
}
