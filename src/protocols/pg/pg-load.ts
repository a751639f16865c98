/** The resources that all PostgreSQL clients of a node share: memory for messages, and event-loop time. */

import { ByteBudget } from "../../base/byte-budget.ts";
import { MESSAGE_BYTES_MAX } from "./client-messages.ts";

/** One message of the largest size, and space for the other clients. */
const RECEIVED_BYTES_MAX = MESSAGE_BYTES_MAX + 32 * 1024 * 1024;
/** The longest time that clients with many pipelined messages can delay the node's heartbeats. */
const SLICE_MS = 5;

export class PgLoad {
  /** The node shuts down, so each session ends with its transaction. */
  endsSessions = false;
  /** Bytes that were received and not yet processed. */
  readonly received: ByteBudget = new ByteBudget(RECEIVED_BYTES_MAX);
  /** After this time, messages wait for the next iteration. That is cheaper than detecting each iteration's end. */
  #untilMs = 0;
  #nextSlice: Promise<void> | undefined;

  /**
   * Called before each message. A client may pipeline 100,000, and statements served from memory never yield: without
   * this they would all run in one event-loop iteration. undefined: there is time left.
   */
  yieldIfDue(): Promise<void> | undefined {
    return this.hasTime() ? undefined : this.#wait();
  }

  hasTime(): boolean {
    return performance.now() <= this.#untilMs;
  }

  async #wait(): Promise<void> {
    await (this.#nextSlice ??= new Promise((resolve) => {
      setImmediate(() => {
        this.#nextSlice = undefined;
        this.#untilMs = performance.now() + SLICE_MS;
        resolve();
      });
    }));
    await this.yieldIfDue(); // other clients may have used up that iteration
  }
}
