/**
 * A generator queues `return` behind a pending `next`, which may wait for an event that never comes. The signal that
 * `open` receives is aborted by `return`, and the generator must then end without an error.
 */
export function endedByReturn<T>(
  open: (returned: AbortSignal) => AsyncGenerator<T, void, undefined>,
): AsyncGenerator<T, void, undefined> {
  const returned = new AbortController();
  const items = open(returned.signal);
  const end = items.return.bind(items);
  items.return = (value) => {
    returned.abort();
    return end(value);
  };
  return items;
}
