/**
 * Values that are usually available synchronously. A small statement would spend more time on promises than on its
 * rows, so it creates one only when it has to wait.
 */
export type Soon<T> = T | Promise<T>;

/** Applies `map` to the value, synchronously if it is available. */
export function follow<T, R>(value: Soon<T>, map: (value: T) => Soon<R>): Soon<R> {
  return value instanceof Promise ? value.then(map) : map(value);
}
