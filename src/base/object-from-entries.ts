/** Builds objects whose property names come from untrusted data. */

/** V8 stores the integer keys of an object in a hash table once it has had one of this size. */
const LARGE_INDEX = 2 ** 30;

/**
 * As `Object.fromEntries`, with memory in proportion to the entries. V8 would allocate an array up to an integer key
 * below about a thousand, so that `{ 1000: 1 }` takes 12 kB and two megabytes of such JSON exhaust the heap.
 */
export function objectFromEntries<T>(entries: readonly (readonly [string, T])[]): Record<string, T> {
  if (!entries.some(([name]) => /^\d/.test(name))) return Object.fromEntries(entries);
  const object: Record<string, T> = { [LARGE_INDEX]: undefined as T };
  delete object[LARGE_INDEX];
  for (const [name, value] of entries)
    Object.defineProperty(object, name, { value, writable: true, enumerable: true, configurable: true });
  return object;
}
