/**
 * Values that are usually available synchronously. A small statement would spend more time on promises than on its
 * rows, so it creates one only when it has to wait.
 */
export type MaybePromise<T> = T | Promise<T>;

/** Applies `map` to the value, synchronously if it is available. */
export function andThen<T, R>(value: MaybePromise<T>, map: (value: T) => MaybePromise<R>): MaybePromise<R> {
  return value instanceof Promise ? value.then(map) : map(value);
}

/** Runs a step for each item, and the next one only after it has ended. Returns a promise only if a step does. */
export function eachInOrder<T>(items: readonly T[], step: (item: T) => unknown, from = 0): MaybePromise<void> {
  for (let i = from; i < items.length; i++) {
    const done = step(items[i] as T); // in bounds
    if (done instanceof Promise) return done.then(() => eachInOrder(items, step, i + 1));
  }
}

/**
 * The body of an `async` function as a generator, with `yield* awaited(x)` in place of `await x`. Declare it at module
 * level or as a method: each generator closure has a prototype of its own, which is expensive to create.
 */
export type Coroutine<T> = Generator<Promise<unknown>, T, unknown>;

/** Suspends the coroutine if the value is a promise. Hot paths test that themselves, to avoid this generator. */
export function* awaited<T>(value: MaybePromise<T>): Coroutine<T> {
  return value instanceof Promise ? ((yield value) as T) : value; // `resume` passes the promise's value
}

/** Returns the result itself if the coroutine was never suspended. An error is always a rejected promise. */
export function runCoroutine<T>(coroutine: Coroutine<T>): MaybePromise<T> {
  try {
    const step = coroutine.next();
    return step.done === true ? step.value : resume(coroutine, step.value);
  } catch (error) {
    return rejected(error);
  }
}

async function resume<T>(coroutine: Coroutine<T>, first: Promise<unknown>): Promise<T> {
  for (let pending = first; ;) {
    let [value, hasFailed]: [unknown, boolean] = [undefined, false];
    try {
      value = await pending;
    } catch (error) {
      [value, hasFailed] = [error, true];
    }
    const step = hasFailed ? coroutine.throw(value) : coroutine.next(value);
    if (step.done === true) return step.value;
    pending = step.value;
  }
}

export function rejected(error: unknown): Promise<never> {
  return new Promise(() => {
    throw error;
  });
}
