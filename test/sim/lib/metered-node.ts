/**
 * Counts the frames of a simulated node, and optionally gives it a CPU. The simulator itself runs all code in no time.
 *
 * The CPU is a model of one event loop. Frames and statements wait until it is free, and then run together in one
 * iteration, so batches grow under load as they do in a real process. Timers and disk completions do not wait, but the
 * frames that they send are charged.
 */
import type { Connection, Network } from "../../../src/ports/network.ts";

/** In milliseconds of CPU time. */
export interface CpuCosts {
  /** For each frame, at the sender and at the receiver. */
  readonly frameMs: number;
  /** For each SQL statement, at its gateway. */
  readonly statementMs: number;
}

/** The exact virtual time. The timers of a node are late on purpose, which would distort the model. */
export interface ExactClock {
  readonly nowMs: number;
  sleep(delayMs: number): Promise<void>;
}

export class NodeMeter {
  sent = 0;
  received = 0;
  busyMs = 0;
  #cpu: { readonly costs: CpuCosts; readonly clock: ExactClock } | undefined;
  #freeAtMs = 0;
  #waiting: (() => void)[] = [];

  /** From now on, work takes time. Only for runs without faults: waiting work would outlive its process. */
  limit(costs: CpuCosts, clock: ExactClock): void {
    this.#cpu = { costs, clock };
  }

  /** Resolves when the CPU starts a statement. */
  statement(): Promise<void> {
    return new Promise((resolve) => this.#run(this.#cpu?.costs.statementMs ?? 0, resolve));
  }

  network(inner: Network): Network {
    return {
      listen: (address, accept, options) => inner.listen(address, (found) => accept(this.#metered(found)), options),
      dial: async (address, options) => this.#metered(await inner.dial(address, options)),
    };
  }

  #metered(inner: Connection): Connection {
    const send = (frame: Uint8Array): void => {
      this.sent++;
      this.#charge(this.#cpu?.costs.frameMs ?? 0);
      inner.send(frame);
    };
    const receive = (deliver: () => void): void => {
      this.received++;
      this.#run(this.#cpu?.costs.frameMs ?? 0, deliver);
    };
    return {
      certified: inner.certified,
      send,
      limitFrames: (bytesMax) => inner.limitFrames(bytesMax),
      close: () => inner.close(),
      get bufferedBytes() {
        return inner.bufferedBytes;
      },
      get receivedBytes() {
        return inner.receivedBytes;
      },
      set onFrame(handler: Connection["onFrame"]) {
        inner.onFrame = (frame) => receive(() => handler(frame));
      },
      set onClose(handler: Connection["onClose"]) {
        inner.onClose = handler;
      },
    };
  }

  #charge(costMs: number): void {
    this.busyMs += costMs;
    this.#freeAtMs = Math.max(this.#freeAtMs, this.#cpu?.clock.nowMs ?? 0) + costMs;
  }

  #run(costMs: number, work: () => void): void {
    const clock = this.#cpu?.clock;
    if (clock === undefined) return work();
    this.#waiting.push(() => {
      this.#charge(costMs);
      work();
    });
    if (this.#waiting.length === 1) void this.#iterate(clock);
  }

  async #iterate(clock: ExactClock): Promise<void> {
    do await clock.sleep(Math.max(0, this.#freeAtMs - clock.nowMs));
    while (this.#freeAtMs - clock.nowMs > 1e-6);
    for (const work of this.#waiting.splice(0)) work();
  }
}
