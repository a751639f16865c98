/** Values that are mostly there at once. A small statement would spend more time on promises than on its rows, so it makes one only where it waits. */
export type Soon<T> = T | Promise<T>;

/** `map` of the value, at once if it is there. */
export function follow<T, R>(value: Soon<T>, map: (value: T) => Soon<R>): Soon<R> {
  return value instanceof Promise ? value.then(map) : map(value);
}
