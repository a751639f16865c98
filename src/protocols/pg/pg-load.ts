/** What all clients of PostgreSQL's protocol on a node share: memory for messages, and time. */
import type { Random } from "../../ports/random.ts";
import { ByteBudget } from "../../base/byte-budget.ts";

/** Two messages of the largest size. */
const RECEIVED_BYTES_MAX = 256 * 1024 * 1024;
/** Heartbeats of the node wait so long at most for clients that have sent many messages at once. */
const TURN_MS = 5;

export class PgLoad {
  /** Clients that have logged in. */
  sessions = 0;
  /** Bytes that have arrived and are not done. */
  readonly received: ByteBudget = new ByteBudget(RECEIVED_BYTES_MAX);
  /** For answers about users that do not exist. */
  readonly secret: Uint8Array;
  /** From then on messages wait for the next turn of the event loop. That costs less than noticing the end of each turn. */
  #untilMs = 0;
  #nextTurn: Promise<void> | undefined;

  constructor(random: Random) {
    this.secret = random.bytes(32);
  }

  /**
   * Called before each message. A client may send 100,000 at once, and statements that find everything in memory wait for nothing: without this
   * they would all be done in one turn. undefined: there is time.
   */
  turn(): Promise<void> | undefined {
    return this.hasTime() ? undefined : this.#wait();
  }

  hasTime(): boolean {
    return performance.now() <= this.#untilMs;
  }

  async #wait(): Promise<void> {
    await (this.#nextTurn ??= new Promise((resolve) => {
      setImmediate(() => {
        this.#nextTurn = undefined;
        this.#untilMs = performance.now() + TURN_MS;
        resolve();
      });
    }));
    await this.turn(); // others may have used that turn up
  }
}
