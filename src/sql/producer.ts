/**
 * The equivalent of an async generator that is synchronous unless it has to wait. A short range scan would otherwise
 * create several promises per page in each layer that passes the page on.
 */
import { assert } from "../base/assert.ts";
import { awaited, type Coroutine, type MaybePromise, runCoroutine } from "./maybe-promise.ts";

/**
 * Yields its items, and waits with `yield* awaited(x)`. An item is never a promise. It must not delegate to another
 * producer with `yield*`: if that one waits in a `finally` block, JavaScript resumes the outer one and does not
 * close it.
 */
export type Producer<T extends object> = Generator<T | Promise<unknown>, void, unknown>;

export interface Cursor<T> {
  /** undefined: the end. */
  next(): MaybePromise<T | undefined>;
  /** May be called at any time. Idempotent. */
  close(): MaybePromise<void>;
}

/** As with an async generator, an error is a rejected promise, and a call waits for the previous one. */
export class ProducerCursor<T extends object> implements Cursor<T>, AsyncIterable<T> {
  readonly #producer: Producer<T>;
  /** Resolves when the last suspended call has ended. */
  #running: Promise<void> | undefined;

  constructor(producer: Producer<T>) {
    this.#producer = producer;
  }

  next(): MaybePromise<T | undefined> {
    return this.#call(false);
  }

  close(): MaybePromise<void> {
    const closed = this.#call(true);
    return closed instanceof Promise ? closed.then(() => undefined) : undefined;
  }

  [Symbol.asyncIterator](): AsyncIterator<T, undefined> {
    return {
      next: async () => {
        const value = await this.next();
        return value === undefined ? { done: true, value } : { done: false, value };
      },
      return: async () => {
        await this.close();
        return { done: true, value: undefined };
      },
    };
  }

  #call(isClosing: boolean): MaybePromise<T | undefined> {
    const result = runCoroutine(advance(this.#producer, isClosing, this.#running));
    if (!(result instanceof Promise)) return result;
    const ended = (): void => {
      if (this.#running === running) this.#running = undefined;
    };
    const running = result.then(ended, ended);
    this.#running = running;
    return result;
  }
}

/** Runs the producer up to its next item or its end. */
function* advance<T extends object>(
  producer: Producer<T>,
  isClosing: boolean,
  previous: Promise<void> | undefined,
): Coroutine<T | undefined> {
  if (previous !== undefined) yield previous;
  let step = isClosing ? producer.return() : producer.next();
  while (step.done !== true && step.value instanceof Promise) {
    let value: unknown;
    try {
      value = yield* awaited(step.value);
    } catch (error) {
      step = producer.throw(error);
      continue;
    }
    step = producer.next(value);
  }
  assert(!isClosing || step.done === true, "a producer that is closed yields no item");
  return step.done === true ? undefined : (step.value as T); // it is no promise
}

/** Any other iterable always waits. */
export function cursorOf<T>(items: AsyncIterable<T>): Cursor<T> {
  if (items instanceof ProducerCursor) return items as Cursor<T>; // its items are those of the iterable
  const iterator: AsyncIterator<T, unknown> = items[Symbol.asyncIterator]();
  return {
    next: () => iterator.next().then((step) => (step.done === true ? undefined : step.value)),
    close: () => iterator.return?.().then(() => undefined),
  };
}
