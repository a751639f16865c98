/**
 * Sends the responses of one event-loop iteration together.
 *
 * A write to a socket wakes its client, and replaces the node's code in the processor's caches by the kernel's. So
 * sixteen statements followed by sixteen writes take less time than the same work in turns.
 *
 * pg-batch/bounded-delay. A response waits for the end of the iteration, or for the first message that another client
 *     sends after `DELAY_MS`. A client that is alone does not wait.
 */

const DELAY_MS = 1;

export interface Responder {
  sendBatched(): void;
}

export class ResponseBatch {
  #waiting: Responder[] = [];
  #last: Responder | undefined;
  /** When the last message began, and when the batch has to be sent. */
  #nowMs = 0;
  #dueMs = Number.POSITIVE_INFINITY;
  #isScheduled = false;

  /** False: the caller sends its response itself. */
  add(responder: Responder): boolean {
    if (responder === this.#last && this.#waiting.length === 0) return false;
    this.#last = responder;
    if (this.#waiting.push(responder) === 1) this.#dueMs = this.#nowMs + DELAY_MS;
    if (!this.#isScheduled) setImmediate(this.#iterationEnded);
    return (this.#isScheduled = true);
  }

  /** Called before a client's message is served. */
  sendIfDue(nowMs: number): void {
    this.#nowMs = nowMs;
    if (nowMs >= this.#dueMs) this.#send();
  }

  /** Called when a client has disconnected. */
  forget(responder: Responder): void {
    if (this.#last === responder) this.#last = undefined;
  }

  readonly #iterationEnded = (): void => {
    this.#isScheduled = false;
    this.#send();
  };

  #send(): void {
    const waiting = this.#waiting;
    this.#waiting = [];
    this.#dueMs = Number.POSITIVE_INFINITY;
    for (const responder of waiting) responder.sendBatched();
  }
}
