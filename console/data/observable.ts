/** A value that components subscribe to. */
import { useEffect, useReducer } from "preact/hooks";

export class Observable<T> {
  #value: T;
  readonly #listeners = new Set<() => void>();

  constructor(value: T) {
    this.#value = value;
  }

  get value(): T {
    return this.#value;
  }

  set(value: T): void {
    this.#value = value;
    for (const listener of this.#listeners) listener();
  }

  listen(listener: () => void): () => void {
    this.#listeners.add(listener);
    return () => {
      this.#listeners.delete(listener);
    };
  }
}

/** Returns the current value and renders the component again whenever it changes. */
export function useObservable<T>(shared: Observable<T>): T {
  const [, redraw] = useReducer((count: number) => count + 1, 0);
  useEffect(() => {
    const stop = shared.listen(() => redraw(undefined));
    redraw(undefined); // it may have changed before this effect ran
    return stop;
  }, [shared]);
  return shared.value;
}
