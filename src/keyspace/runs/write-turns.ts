/** Gives checkpoints and compactions of one replica exclusive access to its head in the engine, in order of arrival. */
import { Deferred } from "../../base/deferred.ts";

export interface Turn {
  /** Undefined: the turn has begun already. */
  readonly ready: Promise<void> | undefined;
  /** Ends a turn that has begun. Later calls do nothing. */
  leave(): void;
}

export class WriteTurns {
  #last: Deferred<void> | undefined;

  enter(): Turn {
    const ready = this.#last?.promise;
    const ended = new Deferred<void>();
    this.#last = ended;
    const leave = (): void => {
      if (this.#last === ended) this.#last = undefined;
      ended.resolve();
    };
    return { ready, leave };
  }
}
